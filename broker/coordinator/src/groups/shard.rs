//! The state machine of one partition of `__consumer_offsets`: the groups that hash to it, and their offsets.
//!
//! **Invariant:** a group is in the map exactly while it has members, has a record in the log, or was created by an
//! offset commit.

mod admin;
mod commit;
mod consumer;
mod expiry;
mod fetch;
mod measure;
mod migration;
mod share;
mod streams;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::Image;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::leave_group_response::MemberResponse;
use protocol::messages::{
    GroupKey, GroupValue, HeartbeatRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};
use protocol::{DecodeError, ErrorCode, InternalTopic, Str};

use crate::groups::classic::{self, ClassicGroup};
use crate::groups::config::GroupConfig;
use crate::groups::consumer::ConsumerGroup;
use crate::groups::group::Group;
use crate::groups::offsets::Offsets;
use crate::groups::operation::{CommitGaps, GroupOperation, Presence};
use crate::groups::records::{self, Change};
use crate::groups::refusal::Refusal;
use crate::groups::request::Join;
use crate::groups::turn::{Deadline, Effects, ShareStateChange, Turn, have_members_moved};
use crate::machine::{Entry, Machine, Moment, Ticket};
use crate::timers::Timers;

/// The groups and offsets of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct GroupShard {
    config: GroupConfig,
    /// The cluster metadata from the last `set_image`.
    image: Arc<Image>,
    groups: BTreeMap<Str, Group>,
    offsets: Offsets,
    timers: Timers<Deadline>,
    unread: expiry::UnreadTopics,
    /// The epoch of each group at the load or at the last `measure`.
    measured_epochs: BTreeMap<Str, i32>,
    /// From the commits that the log still had at the load.
    replayed_gaps: BTreeMap<Str, CommitGaps>,
    /// The errors of the entries that `replay` skipped.
    unreadable: Vec<DecodeError>,
}

impl GroupShard {
    pub fn new(config: GroupConfig) -> GroupShard {
        GroupShard {
            config,
            image: Arc::default(),
            groups: BTreeMap::new(),
            offsets: Offsets::default(),
            timers: Timers::default(),
            unread: expiry::UnreadTopics::new(),
            measured_epochs: BTreeMap::new(),
            replayed_gaps: BTreeMap::new(),
            unreadable: Vec::new(),
        }
    }

    /// A classic group, for tests.
    pub fn group(&self, id: &str) -> Option<&ClassicGroup> {
        match self.groups.get(id)? {
            Group::Classic(group) => Some(group),
            _ => None,
        }
    }

    /// A consumer group, for tests.
    pub fn consumer_group(&self, id: &str) -> Option<&ConsumerGroup> {
        match self.groups.get(id)? {
            Group::Consumer(group) => Some(group),
            _ => None,
        }
    }

    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// Whether members may come from the other cluster of a pair, or from a lost cluster that this one has restored.
    fn has_predecessor(&self) -> bool {
        self.image.configs.pair().is_some() || self.image.configs.restore_pending().is_some()
    }

    /// Makes a member from another cluster join again. Only the offsets of its group are here, and clients treat
    /// GROUP_ID_NOT_FOUND as fatal.
    fn check_not_moved(&self, id: &str, member_epoch: i32) -> Result<(), Refusal> {
        let is_empty = || self.groups.get(id).is_none_or(Group::is_empty);
        if member_epoch > 0 && self.has_predecessor() && is_empty() {
            return Err(Refusal::moved_member(id));
        }
        Ok(())
    }

    /// Runs `decide` on a classic group. Returns None if there is no such group.
    fn on_group<R>(
        &mut self,
        now: Moment,
        effects: &mut Effects,
        id: &str,
        decide: impl FnOnce(&mut ClassicGroup, &mut Turn<'_>) -> R,
    ) -> Option<R> {
        let Group::Classic(group) = self.groups.get_mut(id)? else { return None };
        let (config, image) = (&self.config, &self.image);
        Some(decide(group, &mut Turn { now, config, image, timers: &mut self.timers, effects }))
    }

    /// Like `on_group`, for a consumer group.
    fn on_consumer_group<R>(
        &mut self,
        now: Moment,
        effects: &mut Effects,
        id: &str,
        decide: impl FnOnce(&mut ConsumerGroup, &mut Turn<'_>) -> R,
    ) -> Option<R> {
        let Group::Consumer(group) = self.groups.get_mut(id)? else { return None };
        let (config, image) = (&self.config, &self.image);
        Some(decide(group, &mut Turn { now, config, image, timers: &mut self.timers, effects }))
    }

    fn join(&mut self, now: Moment, ticket: Ticket<JoinGroupResponse>, join: &Join, effects: &mut Effects) {
        let request = &join.request;
        let is_incompatible = match self.groups.get(&request.group_id) {
            Some(Group::Share(_)) => true,
            Some(Group::Streams(group)) => !group.is_empty(),
            _ => false,
        };
        if is_incompatible {
            return effects.respond(
                ticket,
                classic::refused_join(&Str::default(), ErrorCode::InconsistentGroupProtocol),
            );
        }
        let is_there = matches!(self.groups.get(&request.group_id), Some(Group::Classic(_)));
        let is_of_consumers =
            matches!(self.groups.get(&request.group_id), Some(g @ Group::Consumer(_)) if !g.is_empty());
        let error = match () {
            () if is_of_consumers => None,
            // The member's group was deleted or never existed.
            () if !is_there && !request.member_id.is_empty() => Some(ErrorCode::UnknownMemberId),
            () => None,
        };
        if let Some(error) = error {
            return effects.respond(ticket, classic::refused_join(&request.member_id, error));
        }
        if is_of_consumers {
            let response = self.join_consumers(now, join, effects);
            // Kafka returns no member id when a consumer group rejects a join.
            let response = response.unwrap_or_else(|e| classic::refused_join(&Str::default(), e));
            return effects.respond(ticket, response);
        }
        if !is_there {
            let id = request.group_id.detached();
            self.forget_group(now, &id, effects);
            let group = ClassicGroup::new(id.clone());
            effects.entries.push(records::group(id.clone(), Some(group.to_record())));
            self.groups.insert(id, Group::Classic(group));
        }
        self.on_group(now, effects, &request.group_id, |group, turn| group.join(turn, ticket, join));
    }

    fn sync(
        &mut self,
        now: Moment,
        ticket: Ticket<SyncGroupResponse>,
        request: &SyncGroupRequest,
        effects: &mut Effects,
    ) {
        let id = &request.group_id;
        if self.on_group(now, effects, id, |group, turn| group.sync(turn, ticket, request)).is_some() {
            return;
        }
        let synced = self.on_consumer_group(now, effects, id, |group, turn| group.sync(turn, request));
        let error = match self.groups.get(id) {
            Some(group) if !group.is_empty() => ErrorCode::InconsistentGroupProtocol,
            _ => ErrorCode::UnknownMemberId,
        };
        let response = synced.unwrap_or(Err(error)).unwrap_or_else(classic::refused_sync);
        effects.respond(ticket, response);
    }

    fn heartbeat(&mut self, now: Moment, request: &HeartbeatRequest, effects: &mut Effects) -> ErrorCode {
        let id = &request.group_id;
        let result = self.on_group(now, effects, id, |group, turn| group.heartbeat(turn, request));
        result.unwrap_or_else(|| {
            let result = self
                .on_consumer_group(now, effects, id, |group, turn| group.heartbeat_of_classic(turn, request));
            result.unwrap_or(Err(ErrorCode::UnknownMemberId)).err().unwrap_or(ErrorCode::None)
        })
    }

    fn leave(
        &mut self,
        now: Moment,
        request: &LeaveGroupRequest,
        effects: &mut Effects,
    ) -> LeaveGroupResponse {
        if matches!(self.groups.get(&request.group_id), Some(Group::Consumer(_))) {
            return self.leave_consumers(now, request, effects);
        }
        let left = self.on_group(now, effects, &request.group_id, |group, turn| group.leave(turn, request));
        left.unwrap_or_else(|| all_members_unknown(request))
    }

    fn due(&mut self, now: Moment, deadline: Deadline, effects: &mut Effects) {
        match deadline {
            Deadline::Member(id, name) => {
                let of_classic = self.on_group(now, effects, &id, |group, turn| group.silent(&name, turn));
                if of_classic.is_none() {
                    self.fence(now, &id, &[name], effects);
                }
            }
            Deadline::Revocation(id, name) | Deadline::Rejoin(id, name) | Deadline::Resync(id, name) => {
                self.fence(now, &id, &[name], effects);
            }
            Deadline::Join(id) => {
                self.on_group(now, effects, &id, |group, turn| group.join_expired(turn));
            }
            Deadline::Sync(id) => {
                self.on_group(now, effects, &id, |group, turn| group.sync_expired(turn));
            }
            Deadline::ShareMember(id, member) => {
                if let Ok((group, mut turn)) = self.share_group(now, effects, &id) {
                    group.remove(&mut turn, &member);
                }
            }
            Deadline::ShareState(id) => {
                if let Ok((group, mut turn)) = self.share_group(now, effects, &id) {
                    group.update_state(&mut turn);
                }
            }
            Deadline::Streams(id, deadline) => self.streams_due(now, &id, deadline, effects),
            Deadline::Expiry => self.expire_offsets(now, effects),
        }
    }

    fn apply_change(&mut self, change: Change, transaction: Option<i64>) {
        match change {
            Change::Offset(key, value) => {
                if value.is_some() {
                    self.ensure_group(&key.group);
                } else {
                    self.replayed_gaps.remove(&key.group);
                }
                self.offsets.apply(&key, value.as_ref(), transaction);
            }
            Change::Group(id, Some(value)) => {
                let id = id.detached();
                let group = ClassicGroup::from_record(id.clone(), &value);
                self.groups.insert(id, Group::Classic(group));
            }
            Change::Group(id, None) => {
                // A release that does not know the type of a group treats its offsets as a classic group.
                if self.group(&id).is_some() {
                    self.groups.remove(&id);
                }
            }
            Change::Modern(record) => {
                let key = &record.0;
                let value = record.1.as_ref();
                if let Some(id) = records::consumer_group_of(key) {
                    self.apply_consumer_change(id, key, value);
                } else if let Some(id) = super::share::group_of(key) {
                    self.replay_share(id, key, value);
                } else if let Some(id) = super::streams::group_of(key) {
                    self.replay_streams(id, key, record.1);
                }
            }
            Change::Other => {}
        }
    }

    /// Creates the group if it is missing. A group that only commits offsets has no record of its own.
    fn ensure_group(&mut self, id: &Str) {
        if !self.groups.contains_key(id) {
            let id = id.detached();
            self.groups.insert(id.clone(), Group::Classic(ClassicGroup::new(id)));
        }
    }

    fn apply_consumer_change(&mut self, id: &Str, key: &GroupKey, value: Option<&GroupValue>) {
        let is_there = matches!(self.groups.get(id), Some(Group::Consumer(_)));
        if value.is_none() && matches!(key, GroupKey::ConsumerGroupMetadata(_)) {
            if is_there {
                self.groups.remove(id);
            }
            return;
        }
        if !is_there && value.is_some() {
            self.groups.insert(id.detached(), Group::Consumer(ConsumerGroup::new(id.detached())));
        }
        if let Some(Group::Consumer(group)) = self.groups.get_mut(id) {
            group.apply(key, value);
        }
    }
}

/// If the group does not exist, each member gets UNKNOWN_MEMBER_ID and the request itself succeeds.
fn all_members_unknown(request: &LeaveGroupRequest) -> LeaveGroupResponse {
    let unknown = |identity: &MemberIdentity| MemberResponse {
        member_id: identity.member_id.clone(),
        group_instance_id: identity.group_instance_id.clone(),
        error_code: ErrorCode::UnknownMemberId.code(),
        ..Default::default()
    };
    LeaveGroupResponse { members: request.members.iter().map(unknown).collect(), ..Default::default() }
}

impl Machine for GroupShard {
    type Operation = GroupOperation;
    type Action = ShareStateChange;

    const TOPIC: InternalTopic = InternalTopic::ConsumerOffsets;

    fn set_image(&mut self, image: Arc<Image>) {
        self.image = image;
    }

    /// The caller has run the checks of `check.rs`.
    fn perform(&mut self, now: Moment, operation: GroupOperation, effects: &mut Effects) {
        match operation {
            GroupOperation::Join(join, ticket) => self.join(now, ticket, &join, effects),
            GroupOperation::Sync(request, ticket) => self.sync(now, ticket, &request, effects),
            GroupOperation::Heartbeat(request, ticket) => {
                let response = self.heartbeat(now, &request, effects);
                effects.respond(ticket, response);
            }
            GroupOperation::Leave(request, ticket) => {
                let response = self.leave(now, &request, effects);
                effects.respond(ticket, response);
            }
            GroupOperation::ConsumerHeartbeat(beat, ticket) => {
                let response = self.consumer_heartbeat(now, &beat, effects);
                effects.respond(ticket, response);
            }
            GroupOperation::ConsumerDescribe(id, ticket) => {
                effects.respond(ticket, self.consumer_describe(&id))
            }
            GroupOperation::Share(operation) => self.perform_share(now, operation, effects),
            GroupOperation::Streams(operation) => self.perform_streams(now, operation, effects),
            GroupOperation::Commit(commit, ticket) => {
                let response = self.commit(now, &commit, None, effects);
                effects.respond(ticket, response);
            }
            GroupOperation::CommitInTransaction { commit, producer_id, ticket } => {
                let response = self.commit(now, &commit, Some(producer_id), effects);
                effects.respond(ticket, response);
            }
            GroupOperation::Fetch(fetch, ticket) => effects.respond(ticket, self.fetch(&fetch)),
            GroupOperation::DeleteOffsets { group, partitions, ticket } => {
                let response = self.delete_offsets(&group, &partitions, effects);
                effects.respond(ticket, response);
            }
            GroupOperation::Describe(id, ticket) => effects.respond(ticket, self.describe(&id)),
            GroupOperation::List { states, types, ticket } => {
                effects.respond(ticket, self.list(&states, &types))
            }
            GroupOperation::DeleteGroup(id, ticket) => self.delete_group(now, &id, ticket, effects),
            GroupOperation::Presence(id, ticket) => {
                effects.respond(ticket, self.groups.get(&id).map_or(Presence::None, Group::presence))
            }
            GroupOperation::Measure { after, offsets_max, ticket } => {
                effects.respond(ticket, self.measure(after.as_ref(), offsets_max))
            }
            GroupOperation::TopicsDeleted(topics, ticket) => {
                self.forget_topics(now, &topics, effects);
                effects.respond(ticket, ());
            }
        }
    }

    fn may_wait(operation: &GroupOperation) -> bool {
        matches!(operation, GroupOperation::Join(..) | GroupOperation::Sync(..))
    }

    fn expire(&mut self, now: Moment, effects: &mut Effects) {
        if have_members_moved(&self.image) {
            // They would block the offsets of the mirror, and keep outdated assignments until a switchover back.
            self.timers.limit(now.timer_ms, Deadline::ends_sessions);
        }
        // The entries must fit one batch. The next call handles the remaining deadlines.
        while effects.size_bytes() < self.config.batch_bytes_max / 2
            && let Some(deadline) = self.timers.take_due(now.timer_ms)
        {
            self.due(now, deadline, effects);
        }
    }

    fn next_deadline_ms(&self) -> Option<i64> {
        self.timers.next_deadline_ms()
    }

    fn overwrites(key: &[u8]) -> bool {
        records::is_offset(key)
    }

    fn note_write(&mut self, key: &[u8], at_ms: i64, complete_since_ms: i64) {
        let Some(group) = records::group_of_offset(key) else { return };
        match self.replayed_gaps.get_mut(group) {
            Some(gaps) => gaps.note(at_ms, complete_since_ms),
            None => self.replayed_gaps.entry(Str::from(group)).or_default().note(at_ms, complete_since_ms),
        }
    }

    fn replay(&mut self, entry: &Entry, transaction: Option<i64>) {
        match records::read(entry) {
            Ok(change) => self.apply_change(change, transaction),
            // Kafka also skips an unreadable record: one bad record must not make a whole shard unavailable.
            Err(error) => self.unreadable.push(error),
        }
    }

    fn replay_end_of_transaction(&mut self, producer_id: i64, is_commit: bool) {
        self.offsets.end_transaction(producer_id, is_commit);
    }

    fn take_unreadable(&mut self) -> Vec<DecodeError> {
        std::mem::take(&mut self.unreadable)
    }

    fn loaded(&mut self, now: Moment, effects: &mut Effects) {
        let (config, image) = (&self.config, &self.image);
        let mut turn = Turn { now, config, image, timers: &mut self.timers, effects };
        for (id, group) in &mut self.groups {
            self.measured_epochs.extend(group.epoch().map(|epoch| (id.clone(), epoch)));
            group.loaded(&mut turn);
        }
        self.timers
            .set(Deadline::Expiry, now.timer_ms.saturating_add(self.config.retention_check_interval_ms));
    }
}
