//! ConsumerGroupHeartbeat: a member joins, renews its session and reports changes. The response carries its assignment.

use std::collections::BTreeSet;

use protocol::messages::consumer_group_heartbeat_request::TopicPartitions as Owned;
use protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use protocol::{ErrorCode, Str};

use super::member::{EPOCH_AWAY, EPOCH_LEFT, Member};
use super::subscription::compile;
use super::target::{target_key, target_value};
use super::{ConsumerGroup, Partitions, Refusal};
use crate::groups::config::{Assignor, GroupConfig};
use crate::groups::request::{ClientRights, ConsumerHeartbeat, is_blank};
use crate::groups::turn::Turn;

/// Checks the fields of a request, independently of the group's state.
///
/// # Errors
/// `INVALID_REQUEST`, `UNSUPPORTED_ASSIGNOR`, `INVALID_REGULAR_EXPRESSION`
pub(crate) fn check(
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
    assignors: &[Assignor],
) -> Result<(), Refusal> {
    let invalid = |message: &str| Err(Refusal::invalid(message));
    let is_blank_if_given = |text: &Option<Str>| text.as_ref().is_some_and(is_blank);
    let epoch = request.member_epoch;
    let is_joining = epoch == 0;
    // An empty list is a subscription: a client that subscribes by pattern sends it while no known topic matches.
    let has_subscription =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let must_be_named = version >= 1 || epoch > 0 || epoch == EPOCH_LEFT;
    match () {
        () if must_be_named && is_blank(&request.member_id) => return invalid("MemberId can't be empty."),
        () if is_blank(&request.group_id) => return invalid("GroupId can't be empty."),
        () if is_blank_if_given(&request.instance_id) => return invalid("InstanceId can't be empty."),
        () if is_blank_if_given(&request.rack_id) => return invalid("RackId can't be empty."),
        () if is_joining && request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        () if is_joining && request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        () if is_joining && !has_subscription => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
        () if epoch == EPOCH_AWAY && request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        () if epoch < EPOCH_AWAY => return invalid("MemberEpoch is invalid."),
        () => {}
    }
    let is_known = |name: &Str| assignors.iter().any(|assignor| assignor.name() == name.as_str());
    if let Some(name) = request.server_assignor.as_ref().filter(|name| !is_known(name)) {
        let supported: Vec<&str> = assignors.iter().map(|assignor| assignor.name()).collect();
        let supported = supported.join(", ");
        let message = format!("ServerAssignor {name} is not supported. Supported assignors: {supported}.");
        return Err(Refusal::new(ErrorCode::UnsupportedAssignor, message));
    }
    match request.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty()) {
        Some(regex) => compile(regex).map(drop),
        None => Ok(()),
    }
}

impl ConsumerGroup {
    pub(crate) fn heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        beat: &ConsumerHeartbeat,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let request = &beat.request;
        let settings = turn.config.consumer.of_group(turn.image, &self.id);
        check_room(self.members.len(), self.members.contains_key(&request.member_id), turn.config)?;
        let id = self.enter(turn, beat)?;
        let before = self.members.get(&id).cloned();
        let member = described_by(beat, &id, before.as_ref());
        self.has_authorizer = beat.rights.is_some();
        self.subscribe(turn, before.as_ref(), member, beat.rights.as_ref());
        self.assign(turn, settings);
        self.reconcile(turn, &id, request.topic_partitions.as_deref())?;
        // The member now uses the consumer protocol, even if it was a classic member before.
        self.end_classic_waits(&id, turn);
        self.restart_session(&id, settings.session_timeout_ms, turn);
        Ok(self.heartbeat_response(beat, &id, before.as_ref(), settings.heartbeat_interval_ms))
    }

    /// Returns the id of the sender: an existing member, or one that is allowed to join.
    fn enter(&mut self, turn: &mut Turn<'_>, beat: &ConsumerHeartbeat) -> Result<Str, Refusal> {
        let request = &beat.request;
        let is_joining = request.member_epoch == 0;
        let id = match request.member_id.is_empty() {
            // In version 0 the coordinator generates the member id.
            true => beat.unique.to_string().into(),
            false => request.member_id.detached(),
        };
        let Some(instance) = &request.instance_id else {
            return match self.members.get(&id) {
                Some(member) => check_epoch(member, request).map(|()| id),
                None if is_joining => Ok(id),
                None => Err(Refusal::unknown_member(&self.id, &id)),
            };
        };
        let Some(former) = self.instances.get(instance).cloned() else {
            if is_joining {
                return Ok(id);
            }
            let message = format!("Instance id {instance} is unknown.");
            return Err(Refusal::new(ErrorCode::UnknownMemberId, message));
        };
        let member = &self.members[&former];
        if former == id {
            return check_epoch(member, request).map(|()| id);
        }
        if !is_joining {
            let message =
                format!("Static member {id} with instance id {instance} was fenced by member {former}.");
            return Err(Refusal::new(ErrorCode::FencedInstanceId, message));
        }
        // A classic member does not announce a temporary leave, so its instance is replaced immediately.
        if member.classic.is_none() && member.epoch != EPOCH_AWAY {
            let message = format!(
                "Static member {id} with instance id {instance} cannot join the group because the instance id is \
                 owned by {former} member."
            );
            return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, message));
        }
        self.replace(turn, &former, &id);
        Ok(id)
    }

    /// Transfers the state of a static member to the new member id of its instance.
    pub(super) fn replace(&mut self, turn: &mut Turn<'_>, former: &Str, id: &Str) {
        let target = self.target.get(former).cloned().unwrap_or_default();
        let member = self.members[former].clone();
        self.remove(turn, former);
        let member = Member { id: id.clone(), epoch: 0, previous_epoch: 0, ..member };
        let (key, value) = member.to_metadata(&self.id);
        self.write(turn, key, Some(value));
        self.write(turn, target_key(&self.id, id), Some(target_value(&target)));
        let (key, value) = member.to_current_assignment(&self.id);
        self.write(turn, key, Some(value));
    }

    /// Updates the metadata of a member. Increments the group epoch if its subscription or its topics have changed.
    pub(super) fn subscribe(
        &mut self,
        turn: &mut Turn<'_>,
        before: Option<&Member>,
        member: Member,
        rights: Option<&ClientRights>,
    ) {
        let nothing = BTreeSet::new();
        let former_names = before.map_or(&nothing, |before| &before.subscribed_topic_names);
        let mut is_due = *former_names != member.subscribed_topic_names;
        if before != Some(&member) {
            let (key, value) = member.to_metadata(&self.id);
            self.write(turn, key, Some(value));
        }
        let former_regex = before.and_then(|before| before.regex());
        // An expression that other members use is already resolved, but its topics are still new to this member.
        let is_known = member.regex().is_some_and(|regex| self.regexes.contains_key(regex));
        is_due |= self.follow_topics(turn, &member);
        is_due |= self.check_rights(turn, &member, rights);
        if former_regex != member.regex() {
            let resolved = member.regex().and_then(|regex| self.regexes.get(regex));
            let has_topics = resolved.is_some_and(|resolved| !resolved.topics.is_empty());
            is_due |= former_regex.is_some() || is_known || has_topics;
            if let Some(former) = former_regex {
                self.forget_regex(turn, former);
            }
        }
        if is_due {
            self.bump_epoch(turn, Some(&turn.image.topics));
        }
    }

    /// Builds the response. It includes the assignment if that has changed or if the request was a full heartbeat.
    fn heartbeat_response(
        &self,
        beat: &ConsumerHeartbeat,
        id: &Str,
        before: Option<&Member>,
        heartbeat_interval_ms: i32,
    ) -> ConsumerGroupHeartbeatResponse {
        let request = &beat.request;
        let member = &self.members[id];
        let is_full_request = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
            && request.topic_partitions.is_some();
        let partitions = |member: &Member| -> Partitions { super::member::partitions_of(&member.assigned) };
        let had = before.map(&partitions).unwrap_or_default();
        let sends_assignment = request.member_epoch == 0 || is_full_request || had != partitions(member);
        let topic = |(topic_id, partitions): (protocol::Uuid, BTreeSet<i32>)| TopicPartitions {
            topic_id,
            partitions: partitions.into_iter().collect(),
            ..Default::default()
        };
        let assignment = sends_assignment.then(|| Assignment {
            topic_partitions: partitions(member).into_iter().map(topic).collect(),
            ..Default::default()
        });
        ConsumerGroupHeartbeatResponse {
            member_id: Some(id.clone()),
            member_epoch: member.epoch,
            heartbeat_interval_ms,
            assignment,
            ..Default::default()
        }
    }
}

/// # Errors
/// `GROUP_MAX_SIZE_REACHED` if a new member would exceed the limit.
pub(crate) fn check_room(members: usize, is_member: bool, config: &GroupConfig) -> Result<(), Refusal> {
    let size_max = config.consumer_size_max;
    if members < size_max || is_member {
        return Ok(());
    }
    Err(Refusal::full("consumer", size_max))
}

/// The member, updated from its heartbeat.
fn described_by(beat: &ConsumerHeartbeat, id: &Str, before: Option<&Member>) -> Member {
    let request = &beat.request;
    let mut member = before.cloned().unwrap_or_else(|| Member::new(id.clone()));
    let set = |place: &mut Option<Str>, given: &Option<Str>| {
        if let Some(given) = given {
            *place = Some(given.detached());
        }
    };
    set(&mut member.instance_id, &request.instance_id);
    set(&mut member.rack_id, &request.rack_id);
    set(&mut member.server_assignor, &request.server_assignor);
    set(&mut member.subscribed_topic_regex, &request.subscribed_topic_regex);
    if request.rebalance_timeout_ms != -1 {
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        member.subscribed_topic_names = names.iter().map(Str::detached).collect();
    }
    member.client_id = beat.client_id.detached();
    member.client_host = beat.client_host.detached();
    member.classic = None;
    member
}

/// A member may use its previous epoch if it missed the last response. With epoch 0 it rejoins.
fn check_epoch(member: &Member, request: &ConsumerGroupHeartbeatRequest) -> Result<(), Refusal> {
    let epoch = request.member_epoch;
    let missed_response =
        || epoch == member.previous_epoch && is_part(request.topic_partitions.as_deref(), member);
    if epoch == member.epoch || epoch == 0 || (epoch < member.epoch && missed_response()) {
        return Ok(());
    }
    let side = if epoch > member.epoch { "greater" } else { "smaller" };
    let message = format!(
        "The consumer group member has a {side} member epoch ({epoch}) than the one known by the group coordinator \
         ({}). The member must abandon all its partitions and rejoin.",
        member.epoch
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
}

fn is_part(owned: Option<&[Owned]>, member: &Member) -> bool {
    let is_assigned = |topic: &Owned| {
        let of_topic = member.assigned.get(&topic.topic_id);
        topic.partitions.iter().all(|partition| of_topic.is_some_and(|p| p.contains_key(partition)))
    };
    owned.is_some_and(|owned| owned.iter().all(is_assigned))
}
