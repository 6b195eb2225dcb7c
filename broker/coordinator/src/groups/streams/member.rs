//! A member of a streams group, which is one thread of a process, and its current assignment.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::messages::streams_group_current_member_assignment_value::TaskIds;
use protocol::messages::{GroupValue, StreamsGroupCurrentMemberAssignmentValue};

use super::progress::Progress;
use super::records::MemberMetadata;
use super::tasks::{Role, TaskId, Tasks, covers, from_lists, to_lists};
use crate::groups::consumer::EPOCH_AWAY;

/// The metadata before the first heartbeat. The record's own default has empty strings instead of absent ids.
pub(super) fn initial_metadata() -> MemberMetadata {
    MemberMetadata { instance_id: None, rack_id: None, ..Default::default() }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub(super) metadata: MemberMetadata,
    pub(super) assignment: Assignment,
    /// This field and the following ones are not in the log.
    pub(super) progress: Progress,
    /// A heartbeat only advances this time. The timer catches up when it fires.
    pub(super) session_end_ms: Option<i64>,
    /// The member's endpoint epoch comes from an earlier coordinator, so an equal number means nothing.
    pub(super) needs_endpoints: bool,
}

impl Member {
    /// Whether this is a static member that has left in order to restart.
    pub(super) fn is_away(&self) -> bool {
        self.assignment.epoch == EPOCH_AWAY
    }

    pub(super) fn tag(&self, key: &str) -> Option<&Str> {
        self.metadata.client_tags.iter().find(|tag| tag.key == key).map(|tag| &tag.value)
    }
}

/// The numbers are those of Kafka's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    #[default]
    Stable = 1,
    /// The member must give up tasks.
    UnrevokedTasks = 2,
    /// The member waits until other members give up tasks.
    UnreleasedTasks = 3,
    /// A newer release wrote the state. The member must rejoin.
    Unknown = 127,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Assignment {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) tasks: Tasks,
    /// The tasks whose revocation the member has not acknowledged yet.
    pub(super) revoking: Tasks,
    /// The epoch at which each active task of both sets was assigned.
    pub(super) active_since: BTreeMap<TaskId, i32>,
}

impl Assignment {
    pub(super) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// The tasks that the member may have open.
    pub(super) fn held(&self) -> impl Iterator<Item = &TaskId> {
        self.tasks.keys().chain(self.revoking.keys())
    }

    pub(super) fn holds(&self, task: &TaskId, role: Role) -> bool {
        covers(&self.tasks, task, role) || covers(&self.revoking, task, role)
    }

    pub(super) fn from_record(value: &StreamsGroupCurrentMemberAssignmentValue) -> Assignment {
        let read = |lists| from_lists(lists, |ids: &TaskIds| (&ids.subtopology_id, &ids.partitions));
        let mut active_since = BTreeMap::new();
        for ids in value.active_tasks.iter().chain(&value.active_tasks_pending_revocation) {
            let subtopology = ids.subtopology_id.detached();
            let tasks = ids
                .partitions
                .iter()
                .map(|&partition| TaskId { subtopology: subtopology.clone(), partition });
            // Kafka 4.1 stores no epochs.
            let epochs = ids.assignment_epochs.iter().flatten().copied();
            active_since.extend(tasks.zip(epochs.chain(std::iter::repeat(value.member_epoch))));
        }
        let states = [MemberState::Stable, MemberState::UnrevokedTasks, MemberState::UnreleasedTasks];
        Assignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: states
                .into_iter()
                .find(|state| *state as i8 == value.state)
                .unwrap_or(MemberState::Unknown),
            tasks: read([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]),
            revoking: read([
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ]),
            active_since,
        }
    }

    /// An active task that is missing in `active_since` gets the epoch of this assignment.
    pub(super) fn to_record(&self) -> GroupValue {
        let [active_tasks, standby_tasks, warmup_tasks] = self.lists_with_epochs(&self.tasks);
        let [
            active_tasks_pending_revocation,
            standby_tasks_pending_revocation,
            warmup_tasks_pending_revocation,
        ] = self.lists_with_epochs(&self.revoking);
        GroupValue::StreamsGroupCurrentMemberAssignment(StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation,
            standby_tasks_pending_revocation,
            warmup_tasks_pending_revocation,
            ..Default::default()
        })
    }

    fn lists_with_epochs(&self, tasks: &Tasks) -> [Vec<TaskIds>; 3] {
        let [mut active, standby, warmup] = to_lists(tasks, |subtopology_id, partitions| TaskIds {
            subtopology_id,
            partitions,
            ..Default::default()
        });
        for ids in &mut active {
            let epochs = ids.partitions.iter().map(|&partition| {
                let task = TaskId { subtopology: ids.subtopology_id.clone(), partition };
                self.active_since.get(&task).copied().unwrap_or(self.epoch)
            });
            ids.assignment_epochs = Some(epochs.collect());
        }
        [active, standby, warmup]
    }
}
