//! The replicas that the cluster took from this broker before its start, as far as the metadata log still shows them.
//!
//! **Invariant:** only a record proves a removal. A snapshot also lacks a replica if the controllers have lost metadata.

use std::collections::BTreeMap;

use metadata::{Image, Record};
use protocol::Uuid;
use protocol::ids::PartitionId;
use storage::LogSummary;

/// Below the epoch of any log. A partition that has been without a leader since the removal may have lost records, so an
/// operator may need the log.
const KEPT: i32 = i32::MIN;

/// By topic name and partition, the last leader epoch in which this broker had the replica of each topic id. A
/// replica that returns is listed until it is in sync.
#[derive(Debug, Default)]
pub struct PastRemovals(BTreeMap<(String, i32), BTreeMap<Uuid, i32>>);

impl PastRemovals {
    /// `before` is the image to which the record applies.
    pub(super) fn observe(&mut self, node_id: i32, before: &Image, record: &Record) {
        match record {
            Record::RemoveTopic(removal) => {
                let Some(topic) = before.topics.by_id(removal.topic_id) else { return };
                for index in topic.partitions.keys() {
                    self.epochs_of(&topic.name, *index).insert(topic.id, i32::MAX);
                }
            }
            Record::PartitionChange(change) => {
                let Some(topic) = before.topics.by_id(change.topic_id) else { return };
                let Some(partition) = topic.partition(change.partition_id) else { return };
                let has_node = |ids: &Option<Vec<i32>>| ids.as_ref().map(|ids| ids.contains(&node_id));
                if has_node(&change.isr) == Some(true) {
                    self.epochs_of(&topic.name, change.partition_id).remove(&topic.id);
                } else if has_node(&change.replicas) == Some(false) && partition.replicas.contains(&node_id) {
                    self.epochs_of(&topic.name, change.partition_id).insert(topic.id, partition.leader_epoch);
                }
                if !partition.merge(change).has_leader() {
                    self.epochs_of(&topic.name, change.partition_id)
                        .entry(topic.id)
                        .and_modify(|epoch| *epoch = KEPT);
                }
            }
            _ => {}
        }
    }

    fn epochs_of(&mut self, topic: &str, partition: i32) -> &mut BTreeMap<Uuid, i32> {
        self.0.entry((topic.to_owned(), partition)).or_default()
    }

    pub(crate) fn has_name(&self, name: &(String, i32)) -> bool {
        self.0.get(name).is_some_and(|epochs| !epochs.is_empty())
    }

    pub(crate) fn has_replica(&self, topic: &str, id: PartitionId) -> bool {
        self.0.get(&(topic.to_owned(), id.partition)).is_some_and(|epochs| epochs.contains_key(&id.topic_id))
    }

    /// Whether a log belongs to a removed replica. A later epoch shows that it has returned in metadata that was lost.
    pub(crate) fn includes(&self, name: &(String, i32), log: &LogSummary) -> bool {
        let last_epoch = log.topic_id.and_then(|id| self.0.get(name)?.get(&id));
        last_epoch.is_some_and(|epoch| log.last_epoch <= *epoch)
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::{PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    /// Whether broker 1, which had a replica of topic 7 until leader epoch 5, may delete a log after these records.
    fn may_delete(records: &[Record], id_of_log: u128, last_epoch: i32) -> bool {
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
        removals.includes(
            &("t".into(), 0),
            &LogSummary { topic_id: Some(Uuid(id_of_log)), last_epoch, ..Default::default() },
        )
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
