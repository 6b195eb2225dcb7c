//! Passes requests to their share group (KIP-932), and creates and deletes the group.

use protocol::Str;
use protocol::messages::{GroupKey, GroupValue};

use super::GroupShard;
use crate::groups::group::Group;
use crate::groups::refusal::Refusal;
use crate::groups::share::operation::{PartitionErrors, ShareOperation};
use crate::groups::share::{AdminRequest, SHARE, ShareGroup};
use crate::groups::turn::{Effects, ShareStateChange, Turn};
use crate::machine::Moment;

impl GroupShard {
    pub(super) fn perform_share(&mut self, now: Moment, operation: ShareOperation, effects: &mut Effects) {
        match operation {
            ShareOperation::Heartbeat(beat, ticket) => {
                let id = &beat.request.group_id;
                if let Err(refusal) = self.check_not_moved(id, beat.request.member_epoch) {
                    return effects.respond(ticket, Err(refusal));
                }
                let is_new_group = beat.request.member_epoch == 0 && !self.groups.contains_key(id);
                if is_new_group {
                    self.ensure_share_group(id);
                }
                let group = self.share_group(now, effects, id);
                let response = group.and_then(|(group, mut turn)| group.heartbeat(&mut turn, &beat));
                if is_new_group && response.is_err() {
                    // A rejected join writes no record, so the group is not in the log.
                    self.groups.remove(id);
                }
                effects.respond(ticket, response);
            }
            ShareOperation::Describe(id, ticket) => {
                let response = self
                    .share_group(now, effects, &id)
                    .map(|(group, turn)| group.describe(&turn.image.topics));
                effects.respond(ticket, response);
            }
            ShareOperation::Partitions(id, ticket) => {
                let partitions =
                    self.share_group(now, effects, &id).map(|(group, _)| group.state_partitions());
                effects.respond(ticket, partitions.unwrap_or_default());
            }
            ShareOperation::AlterOffsets(id, offsets, ticket) => {
                self.administer_share(now, &id, AdminRequest::AlterOffsets(offsets, ticket), effects);
            }
            ShareOperation::DeleteOffsets(id, topics, ticket) => {
                self.administer_share(now, &id, AdminRequest::DeleteOffsets(topics, ticket), effects);
            }
            ShareOperation::StateChanged(change, errors, ticket) => {
                self.share_state_changed(now, &change, errors, effects);
                effects.respond(ticket, ());
            }
        }
    }

    /// A share group, with the context for changing it.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`
    pub(super) fn share_group<'a>(
        &'a mut self,
        now: Moment,
        effects: &'a mut Effects,
        id: &str,
    ) -> Result<(&'a mut ShareGroup, Turn<'a>), Refusal> {
        let config = &self.config;
        let image = &self.image;
        let timers = &mut self.timers;
        match self.groups.get_mut(id) {
            Some(Group::Share(group)) => Ok((group, Turn { now, config, image, timers, effects })),
            Some(_) => Err(Refusal::other_type(id, SHARE)),
            None => Err(Refusal::not_found(id)),
        }
    }

    /// A share group never replaces a group of another type, because it could not use its offsets.
    fn ensure_share_group(&mut self, id: &Str) {
        self.groups.entry(id.detached()).or_insert_with(|| Group::Share(ShareGroup::new(id.detached())));
    }

    pub(super) fn administer_share(
        &mut self,
        now: Moment,
        id: &Str,
        request: AdminRequest,
        effects: &mut Effects,
    ) {
        if let AdminRequest::AlterOffsets(offsets, ticket) = &request {
            if offsets.is_empty() && !self.groups.contains_key(id) {
                return effects.respond(*ticket, Ok(PartitionErrors::new()));
            }
            self.ensure_share_group(id);
        }
        match self.share_group(now, effects, id) {
            Ok((group, mut turn)) => group.administer(&mut turn, request),
            Err(refusal) => request.refuse(refusal, effects),
        }
    }

    fn share_state_changed(
        &mut self,
        now: Moment,
        change: &ShareStateChange,
        errors: PartitionErrors,
        effects: &mut Effects,
    ) {
        let id = &change.group_id;
        let (group, mut turn) =
            self.share_group(now, effects, id).expect("a group outlives its running change");
        let parked = group.take_parked();
        if group.finish_change(&mut turn, change, errors) {
            self.forget_group(now, id, effects);
        }
        for request in parked {
            self.administer_share(now, id, request, effects);
        }
    }

    /// Removes deleted topics from all share groups.
    pub(super) fn forget_share_topics(
        &mut self,
        now: Moment,
        is_candidate: impl Fn(&Str) -> bool,
        effects: &mut Effects,
    ) {
        let mut turn =
            Turn { now, config: &self.config, image: &self.image, timers: &mut self.timers, effects };
        for group in self.groups.values_mut() {
            if let Group::Share(group) = group {
                group.forget_deleted_topics(&mut turn, &is_candidate);
            }
        }
    }

    pub(super) fn replay_share(&mut self, id: &Str, key: &GroupKey, value: Option<&GroupValue>) {
        match (self.groups.get_mut(id), key, value) {
            (Some(Group::Share(_)), GroupKey::ShareGroupMetadata(_), None) => drop(self.groups.remove(id)),
            (Some(Group::Share(group)), ..) => group.apply(key, value),
            (.., Some(_)) => {
                let mut group = ShareGroup::new(id.detached());
                group.apply(key, value);
                self.groups.insert(id.detached(), Group::Share(group));
            }
            (.., None) => {}
        }
    }
}
