//! The line beside the tabs of a topic, and the number of messages in topics.

use std::collections::BTreeMap;

use admin::AdminError;
use admin::offsets::{EARLIEST, LATEST};
use futures_util::future::join_all;
use protocol::Str;
use protocol::access::Operation;
use protocol::history::Measure;
use wire::client::NamedPartition;

use super::settings::Cleanup;
use crate::history::{History, Query};
use crate::page;
use crate::prelude::*;
use crate::topic::Topic;

/// The offsets between the start and the end of some partitions of a topic.
#[derive(Clone, Copy, Default)]
pub(super) struct Count {
    pub(super) messages: i64,
    pub(super) partitions: usize,
}

/// Counts the messages of partitions, each given with its leader. Leaves out those whose leader does not respond.
pub(super) async fn count(visit: &Visit, partitions: Vec<(i32, NamedPartition)>) -> BTreeMap<Str, Count> {
    let by_leader = admin::by_key(partitions.into_iter().filter(|(leader, _)| *leader >= 0));
    let read = |(leader, keys): (i32, Vec<NamedPartition>)| async move {
        let node = visit.client().broker(leader)?;
        let starts = node.list_offsets(&keys, EARLIEST, false).await?;
        Ok::<_, AdminError>((starts, node.list_offsets(&keys, LATEST, false).await?))
    };
    let responses =
        join_all(by_leader.into_iter().map(|led| visit.part("Numbers of records", read(led)))).await;
    let mut counts: BTreeMap<Str, Count> = BTreeMap::new();
    for (starts, ends) in responses.into_iter().flatten() {
        for (key, end) in ends {
            if let (Some(Ok((start, _))), Ok((end, _))) = (starts.get(&key), end) {
                let count = counts.entry(key.0).or_default();
                count.messages = count.messages.saturating_add((end - start).max(0));
                count.partitions += 1;
            }
        }
    }
    counts
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let partitions =
        topic.partitions.iter().map(|it| (it.leader_id, (topic.name.clone(), it.partition_index)));
    let queries = [Query::whole(Measure::TopicSizeBytes, &topic.name)];
    // A refused request would appear in the audit log for every page of the topic.
    let cleanup = async {
        if topic.allows(Operation::DescribeConfigs) { Cleanup::read(&visit, &topic).await.ok() } else { None }
    };
    let (counts, history, cleanup) =
        tokio::join!(count(&visit, partitions.collect()), History::read(visit.client(), &queries), cleanup);
    let mut facts = Vec::new();
    if let Some(count) = counts.get(&topic.name) {
        let is_compacted = cleanup.as_ref().is_some_and(|cleanup| cleanup.compacts);
        let bound = match (count.partitions < topic.partitions.len(), is_compacted) {
            (true, _) => "at least ",
            (false, true) => "up to ",
            (false, false) => "",
        };
        facts.push(format!("{bound}{}", format::counted(count.messages, "record")));
    }
    if let Some(bytes) = history.latest(Measure::TopicSizeBytes).get(&topic.name) {
        let is_whole = topic.partitions.iter().all(|it| history.has_broker(it.leader_id));
        facts.push(format!("{}{}", if is_whole { "" } else { "at least " }, format::bytes(*bytes as u64)));
    }
    if let Some(cleanup) = cleanup {
        facts.push(retention(&cleanup));
        facts.push(if cleanup.compacts { "compacted" } else { "not compacted" }.to_owned());
    }
    page::fragment(html! { (facts.join(" · ")) })
}

fn retention(cleanup: &Cleanup) -> String {
    let age = cleanup.retention_ms.map(format::duration);
    let size = cleanup.retention_bytes.map(|bytes| format!("{} per partition", format::bytes(bytes)));
    let limits: Vec<String> = age.into_iter().chain(size).filter(|_| cleanup.deletes).collect();
    if limits.is_empty() {
        "no retention limit".to_owned()
    } else {
        format!("retention {}", limits.join(" or "))
    }
}
