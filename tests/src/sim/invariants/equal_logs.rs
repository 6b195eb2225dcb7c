//! After the cluster has settled, the logs of all replicas are byte-identical and fully committed.
//!
//! Brokers compact independently, so in compacted topics only the latest record of each key and its offset must match.
//! In tiered topics, the replicas are compared from the offset on that all of them have locally.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use protocol::InternalTopic;
use protocol::batch::{Batch, batches};
use protocol::ids::{Offset, PartitionId};
use replica::partition::Partition;

use super::super::transactions::consumer::is_abort_marker;
use super::super::{Cluster, life};

/// The replicas of one partition, each with its broker's id.
type Replicas = Vec<(i32, Arc<Partition>)>;

/// Those that the metadata names: a broker may still have one that is on its way out.
fn replicas(cluster: &Cluster) -> Vec<Replicas> {
    let (brokers, mut all) = (cluster.live_brokers(), Vec::new());
    let Some(committed) = cluster.committed() else { return all };
    for topic in committed.image.topics.iter() {
        for (index, registered) in topic.partitions.iter() {
            let id = PartitionId { topic_id: topic.id, partition: *index };
            let on = |broker: &i32| Some((*broker, brokers.get(broker)?.replicas.find(id)?));
            all.push(registered.replicas.iter().filter_map(on).collect());
        }
    }
    all
}

fn name(of_one: &Replicas) -> String {
    of_one.first().map_or_else(String::new, |(_, one)| format!("{}-{}", one.topic, one.id.partition))
}

/// Replicas that end before another one, or do not know that everything is committed.
pub fn behind(cluster: &Cluster) -> Vec<String> {
    let first_behind = |of_one: &Replicas| {
        let end = of_one.iter().map(|(_, partition)| partition.offsets().log_end).max()?;
        let is_behind = |partition: &Partition| {
            let offsets = partition.offsets();
            offsets.log_end != end || offsets.high_watermark != end
        };
        let (id, partition) = of_one.iter().find(|(_, partition)| is_behind(partition))?;
        Some(format!("{} ends at {end:?}, and {id} is at {:?}", name(of_one), partition.offsets()))
    };
    replicas(cluster).iter().filter_map(first_behind).collect()
}

/// Compares all logs up to where the shortest ends.
pub fn check(cluster: &Cluster) -> impl Future<Output = Vec<String>> + Send + use<> {
    let (mut all, compacts) = (replicas(cluster), cluster.layout.compacts);
    // Each replica of these topics expires and compacts at its own pace. Their model checks each of them.
    all.retain(|of_one| of_one.iter().all(|(_, replica)| !life::TOPICS.contains(&replica.topic.as_str())));
    async move {
        let mut broken = Vec::new();
        for of_one in &all {
            broken.extend(differences(of_one, compacts).await);
        }
        broken
    }
}

async fn differences(of_one: &Replicas, compacts: bool) -> Vec<String> {
    let end = of_one.iter().map(|(_, partition)| partition.offsets().log_end).min().unwrap_or(Offset::ZERO);
    let mut logs = Vec::new();
    for (id, partition) in of_one {
        let log = read(partition, end).await;
        // A reassignment may complete during the read, and delete the files of this replica.
        if !partition.is_retired() {
            logs.push((*id, log));
        }
    }
    if let Some(start) = of_one.iter().filter_map(|(_, partition)| local_start(partition)).max() {
        for (_, log) in &mut logs {
            let earlier = batches(log.clone())
                .map_while(Result::ok)
                .take_while(|batch| batch.header.base_offset < start);
            *log = log.slice(earlier.map(|batch| batch.size_bytes()).sum::<usize>()..);
        }
    }
    let Some(((first, one), others)) = logs.split_first() else { return Vec::new() };
    if compacts || InternalTopic::of(&of_one[0].1.topic).is_some() {
        let one = newest(one);
        let describe = |(other, log): &(i32, Bytes)| {
            let log = newest(log);
            let of = |key: &Bytes| {
                (one.get(key).map(|(offset, _)| offset), log.get(key).map(|(offset, _)| offset))
            };
            let key = one.keys().chain(log.keys()).find(|key| one.get(*key) != log.get(*key))?;
            let (name, (here, there)) = (name(of_one), of(key));
            Some(format!(
                "{name} is not the same on {first} and {other} below {end:?}: {key:?} at {here:?} and {there:?}"
            ))
        };
        return others.iter().filter_map(describe).collect();
    }
    let describe = |(other, log): &(i32, Bytes)| {
        let difference = first_difference(one, log);
        format!("the logs of {} on {first} and {other} differ below {end:?}: {difference}", name(of_one))
    };
    others.iter().filter(|(_, log)| log != one).map(describe).collect()
}

/// The newest record of each key, by its offset. Tombstones go sooner or later.
fn newest(log: &Bytes) -> BTreeMap<Bytes, (i64, Bytes)> {
    let mut newest = BTreeMap::new();
    for batch in committed_batches(log) {
        for record in batch.records(1 << 20).into_iter().flatten().map_while(Result::ok) {
            let key = record.key.unwrap_or_default();
            match record.value {
                Some(value) => newest.insert(key, (record.offset.0, value)),
                None => newest.remove(&key),
            };
        }
    }
    newest
}

/// The data batches without those of aborted transactions, which compaction removes.
fn committed_batches(log: &Bytes) -> impl Iterator<Item = Batch> {
    let all: Vec<Batch> = batches(log.clone()).map_while(Result::ok).collect();
    let (mut is_aborted, mut committed) = (BTreeMap::new(), Vec::new());
    for batch in all.into_iter().rev() {
        let producer = batch.header.producer_id.0;
        if batch.header.is_control() {
            is_aborted.insert(producer, is_abort_marker(&batch));
        } else if is_aborted.get(&producer) != Some(&true) {
            committed.push(batch);
        }
    }
    committed.into_iter().rev()
}

/// How many logs were compacted.
pub fn compacted(cluster: &Cluster) -> usize {
    let all = replicas(cluster).into_iter().flatten();
    all.filter(|(_, partition)| partition.checkpoint().cleaned_to > 0).count()
}

/// The first readable offset on disk. None unless the topic is tiered.
fn local_start(partition: &Partition) -> Option<Offset> {
    Some(partition.remote_status()?.local_start.max(partition.offsets().log_start))
}

/// The batches below an offset, as they lie there.
async fn read(partition: &Arc<Partition>, end: Offset) -> Bytes {
    let mut all = BytesMut::new();
    let mut position = partition.offsets().log_start;
    while position < end {
        let Ok(bytes) = partition.replay_from(position, 1 << 20).await else {
            let Some(start) = local_start(partition).filter(|start| *start > position) else { break };
            position = start;
            continue;
        };
        let before = position;
        for batch in batches(bytes).map_while(Result::ok) {
            if batch.header.next_offset() <= end {
                all.extend_from_slice(&batch.to_bytes());
            }
            position = batch.header.next_offset();
        }
        if position == before {
            break;
        }
    }
    all.freeze()
}

/// The first batches that are not the same.
fn first_difference(one: &Bytes, other: &Bytes) -> String {
    let headers = |log: &Bytes| {
        batches(log.clone()).map_while(Result::ok).map(|batch| batch.header).collect::<Vec<_>>()
    };
    let (one, other) = (headers(one), headers(other));
    let at = one.iter().zip(&other).take_while(|(a, b)| a == b).count();
    format!("{:?} and {:?}", one.get(at), other.get(at))
}
