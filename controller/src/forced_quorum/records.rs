//! The metadata with which a forced quorum begins.

use std::collections::BTreeSet;

use metadata::{ConfigResource, Image, NO_LEADER, Partition, Record};
use protocol::messages::{BrokerRegistrationChangeRecord, ConfigRecord, ProducerIdsRecord, TopicRecord};
use protocol::{InternalTopic, Str, Uuid};

use crate::decide::{Context, Settings, bootstrap_records, dated_producer_id};
use crate::raft::batches::DYNAMIC_VOTERS;

/// More elections and ISR changes of one partition than the lost metadata can contain.
const SKIPPED_EPOCHS: i32 = 10_000;
/// More producer ids than it can have given out.
const SKIPPED_PRODUCER_IDS: i64 = 1 << 32;
/// `Fenced` in a BrokerRegistrationChangeRecord.
const FENCE: i8 = 1;

/// A topic whose logs were found on the disks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebuiltTopic {
    pub name: String,
    pub id: Uuid,
    pub is_compacted: bool,
    pub is_tiered: bool,
    /// By index.
    pub partitions: Vec<RebuiltPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebuiltPartition {
    pub replicas: Vec<i32>,
    /// The replica whose log looked most complete. The partition waits for it.
    pub best: i32,
    /// The latest leader epoch in any of the logs.
    pub last_epoch: i32,
}

/// The same state as after an unclean stop of all replicas: their logs are compared when `awaited` has returned.
fn without_leader(image: &Image, partition: &Partition, awaited: i32) -> Partition {
    let can_compare = image.features.eligible_leader_replicas();
    Partition {
        isr: if can_compare { Vec::new() } else { vec![awaited] },
        elr: Vec::new(),
        last_known_elr: if can_compare { vec![awaited] } else { Vec::new() },
        leader: NO_LEADER,
        leader_epoch: partition.leader_epoch.saturating_add(SKIPPED_EPOCHS),
        partition_epoch: partition.partition_epoch.saturating_add(SKIPPED_EPOCHS),
        ..partition.clone()
    }
}

/// A new producer with the id of an old one would have its first batches taken for duplicates.
fn unused_producer_ids(image: &Image, now_ms: i64) -> Record {
    let next_producer_id = image.next_producer_id.max(dated_producer_id(now_ms)) + SKIPPED_PRODUCER_IDS;
    Record::from(ProducerIdsRecord {
        broker_id: -1,
        broker_epoch: -1,
        next_producer_id,
        ..Default::default()
    })
}

/// The records that withdraw what an image may have wrong if it is out of date.
pub(super) fn after_loss(image: &Image, lost: &BTreeSet<i32>, now_ms: i64) -> Vec<Record> {
    let mut records = vec![unused_producer_ids(image, now_ms)];
    for broker in image.cluster.brokers().filter(|broker| !broker.fenced) {
        let (broker_id, broker_epoch) = (broker.id, broker.epoch);
        let change =
            BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced: FENCE, ..Default::default() };
        records.push(Record::from(change));
    }
    for topic in image.topics.iter() {
        for (index, p) in topic.partitions.iter() {
            let lists = [std::slice::from_ref(&p.leader), &p.isr, &p.elr, &p.last_known_elr, &p.replicas];
            let by_promise = || lists.into_iter().flatten().copied().filter(|id| p.replicas.contains(id));
            let Some(awaited) = by_promise().find(|id| !lost.contains(id)).or_else(|| by_promise().next())
            else {
                continue;
            };
            let level = image.features.metadata_version();
            records.push(Record::from(without_leader(image, p, awaited).to_record(topic.id, *index, level)));
        }
    }
    records
}

/// The settings of a topic are lost. These delete no record that the former ones would have kept.
fn configs(settings: &Settings, topic: &RebuiltTopic) -> Vec<(&'static str, String)> {
    if let Some(internal) = InternalTopic::of(&topic.name) {
        return internal.configs(|name| settings.static_value(name).to_string());
    }
    let policy = if topic.is_compacted { "compact" } else { "delete" };
    let mut configs = vec![("cleanup.policy", policy), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    if topic.is_tiered {
        configs.push(("remote.storage.enable", "true"));
    }
    configs.into_iter().map(|(name, value)| (name, value.to_owned())).collect()
}

/// A log lacks the epochs in which it got no record, but clients and manifests remember them. One epoch for every two
/// seconds since 2020 is above these, also after an earlier rebuild.
fn dated_leader_epoch(now_ms: i64) -> i32 {
    const FROM_MS: i64 = 1_577_836_800_000;
    (now_ms.saturating_sub(FROM_MS) / 2000).clamp(0, 1_000_000_000) as i32
}

/// The image of a new cluster with these topics.
pub(super) fn rebuilt(settings: &Settings, topics: &[RebuiltTopic], now_ms: i64) -> Image {
    let empty = Image::default().with_kraft_version(if settings.dynamic_quorum { DYNAMIC_VOTERS } else { 0 });
    let image = empty.with(&bootstrap_records(&Context { image: &empty, settings }));
    let mut records = vec![unused_producer_ids(&image, now_ms)];
    for topic in topics {
        let resource = ConfigResource::topic(&topic.name);
        let name = resource.name.clone();
        records.push(Record::from(TopicRecord { name, topic_id: topic.id, ..Default::default() }));
        records.extend(configs(settings, topic).into_iter().map(|(name, value)| {
            Record::from(ConfigRecord {
                resource_type: resource.kind.0,
                resource_name: resource.name.clone(),
                name: Str::from_static(name),
                value: Some(Str::from(value)),
                ..Default::default()
            })
        }));
        for (index, found) in (0..).zip(&topic.partitions) {
            let partition = Partition {
                replicas: found.replicas.clone(),
                directories: vec![Uuid::DIRECTORY_UNASSIGNED; found.replicas.len()],
                leader_epoch: found.last_epoch.max(dated_leader_epoch(now_ms)),
                ..Partition::default()
            };
            let partition = without_leader(&image, &partition, found.best);
            records.push(Record::from(partition.to_record(
                topic.id,
                index,
                image.features.metadata_version(),
            )));
        }
    }
    image.with(&records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_waits_for_a_surviving_replica_and_reuses_no_epoch_or_producer_id() {
        let partition =
            |replicas: &[i32]| RebuiltPartition { replicas: replicas.to_vec(), best: 2, last_epoch: 7 };
        let partitions = vec![partition(&[2, 3, 1]), partition(&[3, 2])];
        let topic = RebuiltTopic {
            name: "t".into(),
            id: Uuid(500),
            is_compacted: false,
            is_tiered: false,
            partitions,
        };
        let before = rebuilt(&Settings::default(), &[topic], 0);
        let after = before.with(&after_loss(&before, &BTreeSet::from([2, 3]), 0));
        let state = |image: &Image, index| {
            Partition::clone(image.topics.partition(Uuid(500), index).expect("it exists"))
        };
        assert!(state(&before, 0).leader_epoch > 7 && before.next_producer_id > dated_producer_id(0));
        assert_eq!([0, 1].map(|index| state(&after, index).last_known_elr), [[1], [2]]);
        assert!(state(&after, 0).isr.is_empty() && !state(&after, 0).has_leader());
        assert!(state(&after, 0).leader_epoch > state(&before, 0).leader_epoch);
        assert!(after.next_producer_id > before.next_producer_id);
    }
}
