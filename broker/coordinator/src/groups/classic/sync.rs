//! SyncGroup: the leader sends the assignment, and each member receives its part.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use protocol::{CollectMap, ErrorCode, Str};

use super::{ClassicGroup, PendingRequest, State};
use crate::groups::request::detached;
use crate::groups::turn::{Deadline, Turn};
use crate::machine::Ticket;

/// The response to a rejected SyncGroup request.
pub(crate) fn refused(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..Default::default() }
}

impl ClassicGroup {
    pub(crate) fn sync(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket<SyncGroupResponse>,
        request: &SyncGroupRequest,
    ) {
        if let Err(error) = self.check_sync(request) {
            return turn.effects.respond(ticket, refused(error));
        }
        let name = request.member_id.detached();
        match self.state {
            State::Empty => turn.effects.respond(ticket, refused(ErrorCode::UnknownMemberId)),
            State::PreparingRebalance => {
                turn.effects.respond(ticket, refused(ErrorCode::RebalanceInProgress))
            }
            State::CompletingRebalance => {
                let member = self.members.get_mut(&name).expect("checked above");
                let former = std::mem::replace(&mut member.awaits, PendingRequest::Sync(ticket));
                if let PendingRequest::Sync(former) = former {
                    turn.effects.respond(former, refused(ErrorCode::RebalanceInProgress));
                }
                self.synced(&name, turn);
                if self.is_leader(&name) {
                    self.assign(turn, request);
                }
            }
            State::Stable => {
                self.synced(&name, turn);
                let response = self.assignment_of(&name);
                turn.effects.respond(ticket, response);
                self.restart_heartbeat(&name, turn);
            }
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        self.check_member(&request.member_id, request.group_instance_id.as_ref())?;
        self.check_generation(request.generation_id)?;
        let differs = |requested: &Option<Str>, own: &Option<Str>| requested.is_some() && requested != own;
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn synced(&mut self, name: &Str, turn: &mut Turn<'_>) {
        self.pending_sync.remove(name);
        if self.pending_sync.is_empty() {
            turn.timers.cancel(&Deadline::Sync(self.id.clone()));
        }
    }

    /// Applies the leader's assignment. If it is too large to store, the rebalance starts again, as in Kafka.
    fn assign(&mut self, turn: &mut Turn<'_>, request: &SyncGroupRequest) {
        let given: BTreeMap<&str, &Bytes> =
            request.assignments.iter().map(|a| (a.member_id.as_str(), &a.assignment)).collect_map();
        for (name, member) in &mut self.members {
            member.assignment = given.get(name.as_str()).map(|bytes| detached(bytes)).unwrap_or_default();
        }
        self.go_to(State::Stable, turn.now);
        if let Err(error) = self.write(turn) {
            self.state = State::CompletingRebalance;
            self.end_sync(turn, Some(error));
            return self.prepare_rebalance(turn);
        }
        self.end_sync(turn, None);
    }

    /// Aborts the sync phase before all members have an assignment.
    pub(super) fn give_up_sync(&mut self, turn: &mut Turn<'_>) {
        self.end_sync(turn, Some(ErrorCode::RebalanceInProgress));
    }

    /// Responds to all waiting SyncGroup requests.
    fn end_sync(&mut self, turn: &mut Turn<'_>, error: Option<ErrorCode>) {
        let names: Vec<Str> = self.members.keys().cloned().collect();
        for name in names {
            let member = self.members.get_mut(&name).expect("it was listed a moment ago");
            if error.is_some() {
                member.assignment = Bytes::new();
            }
            let PendingRequest::Sync(ticket) = member.awaits else { continue };
            member.awaits = PendingRequest::Nothing;
            let response = error.map_or_else(|| self.assignment_of(&name), refused);
            turn.effects.respond(ticket, response);
            self.restart_heartbeat(&name, turn);
        }
    }

    fn assignment_of(&self, name: &Str) -> SyncGroupResponse {
        SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment: self.members[name].assignment.clone(),
            ..Default::default()
        }
    }
}
