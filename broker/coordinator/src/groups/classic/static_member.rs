//! Static members (KIP-345): a restarted instance keeps its membership and its assignment.

use protocol::messages::JoinGroupResponse;
use protocol::{ErrorCode, Str};

use super::{ClassicGroup, PendingRequest, State};
use crate::groups::request::Join;
use crate::groups::turn::Turn;
use crate::machine::Ticket;

impl ClassicGroup {
    /// The instance of `former` has restarted and joins without a member id. It gets a new id, and the old one is
    /// fenced.
    pub(super) fn replace_static(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket<JoinGroupResponse>,
        join: &Join,
        former: &Str,
        name: Str,
    ) {
        let leader_before = self.leader.clone();
        self.rename(turn, former, &name);
        self.update(&name, join, ticket);
        self.restart_heartbeat(&name, turn);
        match self.state {
            State::Stable if self.select_protocol() == self.protocol => {
                self.rejoin_stable_group(turn, join.version, &name, leader_before);
            }
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(turn),
            State::PreparingRebalance => self.complete_if_all_joined(turn),
            State::Empty => unreachable!("a group with a member is not empty"),
        }
    }

    fn rename(&mut self, turn: &mut Turn<'_>, former: &Str, name: &Str) {
        turn.timers.cancel(&super::Deadline::Member(self.id.clone(), former.clone()));
        let mut member = self.take_out(former).expect("instances name members");
        let fenced = ErrorCode::FencedInstanceId;
        match std::mem::replace(&mut member.awaits, PendingRequest::Nothing) {
            PendingRequest::Join(ticket) => {
                turn.effects.respond(ticket, super::join::refused(former, fenced))
            }
            PendingRequest::Sync(ticket) => turn.effects.respond(ticket, super::sync::refused(fenced)),
            PendingRequest::Nothing => {}
        }
        member.id = name.clone();
        let instance = member.instance_id.clone().expect("a static member has an instance id");
        self.instances.insert(instance, name.clone());
        if self.pending_sync.remove(former) {
            self.pending_sync.insert(name.clone());
        }
        if self.is_leader(former) {
            self.leader = Some(name.clone());
        }
        self.insert(member);
    }

    /// Only the member id changes, so there is no rebalance. A leader must not assign: from version 9 on the response
    /// sets `skip_assignment`, and older versions get the previous member id as the leader.
    fn rejoin_stable_group(
        &mut self,
        turn: &mut Turn<'_>,
        version: i16,
        name: &Str,
        leader_before: Option<Str>,
    ) {
        let error = self.write(turn).err().unwrap_or(ErrorCode::None);
        let is_leader = self.is_leader(name);
        let generation = self.generation_for(name);
        let response = if version >= 9 {
            JoinGroupResponse { skip_assignment: is_leader, ..generation }
        } else {
            let leader = leader_before.unwrap_or_default();
            JoinGroupResponse { leader, members: Vec::new(), ..generation }
        };
        let member = self.members.get_mut(name).expect("it is in the group");
        member.is_new = false;
        if let PendingRequest::Join(ticket) = std::mem::replace(&mut member.awaits, PendingRequest::Nothing) {
            let response = JoinGroupResponse { error_code: error.code(), ..response };
            turn.effects.respond(ticket, response);
        }
    }
}
