//! The list of topics with their sizes and rates.

use std::collections::BTreeSet;

use futures_util::future::join;
use protocol::Str;
use protocol::history::Measure;
use protocol::messages::MetadataRequest;
use protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::runtime::Handle;

use super::Health;
use crate::chart::Unit;
use crate::history::{History, Query};
use crate::prelude::*;
use crate::workers;

const FIGURES: [(&str, Measure, Unit); 4] = [
    ("Size", Measure::TopicSizeBytes, Unit::Bytes),
    ("Messages in", Measure::TopicRecordsIn, Unit::RecordsPerSecond),
    ("Bytes in", Measure::TopicBytesIn, Unit::BytesPerSecond),
    ("Bytes out", Measure::TopicBytesOut, Unit::BytesPerSecond),
];

struct Row {
    name: Str,
    is_internal: bool,
    partitions: usize,
    replicas: usize,
    health: Health,
    /// With -1 for a partition without a leader.
    leaders: BTreeSet<i32>,
    /// Whether the figures leave out partitions.
    is_partial: bool,
    figures: [f64; FIGURES.len()],
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let queries = FIGURES.map(|(_, measure, _)| Query::latest(measure));
    // Decoding the metadata of 100,000 partitions would delay the clients of a runtime thread.
    let (owned, runtime) = (visit.clone(), Handle::current());
    let rows = workers::run_urgent(&visit, move || runtime.block_on(rows(&owned)));
    let (rows, history) = join(rows, History::read(visit.client(), &queries)).await;
    for why in &history.missing {
        visit.missing("Sizes and rates", why);
    }
    let (rows, owned) = (rows??, visit.clone());
    if rows.iter().any(|row| row.health == Health::Offline) {
        visit.missing("Sizes", "partitions without a leader are not counted");
    }
    let table = workers::run_urgent(&visit, move || table(&owned, rows, &history)).await?;
    let create = html! { a.button.primary href=(visit.url("/topic/new")) { "Create topic" } };
    visit.page("Topics").actions(create).body(table)
}

async fn rows(visit: &Visit) -> Result<Vec<Row>, Problem> {
    // `Client::metadata` would keep all partitions in the client's cache.
    let request = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
    let row = |topic: MetadataResponseTopic| Row {
        name: topic.name.unwrap_or_default().detached(),
        is_internal: topic.is_internal,
        partitions: topic.partitions.len(),
        replicas: topic.partitions.iter().map(|partition| partition.replica_nodes.len()).max().unwrap_or(0),
        health: topic.partitions.iter().map(Health::of).min().unwrap_or(Health::Offline),
        leaders: topic.partitions.iter().map(|partition| partition.leader_id).collect(),
        is_partial: false,
        figures: Default::default(),
    };
    let mut rows: Vec<Row> = visit.client().call(&request).await?.topics.into_iter().map(row).collect();
    rows.sort_by(|a, b| (a.is_internal, &a.name).cmp(&(b.is_internal, &b.name)));
    Ok(rows)
}

fn figure(value: f64, unit: Unit, is_partial: bool) -> Markup {
    match is_partial {
        true if value == 0.0 => widgets::unknown(),
        true => html! { span.nowrap { span.muted { "at least " } (unit.format(value)) } },
        false => html! { span.muted[value == 0.0] { (unit.format(value)) } },
    }
}

fn table(visit: &Visit, mut rows: Vec<Row>, history: &History) -> Markup {
    let latest = FIGURES.map(|(_, measure, _)| history.latest(measure));
    for row in &mut rows {
        row.figures = latest.each_ref().map(|values| values.get(&row.name).copied().unwrap_or(0.0));
        row.is_partial = !row.leaders.iter().all(|leader| history.has_broker(*leader));
    }
    let url = |row: &Row| visit.url("/topics").segment(&row.name);
    let name = |row: &Row| {
        html! {
            (widgets::link(url(row), &row.name))
            @if row.is_internal { " " (widgets::badge(Tone::Neutral, "internal")) }
        }
    };
    let partitions = |row: &Row| {
        html! {
            @let label = format!("{} of {}", format::counted(row.partitions, "partition"), row.name);
            a href=(url(row).segment("partitions")) aria-label=(label) { (format::count(row.partitions)) }
        }
    };
    let mut table = Table::new(visit, "Topics", rows)
        .filter(|row| &row.name)
        .empty("There are no topics that you may see.")
        .column(Column::new("Name", name).sorted(|a, b| a.name.cmp(&b.name)))
        .column(Column::new("State", |row: &Row| row.health.badge()).sorted(|a, b| a.health.cmp(&b.health)))
        .column(Column::number("Partitions", partitions).sorted(|a, b| a.partitions.cmp(&b.partitions)))
        .column(
            Column::number("Replicas", |row: &Row| html! { (row.replicas) })
                .sorted(|a, b| a.replicas.cmp(&b.replicas)),
        );
    for (index, (label, _, unit)) in FIGURES.into_iter().enumerate() {
        let cell = move |row: &Row| figure(row.figures[index], unit, row.is_partial);
        table = table.column(
            Column::number(label, cell).sorted(move |a, b| a.figures[index].total_cmp(&b.figures[index])),
        );
    }
    let settings = |row: &Row| {
        html! {
            a href=(url(row).segment("settings")) aria-label={ "Settings of " (row.name.as_str()) } { "Settings" }
        }
    };
    table.column(Column::number("More", settings)).render()
}
