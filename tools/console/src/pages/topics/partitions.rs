//! The traffic of a topic, and its partitions with their replicas, offsets and sizes.

use std::collections::BTreeMap;

use admin::cluster_state::log_dirs_with;
use admin::offsets::{EARLIEST, LATEST};
use futures_util::future::{join_all, join4};
use protocol::history::Measure;
use protocol::messages::metadata_response::MetadataResponsePartition;
use wire::client::NamedPartition;

use super::{Health, tabbed_page};
use crate::cells::numbers;
use crate::chart::{self, Unit};
use crate::history::{History, Query};
use crate::messages::source::{Source, report_missing};
use crate::prelude::*;
use crate::topic::Topic;

const CHARTED: [Measure; 3] = [Measure::TopicBytesIn, Measure::TopicBytesOut, Measure::TopicRecordsIn];

struct Row<'a> {
    partition: &'a MetadataResponsePartition,
    start: Option<i64>,
    end: Option<i64>,
    size_bytes: Option<i64>,
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let (source, indexes) = (Source::uncommitted(&visit, &topic), topic.indexes());
    let queries = CHARTED.map(|measure| Query::whole(measure, &topic.name));
    let (starts, ends, sizes, history) = join4(
        source.offsets(&indexes, EARLIEST),
        source.offsets(&indexes, LATEST),
        sizes(&visit, &topic),
        History::read(visit.client(), &queries),
    )
    .await;
    for why in &history.missing {
        visit.missing("Charts", why);
    }
    report_missing(
        &visit,
        &ends.iter().filter_map(|(index, end)| Some((*index, end.clone().err()?))).collect(),
    );
    let rows = topic.partitions.iter().zip(&indexes).map(|(partition, index)| Row {
        partition,
        start: starts[index].clone().ok(),
        end: ends[index].clone().ok(),
        size_bytes: sizes.get(index).copied(),
    });
    let line = |label, measure| history.line(label, measure, &topic.name);
    let traffic = [line("In", Measure::TopicBytesIn), line("Out", Measure::TopicBytesOut)];
    tabbed_page(&visit, &topic).refreshing().body(html! {
        div.charts {
            (chart::render("Traffic", Unit::BytesPerSecond, &traffic))
            (chart::render("Messages", Unit::RecordsPerSecond, &[line("In", Measure::TopicRecordsIn)]))
        }
        (table(&visit, &topic, rows.collect()))
        p.muted { "Topic id " code { (topic.id.to_string()) } }
    })
}

/// The sizes on the leaders. They are unknown without the permission DESCRIBE on the cluster.
async fn sizes(visit: &Visit, topic: &Topic) -> BTreeMap<i32, i64> {
    let mut by_leader: BTreeMap<i32, Vec<NamedPartition>> = BTreeMap::new();
    for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
        by_leader
            .entry(partition.leader_id)
            .or_default()
            .push((topic.name.clone(), partition.partition_index));
    }
    let ask = |(leader, keys): (i32, Vec<NamedPartition>)| async move {
        visit.part("Partition sizes", log_dirs_with(visit.client(), leader, &keys)).await
    };
    let responses = join_all(by_leader.into_iter().map(ask)).await;
    let dirs = responses.into_iter().flatten().flat_map(|response| response.results);
    let replicas = dirs.flat_map(|dir| dir.topics).flat_map(|topic| topic.partitions);
    replicas
        .filter(|replica| !replica.is_future_key)
        .map(|replica| (replica.partition_index, replica.partition_size))
        .collect()
}

fn table<'a>(visit: &'a Visit, topic: &'a Topic, rows: Vec<Row<'a>>) -> Markup {
    let link = |row: &Row<'a>| {
        let index = row.partition.partition_index;
        widgets::link(topic.url(visit).with("partition", index), &index.to_string())
    };
    let health = |row: &Row<'a>| Health::of(row.partition);
    Table::new(visit, "Partitions", rows)
        .column(Column::new("Partition", link))
        .column(
            Column::new("State", move |row: &Row<'a>| health(row).badge())
                .sorted(move |a, b| health(a).cmp(&health(b))),
        )
        .column(numbers(
            "Leader",
            |id| id.to_string(),
            |row: &Row<'a>| Some(row.partition.leader_id.into()).filter(|id| *id >= 0),
        ))
        .column(Column::new("Replicas", |row: &Row<'a>| replicas(row.partition)))
        .column(numbers("Start offset", format::count, |row: &Row<'a>| row.start))
        .column(numbers("End offset", format::count, |row: &Row<'a>| row.end))
        .column(numbers("Size", format::bytes, |row: &Row<'a>| row.size_bytes))
        .render()
}

fn replicas(partition: &MetadataResponsePartition) -> Markup {
    let badge = |id: &i32| match (partition.offline_replicas.contains(id), partition.isr_nodes.contains(id)) {
        (true, _) => widgets::badge(Tone::Bad, format!("{id} offline")),
        (false, false) => widgets::badge(Tone::Warning, format!("{id} out of sync")),
        (false, true) => widgets::badge(Tone::Neutral, id),
    };
    html! { span.nowrap { @for id in &partition.replica_nodes { (badge(id)) " " } } }
}
