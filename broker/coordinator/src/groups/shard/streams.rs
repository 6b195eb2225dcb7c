//! Passes requests and records to their streams group (KIP-1071), and creates the group if necessary.

use protocol::Str;
use protocol::messages::{GroupKey, GroupValue};

use super::GroupShard;
use crate::groups::group::Group;
use crate::groups::refusal::Refusal;
use crate::groups::streams::{STREAMS, StreamsGroup, StreamsHeartbeat, StreamsOperation, StreamsResponse};
use crate::groups::turn::{Effects, StreamsDeadline, Turn};
use crate::machine::Moment;

impl GroupShard {
    pub(super) fn perform_streams(
        &mut self,
        now: Moment,
        operation: StreamsOperation,
        effects: &mut Effects,
    ) {
        match operation {
            StreamsOperation::Heartbeat(beat, ticket) => {
                let response = self.streams_heartbeat(now, &beat, effects);
                effects.respond(ticket, response);
            }
            StreamsOperation::Describe { group, with_description, ticket } => {
                let found = self.streams_group(now, effects, &group);
                let response =
                    found.map(|(group, turn)| group.describe(&turn.image.topics, with_description));
                effects.respond(ticket, response);
            }
            StreamsOperation::StoreDescription(request, ticket) => {
                let found = self.streams_group(now, effects, &request.group_id);
                let response =
                    found.and_then(|(group, mut turn)| group.store_description(&mut turn, request));
                effects.respond(ticket, response);
            }
        }
    }

    /// A joining member replaces an empty classic group and keeps its offsets.
    fn streams_heartbeat(
        &mut self,
        now: Moment,
        beat: &StreamsHeartbeat,
        effects: &mut Effects,
    ) -> Result<StreamsResponse, Refusal> {
        // A new group accepts every join that passes this check, so a rejected member changes nothing.
        beat.check_size(self.config.batch_bytes_max)?;
        let id = &beat.request.group_id;
        self.check_not_moved(id, beat.request.member_epoch)?;
        let is_empty_classic = |group: &Group| matches!(group, Group::Classic(_)) && group.is_empty();
        if beat.is_joining() && self.groups.get(id).is_none_or(is_empty_classic) {
            self.forget_group(now, id, effects);
            self.create_streams_group(id);
        }
        let (group, mut turn) = self.streams_group(now, effects, id)?;
        group.heartbeat(&mut turn, beat)
    }

    pub(super) fn streams_due(
        &mut self,
        now: Moment,
        id: &Str,
        deadline: StreamsDeadline,
        effects: &mut Effects,
    ) {
        if let Ok((group, mut turn)) = self.streams_group(now, effects, id) {
            group.due(&mut turn, deadline);
        }
    }

    /// After compaction, an offset may come first and create a classic group. Any record with a value replaces that.
    pub(super) fn replay_streams(&mut self, id: &Str, key: &GroupKey, value: Option<GroupValue>) {
        if value.is_some() && !matches!(self.groups.get(id), Some(Group::Streams(_))) {
            self.create_streams_group(id);
        }
        let Some(Group::Streams(group)) = self.groups.get_mut(id) else { return };
        match (key, value) {
            (GroupKey::StreamsGroupMetadata(_), None) => drop(self.groups.remove(id)),
            (key, value) => group.apply(key, value),
        }
    }

    fn create_streams_group(&mut self, id: &Str) {
        self.groups.insert(id.detached(), Group::Streams(Box::new(StreamsGroup::new(id.detached()))));
    }

    /// A streams group, with the context for changing it.
    fn streams_group<'a>(
        &'a mut self,
        now: Moment,
        effects: &'a mut Effects,
        id: &str,
    ) -> Result<(&'a mut StreamsGroup, Turn<'a>), Refusal> {
        let config = &self.config;
        let image = &self.image;
        let timers = &mut self.timers;
        match self.groups.get_mut(id) {
            Some(Group::Streams(group)) => Ok((group, Turn { now, config, image, timers, effects })),
            Some(_) => Err(Refusal::other_type(id, STREAMS)),
            None => Err(Refusal::not_found(id)),
        }
    }
}
