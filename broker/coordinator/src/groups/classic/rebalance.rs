//! The rebalance of a classic group, from the first join to the new generation.

use protocol::{ErrorCode, Str};

use super::{ClassicGroup, InitialWait, PendingRequest, State};
use crate::groups::turn::{Deadline, Turn};

impl ClassicGroup {
    /// After a join, starts a rebalance or tries to complete the current one.
    pub(super) fn rebalance_or_complete(&mut self, turn: &mut Turn<'_>) {
        match self.state {
            State::PreparingRebalance => self.complete_if_all_joined(turn),
            State::Empty | State::CompletingRebalance | State::Stable => self.prepare_rebalance(turn),
        }
    }

    pub(crate) fn prepare_rebalance(&mut self, turn: &mut Turn<'_>) {
        if self.state == State::CompletingRebalance {
            self.give_up_sync(turn);
        }
        turn.timers.cancel(&Deadline::Sync(self.id.clone()));
        self.pending_sync.clear();
        let begins = self.state == State::Empty;
        self.go_to(State::PreparingRebalance, turn.now);
        if begins {
            // The first members of a group join one after another. A short delay avoids a rebalance for each.
            let timeout_ms = self.rebalance_timeout_ms();
            let delay_ms = turn.config.initial_rebalance_delay_ms.min(timeout_ms);
            self.initial_wait = Some(InitialWait { delay_ms, remaining_ms: (timeout_ms - delay_ms).max(0) });
            self.grew = false;
            turn.timers.set(Deadline::Join(self.id.clone()), turn.now.timer_ms + delay_ms);
        } else if self.have_all_joined() {
            self.complete_join(turn);
        } else {
            let deadline = turn.now.timer_ms + self.rebalance_timeout_ms();
            turn.timers.set(Deadline::Join(self.id.clone()), deadline);
        }
    }

    /// Completes the join phase early if all members have joined. The initial delay is not shortened, because more
    /// members may arrive.
    pub(super) fn complete_if_all_joined(&mut self, turn: &mut Turn<'_>) {
        let is_waiting = self.state == State::PreparingRebalance && self.previous != State::Empty;
        if is_waiting && self.have_all_joined() {
            self.complete_join(turn);
        }
    }

    /// Handles the time-out of the join phase.
    pub(crate) fn join_expired(&mut self, turn: &mut Turn<'_>) {
        if self.state != State::PreparingRebalance {
            return;
        }
        if let Some(wait) = self.initial_wait
            && std::mem::take(&mut self.grew)
            && wait.remaining_ms > 0
        {
            let delay_ms = turn.config.initial_rebalance_delay_ms.min(wait.remaining_ms);
            let remaining_ms = (wait.remaining_ms - wait.delay_ms).max(0);
            self.initial_wait = Some(InitialWait { delay_ms, remaining_ms });
            turn.timers.set(Deadline::Join(self.id.clone()), turn.now.timer_ms + delay_ms);
            return;
        }
        self.complete_join(turn);
    }

    fn complete_join(&mut self, turn: &mut Turn<'_>) {
        turn.timers.cancel(&Deadline::Join(self.id.clone()));
        self.initial_wait = None;
        let missing = self.members.values().filter(|m| !m.awaits_join() && m.instance_id.is_none());
        let missing: Vec<Str> = missing.map(|member| member.id.clone()).collect();
        for name in &missing {
            self.remove(name, turn);
        }
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // Only static members are left and none has rejoined. They get another rebalance time-out.
            let deadline = turn.now.timer_ms + self.rebalance_timeout_ms();
            turn.timers.set(Deadline::Join(self.id.clone()), deadline);
            return;
        }
        self.begin_generation(turn);
    }

    /// Ensures that the leader is a member that has joined. Returns false if none has.
    fn elect_joined_leader(&mut self) -> bool {
        let Some(leader) = &self.leader else { return false };
        if self.members.get(leader).is_some_and(|member| member.awaits_join()) {
            return true;
        }
        let joined = self.members.values().find(|member| member.awaits_join());
        let Some(name) = joined.map(|member| member.id.clone()) else { return false };
        self.leader = Some(name);
        true
    }

    fn begin_generation(&mut self, turn: &mut Turn<'_>) {
        self.generation = self.generation.wrapping_add(1).max(0);
        self.has_laggards = false;
        self.pending_sync.clear();
        if self.members.is_empty() {
            self.protocol = None;
            self.subscribed = Some(Default::default());
            self.leader = None;
            self.go_to(State::Empty, turn.now);
            // An empty group's record is small.
            self.write(turn).expect("a record without members fits a batch");
            return;
        }
        self.protocol = self.select_protocol();
        self.subscribed = self.read_subscriptions();
        self.go_to(State::CompletingRebalance, turn.now);
        let names: Vec<Str> = self.members.keys().cloned().collect();
        for name in names {
            let response = self.generation_for(&name);
            let member = self.members.get_mut(&name).expect("it was listed a moment ago");
            member.is_new = false;
            if let PendingRequest::Join(ticket) =
                std::mem::replace(&mut member.awaits, PendingRequest::Nothing)
            {
                turn.effects.respond(ticket, response);
            }
            self.restart_heartbeat(&name, turn);
            self.pending_sync.insert(name);
        }
        let deadline = turn.now.timer_ms + self.rebalance_timeout_ms();
        turn.timers.set(Deadline::Sync(self.id.clone()), deadline);
    }

    /// Removes the members that did not send SyncGroup in time.
    pub(crate) fn sync_expired(&mut self, turn: &mut Turn<'_>) {
        let is_waiting = matches!(self.state, State::CompletingRebalance | State::Stable);
        if !is_waiting || self.pending_sync.is_empty() {
            return;
        }
        for name in std::mem::take(&mut self.pending_sync) {
            self.remove(&name, turn);
        }
        self.prepare_rebalance(turn);
    }

    /// Removes a member or a pending member id, and rejects its waiting request.
    pub(super) fn remove(&mut self, name: &Str, turn: &mut Turn<'_>) {
        turn.timers.cancel(&Deadline::Member(self.id.clone(), name.clone()));
        self.pending.remove(name);
        self.pending_sync.remove(name);
        let Some(member) = self.take_out(name) else { return };
        match member.awaits {
            // If the consumer is still running, it retries without a member id.
            PendingRequest::Join(ticket) => {
                let response = super::join::refused(&Str::default(), ErrorCode::UnknownMemberId);
                turn.effects.respond(ticket, response);
            }
            PendingRequest::Sync(ticket) => {
                turn.effects.respond(ticket, super::sync::refused(ErrorCode::UnknownMemberId));
            }
            PendingRequest::Nothing => {}
        }
        if let Some(instance) = &member.instance_id
            && self.instances.get(instance) == Some(name)
        {
            self.instances.remove(instance);
        }
        if self.is_leader(name) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    /// Rebalances after the removal of a member, so that the others get its partitions.
    pub(super) fn after_removal(&mut self, turn: &mut Turn<'_>) {
        match self.state {
            State::Empty => {}
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(turn),
            State::PreparingRebalance => self.complete_if_all_joined(turn),
        }
    }

    /// Ends the group when it becomes a consumer group: waiting members must rejoin, and all deadlines are cancelled.
    pub(crate) fn dissolve(&mut self, turn: &mut Turn<'_>) {
        turn.timers.cancel(&Deadline::Join(self.id.clone()));
        turn.timers.cancel(&Deadline::Sync(self.id.clone()));
        for name in &self.pending {
            turn.timers.cancel(&Deadline::Member(self.id.clone(), name.clone()));
        }
        let names: Vec<Str> = self.members.keys().cloned().collect();
        for name in &names {
            self.restart_heartbeat(name, turn);
        }
        let code = ErrorCode::RebalanceInProgress;
        for (name, member) in &mut self.members {
            match std::mem::replace(&mut member.awaits, PendingRequest::Nothing) {
                PendingRequest::Join(ticket) => {
                    turn.effects.respond(ticket, super::join::refused(name, code))
                }
                PendingRequest::Sync(ticket) => turn.effects.respond(ticket, super::sync::refused(code)),
                PendingRequest::Nothing => {}
            }
        }
    }
}
