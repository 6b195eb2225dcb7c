//! Shows the plan and the cost of a rebalance, or of a drain if the URL names a broker.

use admin::balance::plan::Measure;
use admin::balance::{Balance, Proposal, TOLERANCE_PERCENT};
use admin::cluster_state;
use wire::client::NamedPartition;

use super::execute::{self, Change};
use crate::cells::{partition_table, some_of};
use crate::prelude::*;
use crate::workers;

pub(super) async fn show(visit: Visit) -> Outcome {
    let leaving: Option<i32> = visit.parsed("broker")?;
    let cluster = Balance::read(visit.client(), leaving.as_slice()).await?;
    if let Some(id) = leaving {
        cluster_state::registered(&cluster.state, id).map_err(Problem::not_found)?;
    }
    // A plan for a large cluster takes seconds, so it must not run on a thread that serves clients.
    let planning = workers::run(&visit, move || {
        let proposal = if leaving.is_some() { cluster.drain() } else { cluster.rebalance(TOLERANCE_PERCENT) };
        (cluster, proposal)
    });
    let (cluster, proposal) = planning.await.map_err(Problem::unavailable)?;
    if let Some(why) = cluster.incomplete() {
        visit.missing("Loads", why);
    }
    let title = leaving.map_or_else(|| "Rebalance".to_owned(), |id| format!("Drain broker {id}"));
    visit.page(title).crumb("Brokers", visit.url("/brokers")).body(match proposal {
        Ok(proposal) => content(&visit, &cluster, &proposal, leaving.is_some()),
        Err(why) => widgets::alert(&visit.readable(why.full_message(), false)),
    })
}

fn content(visit: &Visit, cluster: &Balance, proposal: &Proposal, is_drain: bool) -> Markup {
    let change = |(key, after): (NamedPartition, Vec<i32>)| {
        let before = cluster.state.partition(&key.0, key.1)?.target_replicas();
        Some((key, Change { before, after }))
    };
    let changes: Vec<_> = cluster.moves(proposal).into_iter().filter_map(change).collect();
    let loads = widgets::section("Load of each broker", loads(visit, cluster, proposal));
    if changes.is_empty() && !is_drain {
        return html! { (widgets::note(Tone::Good, "The brokers are balanced. There is nothing to move.")) (loads) };
    }
    let leaders = changes.iter().filter(|(_, change)| change.before.first() != change.after.first()).count();
    let of_all = format!("of {} change", format::count(cluster.state.partitions.len()));
    let fields = html! {
        p {
            "Nothing has changed yet. Partitions stay available while their replicas move."
            @if is_drain { " The drain also cordons the broker, so that it gets no new replicas." }
        }
        (form::hidden("changes", execute::encode(&changes)))
        div.row {
            (form::Field::new(visit, "throttle", "Limit in MB/s").hint("For each broker. Empty for no limit.").number())
            (form::submit(if is_drain { "Start drain" } else { "Start rebalance" }))
        }
    };
    let moves = partition_table(visit, "Planned moves", changes)
        .column(Column::new("Current brokers", |row: &(NamedPartition, Change)| some_of(&row.1.before)))
        .column(Column::new("New brokers", |row: &(NamedPartition, Change)| some_of(&row.1.after)))
        .empty("This broker has no replicas.");
    html! {
        div.stats {
            (widgets::stat("Data to copy", format::bytes(proposal.cost.copied_bytes), "between brokers"))
            @if proposal.cost.saved_bytes > 0 {
                (widgets::stat("Data not copied", format::bytes(proposal.cost.saved_bytes), "is in the object store"))
            }
            (widgets::stat("Partitions", format::count(proposal.changed.len()), of_all))
            (widgets::stat("Leaders", format::count(leaders), "move to another broker"))
        }
        (loads)
        div.card { (form::post(visit.here(), fields)) }
        (widgets::section("Planned moves", moves.render()))
    }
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
        .column(column("Written per second", Measure::Written, format::bytes))
        .column(column("Replicas", Measure::Replicas, format::count))
        .column(column("Leaders", Measure::Leaders, format::count))
        .render()
}
