//! The records of a streams group, in Kafka's formats.
//!
//! ```text
//!  17 StreamsGroupMetadata                  (group)          ─► epoch, and the topics and settings that it is for
//!  19 StreamsGroupMemberMetadata            (group, member)  ─► process, instance, rack, tags, endpoint, client
//!  20 StreamsGroupTargetAssignmentMetadata  (group)          ─► epoch and time of the target
//!  21 StreamsGroupTargetAssignmentMember    (group, member)  ─► its target tasks
//!  22 StreamsGroupCurrentMemberAssignment   (group, member)  ─► its epoch, state and tasks
//!  23 StreamsGroupTopology                  (group)          ─► subtopologies; the description in a tagged field
//! ```

use bytes::Bytes;
use protocol::Str;
use protocol::messages::streams_group_target_assignment_member_value::TaskIds;
use protocol::messages::{
    GroupKey, GroupValue, StreamsGroupCurrentMemberAssignmentKey, StreamsGroupMemberMetadataKey,
    StreamsGroupMetadataKey, StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTopologyKey, StreamsGroupTopologyValue,
};

use super::tasks::{Tasks, to_lists};
use super::topology::Topology;
use crate::groups::records;

pub(super) type MemberMetadata = protocol::messages::StreamsGroupMemberMetadataValue;

/// The id of the group, if the key belongs to a streams group.
pub(crate) fn group_of(key: &GroupKey) -> Option<&Str> {
    match key {
        GroupKey::StreamsGroupMetadata(key) => Some(&key.group_id),
        GroupKey::StreamsGroupMemberMetadata(key) => Some(&key.group_id),
        GroupKey::StreamsGroupTargetAssignmentMetadata(key) => Some(&key.group_id),
        GroupKey::StreamsGroupTargetAssignmentMember(key) => Some(&key.group_id),
        GroupKey::StreamsGroupCurrentMemberAssignment(key) => Some(&key.group_id),
        GroupKey::StreamsGroupTopology(key) => Some(&key.group_id),
        _ => None,
    }
}

/// The key of a record within its group. The field is a member id.
#[derive(Clone, Copy)]
pub(super) enum Key<'a> {
    Group,
    Topology,
    TargetEpoch,
    Member(&'a Str),
    Target(&'a Str),
    Assignment(&'a Str),
}

impl Key<'_> {
    pub(super) fn of(self, group: &Str) -> GroupKey {
        let group_id = group.clone();
        match self {
            Key::Group => GroupKey::StreamsGroupMetadata(StreamsGroupMetadataKey { group_id }),
            Key::Topology => GroupKey::StreamsGroupTopology(StreamsGroupTopologyKey { group_id }),
            Key::TargetEpoch => {
                let key = StreamsGroupTargetAssignmentMetadataKey { group_id };
                GroupKey::StreamsGroupTargetAssignmentMetadata(key)
            }
            Key::Member(id) => {
                let key = StreamsGroupMemberMetadataKey { group_id, member_id: id.clone() };
                GroupKey::StreamsGroupMemberMetadata(key)
            }
            Key::Target(id) => {
                let key = StreamsGroupTargetAssignmentMemberKey { group_id, member_id: id.clone() };
                GroupKey::StreamsGroupTargetAssignmentMember(key)
            }
            Key::Assignment(id) => {
                let key = StreamsGroupCurrentMemberAssignmentKey { group_id, member_id: id.clone() };
                GroupKey::StreamsGroupCurrentMemberAssignment(key)
            }
        }
    }

    /// The size of a record with this key. A record that exceeds a batch would fail the append for the whole shard.
    pub(super) fn record_bytes(self, group: &Str, value: &GroupValue) -> usize {
        records::modern(&self.of(group), Some(value)).size_bytes()
    }
}

pub(super) fn topology_value(topology: &Topology, description: Option<Bytes>) -> GroupValue {
    GroupValue::StreamsGroupTopology(StreamsGroupTopologyValue { description, ..topology.to_record() })
}

pub(super) fn target_value(tasks: &Tasks) -> GroupValue {
    let [active_tasks, standby_tasks, warmup_tasks] = to_lists(tasks, |subtopology_id, partitions| TaskIds {
        subtopology_id,
        partitions,
        ..Default::default()
    });
    GroupValue::StreamsGroupTargetAssignmentMember(StreamsGroupTargetAssignmentMemberValue {
        active_tasks,
        standby_tasks,
        warmup_tasks,
        ..Default::default()
    })
}

/// An upper bound for the size of the record of a member that has all tasks.
pub(super) fn assignment_bytes_max(topology: &Topology, task_counts: &[i32]) -> usize {
    const KEY_AND_EPOCHS_BYTES: usize = 2 * i16::MAX as usize + 128;
    const LISTS: usize = 6;
    const LIST_ELEMENT_BYTES: usize = 14;
    // A task that changes from active to standby is in two lists, and has an epoch in one of them.
    const TASK_BYTES: usize = 12;
    let sizes = topology.subtopologies.iter().zip(task_counts).map(|(subtopology, tasks)| {
        let tasks = *tasks as usize;
        LISTS.min(2 * tasks) * (subtopology.subtopology_id.len() + LIST_ELEMENT_BYTES) + tasks * TASK_BYTES
    });
    KEY_AND_EPOCHS_BYTES + sizes.sum::<usize>()
}
