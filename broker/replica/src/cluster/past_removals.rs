//! The replicas that the cluster has taken from this broker since its last image. At a start, these are all that the
//! metadata log still shows.
//!
//! **Invariant:** only a record proves a removal. A snapshot also lacks a replica if the controllers have lost metadata.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, Record, Topic, deletions};
use protocol::Uuid;
use protocol::ids::PartitionId;
use storage::LogSummary;

/// What happens to the log of a removed replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    Delete,
    /// Unless it has never had a record.
    SetAside,
}

impl Removal {
    /// For a topic that a record deletes.
    pub(crate) fn of_topic(image: &Image, id: Uuid) -> Removal {
        if deletions::is_kept(image, id) { Removal::SetAside } else { Removal::Delete }
    }
}

#[derive(Clone, Copy, Debug)]
struct RemovedReplica {
    /// The last leader epoch in which this broker had it.
    last_epoch: i32,
    removal: Removal,
    /// It has been in sync again.
    has_returned: bool,
}

/// By topic id and partition.
#[derive(Debug, Default)]
pub struct PastRemovals {
    replicas: BTreeMap<PartitionId, RemovedReplica>,
    /// The topic names and partitions that have been listed.
    names: BTreeSet<(String, i32)>,
}

impl PastRemovals {
    /// `before` is the image to which the record applies.
    pub(super) fn observe(&mut self, node_id: i32, before: &Image, record: &Record) {
        match record {
            Record::RemoveTopic(removal) => {
                let Some(topic) = before.topics.by_id(removal.topic_id) else { return };
                let removal = Removal::of_topic(before, topic.id);
                topic.partitions.keys().for_each(|index| self.add(topic, *index, i32::MAX, removal));
            }
            Record::PartitionChange(change) => {
                let Some(topic) = before.topics.by_id(change.topic_id) else { return };
                let Some(partition) = topic.partition(change.partition_id) else { return };
                let id = PartitionId { topic_id: topic.id, partition: change.partition_id };
                let has_node = |ids: &Option<Vec<i32>>| ids.as_ref().map(|ids| ids.contains(&node_id));
                if has_node(&change.isr) == Some(true) {
                    self.replicas.entry(id).and_modify(|removed| removed.has_returned = true);
                } else if has_node(&change.replicas) == Some(false) && partition.replicas.contains(&node_id) {
                    self.add(topic, id.partition, partition.leader_epoch, Removal::Delete);
                }
                // A partition without a leader may have lost records, so an operator may need the log.
                if let Some(removed) = self.replicas.get_mut(&id)
                    && !partition.merge(change).has_leader()
                {
                    removed.removal = Removal::SetAside;
                }
            }
            _ => {}
        }
    }

    fn add(&mut self, topic: &Topic, partition: i32, last_epoch: i32, removal: Removal) {
        let removed = RemovedReplica { last_epoch, removal, has_returned: false };
        self.replicas.insert(PartitionId { topic_id: topic.id, partition }, removed);
        self.names.insert((topic.name.to_string(), partition));
    }

    pub(crate) fn may_have(&self, name: &(String, i32)) -> bool {
        self.names.contains(name)
    }

    pub(crate) fn of_replica(&self, id: PartitionId) -> Option<Removal> {
        self.replicas.get(&id).filter(|removed| !removed.has_returned).map(|removed| removed.removal)
    }

    /// None unless a log belongs to a removed replica. A later epoch shows that the replica has returned with that log.
    /// `is_surplus` says that the replica has another log, in the log directory that the metadata assigns to it.
    pub(crate) fn of_log(&self, partition: i32, log: &LogSummary, is_surplus: bool) -> Option<Removal> {
        let removed = self.replicas.get(&PartitionId { topic_id: log.topic_id?, partition })?;
        (log.last_epoch <= removed.last_epoch && (is_surplus || !removed.has_returned))
            .then_some(removed.removal)
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::{PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    /// Whether broker 1, which had a replica of topic 7 until leader epoch 5, may delete a log after these records.
    fn may_delete(records: &[Record], id_of_log: u128, last_epoch: i32) -> bool {
        removal(records, id_of_log, last_epoch, false) == Some(Removal::Delete)
    }

    fn removal(records: &[Record], id_of_log: u128, last_epoch: i32, is_surplus: bool) -> Option<Removal> {
        let image = Image::default().with(&[
            TopicRecord { name: "t".into(), topic_id: Uuid(7), ..Default::default() }.into(),
            PartitionRecord {
                topic_id: Uuid(7),
                partition_id: 0,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                leader_epoch: 5,
                ..Default::default()
            }
            .into(),
        ]);
        let mut removals = PastRemovals::default();
        records.iter().for_each(|record| removals.observe(1, &image, record));
        let log = LogSummary { topic_id: Some(Uuid(id_of_log)), last_epoch, ..Default::default() };
        removals.of_log(0, &log, is_surplus)
    }

    #[test]
    fn only_a_record_about_this_very_log_allows_its_deletion() {
        let move_to = |id| {
            Record::from(PartitionChangeRecord {
                topic_id: Uuid(7),
                partition_id: 0,
                replicas: Some(vec![id]),
                isr: Some(vec![id]),
                ..Default::default()
            })
        };
        let deletion = [Record::from(RemoveTopicRecord { topic_id: Uuid(7), ..Default::default() })];
        assert!(may_delete(&deletion, 7, 5) && may_delete(&[move_to(2)], 7, 5));
        assert!(!may_delete(&[], 7, 5));
        assert!(!may_delete(&deletion, 8, 5), "it belongs to another topic of that name");
        assert!(!may_delete(&[move_to(2), move_to(1)], 7, 5), "the replica has returned");
        let on_another_disk = [5, 6].map(|epoch| removal(&[move_to(2), move_to(1)], 7, epoch, true));
        assert_eq!(on_another_disk, [Some(Removal::Delete), None], "a hung disk has kept the former log");
        assert!(!may_delete(&[move_to(2)], 7, 6), "the metadata is older than the log");
        let lead = |leader| {
            Record::from(PartitionChangeRecord {
                topic_id: Uuid(7),
                partition_id: 0,
                leader,
                ..Default::default()
            })
        };
        let outage = [move_to(2), lead(metadata::NO_LEADER), lead(2)];
        assert!(!may_delete(&outage, 7, 5), "the new replica may have returned with an empty disk");
        assert!(may_delete(&[&outage[..], &deletion].concat(), 7, 5));
    }
}
