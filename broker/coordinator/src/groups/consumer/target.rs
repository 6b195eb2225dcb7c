//! The target assignment: the partitions that each member should own at the group epoch.

use std::collections::BTreeMap;

use metadata::Topics;
use protocol::messages::consumer_group_target_assignment_member_value::{
    ConsumerGroupTargetAssignmentMemberValue, TopicPartition,
};
use protocol::messages::{
    ConsumerGroupMetadataKey, ConsumerGroupMetadataValue, ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue, GroupKey,
    GroupValue,
};
use protocol::{CollectMap, Str, Uuid};

use super::assignor::Subscriber;
use super::{ConsumerGroup, Partitions};
use crate::groups::config::Assignor;
use crate::groups::timing::Timing;
use crate::groups::turn::Turn;

pub(super) fn epoch_key(group: &Str) -> GroupKey {
    GroupKey::ConsumerGroupMetadata(ConsumerGroupMetadataKey { group_id: group.clone() })
}

pub(super) fn target_epoch_key(group: &Str) -> GroupKey {
    let key = ConsumerGroupTargetAssignmentMetadataKey { group_id: group.clone() };
    GroupKey::ConsumerGroupTargetAssignmentMetadata(key)
}

pub(super) fn target_key(group: &Str, member: &Str) -> GroupKey {
    let key = ConsumerGroupTargetAssignmentMemberKey { group_id: group.clone(), member_id: member.clone() };
    GroupKey::ConsumerGroupTargetAssignmentMember(key)
}

pub(super) fn target_value(partitions: &Partitions) -> GroupValue {
    let topic = |(topic_id, partitions): (&Uuid, &std::collections::BTreeSet<i32>)| TopicPartition {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
        ..Default::default()
    };
    let topic_partitions = partitions.iter().map(topic).collect();
    let value = ConsumerGroupTargetAssignmentMemberValue { topic_partitions, ..Default::default() };
    GroupValue::ConsumerGroupTargetAssignmentMember(value)
}

impl ConsumerGroup {
    /// Increments the group epoch after a change.
    pub(super) fn bump_epoch(&mut self, turn: &mut Turn<'_>, topics: Option<&Topics>) {
        let metadata_hash = topics.map_or(self.metadata_hash, |topics| self.hash_of_topics(topics));
        self.write_epoch(turn, self.epoch + 1, metadata_hash);
    }

    /// Writes the group's record, which includes the time when it became empty.
    pub(super) fn write_epoch(&mut self, turn: &mut Turn<'_>, epoch: i32, metadata_hash: i64) {
        let empty_since = if self.is_empty() { turn.now.wall_ms } else { -1 };
        let value = ConsumerGroupMetadataValue { epoch, metadata_hash, empty_since, ..Default::default() };
        self.write(turn, epoch_key(&self.id), Some(GroupValue::ConsumerGroupMetadata(value)));
    }

    /// Computes the target assignment of the group epoch, if it is missing and the assignment interval has passed.
    pub(super) fn assign(&mut self, turn: &mut Turn<'_>, timing: Timing) {
        let topics = &turn.image.topics;
        if self.epoch <= self.target_epoch || timing.delays_assignment(turn.now, self.target_timestamp_ms) {
            return;
        }
        self.check_rights_of_all(turn);
        let nothing = Partitions::new();
        let subscriber = |(id, member): (&Str, &super::Member)| {
            let subscriber = Subscriber {
                instance: member.instance_id.clone(),
                topics: self.topics_of(member, topics),
                has: self.target.get(id).unwrap_or(&nothing).clone(),
            };
            (id.clone(), subscriber)
        };
        let subscribers: BTreeMap<Str, Subscriber> = self.members.iter().map(subscriber).collect_map();
        let count = |topic: Uuid| topics.by_id(topic).map_or(0, |topic| topic.partition_count());
        let target = self.assignor(&turn.config.consumer_assignors).assign(&subscribers, &count);
        for (member, partitions) in target {
            if self.target.get(&member) != Some(&partitions) {
                self.write(turn, target_key(&self.id, &member), Some(target_value(&partitions)));
            }
        }
        self.write_target_epoch(turn, turn.now.wall_ms);
    }

    pub(super) fn write_target_epoch(&mut self, turn: &mut Turn<'_>, assignment_timestamp: i64) {
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.epoch,
            assignment_timestamp,
            ..Default::default()
        };
        let value = GroupValue::ConsumerGroupTargetAssignmentMetadata(value);
        self.write(turn, target_epoch_key(&self.id), Some(value));
    }

    /// The assignor that most members request, or else the first configured one.
    pub(super) fn assignor(&self, configured: &[Assignor]) -> Assignor {
        let default = configured.first().copied().unwrap_or(Assignor::Uniform);
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for name in self.members.values().filter_map(|member| member.server_assignor.as_deref()) {
            *votes.entry(name).or_default() += 1;
        }
        let winner = votes.into_iter().max_by_key(|(_, count)| *count);
        winner.and_then(|(name, _)| Assignor::named(name)).unwrap_or(default)
    }
}
