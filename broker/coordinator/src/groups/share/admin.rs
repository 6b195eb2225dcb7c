//! AlterShareGroupOffsets, DeleteShareGroupOffsets and DeleteGroups. They require an empty group, and respond when the
//! share coordinator has stored the change.

use std::collections::BTreeSet;

use protocol::{ErrorCode, Uuid};

use super::ShareGroup;
use super::operation::{DeletedTopics, PartitionErrors};
use super::state_change::Purpose;
use crate::groups::refusal::Refusal;
use crate::groups::turn::{Effects, StartOffsets, Turn};
use crate::machine::Ticket;

/// The number of requests that may wait for the running change of a group.
const PARKED_MAX: usize = 4;

#[derive(Clone, Debug)]
pub(crate) enum AdminRequest {
    AlterOffsets(StartOffsets, Ticket<Result<PartitionErrors, Refusal>>),
    DeleteOffsets(BTreeSet<Uuid>, Ticket<Result<DeletedTopics, Refusal>>),
    DeleteGroup(Ticket<ErrorCode>),
}

impl AdminRequest {
    pub(crate) fn refuse(self, refusal: Refusal, effects: &mut Effects) {
        match self {
            AdminRequest::AlterOffsets(_, ticket) => effects.respond(ticket, Err(refusal)),
            AdminRequest::DeleteOffsets(_, ticket) => effects.respond(ticket, Err(refusal)),
            AdminRequest::DeleteGroup(ticket) => effects.respond(ticket, refusal.code),
        }
    }
}

/// Clients retry this error at the same coordinator.
pub(super) fn busy() -> Refusal {
    Refusal::new(
        ErrorCode::CoordinatorLoadInProgress,
        "Another request is changing the offsets of the group.",
    )
}

impl ShareGroup {
    pub(crate) fn administer(&mut self, turn: &mut Turn<'_>, request: AdminRequest) {
        if !self.members.is_empty() {
            let message = format!("Group {} has members. Stop them first.", self.id);
            return request.refuse(Refusal::new(ErrorCode::NonEmptyGroup, message), turn.effects);
        }
        match request {
            _ if self.parked.len() >= PARKED_MAX => request.refuse(busy(), turn.effects),
            _ if self.running.is_some() => self.parked.push(request),
            AdminRequest::AlterOffsets(offsets, ticket) => {
                if offsets.keys().any(|id| self.state_topics.0.contains_key(&id.topic_id)) {
                    // The new state epoch fences leaders that still have the old offsets.
                    self.bump_epoch(turn);
                }
                self.begin_change(turn, Purpose::AlterOffsets(ticket), offsets, &BTreeSet::new());
            }
            AdminRequest::DeleteOffsets(mut topics, ticket) => {
                topics.retain(|id| self.state_topics.0.contains_key(id));
                self.begin_change(turn, Purpose::DeleteOffsets(ticket), StartOffsets::new(), &topics);
            }
            AdminRequest::DeleteGroup(ticket) => {
                let topics = self.state_topics.0.keys().copied().collect();
                self.begin_change(turn, Purpose::DeleteGroup(ticket), StartOffsets::new(), &topics);
            }
        }
    }

    /// The requests that the shard must handle again after a change.
    pub(crate) fn take_parked(&mut self) -> Vec<AdminRequest> {
        std::mem::take(&mut self.parked)
    }
}
