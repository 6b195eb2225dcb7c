//! The list of topics with their sizes and rates.

use admin::ownership::Owner;
use futures_util::future::join;
use protocol::Str;
use protocol::access::{Operation, Resource, ResourceType};
use protocol::history::Measure;
use protocol::messages::MetadataRequest;
use protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::runtime::Handle;

use super::{Health, summary};
use crate::cells::{owner_badge, topic_link};
use crate::chart::Unit;
use crate::history::{History, Query};
use crate::prelude::*;
use crate::workers;

const FIGURES: [(&str, Measure, Unit); 4] = [
    ("Size", Measure::TopicSizeBytes, Unit::Bytes),
    ("Records in", Measure::TopicRecordsIn, Unit::RecordsPerSecond),
    ("Bytes in", Measure::TopicBytesIn, Unit::BytesPerSecond),
    ("Bytes out", Measure::TopicBytesOut, Unit::BytesPerSecond),
];

/// Counting needs two offsets of each partition, so a longer list shows no numbers of messages.
const COUNTED_PARTITIONS_MAX: usize = 10_000;

struct Row {
    name: Str,
    owner: Option<Owner>,
    partitions: usize,
    replicas: usize,
    health: Health,
    /// Each partition with its leader, or with -1.
    leaders: Vec<(i32, i32)>,
    count: summary::Count,
    /// Whether the figures leave out partitions.
    is_partial: bool,
    figures: [f64; FIGURES.len()],
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let queries = FIGURES.map(|(_, measure, _)| Query::latest(measure));
    // Decoding the metadata of 100,000 partitions would delay the clients of a runtime thread.
    let owned = visit.clone();
    let runtime = Handle::current();
    let rows = workers::run_urgent(&visit, move || runtime.block_on(rows(&owned)));
    let counted = async { Ok::<_, Problem>(with_counts(&visit, rows.await??).await) };
    let (rows, history) = join(counted, History::read(visit.client(), &queries)).await;
    for why in &history.missing {
        visit.missing("Sizes and rates", why);
    }
    let (rows, is_counted) = rows?;
    let owned = visit.clone();
    if rows.iter().any(|row| row.health == Health::Offline) {
        visit.missing("Sizes", "partitions without a leader are not counted");
    }
    let table = workers::run_urgent(&visit, move || table(&owned, rows, &history)).await?;
    let may_create =
        visit.may_on_cluster(Operation::Create) || visit.may_on_any(Operation::Create, ResourceType::Topic);
    let create =
        html! { @if may_create { a.button.primary href=(visit.url("/topic/new")) { "Create topic" } } };
    visit.page("Topics").actions(create).body(html! {
        (table)
        @if !is_counted {
            p.muted {
                "Records are counted if the topics that match the filter have at most "
                (format::counted(COUNTED_PARTITIONS_MAX, "partition")) "."
            }
        }
    })
}

/// Counts the messages of the rows that match the filter. Returns false if they have too many partitions.
async fn with_counts(visit: &Visit, mut rows: Vec<Row>) -> (Vec<Row>, bool) {
    let wanted = visit.param("q").trim().to_lowercase();
    let partitions: Vec<_> = rows
        .iter()
        .filter(|row| row.name.to_lowercase().contains(&wanted))
        .flat_map(|row| row.leaders.iter().map(|(index, leader)| (*leader, (row.name.clone(), *index))))
        .take(COUNTED_PARTITIONS_MAX + 1)
        .collect();
    if partitions.len() > COUNTED_PARTITIONS_MAX {
        return (rows, false);
    }
    // Loads the addresses of the leaders.
    visit.part("Numbers of records", visit.client().metadata(Some(&[]))).await;
    let counts = summary::count(visit, partitions).await;
    for row in &mut rows {
        row.count = counts.get(&row.name).copied().unwrap_or_default();
    }
    (rows, true)
}

async fn rows(visit: &Visit) -> Result<Vec<Row>, Problem> {
    // `Client::metadata` would keep all partitions in the client's cache.
    let request = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
    let image = visit.unfiltered_image();
    let row = |topic: MetadataResponseTopic| {
        let name = topic.name.unwrap_or_default();
        let factors = topic.partitions.iter().map(|it| (it, super::replication_factor(&image, &name, it)));
        Row {
            owner: Owner::of_topic(&image, &name),
            name: name.detached(),
            partitions: topic.partitions.len(),
            replicas: factors.clone().map(|(_, factor)| factor).max().unwrap_or(0),
            health: factors.map(|(it, factor)| Health::of(it, factor)).min().unwrap_or(Health::Offline),
            leaders: topic.partitions.iter().map(|it| (it.partition_index, it.leader_id)).collect(),
            count: summary::Count::default(),
            is_partial: false,
            figures: Default::default(),
        }
    };
    let mut rows: Vec<Row> = visit.client().call(&request).await?.topics.into_iter().map(row).collect();
    rows.sort_by(|a, b| (a.owner.is_some(), &a.name).cmp(&(b.owner.is_some(), &b.name)));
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
        row.is_partial = !row.leaders.iter().all(|(_, leader)| history.has_broker(*leader));
    }
    let url = |row: &Row| visit.url("/topics").segment(&row.name);
    let messages =
        |row: &Row| figure(row.count.messages as f64, Unit::Records, row.count.partitions < row.partitions);
    let name = |row: &Row| {
        html! {
            (topic_link(visit, &row.name))
            (owner_badge(row.owner.as_ref()))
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
        .tone(|row| row.health.tone())
        .empty("There are no topics that you may see.")
        .column(Column::new("Name", name).sorted(|a, b| a.name.cmp(&b.name)))
        .column(Column::new("State", |row: &Row| row.health.badge()).sorted(|a, b| a.health.cmp(&b.health)))
        .column(
            Column::number("Partitions", partitions)
                .sorted(|a, b| a.partitions.cmp(&b.partitions))
                .secondary(),
        )
        .column(
            Column::number("Replicas", |row: &Row| html! { (row.replicas) })
                .sorted(|a, b| a.replicas.cmp(&b.replicas))
                .secondary(),
        )
        .column(Column::number("Records", messages).sorted(|a, b| a.count.messages.cmp(&b.count.messages)));
    for (index, (label, _, unit)) in FIGURES.into_iter().enumerate() {
        let cell = move |row: &Row| figure(row.figures[index], unit, row.is_partial);
        table = table.column(
            Column::number(label, cell).sorted(move |a, b| a.figures[index].total_cmp(&b.figures[index])),
        );
    }
    let settings = |row: &Row| {
        html! {
            @if visit.may(Operation::DescribeConfigs, Resource::topic(&row.name)) {
                a href=(url(row).segment("settings")) aria-label={ "Settings of " (row.name.as_str()) } { "Settings" }
            }
        }
    };
    table.column(Column::number("More", settings)).render()
}
