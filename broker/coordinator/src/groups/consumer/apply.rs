//! Applies the records of a consumer group, both new ones and those replayed from the log.
//!
//! ```text
//!  3  ConsumerGroupMetadata                  (group)          ─► epoch, hash of the subscribed topics
//!  4  ConsumerGroupPartitionMetadata         (group)             written by Kafka 4.0 and older; no longer used
//!  5  ConsumerGroupMemberMetadata            (group, member)  ─► subscription, time-outs, instance, client
//!  6  ConsumerGroupTargetAssignmentMetadata  (group)          ─► epoch and time of the target
//!  7  ConsumerGroupTargetAssignmentMember    (group, member)  ─► its target partitions
//!  8  ConsumerGroupCurrentMemberAssignment   (group, member)  ─► its epoch, state, the partitions it has
//!  16 ConsumerGroupRegularExpression         (group, regex)   ─► the matching topics
//! ```
//!
//! **Invariant:** applying a record cannot fail. A compacted log may contain a tombstone without its record, and may
//! temporarily show two owners of a partition. The later record wins.

use protocol::Str;
use protocol::messages::{GroupKey, GroupValue};

use super::member::{Member, PartitionEpochs, Partitions};
use super::{ConsumerGroup, ResolvedRegex, SeenTopics};
use crate::groups::name_counts;

impl ConsumerGroup {
    /// Applies one record of this group. The shard handles the tombstone of the group itself.
    pub(crate) fn apply(&mut self, key: &GroupKey, value: Option<&GroupValue>) {
        match (key, value) {
            (GroupKey::ConsumerGroupMetadata(_), Some(GroupValue::ConsumerGroupMetadata(value))) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
                self.empty_since_ms = Some(value.empty_since).filter(|ms| *ms >= 0);
            }
            (GroupKey::ConsumerGroupMemberMetadata(key), value) => match value {
                Some(GroupValue::ConsumerGroupMemberMetadata(value)) => {
                    let member = self.member_to_change(&key.member_id);
                    let former = member.instance_id.take();
                    let names = std::mem::take(&mut member.subscribed_topic_names);
                    member.set_metadata(value);
                    let instance = member.instance_id.clone();
                    let now = member.subscribed_topic_names.clone();
                    name_counts::add(&mut self.subscribed, &names, -1);
                    name_counts::add(&mut self.subscribed, &now, 1);
                    self.rename_instance(&key.member_id, former, instance);
                }
                _ => self.remove_member(&key.member_id),
            },
            (GroupKey::ConsumerGroupTargetAssignmentMetadata(_), value) => match value {
                Some(GroupValue::ConsumerGroupTargetAssignmentMetadata(value)) => {
                    self.target_epoch = value.assignment_epoch;
                    self.target_timestamp_ms = value.assignment_timestamp;
                }
                _ => self.target_epoch = -1,
            },
            (GroupKey::ConsumerGroupTargetAssignmentMember(key), value) => match value {
                Some(GroupValue::ConsumerGroupTargetAssignmentMember(value)) => {
                    let topics = value.topic_partitions.iter();
                    let target: Partitions =
                        topics.map(|t| (t.topic_id, t.partitions.iter().copied().collect())).collect();
                    self.target.insert(key.member_id.detached(), target);
                }
                _ => drop(self.target.remove(&key.member_id)),
            },
            (GroupKey::ConsumerGroupCurrentMemberAssignment(key), value) => {
                self.apply_current_assignment(&key.member_id, value);
            }
            (GroupKey::ConsumerGroupRegularExpression(key), value) => match value {
                Some(GroupValue::ConsumerGroupRegularExpression(value)) => {
                    self.regexes.insert(key.regular_expression.detached(), ResolvedRegex::from_record(value));
                }
                _ => drop(self.regexes.remove(&key.regular_expression)),
            },
            _ => {}
        }
    }

    fn apply_current_assignment(&mut self, id: &Str, value: Option<&GroupValue>) {
        let Some(member) = self.members.get(id) else {
            // Compaction may have removed the member's earlier subscription record. It is a member until its tombstone.
            if value.is_some() {
                self.member_to_change(id);
                self.apply_current_assignment(id, value);
            }
            return;
        };
        let former = [member.assigned.clone(), member.pending_revocation.clone()];
        former.iter().for_each(|held| self.release(id, held));
        let member = self.member_to_change(id);
        match value {
            Some(GroupValue::ConsumerGroupCurrentMemberAssignment(value)) => {
                member.set_current_assignment(value);
            }
            _ => member.clear_current_assignment(),
        }
        let now = [member.assigned.clone(), member.pending_revocation.clone()];
        for held in now {
            let of = |topic, partitions: std::collections::BTreeMap<i32, i32>| {
                partitions.into_keys().map(move |partition| ((topic, partition), id.detached()))
            };
            self.owners.extend(held.into_iter().flat_map(|(topic, partitions)| of(topic, partitions)));
        }
    }

    fn member_to_change(&mut self, id: &Str) -> &mut Member {
        self.members.entry(id.detached()).or_insert_with(|| Member::new(id.detached()))
    }

    fn remove_member(&mut self, id: &Str) {
        let Some(member) = self.members.remove(id) else { return };
        self.hidden_topics.remove(id);
        self.release(id, &member.assigned);
        self.release(id, &member.pending_revocation);
        name_counts::add(&mut self.subscribed, &member.subscribed_topic_names, -1);
        self.rename_instance(id, member.instance_id.clone(), None);
        if self.members.is_empty() {
            // An empty group gets no heartbeat that would replace this snapshot.
            self.seen_topics = SeenTopics::default();
        }
    }

    fn rename_instance(&mut self, id: &Str, former: Option<Str>, instance: Option<Str>) {
        if let Some(former) = former
            && self.instances.get(&former) == Some(id)
        {
            self.instances.remove(&former);
        }
        if let Some(instance) = instance {
            self.instances.insert(instance, id.detached());
        }
    }

    /// A later record may have assigned a partition to another member.
    fn release(&mut self, id: &Str, held: &PartitionEpochs) {
        for (topic, partitions) in held {
            for partition in partitions.keys() {
                let key = (*topic, *partition);
                if self.owners.get(&key) == Some(id) {
                    self.owners.remove(&key);
                }
            }
        }
    }
}
