//! The Kinesis streams with their shards and fan-out consumers.

use admin::streams::{self, FanOutConsumer, Shard, ShardMap, StreamSummary, shard_id};
use protocol::history::Measure;

use crate::cells::{messages_link, names, numbers, optional, some_of, topic_link};
use crate::chart::{self, Unit};
use crate::history::{History, Query};
use crate::prelude::*;
use crate::topic::Topic;

const CHARTED: [Measure; 3] = [Measure::TopicRecordsIn, Measure::TopicBytesIn, Measure::TopicBytesOut];

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/streams", list), Route::get("/streams/{topic}", show)]
}

fn state(stream: &StreamSummary) -> Markup {
    if stream.is_resharding {
        widgets::badge(Tone::Warning, "resharding")
    } else {
        widgets::badge(Tone::Good, "active")
    }
}

fn mode(stream: &StreamSummary) -> Markup {
    widgets::name(&stream.mode.to_lowercase().replace('_', " "))
}

fn retention(stream: &StreamSummary) -> Markup {
    html! { @if let Some(ms) = stream.retention_ms { (format::duration(ms)) } @else { "no limit" } }
}

async fn list(visit: Visit) -> Outcome {
    let rows = streams::list(visit.client()).await?;
    let name = |row: &StreamSummary| widgets::link(visit.url("/streams").segment(&row.name), &row.name);
    let consumers = |row: &StreamSummary| row.consumers.len().try_into().ok();
    let table = Table::new(&visit, "Streams", rows)
        .filter(|row| &row.name)
        .column(Column::new("Name", name).sorted(|a, b| a.name.cmp(&b.name)))
        .column(Column::new("State", state))
        .column(Column::new("Mode", mode).secondary())
        .column(numbers("Open shards", format::count, |row: &StreamSummary| row.open_shards.try_into().ok()))
        .column(Column::number("Retention", retention).secondary())
        .column(numbers("Fan-out consumers", format::count, consumers).secondary())
        .empty(widgets::sentence(
            "No Kinesis streams that you may see. `aws kinesis create-stream` creates one at `weir.aws.address`.",
        ));
    visit.page("Streams").refreshing().body(table.render())
}

async fn show(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let name = topic.name.as_str();
    let (stream, map) = streams::describe(visit.client(), name).await?;
    let history = History::read(visit.client(), &CHARTED.map(|measure| Query::whole(measure, name))).await;
    history.missing.iter().for_each(|why| visit.missing("Charts", why));
    let line = |label, measure| history.line(label, measure, name);
    let traffic = [line("Put", Measure::TopicBytesIn), line("Read", Measure::TopicBytesOut)];
    let facts = widgets::facts([
        ("State", state(&stream)),
        ("Mode", mode(&stream)),
        ("Open shards", html! { (format::count(stream.open_shards)) }),
        ("Retention", retention(&stream)),
        ("Created", optional(stream.created_ms.map(|ms| visit.time(ms)))),
        ("Topic", topic_link(&visit, name)),
    ]);
    visit.page(name).crumb("Streams", visit.url("/streams")).refreshing().body(html! {
        (facts)
        (chart::ranges(&visit))
        div.charts {
            (chart::render(&visit, "Records", Unit::RecordsPerSecond, &[line("Put", Measure::TopicRecordsIn)]))
            (chart::render(&visit, "Traffic", Unit::BytesPerSecond, &traffic))
        }
        (widgets::section("Shards", shards(&visit, &topic, map)))
        (widgets::section("Fan-out consumers", consumers(&visit, stream.consumers)))
    })
}

/// The open ones come first.
fn shards(visit: &Visit, topic: &Topic, map: ShardMap) -> Markup {
    let mut rows: Vec<Shard> = map.shards.into_values().collect();
    rows.sort_by_key(|shard| shard.closed_ms.is_some());
    let state = |shard: &Shard| match shard.closed_ms {
        Some(_) => widgets::badge(Tone::Neutral, "closed"),
        None if shard.end_offset.is_some() => widgets::badge(Tone::Warning, "closing"),
        None => widgets::badge(Tone::Good, "open"),
    };
    let messages =
        |shard: &Shard| messages_link(visit, &(topic.name.clone(), shard.partition), shard.start_offset);
    Table::new(visit, "Shards", rows)
        .column(Column::new("Shard", |shard: &Shard| html! { code.nowrap { (shard_id(shard.number)) } }))
        .column(Column::new("State", state))
        .column(Column::new("Hash keys", hash_range))
        .column(Column::new("Parents", |shard: &Shard| some_of(&shard.parents)))
        .column(numbers("Partition", format::count, |shard: &Shard| Some(shard.partition.into())))
        .column(numbers("Start offset", format::count, |shard: &Shard| Some(shard.start_offset)))
        .column(numbers("End offset", format::count, |shard: &Shard| shard.end_offset))
        .column(Column::number("More", messages))
        .render()
}

/// As a part of all keys, because the exact numbers have up to 39 digits.
fn hash_range(shard: &Shard) -> Markup {
    let percent = |hash: u128| format!("{:.1}", hash as f64 / u128::MAX as f64 * 100.0);
    html! {
        span.nowrap title={ (shard.first_hash) " to " (shard.last_hash) } {
            (percent(shard.first_hash)) " to " (percent(shard.last_hash)) " %"
        }
    }
}

fn consumers(visit: &Visit, rows: Vec<FanOutConsumer>) -> Markup {
    Table::new(visit, "Fan-out consumers", rows)
        .prefix("consumer-")
        .column(names("Name", |row: &FanOutConsumer| row.name.as_str()))
        .column(Column::new("Registered", |row: &FanOutConsumer| visit.time(row.created_ms)))
        .empty("No consumer is registered for enhanced fan-out.")
        .render()
}
