//! Applies the records of a streams group, both new ones and those replayed from the log.
//!
//! **Invariant:** applying a record cannot fail. After compaction any earlier record may be missing, and two members
//! may temporarily have the same task or instance id.

use std::sync::Arc;

use protocol::messages::streams_group_target_assignment_member_value::TaskIds;
use protocol::messages::{GroupKey, GroupValue};
use protocol::record_frame::{decode_versioned, encode_versioned};
use protocol::{Message, Str};

use super::member::{Assignment, Member};
use super::tasks::from_lists;
use super::{Description, StreamsGroup, Topology};

impl StreamsGroup {
    /// Applies one record of this group. The shard handles the tombstone of the group itself.
    pub(crate) fn apply(&mut self, key: &GroupKey, value: Option<GroupValue>) {
        match (key, value) {
            (_, Some(GroupValue::StreamsGroupMetadata(value))) => self.metadata = detached(value),
            (_, Some(GroupValue::StreamsGroupTopology(value))) => {
                let value = detached(value);
                self.topology = Some(Arc::new(Topology::new(value.epoch, value.subtopologies)));
                self.description = value.description.map_or(Description::Missing, Description::Stored);
                self.layout_hash = None;
            }
            (GroupKey::StreamsGroupTopology(_), _) => {
                (self.topology, self.description) = (None, Description::Missing)
            }
            (_, Some(GroupValue::StreamsGroupTargetAssignmentMetadata(value))) => {
                (self.target_epoch, self.target_timestamp_ms) =
                    (value.assignment_epoch, value.assignment_timestamp);
            }
            (GroupKey::StreamsGroupTargetAssignmentMetadata(_), _) => {
                (self.target_epoch, self.target_timestamp_ms) = (1, 0);
            }
            (GroupKey::StreamsGroupTargetAssignmentMember(key), value) => match value {
                Some(GroupValue::StreamsGroupTargetAssignmentMember(value)) => {
                    let lists = [&value.active_tasks, &value.standby_tasks, &value.warmup_tasks];
                    let tasks = from_lists(lists, |ids: &TaskIds| (&ids.subtopology_id, &ids.partitions));
                    self.target.insert(key.member_id.detached(), tasks);
                }
                _ => drop(self.target.remove(&key.member_id)),
            },
            (GroupKey::StreamsGroupMemberMetadata(key), value) => {
                let member = self.take_member(&key.member_id).unwrap_or_default();
                if let Some(GroupValue::StreamsGroupMemberMetadata(value)) = value {
                    self.put_member(&key.member_id, Member { metadata: detached(value), ..member });
                }
            }
            (GroupKey::StreamsGroupCurrentMemberAssignment(key), value) => {
                let member = self.take_member(&key.member_id);
                let assignment = match value {
                    Some(GroupValue::StreamsGroupCurrentMemberAssignment(value)) => {
                        Assignment::from_record(&value)
                    }
                    _ if member.is_some() => Assignment::default(),
                    _ => return,
                };
                self.put_member(&key.member_id, Member { assignment, ..member.unwrap_or_default() });
            }
            _ => {}
        }
    }

    fn take_member(&mut self, id: &Str) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.index(id, &member, false);
        Some(member)
    }

    fn put_member(&mut self, id: &Str, member: Member) {
        let id = id.detached();
        self.index(&id, &member, true);
        self.members.insert(id, member);
    }

    fn index(&mut self, id: &Str, member: &Member, is_listed: bool) {
        member.assignment.held().for_each(|task| self.holders.set(task, id, is_listed));
        self.away.set(&member.metadata.process_id, id, is_listed && member.is_away());
        if let Some(instance) = &member.metadata.instance_id {
            self.instances.set(instance, id, is_listed);
        }
        if is_listed && member.metadata.user_endpoint.is_some() {
            self.endpoints.members.insert(id.clone());
        } else {
            self.endpoints.members.remove(id);
        }
    }
}

/// A copy whose strings do not keep a request frame or a buffer of the log in memory.
fn detached<M: Message>(value: M) -> M {
    encode_versioned(&value, 0).ok().and_then(|bytes| decode_versioned(bytes).ok()).unwrap_or(value)
}
