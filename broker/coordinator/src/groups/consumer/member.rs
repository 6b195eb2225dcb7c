//! A member of a consumer group and its assignment.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::consumer_group_current_member_assignment_value::{
    ConsumerGroupCurrentMemberAssignmentValue, TopicPartitions,
};
use protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
};
use protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupMemberMetadataKey, GroupKey, GroupValue,
};
use protocol::{CollectMap, Str, Uuid};

use crate::groups::request::detached;

/// Partitions by topic.
pub(crate) type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;
/// Partitions by topic, each with the epoch at which the member was given it.
pub(crate) type PartitionEpochs = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// The epoch of a static member that has left temporarily.
pub(crate) const EPOCH_AWAY: i32 = -2;
/// The epoch of a member that leaves permanently.
pub(crate) const EPOCH_LEFT: i32 = -1;

/// The reconciliation state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has the target assignment of its epoch.
    Stable,
    /// The member has not yet acknowledged a revocation.
    UnrevokedPartitions,
    /// The member waits for partitions that other members still own.
    UnreleasedPartitions,
    /// Written by a newer version.
    Unknown,
}

impl MemberState {
    pub(crate) fn value(self) -> i8 {
        match self {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
            MemberState::Unknown => 127,
        }
    }

    pub(crate) fn from_value(value: i8) -> MemberState {
        match value {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        }
    }
}

/// A group member. The first fields are stored in its metadata record, the others in its assignment record.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Member {
    pub(crate) id: Str,
    pub(crate) instance_id: Option<Str>,
    pub(crate) rack_id: Option<Str>,
    pub(crate) client_id: Str,
    pub(crate) client_host: Str,
    pub(crate) subscribed_topic_names: BTreeSet<Str>,
    /// An empty expression means none.
    pub(crate) subscribed_topic_regex: Option<Str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) server_assignor: Option<Str>,
    /// Set for a member that uses the classic protocol.
    pub(crate) classic: Option<ClassicMemberMetadata>,

    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: PartitionEpochs,
    pub(crate) pending_revocation: PartitionEpochs,
}

impl Member {
    pub(crate) fn new(id: Str) -> Member {
        Member {
            id,
            instance_id: None,
            rack_id: None,
            client_id: Str::default(),
            client_host: Str::default(),
            subscribed_topic_names: BTreeSet::new(),
            subscribed_topic_regex: Some(Str::default()),
            rebalance_timeout_ms: -1,
            server_assignor: None,
            classic: None,
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: PartitionEpochs::new(),
            pending_revocation: PartitionEpochs::new(),
        }
    }

    pub(crate) fn regex(&self) -> Option<&Str> {
        self.subscribed_topic_regex.as_ref().filter(|regex| !regex.is_empty())
    }

    pub(crate) fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// The partitions that are assigned to the member, or that it has not revoked yet.
    pub(super) fn owned(&self) -> Partitions {
        let mut owned = partitions_of(&self.assigned);
        for (topic, partitions) in &self.pending_revocation {
            owned.entry(*topic).or_default().extend(partitions.keys());
        }
        owned
    }

    /// Sets the epoch and keeps the previous one, which the client still uses if it misses the response.
    pub(super) fn go_to(&mut self, epoch: i32) {
        self.previous_epoch = self.epoch;
        self.epoch = epoch;
    }

    pub(super) fn set_metadata(&mut self, value: &ConsumerGroupMemberMetadataValue) {
        let detached = |text: &Option<Str>| text.as_ref().map(Str::detached);
        self.instance_id = detached(&value.instance_id);
        self.rack_id = detached(&value.rack_id);
        self.client_id = value.client_id.detached();
        self.client_host = value.client_host.detached();
        self.subscribed_topic_names = value.subscribed_topic_names.iter().map(Str::detached).collect();
        self.subscribed_topic_regex = detached(&value.subscribed_topic_regex);
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.server_assignor = detached(&value.server_assignor);
        self.classic = value.classic_member_metadata.as_ref().map(copy_of_classic);
    }

    fn metadata(&self) -> ConsumerGroupMemberMetadataValue {
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.clone(),
            rack_id: self.rack_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: self.subscribed_topic_names.iter().cloned().collect(),
            subscribed_topic_regex: self.subscribed_topic_regex.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.server_assignor.clone(),
            classic_member_metadata: self.classic.clone(),
            ..Default::default()
        }
    }

    pub(super) fn set_current_assignment(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_value(value.state);
        self.assigned = read_held(&value.assigned_partitions, value.member_epoch);
        self.pending_revocation = read_held(&value.partitions_pending_revocation, value.member_epoch);
    }

    /// Applies the tombstone of the assignment. The tombstone of the metadata follows.
    pub(super) fn clear_current_assignment(&mut self) {
        self.epoch = EPOCH_LEFT;
        self.previous_epoch = EPOCH_LEFT;
        self.assigned.clear();
        self.pending_revocation.clear();
    }

    /// The member's metadata record.
    pub(super) fn to_metadata(&self, group: &Str) -> (GroupKey, GroupValue) {
        (metadata_key(group, &self.id), GroupValue::ConsumerGroupMemberMetadata(self.metadata()))
    }

    /// The member's assignment record.
    pub(super) fn to_current_assignment(&self, group: &Str) -> (GroupKey, GroupValue) {
        let value = GroupValue::ConsumerGroupCurrentMemberAssignment(self.current_assignment());
        (current_key(group, &self.id), value)
    }

    fn current_assignment(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.value(),
            assigned_partitions: write_held(&self.assigned),
            partitions_pending_revocation: write_held(&self.pending_revocation),
            ..Default::default()
        }
    }
}

/// Copies the data, so that the state does not keep a buffer of the log in memory.
fn copy_of_classic(classic: &ClassicMemberMetadata) -> ClassicMemberMetadata {
    let copy = |protocol: &ClassicProtocol| ClassicProtocol {
        name: protocol.name.detached(),
        metadata: detached(&protocol.metadata),
        ..Default::default()
    };
    let supported_protocols = classic.supported_protocols.iter().map(copy).collect();
    ClassicMemberMetadata { supported_protocols, ..classic.clone() }
}

/// Records from before Kafka 4.3 have no assignment epochs. The member epoch is used instead.
fn read_held(topics: &[TopicPartitions], member_epoch: i32) -> PartitionEpochs {
    let mut held = PartitionEpochs::new();
    for topic in topics {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        let of =
            |(at, partition): (usize, &i32)| (*partition, epochs.get(at).copied().unwrap_or(member_epoch));
        held.entry(topic.topic_id).or_default().extend(topic.partitions.iter().enumerate().map(of));
    }
    held
}

fn write_held(held: &PartitionEpochs) -> Vec<TopicPartitions> {
    let topic = |(topic_id, partitions): (&Uuid, &BTreeMap<i32, i32>)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
        ..Default::default()
    };
    held.iter().map(topic).collect()
}

pub(super) fn metadata_key(group: &Str, member: &Str) -> GroupKey {
    let key = ConsumerGroupMemberMetadataKey { group_id: group.clone(), member_id: member.clone() };
    GroupKey::ConsumerGroupMemberMetadata(key)
}

pub(super) fn current_key(group: &Str, member: &Str) -> GroupKey {
    let key = ConsumerGroupCurrentMemberAssignmentKey { group_id: group.clone(), member_id: member.clone() };
    GroupKey::ConsumerGroupCurrentMemberAssignment(key)
}

/// The same partitions without their epochs.
pub(super) fn partitions_of(held: &PartitionEpochs) -> Partitions {
    held.iter().map(|(topic, partitions)| (*topic, partitions.keys().copied().collect())).collect_map()
}
