//! Writes and applies the records of a share group. New records are applied with the same code as replayed ones.
//!
//! ```text
//!  10 ShareGroupMemberMetadata            (group, member)  ─► subscription, client
//!  11 ShareGroupMetadata                  (group)          ─► epoch, hash of the subscribed topics
//!  12 ShareGroupTargetAssignmentMetadata  (group)          ─► epoch and time of the target
//!  13 ShareGroupTargetAssignmentMember    (group, member)  ─► its target partitions
//!  14 ShareGroupCurrentMemberAssignment   (group, member)  ─► its epoch and partitions
//!  15 ShareGroupStatePartitionMetadata    (group)          ─► the partitions that have share state
//! ```
//!
//! **Invariant:** applying a record cannot fail, even if compaction has removed the records before it.

use protocol::Str;
use protocol::messages::share_group_current_member_assignment_value::TopicPartitions;
use protocol::messages::share_group_target_assignment_member_value::TopicPartition;
use protocol::messages::{
    GroupKey, GroupValue, ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue, ShareGroupMetadataKey,
    ShareGroupMetadataValue, ShareGroupStatePartitionMetadataKey, ShareGroupTargetAssignmentMemberKey,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataKey,
    ShareGroupTargetAssignmentMetadataValue,
};

use super::{ShareGroup, StateTopics, Subscription};
use crate::groups::consumer::Partitions;
use crate::groups::name_counts;
use crate::groups::records;
use crate::groups::refusal::Refusal;
use crate::groups::seen_topics::hash_of;
use crate::groups::turn::Turn;

/// The group id, if the key belongs to a share group.
pub(crate) fn group_of(key: &GroupKey) -> Option<&Str> {
    match key {
        GroupKey::ShareGroupMemberMetadata(key) => Some(&key.group_id),
        GroupKey::ShareGroupMetadata(key) => Some(&key.group_id),
        GroupKey::ShareGroupTargetAssignmentMetadata(key) => Some(&key.group_id),
        GroupKey::ShareGroupTargetAssignmentMember(key) => Some(&key.group_id),
        GroupKey::ShareGroupCurrentMemberAssignment(key) => Some(&key.group_id),
        GroupKey::ShareGroupStatePartitionMetadata(key) => Some(&key.group_id),
        _ => None,
    }
}

/// A record key without the group id. The field is the member id.
#[derive(Clone, Copy)]
enum Key<'a> {
    Subscription(&'a Str),
    Epoch,
    TargetEpoch,
    Target(&'a Str),
    Assignment(&'a Str),
    StateTopics,
}

impl Key<'_> {
    fn in_group(self, group_id: Str) -> GroupKey {
        match self {
            Key::Subscription(id) => GroupKey::ShareGroupMemberMetadata(ShareGroupMemberMetadataKey {
                group_id,
                member_id: id.clone(),
            }),
            Key::Epoch => GroupKey::ShareGroupMetadata(ShareGroupMetadataKey { group_id }),
            Key::TargetEpoch => {
                GroupKey::ShareGroupTargetAssignmentMetadata(ShareGroupTargetAssignmentMetadataKey {
                    group_id,
                })
            }
            Key::Target(id) => {
                GroupKey::ShareGroupTargetAssignmentMember(ShareGroupTargetAssignmentMemberKey {
                    group_id,
                    member_id: id.clone(),
                })
            }
            Key::Assignment(id) => {
                GroupKey::ShareGroupCurrentMemberAssignment(ShareGroupCurrentMemberAssignmentKey {
                    group_id,
                    member_id: id.clone(),
                })
            }
            Key::StateTopics => {
                GroupKey::ShareGroupStatePartitionMetadata(ShareGroupStatePartitionMetadataKey { group_id })
            }
        }
    }
}

impl ShareGroup {
    /// Applies one record of this group. The shard handles the tombstone of the group itself.
    pub(crate) fn apply(&mut self, key: &GroupKey, value: Option<&GroupValue>) {
        match (key, value) {
            (GroupKey::ShareGroupMemberMetadata(key), Some(GroupValue::ShareGroupMemberMetadata(value))) => {
                let subscription = Subscription {
                    rack_id: value.rack_id.as_ref().map(Str::detached),
                    client_id: value.client_id.detached(),
                    client_host: value.client_host.detached(),
                    topics: value.subscribed_topic_names.iter().map(Str::detached).collect(),
                };
                name_counts::add(&mut self.subscribed, &subscription.topics, 1);
                let member = self.members.entry(key.member_id.detached()).or_default();
                let former = std::mem::replace(&mut member.subscription, subscription);
                name_counts::add(&mut self.subscribed, &former.topics, -1);
            }
            (_, Some(GroupValue::ShareGroupMetadata(value))) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            (_, Some(GroupValue::ShareGroupTargetAssignmentMetadata(value))) => {
                (self.target_epoch, self.target_timestamp_ms) =
                    (value.assignment_epoch, value.assignment_timestamp);
            }
            (
                GroupKey::ShareGroupTargetAssignmentMember(key),
                Some(GroupValue::ShareGroupTargetAssignmentMember(value)),
            ) => {
                let topics = value
                    .topic_partitions
                    .iter()
                    .map(|t| (t.topic_id, t.partitions.iter().copied().collect()));
                self.target.insert(key.member_id.detached(), topics.collect());
            }
            (
                GroupKey::ShareGroupCurrentMemberAssignment(key),
                Some(GroupValue::ShareGroupCurrentMemberAssignment(value)),
            ) => {
                let member = self.members.entry(key.member_id.detached()).or_default();
                (member.epoch, member.previous_epoch) = (value.member_epoch, value.previous_member_epoch);
                let topics = value.assigned_partitions.iter();
                member.assigned =
                    topics.map(|t| (t.topic_id, t.partitions.iter().copied().collect())).collect();
            }
            (_, Some(GroupValue::ShareGroupStatePartitionMetadata(value))) => {
                self.state_topics = StateTopics::from_record(value);
            }
            (GroupKey::ShareGroupMemberMetadata(key), None) => {
                if let Some(member) = self.members.remove(&key.member_id) {
                    name_counts::add(&mut self.subscribed, &member.subscription.topics, -1);
                }
            }
            (GroupKey::ShareGroupTargetAssignmentMember(key), None) => {
                drop(self.target.remove(&key.member_id))
            }
            // The tombstone of the member or of the group follows the other tombstones in the same batch.
            _ => {}
        }
    }

    fn write(&mut self, turn: &mut Turn<'_>, key: Key<'_>, value: Option<GroupValue>) {
        let key = key.in_group(self.id.clone());
        self.apply(&key, value.as_ref());
        turn.effects.entries.push(records::modern(&key, value.as_ref()));
    }

    /// # Errors
    /// `INVALID_REQUEST` if the record does not fit a batch. The group is then unchanged.
    pub(super) fn write_subscription(
        &mut self,
        turn: &mut Turn<'_>,
        member: &Str,
        subscription: Subscription,
    ) -> Result<(), Refusal> {
        let value = ShareGroupMemberMetadataValue {
            rack_id: subscription.rack_id,
            client_id: subscription.client_id,
            client_host: subscription.client_host,
            subscribed_topic_names: subscription.topics.into_iter().collect(),
            ..Default::default()
        };
        let key = Key::Subscription(member).in_group(self.id.clone());
        let value = GroupValue::ShareGroupMemberMetadata(value);
        let entry = records::modern(&key, Some(&value));
        if entry.size_bytes() > turn.config.batch_bytes_max {
            return Err(Refusal::invalid(format!(
                "The subscription has {} bytes, which exceeds max.message.bytes of __consumer_offsets.",
                entry.size_bytes()
            )));
        }
        self.apply(&key, Some(&value));
        turn.effects.entries.push(entry);
        Ok(())
    }

    pub(super) fn bump_epoch(&mut self, turn: &mut Turn<'_>) {
        let metadata_hash = hash_of(&turn.image.topics, self.subscribed_names());
        let value = ShareGroupMetadataValue { epoch: self.epoch + 1, metadata_hash, ..Default::default() };
        self.write(turn, Key::Epoch, Some(GroupValue::ShareGroupMetadata(value)));
    }

    pub(super) fn write_target_epoch(&mut self, turn: &mut Turn<'_>, assignment_timestamp: i64) {
        let assignment_epoch = self.epoch;
        let value = ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
            ..Default::default()
        };
        self.write(turn, Key::TargetEpoch, Some(GroupValue::ShareGroupTargetAssignmentMetadata(value)));
    }

    pub(super) fn write_target(&mut self, turn: &mut Turn<'_>, member: &Str, target: Partitions) {
        let topics = target.into_iter().map(|(topic_id, partitions)| TopicPartition {
            topic_id,
            partitions: partitions.into_iter().collect(),
            ..Default::default()
        });
        let value = ShareGroupTargetAssignmentMemberValue {
            topic_partitions: topics.collect(),
            ..Default::default()
        };
        self.write(turn, Key::Target(member), Some(GroupValue::ShareGroupTargetAssignmentMember(value)));
    }

    /// Moves a member to the target epoch, with these partitions.
    pub(super) fn write_assignment(&mut self, turn: &mut Turn<'_>, id: &Str, assigned: Partitions) {
        let topics = assigned.into_iter().map(|(topic_id, partitions)| TopicPartitions {
            topic_id,
            partitions: partitions.into_iter().collect(),
            ..Default::default()
        });
        let member = &self.members[id];
        let is_same_epoch = member.epoch == self.target_epoch;
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: self.target_epoch,
            previous_member_epoch: if is_same_epoch { member.previous_epoch } else { member.epoch },
            assigned_partitions: topics.collect(),
            ..Default::default()
        };
        self.write(turn, Key::Assignment(id), Some(GroupValue::ShareGroupCurrentMemberAssignment(value)));
    }

    /// Writes nothing if the topics are unchanged.
    pub(super) fn write_state_topics(&mut self, turn: &mut Turn<'_>, topics: &StateTopics) {
        if *topics != self.state_topics {
            self.write(
                turn,
                Key::StateTopics,
                Some(GroupValue::ShareGroupStatePartitionMetadata(topics.to_record())),
            );
        }
    }

    pub(super) fn delete_member(&mut self, turn: &mut Turn<'_>, member: &Str) {
        for key in [Key::Assignment(member), Key::Target(member), Key::Subscription(member)] {
            self.write(turn, key, None);
        }
    }

    /// Writes the tombstones of an empty group.
    pub(crate) fn tombstones(&self, turn: &mut Turn<'_>) {
        for key in [Key::TargetEpoch, Key::StateTopics, Key::Epoch] {
            turn.effects.entries.push(records::modern(&key.in_group(self.id.clone()), None));
        }
    }
}
