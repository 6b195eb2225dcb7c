//! Sessions and time-outs, and the removal of members that leave or time out.

use std::sync::Arc;

use protocol::Str;
use protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::member::Assignment;
use super::{Key, Member, StreamsGroup, StreamsResponse, Tasks};
use crate::groups::consumer::EPOCH_AWAY;
use crate::groups::records::modern;
use crate::groups::refusal::Refusal;
use crate::groups::seen_topics::SeenTopics;
use crate::groups::turn::{Deadline, StreamsDeadline, Turn, have_members_moved};

impl StreamsGroup {
    pub(super) fn deadline(&self, deadline: StreamsDeadline) -> Deadline {
        Deadline::Streams(self.id.clone(), deadline)
    }

    pub(super) fn renew_session(&mut self, turn: &mut Turn<'_>, id: &Str) -> &mut Member {
        let end_ms = turn.now.timer_ms + i64::from(self.settings(turn).timing.session_timeout_ms);
        let group = self.id.clone();
        let member = self.member_mut(id);
        if member.session_end_ms.replace(end_ms).is_none_or(|former_ms| end_ms < former_ms) {
            turn.timers.set(Deadline::Streams(group, StreamsDeadline::Session(id.detached())), end_ms);
        }
        member
    }

    pub(crate) fn due(&mut self, turn: &mut Turn<'_>, deadline: StreamsDeadline) {
        match &deadline {
            StreamsDeadline::Session(id) => {
                match self.members.get(id).and_then(|member| member.session_end_ms) {
                    Some(end_ms) if end_ms > turn.now.timer_ms && !have_members_moved(turn.image) => {
                        turn.timers.set(self.deadline(deadline), end_ms)
                    }
                    _ => self.fence(turn, id),
                }
            }
            StreamsDeadline::Revocation(id) => self.fence(turn, id),
            StreamsDeadline::InitialDelay => {
                self.is_in_initial_delay = false;
                self.update_target(turn, false);
            }
        }
    }

    pub(super) fn leave(
        &mut self,
        turn: &mut Turn<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsResponse, Refusal> {
        let id = &request.member_id;
        let assignment = self.sender(request)?.assignment.clone();
        self.note_shutdown_request(request);
        if request.member_epoch == EPOCH_AWAY {
            // A static member keeps its tasks for one more session time-out.
            self.renew_session(turn, id);
            self.write_assignment(
                turn,
                id,
                &Assignment { epoch: EPOCH_AWAY, revoking: Tasks::new(), ..assignment },
            );
            self.end_completed_shutdown();
        } else {
            self.fence(turn, id);
        }
        let response = StreamsGroupHeartbeatResponse {
            member_id: id.clone(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        };
        Ok(StreamsResponse { response, missing_topics: Arc::default() })
    }

    pub(super) fn note_shutdown_request(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if request.shutdown_application {
            self.shutdown_requester.get_or_insert_with(|| request.member_id.detached());
        }
    }

    /// Static members stay in the group after they stop. They must not get the shutdown request again when they restart.
    fn end_completed_shutdown(&mut self) {
        self.shutdown_requester
            .take_if(|_| self.members.values().all(|member| member.assignment.epoch == EPOCH_AWAY));
    }

    /// Removes a member, so that the others get its tasks.
    pub(super) fn fence(&mut self, turn: &mut Turn<'_>, id: &Str) {
        self.remove(turn, id);
        self.bump_epoch(turn, self.metadata.clone());
        self.end_completed_shutdown();
        if self.is_empty() {
            // Without a timestamp, the next member does not wait for the assignment interval.
            self.write_target_epoch(turn, 0);
            turn.timers.cancel(&self.deadline(StreamsDeadline::InitialDelay));
            self.is_in_initial_delay = false;
            // An empty group gets no heartbeat that would replace this snapshot.
            self.seen_topics = SeenTopics::default();
        }
    }

    pub(super) fn remove(&mut self, turn: &mut Turn<'_>, id: &Str) {
        turn.timers.cancel(&self.deadline(StreamsDeadline::Session(id.clone())));
        turn.timers.cancel(&self.deadline(StreamsDeadline::Revocation(id.clone())));
        for key in [Key::Assignment(id), Key::Target(id), Key::Member(id)] {
            self.write(turn, key, None);
        }
    }

    /// Writes the tombstones of the group, which must be empty.
    pub(crate) fn tombstones(&self, turn: &mut Turn<'_>) {
        assert!(self.is_empty(), "only empty groups are deleted");
        let keys = [Key::TargetEpoch, Key::Topology, Key::Group];
        turn.effects.entries.extend(keys.map(|key| modern(&key.of(&self.id), None)));
    }
}
