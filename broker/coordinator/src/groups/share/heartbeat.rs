//! ShareGroupHeartbeat: a member joins, renews its session, changes its subscription or leaves.

use std::collections::BTreeSet;

use metadata::Topics;
use protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use protocol::{ErrorCode, Str, Uuid};

use super::assignor::{self, Subscriber};
use super::operation::ShareHeartbeat;
use super::{Member, Purpose, SHARE, ShareGroup, Subscription, admin};
use crate::groups::consumer::EPOCH_LEFT;
use crate::groups::refusal::Refusal;
use crate::groups::request::is_blank;
use crate::groups::seen_topics::{SeenTopics, hash_of};
use crate::groups::turn::{Deadline, Turn};

/// The length of a UUID with hyphens.
const MEMBER_ID_CHARS_MAX: usize = 36;
/// Limits the topic names of a member. Its record must also fit a batch, which may be smaller.
const SUBSCRIPTION_BYTES_MAX: usize = 512 * 1024;

/// Checks the fields of a request, independently of the group's state.
///
/// # Errors
/// `INVALID_REQUEST`
pub fn check_share_heartbeat(request: &ShareGroupHeartbeatRequest) -> Result<(), Refusal> {
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let message = match () {
        () if is_blank(&request.member_id)
            || request.member_id.encode_utf16().count() > MEMBER_ID_CHARS_MAX =>
        {
            "The member id must have 1 to 36 characters."
        }
        () if is_blank(&request.group_id) => "The group id is empty.",
        () if request.rack_id.as_ref().is_some_and(is_blank) => "The rack id is empty.",
        () if request.member_epoch == 0 && topics.is_empty() => "A joining member must subscribe to a topic.",
        () if request.member_epoch < EPOCH_LEFT => "The member epoch is below -1.",
        () if topics.iter().map(|name| name.len() + 1).sum::<usize>() > SUBSCRIPTION_BYTES_MAX => {
            "The names of the subscribed topics exceed 512 KiB."
        }
        () => return Ok(()),
    };
    Err(Refusal::invalid(message))
}

impl ShareGroup {
    pub(crate) fn heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        beat: &ShareHeartbeat,
    ) -> Result<ShareGroupHeartbeatResponse, Refusal> {
        let request = &beat.request;
        self.check_sender(request, turn.config.share_size_max)?;
        let id = request.member_id.detached();
        let response = ShareGroupHeartbeatResponse { member_id: Some(id.clone()), ..Default::default() };
        if request.member_epoch == EPOCH_LEFT {
            self.remove(turn, &id);
            return Ok(ShareGroupHeartbeatResponse { member_epoch: EPOCH_LEFT, ..response });
        }

        let timing = turn.config.share.of_group(turn.image, &self.id);
        let is_changed = self.subscribe(turn, &id, beat)? | self.follow_topics(&turn.image.topics);
        if is_changed {
            self.bump_epoch(turn);
            self.update_state(turn);
        }
        if self.epoch > self.target_epoch && !timing.delays_assignment(turn.now, self.target_timestamp_ms) {
            self.assign(turn);
        }
        let is_behind = is_changed || self.members[&id].epoch != self.target_epoch;
        let is_reassigned = is_behind && self.reconcile(turn, &id);
        self.restart_session(turn, &id, timing.session_timeout_ms);

        // A client sends its subscription again after it has missed a response.
        let needs_assignment = is_reassigned || request.subscribed_topic_names.is_some();
        let member = &self.members[&id];
        Ok(ShareGroupHeartbeatResponse {
            member_epoch: member.epoch,
            heartbeat_interval_ms: timing.heartbeat_interval_ms,
            assignment: needs_assignment.then(|| assignment_of(member)),
            ..response
        })
    }

    fn check_sender(&self, request: &ShareGroupHeartbeatRequest, size_max: usize) -> Result<(), Refusal> {
        let epoch = request.member_epoch;
        match self.members.get(&request.member_id) {
            Some(member) if [0, EPOCH_LEFT, member.epoch, member.previous_epoch].contains(&epoch) => Ok(()),
            Some(member) => {
                let message =
                    format!("The member has epoch {}, not {epoch}. It must join again.", member.epoch);
                Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
            }
            None if epoch != EPOCH_LEFT && self.members.len() >= size_max => {
                Err(Refusal::full(SHARE, size_max))
            }
            None if epoch != 0 => Err(Refusal::unknown_member(&self.id, &request.member_id)),
            // The group stays empty until an administrator's request has finished.
            None if !matches!(self.running, None | Some(Purpose::Update)) => Err(admin::busy()),
            None => Ok(()),
        }
    }

    /// Adds or updates a member. Returns true if its topics have changed.
    fn subscribe(&mut self, turn: &mut Turn<'_>, id: &Str, beat: &ShareHeartbeat) -> Result<bool, Refusal> {
        let nothing = Subscription::default();
        let before = self.members.get(id).map_or(&nothing, |member| &member.subscription);
        let topics = beat.request.subscribed_topic_names.as_ref();
        let subscription = Subscription {
            rack_id: beat.request.rack_id.clone().or_else(|| before.rack_id.clone()),
            client_id: beat.client_id.clone(),
            client_host: beat.client_host.clone(),
            topics: topics.map_or_else(|| before.topics.clone(), |names| names.iter().cloned().collect()),
        };
        let has_other_topics = subscription.topics != before.topics;
        if subscription != *before {
            self.write_subscription(turn, id, subscription)?;
        }
        Ok(has_other_topics)
    }

    /// Returns true if a subscribed topic has changed, or if the target lacks partitions that now have state. Only the
    /// first heartbeat after such an event looks at the whole group.
    fn follow_topics(&mut self, topics: &Topics) -> bool {
        if std::mem::replace(&mut self.seen_topics, SeenTopics::now(topics)).is_same(&self.seen_topics) {
            return false;
        }
        hash_of(topics, self.subscribed_names()) != self.metadata_hash
            || (self.epoch <= self.target_epoch && self.has_unassigned_partitions(topics))
    }

    fn has_unassigned_partitions(&self, topics: &Topics) -> bool {
        self.subscribed_names().filter_map(|name| topics.id(name)).any(|topic| {
            let assigned: BTreeSet<&i32> =
                self.target.values().filter_map(|target| target.get(&topic)).flatten().collect();
            self.state_topics.partitions(topic).any(|id| !assigned.contains(&id.partition))
        })
    }

    /// Computes the target assignment of the group epoch.
    fn assign(&mut self, turn: &mut Turn<'_>) {
        let subscribers = self.members.iter().map(|(id, member)| Subscriber {
            topics: topic_ids(member, &turn.image.topics),
            previous: self.target.get(id),
        });
        let target = assignor::assign(&subscribers.collect::<Vec<_>>(), &self.state_topics);
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for (id, partitions) in ids.iter().zip(target) {
            if self.target.get(id) != Some(&partitions) {
                self.write_target(turn, id, partitions);
            }
        }
        self.write_target_epoch(turn, turn.now.wall_ms);
    }

    /// Gives a member its target, without the topics that it has dropped since. Returns true if its partitions change.
    fn reconcile(&mut self, turn: &mut Turn<'_>, id: &Str) -> bool {
        let member = &self.members[id];
        let subscribed = topic_ids(member, &turn.image.topics);
        let mut assigned = self.target.get(id).cloned().unwrap_or_default();
        assigned.retain(|topic, _| subscribed.contains(topic));
        let is_reassigned = assigned != member.assigned;
        if is_reassigned || member.epoch != self.target_epoch {
            self.write_assignment(turn, id, assigned);
        }
        is_reassigned
    }

    /// Removes a member that has left, or whose session has expired.
    pub(crate) fn remove(&mut self, turn: &mut Turn<'_>, id: &Str) {
        turn.timers.cancel(&Deadline::ShareMember(self.id.clone(), id.clone()));
        self.delete_member(turn, id);
        self.bump_epoch(turn);
        // The new epoch covers changes of topics that no heartbeat has seen yet.
        self.update_state(turn);
        if self.members.is_empty() {
            // Without a timestamp, the next member does not wait for the assignment interval.
            self.write_target_epoch(turn, 0);
            self.seen_topics = SeenTopics::default();
        }
    }
}

fn topic_ids(member: &Member, topics: &Topics) -> BTreeSet<Uuid> {
    member.subscription.topics.iter().filter_map(|name| topics.id(name)).collect()
}

fn assignment_of(member: &Member) -> Assignment {
    let topics = member.assigned.iter().map(|(&topic_id, partitions)| TopicPartitions {
        topic_id,
        partitions: partitions.iter().copied().collect(),
        ..Default::default()
    });
    Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
