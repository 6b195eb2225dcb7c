//! Creates and deletes the share state of a group.
//!
//! The group records its intent and returns an action. The runtime performs the action after the commit and reports the
//! errors. The group then records what has succeeded, and retries the rest. Only one change runs at a time, so that a
//! deletion cannot overtake an initialization.

use std::collections::BTreeSet;

use metadata::Topics;
use protocol::ids::PartitionId;
use protocol::{ErrorCode, Str, Uuid};

use super::ShareGroup;
use super::operation::{DeletedTopics, PartitionErrors};
use crate::groups::refusal::Refusal;
use crate::groups::seen_topics::SeenTopics;
use crate::groups::turn::{Deadline, ShareStateChange, StartOffsets, Turn};
use crate::machine::Ticket;

const RETRY_WAIT_MS: i64 = 500;

/// The reason for the running change, with the caller that waits for it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    /// Members subscribe to new partitions, or an earlier change is unfinished.
    Update,
    AlterOffsets(Ticket<Result<PartitionErrors, Refusal>>),
    DeleteOffsets(Ticket<Result<DeletedTopics, Refusal>>),
    DeleteGroup(Ticket<ErrorCode>),
}

impl ShareGroup {
    /// The partitions that have share state, ordered by topic.
    pub(crate) fn state_partitions(&self) -> Vec<PartitionId> {
        self.state_topics.0.keys().flat_map(|id| self.state_topics.partitions(*id)).collect()
    }

    /// Initializes the subscribed partitions that have no state, and continues unfinished deletions.
    pub(crate) fn update_state(&mut self, turn: &mut Turn<'_>) {
        if self.running.is_some() {
            return;
        }
        let topics = &turn.image.topics;
        let subscribed = self.subscribed_names().filter_map(|name| topics.id(name));
        let missing = subscribed
            .flat_map(|id| partitions_of(topics, id))
            .filter(|id| self.state_topics.needs_state(*id));
        let initialize: StartOffsets = missing.map(|id| (id, self.first_offset(id))).collect();
        let deleting = self
            .state_topics
            .0
            .iter()
            .filter(|(id, topic)| topic.is_deleting && topics.by_id(**id).is_some());
        let delete: BTreeSet<Uuid> = deleting.map(|(id, _)| *id).collect();
        if !initialize.is_empty() || !delete.is_empty() {
            self.begin_change(turn, Purpose::Update, initialize, &delete);
        }
    }

    /// A partition that is added to a topic of the group starts at 0. Otherwise `share.auto.offset.reset=latest` would
    /// skip the records that are written before its first fetch.
    fn first_offset(&self, id: PartitionId) -> i64 {
        if self.state_topics.is_added(id) { 0 } else { ShareStateChange::NO_OFFSET }
    }

    pub(super) fn begin_change(
        &mut self,
        turn: &mut Turn<'_>,
        purpose: Purpose,
        initialize: StartOffsets,
        delete: &BTreeSet<Uuid>,
    ) {
        assert!(self.running.replace(purpose).is_none(), "one change runs at a time");
        turn.timers.cancel(&Deadline::ShareState(self.id.clone()));
        let topics = &turn.image.topics;
        let mut state_topics = self.state_topics.clone();
        for id in initialize.keys() {
            if let Some(topic) = topics.by_id(id.topic_id) {
                state_topics.begin_initializing(*id, &topic.name);
            }
        }
        delete.iter().for_each(|id| state_topics.begin_deleting(*id));
        let delete = delete.iter().flat_map(|id| partitions_of(topics, *id)).collect();
        self.write_state_topics(turn, &state_topics);
        let group_id = self.id.clone();
        let state_epoch = self.epoch;
        let has_caller = !matches!(purpose, Purpose::Update);
        turn.effects.actions.push(ShareStateChange { group_id, state_epoch, initialize, delete, has_caller });
    }

    /// Records the outcome of the running change and responds to its caller. Returns true if the shard must now delete
    /// the group.
    pub(crate) fn finish_change(
        &mut self,
        turn: &mut Turn<'_>,
        change: &ShareStateChange,
        mut errors: PartitionErrors,
    ) -> bool {
        let purpose = self.running.take().expect("only the running change has an outcome");
        if matches!(purpose, Purpose::Update) {
            // Such state exists: a delayed request of a deleted group with the same id has created it.
            errors.retain(|_, error| *error != ErrorCode::FencedStateEpoch);
        }
        let mut state_topics = self.state_topics.clone();
        for id in change.initialize.keys().filter(|id| !errors.contains_key(id)) {
            state_topics.finish_initializing(*id);
        }
        // A partition whose reset has failed must not skip to the end of its log.
        for id in errors.keys().filter(|id| change.initialize.get(id).is_some_and(|offset| *offset >= 0)) {
            state_topics.count_as_added(*id);
        }
        let mut deleted: DeletedTopics =
            change.delete.iter().map(|id| (id.topic_id, ErrorCode::None)).collect();
        deleted.extend(change.delete.iter().filter_map(|id| Some((id.topic_id, *errors.get(id)?))));
        state_topics.0.retain(|id, _| deleted.get(id) != Some(&ErrorCode::None));
        self.write_state_topics(turn, &state_topics);
        // The next heartbeat finds the new partitions.
        self.seen_topics = SeenTopics::default();

        // Subscriptions may have changed in the meantime, so the group checks again even after a success.
        let wait_ms = if errors.is_empty() { 0 } else { RETRY_WAIT_MS };
        turn.timers.set(Deadline::ShareState(self.id.clone()), turn.now.timer_ms + wait_ms);
        match purpose {
            Purpose::Update => {}
            Purpose::AlterOffsets(ticket) => turn.effects.respond(ticket, Ok(errors)),
            Purpose::DeleteOffsets(ticket) => turn.effects.respond(ticket, Ok(deleted)),
            Purpose::DeleteGroup(ticket) => {
                turn.effects.respond(ticket, errors.values().next().copied().unwrap_or(ErrorCode::None));
                return errors.is_empty();
            }
        }
        false
    }

    /// Removes the topics that no longer exist, if `is_candidate` accepts their name. The share coordinator deletes
    /// their state by itself.
    pub(crate) fn forget_deleted_topics(&mut self, turn: &mut Turn<'_>, is_candidate: impl Fn(&Str) -> bool) {
        let mut state_topics = self.state_topics.clone();
        state_topics
            .0
            .retain(|id, topic| turn.image.topics.by_id(*id).is_some() || !is_candidate(&topic.name));
        self.write_state_topics(turn, &state_topics);
    }
}

fn partitions_of(topics: &Topics, topic_id: Uuid) -> impl Iterator<Item = PartitionId> + use<> {
    let count = topics.by_id(topic_id).map_or(0, |topic| topic.partition_count());
    (0..count).map(move |partition| PartitionId { topic_id, partition })
}
