//! JoinGroup: adds or updates a member, and starts a rebalance if necessary.

use protocol::messages::JoinGroupResponse;
use protocol::messages::join_group_response::JoinGroupResponseMember;
use protocol::{ErrorCode, Str, Uuid};

use super::{ClassicGroup, Member, PendingRequest, Protocol, State};
use crate::groups::request::Join;
use crate::groups::turn::{Deadline, Turn};
use crate::machine::Ticket;

/// The longest time that a new member waits for its first generation (Kafka's
/// `CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`).
const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 5 * 60 * 1000;

/// Formats a UUID as Java does.
fn hyphenated(id: Uuid) -> String {
    let hex = format!("{:032x}", id.0);
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

/// The response to a rejected JoinGroup request.
pub(crate) fn refused(member_id: &Str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error.code(),
        protocol_name: None,
        member_id: member_id.clone(),
        ..Default::default()
    }
}

impl ClassicGroup {
    pub(crate) fn join(&mut self, turn: &mut Turn<'_>, ticket: Ticket<JoinGroupResponse>, join: &Join) {
        let name = join.request.member_id.clone();
        let refuse =
            |turn: &mut Turn<'_>, name: &Str, error| turn.effects.respond(ticket, refused(name, error));
        if !self.has_room_for(&name, turn) {
            // A member that was admitted before the group was full is removed, so that it does not delay the others.
            self.remove(&name, turn);
            return refuse(turn, &Str::default(), ErrorCode::GroupMaxSizeReached);
        }
        let protocols = Protocol::list(&join.request.protocols);
        if !self.supports(&join.request.protocol_type, &protocols) {
            return refuse(turn, &name, ErrorCode::InconsistentGroupProtocol);
        }
        if name.is_empty() {
            return self.join_new(turn, ticket, join);
        }
        if self.pending.contains(&name) {
            return self.add(turn, ticket, join, name.detached());
        }
        if let Err(error) = self.check_member(&name, join.request.group_instance_id.as_ref()) {
            return refuse(turn, &name, error);
        }
        self.join_again(turn, ticket, join, &name, &protocols);
    }

    fn has_room_for(&self, name: &Str, turn: &Turn<'_>) -> bool {
        let size_max = turn.config.size_max;
        let member = self.members.get(name);
        match self.state {
            State::Empty => true,
            State::PreparingRebalance => {
                // Members are counted only if the group may be full.
                self.members.len() < size_max
                    || member.is_some_and(Member::awaits_join)
                    || self.waiting_to_join() < size_max
            }
            State::CompletingRebalance | State::Stable => member.is_some() || self.members.len() < size_max,
        }
    }

    fn join_new(&mut self, turn: &mut Turn<'_>, ticket: Ticket<JoinGroupResponse>, join: &Join) {
        let instance = join.request.group_instance_id.as_ref();
        let base = instance.unwrap_or(&join.client_id);
        let name = Str::from(format!("{base}-{}", hyphenated(join.unique)));
        if let Some(instance) = instance {
            return match self.instances.get(instance).cloned() {
                Some(former) => self.replace_static(turn, ticket, join, &former, name),
                None => self.add(turn, ticket, join, name),
            };
        }
        // From version 4 on, a member counts only after it rejoins with its id (KIP-394). A client that misses the
        // first response then leaves no stale member.
        if join.version >= 4 {
            self.pending.insert(name.clone());
            let deadline = turn.now.timer_ms + i64::from(join.request.session_timeout_ms);
            turn.timers.set(Deadline::Member(self.id.clone(), name.clone()), deadline);
            return turn.effects.respond(ticket, refused(&name, ErrorCode::MemberIdRequired));
        }
        self.add(turn, ticket, join, name);
    }

    /// Adds a new member.
    fn add(&mut self, turn: &mut Turn<'_>, ticket: Ticket<JoinGroupResponse>, join: &Join, name: Str) {
        if self.members.is_empty() {
            self.protocol_type = Some(join.request.protocol_type.detached());
        }
        if self.leader.is_none() {
            self.leader = Some(name.clone());
        }
        // Each member that joins during the initial rebalance delay extends the delay.
        self.grew |= self.state == State::PreparingRebalance && self.generation == 0;
        let mut member = Member::new(name.clone(), join);
        member.awaits = PendingRequest::Join(ticket);
        if let Some(instance) = &member.instance_id {
            self.instances.insert(instance.clone(), name.clone());
        }
        self.pending.remove(&name);
        self.insert(member);
        let deadline = turn.now.timer_ms + NEW_MEMBER_JOIN_TIMEOUT_MS;
        turn.timers.set(Deadline::Member(self.id.clone(), name), deadline);
        self.rebalance_or_complete(turn);
    }

    fn join_again(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket<JoinGroupResponse>,
        join: &Join,
        name: &Str,
        protocols: &[Protocol],
    ) {
        let member = &self.members[name];
        let is_the_same = member.protocols == protocols;
        match self.state {
            // The member missed the response to its previous join, and gets the same generation again.
            State::CompletingRebalance if is_the_same => {
                let response = self.generation_for(name);
                turn.effects.respond(ticket, response);
            }
            State::Stable if is_the_same && !self.is_leader(name) => {
                let response = self.generation_for(name);
                turn.effects.respond(ticket, response);
            }
            // A leader rejoins to compute a new assignment, for example because it found new partitions.
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => {
                let member = self.members.get_mut(name).expect("checked by the caller");
                let former = std::mem::replace(&mut member.awaits, PendingRequest::Nothing);
                self.update(name, join, ticket);
                self.abandon(turn, name, former);
                self.rebalance_or_complete(turn);
            }
            State::Empty => turn.effects.respond(ticket, refused(name, ErrorCode::UnknownMemberId)),
        }
    }

    /// Rejects a waiting request that a later request of the same member has replaced.
    fn abandon(&self, turn: &mut Turn<'_>, name: &Str, former: PendingRequest) {
        match former {
            PendingRequest::Join(ticket) => {
                turn.effects.respond(ticket, refused(name, ErrorCode::RebalanceInProgress))
            }
            PendingRequest::Sync(ticket) => {
                turn.effects.respond(ticket, super::sync::refused(ErrorCode::RebalanceInProgress));
            }
            PendingRequest::Nothing => {}
        }
    }

    /// The JoinGroup response at the start of a generation. The leader also gets the metadata of all members.
    pub(super) fn generation_for(&self, name: &Str) -> JoinGroupResponse {
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: name.clone(),
            members: if self.is_leader(name) { self.members_for_leader() } else { Vec::new() },
            ..Default::default()
        }
    }

    pub(super) fn members_for_leader(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or("");
        let describe = |member: &Member| JoinGroupResponseMember {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(protocol),
            ..Default::default()
        };
        self.members.values().map(describe).collect()
    }
}
