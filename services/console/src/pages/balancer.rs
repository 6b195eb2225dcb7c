//! What the balancer does, why, what blocks it, and when it will be done; and the form for its mode.

use admin::ErrorKind;
use admin::balancer::{self, MODE, Mode, Move, MoveState, Status};
use admin::configs::{self, EntityKind};
use protocol::access::Operation;

use crate::cells::{numbers, optional, some_of, topic_link};
use crate::html::form::Field;
use crate::prelude::*;
use crate::settings::edit::ALL_BROKERS;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/balancer", show), Route::form("/balancer/mode", change_mode)]
}

/// None if it is unknown, or the user may not see it.
pub(super) async fn status(visit: &Visit) -> Option<Status> {
    if !visit.may_on_cluster(Operation::Describe) {
        return None;
    }
    let read = async {
        match balancer::status(visit.client()).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => Ok(None),
            result => result.map(Some),
        }
    };
    visit.part("Balancer", read).await.flatten()
}

fn meaning(mode: Mode) -> &'static str {
    match mode {
        Mode::Off => "The balancer plans and moves nothing.",
        Mode::Propose => "The balancer shows its moves, but starts none.",
        Mode::Heal => "The balancer replaces lost replicas, repairs racks and relieves full disks.",
        Mode::Balance => "The balancer heals the cluster, fills new brokers and evens out the load.",
    }
}

async fn show(visit: Visit) -> Outcome {
    let status = Box::pin(balancer::status(visit.client())).await?;
    let settings =
        visit.url("/brokers").segment(status.broker).segment("settings").with("q", "weir.balancer.");
    let actions = html! {
        @if visit.may_on_cluster(Operation::DescribeConfigs) { (widgets::button(settings, "Settings")) }
        @if visit.may_on_cluster(Operation::AlterConfigs) { (widgets::button(visit.url("/balancer/mode"), "Change mode")) }
    };
    visit.page("Balancer").actions(actions).refreshing().body(html! {
        p.muted {
            (meaning(status.mode)) " It runs on broker " (status.broker) ". Last check: "
            (format::ago(status.age_ms.try_into().unwrap_or(i64::MAX))) "."
        }
        (totals(&status))
        (obstacles(&status, true))
        (obstacles(&status, false))
        (facts(&status))
        (widgets::section("Moves", moves(&visit, &status)))
    })
}

fn totals(status: &Status) -> Markup {
    let tone = match status.state() {
        "blocked" => Tone::Bad,
        "waiting" | "proposing" => Tone::Warning,
        "off" => Tone::Neutral,
        _ => Tone::Good,
    };
    let later =
        format!("{} queued, {} proposed", format::count(status.queued), format::count(status.proposed));
    let left = match status.bytes_left {
        _ if status.running + status.queued == 0 => "nothing is moving".to_owned(),
        Some(bytes) => format!("{} left", format::bytes(bytes)),
        None => "the size is unknown".to_owned(),
    };
    let counted = |count: usize| optional((status.mode != Mode::Off).then(|| format::count(count)));
    let skew = optional(status.skew_percent.map(|percent| format!("{percent} %")));
    html! {
        div.stats {
            (widgets::stat("State", widgets::badge(tone, status.state()), format!("mode {}", status.mode.name())))
            (widgets::stat("Running moves", format::count(status.running), later))
            (widgets::stat("Done in", optional(status.done_in_ms.map(format::duration)), left))
            (widgets::stat("Lost replicas", counted(status.lost_replicas), "to be replaced"))
            (widgets::stat("In too few racks", counted(status.rack_violations), "partitions"))
            (widgets::stat("Skew", skew, "of the busiest broker"))
        }
    }
}

fn obstacles(status: &Status, blocks_healing: bool) -> Markup {
    let found: Vec<_> = status.obstacles.iter().filter(|it| it.blocks_healing == blocks_healing).collect();
    let content = html! {
        h2 { @if blocks_healing { "Healing is blocked" } @else { "Why the balancer waits" } }
        ul { @for obstacle in &found { li { (widgets::sentence(&obstacle.to_string())) } } }
    };
    html! { @if !found.is_empty() { (widgets::note(if blocks_healing { Tone::Bad } else { Tone::Warning }, content)) } }
}

fn facts(status: &Status) -> Markup {
    let maintenance = status
        .maintenance
        .iter()
        .map(|it| format!("broker {} ({} left)", it.broker, format::duration(it.ends_in_ms)));
    widgets::facts([
        ("Brokers that the load needs", optional(status.wanted_brokers)),
        ("In maintenance", some_of(maintenance)),
        ("Too slow to lead", some_of(status.slow_broker.map(|id| format!("broker {id}")))),
    ])
}

fn moves(visit: &Visit, status: &Status) -> Markup {
    let state = |row: &&Move| {
        widgets::badge(
            if row.state == MoveState::Running { Tone::Good } else { Tone::Neutral },
            row.state.name(),
        )
    };
    let change = |row: &&Move| match &row.log_dir {
        Some((broker, dir)) => html! { (broker) ", to " code { (widgets::name(dir)) } },
        None => html! { span.nowrap { span.muted { (some_of(&row.from)) " → " } (some_of(&row.to)) } },
    };
    let table = Table::new(visit, "Moves", &status.moves)
        .filter(|row| &row.topic)
        .column(Column::new("Topic", |row: &&Move| topic_link(visit, &row.topic)))
        .column(Column::new("Partition", |row: &&Move| html! { (row.partition) }))
        .column(Column::new("State", state))
        .column(Column::new("Brokers", change))
        .column(Column::new(
            "Reason",
            |row: &&Move| html! { span.explanation { (widgets::sentence(&row.reason)) } },
        ))
        .column(numbers("Left", format::bytes, |row: &&Move| row.bytes_left?.try_into().ok()))
        .empty("No moves.");
    let unlisted = (status.running + status.queued + status.proposed).saturating_sub(status.moves.len());
    html! { (table.render()) @if unlisted > 0 { p.muted { "The list omits " (format::counted(unlisted, "move")) "." } } }
}

/// It also works while the balancer does not respond, so that an operator can always turn it off.
async fn change_mode(visit: Visit) -> Outcome {
    let current = status(&visit).await.unwrap_or_default().mode;
    let fields = html! {
        @for mode in Mode::ALL { p { strong { (mode.name()) ": " } (meaning(mode)) } }
        (Field::new(&visit, "mode", "Mode").value(current.name()).select(&Mode::ALL.map(|it| (it.name(), it.name()))))
        (form::submit("Save"))
    };
    let submit = async {
        let mode = visit.param("mode");
        configs::change(visit.client(), EntityKind::Broker, ALL_BROKERS, &[(MODE, Some(mode))]).await?;
        visit.done(visit.url("/balancer"), format!("Set the mode to {mode}."))
    };
    visit.page("Change mode").crumb("Balancer", visit.url("/balancer")).form(fields, submit).await
}
