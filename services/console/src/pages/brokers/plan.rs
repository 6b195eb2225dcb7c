//! Shows the plan and the cost of a rebalance, a drain or a new replication factor.

use admin::balance::plan::Measure;
use admin::balance::{Balance, Proposal, TOLERANCE_PERCENT};
use admin::reassignments::log_dirs::Placed;
use admin::{AdminError, cluster_state};
use wire::client::NamedPartition;

use super::execute::{self, Change};
use crate::cells::{partition_table, some_of};
use crate::prelude::*;
use crate::problem::with_plurals;
use crate::workers;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Rebalance,
    Drain,
    Replicate,
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let leaving: Option<i32> = visit.parsed("broker")?;
    let cluster = Balance::read(visit.client(), leaving.as_slice()).await?;
    if let Some(id) = leaving {
        cluster_state::registered(&cluster.state, id).map_err(Problem::not_found)?;
    }
    let goal = if leaving.is_some() { Goal::Drain } else { Goal::Rebalance };
    let propose = move |cluster: &Balance| {
        if leaving.is_some() { cluster.drain() } else { Ok(cluster.rebalance(TOLERANCE_PERCENT)) }
    };
    let content = render(&visit, cluster, goal, propose).await?;
    let title = leaving.map_or_else(|| "Rebalance".to_owned(), |id| format!("Drain broker {id}"));
    visit.page(title).crumb("Brokers", visit.url("/brokers")).body(content)
}

pub(super) async fn render(
    visit: &Visit,
    cluster: Balance,
    goal: Goal,
    propose: impl FnOnce(&Balance) -> Result<Proposal, AdminError> + Send + 'static,
) -> Result<Markup, Problem> {
    // A plan for a large cluster takes seconds, so it must not run on a thread that serves clients.
    let planning = workers::run(visit, move || (propose(&cluster), cluster));
    let (proposal, cluster) = planning.await.map_err(Problem::unavailable)?;
    if let Some(why) = cluster.incomplete() {
        visit.missing("Loads", why);
    }
    Ok(match proposal {
        Ok(proposal) => content(visit, &cluster, &proposal, goal),
        Err(why) => widgets::alert(&with_plurals(&visit.readable(why.full_message(), false))),
    })
}

fn content(visit: &Visit, cluster: &Balance, proposal: &Proposal, goal: Goal) -> Markup {
    let change = |(key, after): (NamedPartition, Vec<i32>)| {
        let before = cluster.state.partition(&key.0, key.1)?.target_replicas();
        Some((key, Change { before, after }))
    };
    let changes: Vec<_> = cluster.moves(proposal).into_iter().filter_map(change).collect();
    let loads = widgets::section("Load of each broker", loads(visit, cluster, proposal));
    let notes = proposal.notes();
    let has_notes = !notes.is_empty();
    let notes = html! {
        @if has_notes { div.note.neutral { ul { @for note in &notes { li { (widgets::sentence(&with_plurals(note))) } } } } }
    };
    if changes.is_empty() && proposal.placed.is_empty() && goal != Goal::Drain {
        let verdict = match goal {
            _ if has_notes => widgets::note(Tone::Neutral, "There is nothing to move."),
            Goal::Replicate => widgets::note(Tone::Good, "The topic already has this replication factor."),
            _ => widgets::note(Tone::Good, "The brokers are balanced. There is nothing to move."),
        };
        return html! { (verdict) (notes) (loads) };
    }
    let leaders = changes.iter().filter(|(_, change)| change.before.first() != change.after.first()).count();
    let of_all = format!("of {} change", format::count(cluster.state.partitions.len()));
    let fields = fields(visit, goal, &changes, &proposal.placed);
    let moves = partition_table(visit, "Planned moves", changes)
        .column(Column::new("Current brokers", |row: &(NamedPartition, Change)| some_of(&row.1.before)))
        .column(Column::new("New brokers", |row: &(NamedPartition, Change)| some_of(&row.1.after)))
        .empty("No replica moves to another broker.");
    html! {
        div.stats {
            (widgets::stat("Data to copy", format::bytes(proposal.cost.copied_bytes), "between brokers"))
            @if proposal.cost.saved_bytes > 0 {
                (widgets::stat("Data not copied", format::bytes(proposal.cost.saved_bytes), "is in the object store"))
            }
            (widgets::stat("Partitions", format::count(proposal.changed.len()), of_all))
            (widgets::stat("Leaders", format::count(leaders), "move to another broker"))
        }
        (notes)
        (loads)
        div.card { (form::post(visit.here(), fields)) }
        (widgets::section("Planned moves", moves.render()))
        @if !proposal.placed.is_empty() { (widgets::section("New disks", disks(visit, &proposal.placed))) }
    }
}

fn fields(visit: &Visit, goal: Goal, changes: &[(NamedPartition, Change)], placed: &[Placed]) -> Markup {
    let label = match goal {
        Goal::Rebalance => "Start rebalance",
        Goal::Drain => "Start drain",
        Goal::Replicate => "Change replication factor",
    };
    html! {
        p {
            "Nothing has changed yet. Partitions stay available while their replicas move."
            @if goal == Goal::Drain { " The drain also cordons the broker, so that it gets no new replicas." }
        }
        @if changes.iter().any(|(_, change)| change.after.len() < change.before.len()) {
            p.note.warning { "This deletes replicas, so the topic survives the loss of fewer brokers." }
            (form::confirmation(visit.param("topic")))
        }
        (form::hidden("changes", execute::encode(changes)))
        (form::hidden("disks", execute::encode_disks(placed)))
        div.row {
            (form::Field::new(visit, "throttle", "Limit in MB/s").hint("For each broker. Empty for no limit.").number())
            (form::submit(label))
        }
    }
}

fn disks(visit: &Visit, placed: &[Placed]) -> Markup {
    partition_table(visit, "New disks", placed.iter().map(|it| (it.key.clone(), it)).collect())
        .prefix("disk-")
        .column(Column::new("Broker", |row: &(NamedPartition, &Placed)| html! { (row.1.broker) }))
        .column(Column::new("Log directory", |row: &(NamedPartition, &Placed)| widgets::name(&row.1.log_dir)))
        .render()
}

fn loads(visit: &Visit, cluster: &Balance, proposal: &Proposal) -> Markup {
    let column = |label, measure: Measure, show: fn(u64) -> String| {
        Column::number(label, move |id: &i32| {
            let [before, after] = cluster.load(proposal, *id, measure).map(show);
            html! { @if before == after { (before) } @else { span.muted { (before) " → " } strong { (after) } } }
        })
    };
    Table::new(visit, "Load of each broker", cluster.state.brokers.keys().copied())
        .prefix("load-")
        .column(Column::new("Broker", |id: &i32| html! { span.nowrap { "Broker " (id) } }))
        .column(column("Size", Measure::Bytes, format::bytes))
        .column(column("Traffic per second", Measure::Traffic, format::bytes))
        .column(column("Replicas", Measure::Replicas, format::count))
        .column(column("Leaders", Measure::Leaders, format::count))
        .render()
}
