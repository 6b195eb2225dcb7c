//! The traffic of a topic, and its partitions with their replicas, offsets and sizes.

use std::collections::BTreeMap;

use admin::cluster_state::log_dirs_with;
use admin::offsets::{EARLIEST, LATEST};
use admin::replica_sizes::{ReplicaSize, Tier, replicas_in};
use futures_util::future::{join_all, join4};
use protocol::CollectMap;
use protocol::access::Operation;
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
    health: Health,
    start: Option<i64>,
    end: Option<i64>,
    size: Option<&'a ReplicaSize>,
}

impl Row<'_> {
    fn tier(&self) -> Option<&Tier> {
        self.size?.tier.as_ref()
    }
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let source = Source::uncommitted(&visit, &topic);
    let indexes = topic.indexes();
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
    let image = visit.unfiltered_image();
    let rows = topic.partitions.iter().zip(&indexes).map(|(partition, index)| Row {
        partition,
        health: Health::of(partition, super::replication_factor(&image, &topic.name, partition)),
        start: starts[index].clone().ok(),
        end: ends[index].clone().ok(),
        size: sizes.get(index),
    });
    let line = |label, measure| history.line(label, measure, &topic.name);
    let traffic = [line("In", Measure::TopicBytesIn), line("Out", Measure::TopicBytesOut)];
    tabbed_page(&visit, &topic).refreshing().body(html! {
        (tiers(&sizes, indexes.len()))
        (chart::ranges(&visit))
        div.charts {
            (chart::render(&visit, "Traffic", Unit::BytesPerSecond, &traffic))
            (chart::render(&visit, "Records", Unit::RecordsPerSecond, &[line("In", Measure::TopicRecordsIn)]))
        }
        (table(&visit, &topic, rows.collect()))
        @if sizes.is_empty() {
            p.muted { "The sizes are unknown. They need a leader, and the DESCRIBE permission on the cluster." }
        }
        p.muted { "Topic id " code { (topic.id.to_string()) } }
    })
}

/// The sizes on the leaders. They are unknown without the permission DESCRIBE on the cluster.
async fn sizes(visit: &Visit, topic: &Topic) -> BTreeMap<i32, ReplicaSize> {
    let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
    let by_leader = admin::by_key(led.map(|it| (it.leader_id, (topic.name.clone(), it.partition_index))));
    let send_to_leader = |(leader, keys): (i32, Vec<NamedPartition>)| async move {
        visit.part("Partition sizes", log_dirs_with(visit.client(), leader, &keys)).await
    };
    let responses = join_all(by_leader.into_iter().map(send_to_leader)).await;
    let replicas = responses.iter().flatten().flat_map(replicas_in);
    replicas.map(|((_, index), replica)| (index, ReplicaSize::of(replica))).collect_map()
}

/// Where a tiered topic is stored, and its first error. Empty for other topics.
fn tiers(sizes: &BTreeMap<i32, ReplicaSize>, partition_count: usize) -> Markup {
    let bound = if sizes.len() < partition_count { "at least " } else { "" };
    let total = |bytes: u64| format!("{bound}{}", format::bytes(bytes));
    let tiers = || sizes.iter().filter_map(|(index, size)| Some((index, size.tier.as_ref()?)));
    let sum = |bytes: fn(&Tier) -> u64| total(tiers().map(|(_, tier)| bytes(tier)).sum());
    let is_known = sizes.values().all(ReplicaSize::is_known);
    let remote = if is_known { sum(|tier| tier.remote_bytes.unwrap_or(0)) } else { "unknown".to_owned() };
    let local_bytes: u64 = sizes.values().map(|size| size.local_bytes).sum();
    let errors: Vec<_> = tiers().filter_map(|(index, tier)| Some((index, tier.error.as_ref()?))).collect();
    html! {
        @if let Some((index, error)) = errors.first() {
            (widgets::alert(&format!(
                "Tiered storage fails for {}. Partition {index}: {error}",
                format::counted(errors.len(), "partition")
            )))
        }
        @if tiers().next().is_some() {
            div.stats {
                (widgets::stat("In the object store", remote, "shared by all replicas"))
                (widgets::stat("On disk", total(local_bytes), "of the leaders"))
                (widgets::stat("Not copied yet", sum(|tier| tier.uncopied_bytes), "including active segments"))
            }
        }
    }
}

fn table<'a>(visit: &'a Visit, topic: &'a Topic, rows: Vec<Row<'a>>) -> Markup {
    let link = |row: &Row<'a>| {
        let index = row.partition.partition_index;
        match topic.allows(Operation::Read) {
            true => widgets::link(topic.url(visit).with("partition", index), &index.to_string()),
            false => html! { (index) },
        }
    };
    let empty = |row: &Row<'a>| {
        let index = row.partition.partition_index;
        let url = topic.url(visit).segment("empty").with("partition", index);
        html! { a href=(url) aria-label={ "Empty partition " (index) } { "Empty…" } }
    };
    let health = |row: &Row<'a>| row.health;
    let is_tiered = rows.iter().any(|row| row.tier().is_some());
    let mut table = Table::new(visit, "Partitions", rows)
        .tone(|row| row.health.tone())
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
        .column(numbers("Size", format::bytes, |row: &Row<'a>| {
            Some(row.size.filter(|size| size.is_known())?.total_bytes() as i64)
        }));
    if is_tiered {
        table = table
            .column(numbers("On disk", format::bytes, |row: &Row<'a>| Some(row.size?.local_bytes as i64)))
            .column(numbers("In store", format::bytes, |row: &Row<'a>| {
                Some(row.tier()?.remote_bytes? as i64)
            }))
            .column(numbers("Not copied", format::bytes, |row: &Row<'a>| {
                Some(row.tier()?.uncopied_bytes as i64)
            }))
            .column(numbers("Local start", format::count, |row: &Row<'a>| Some(row.tier()?.local_start)));
    }
    if topic.owner.is_none() && topic.allows(Operation::Delete) {
        table = table.column(Column::number("Actions", empty));
    }
    table.render()
}

fn replicas(partition: &MetadataResponsePartition) -> Markup {
    let badge = |id: &i32| match (partition.offline_replicas.contains(id), partition.isr_nodes.contains(id)) {
        (true, _) => widgets::badge(Tone::Bad, format!("{id} offline")),
        (false, false) => widgets::badge(Tone::Warning, format!("{id} out of sync")),
        (false, true) => widgets::badge(Tone::Neutral, id),
    };
    html! { span.nowrap { @for id in &partition.replica_nodes { (badge(id)) " " } } }
}
