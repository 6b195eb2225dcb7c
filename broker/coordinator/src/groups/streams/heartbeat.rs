//! StreamsGroupHeartbeat: a member joins, renews its session and reports changes. The response carries its tasks.

use std::sync::Arc;

use protocol::Str;
use protocol::messages::streams_group_heartbeat_response::{Status, TaskIds};
use protocol::messages::{GroupValue, StreamsGroupHeartbeatResponse};

use super::member::{Assignment, MemberState, initial_metadata};
use super::records::{MemberMetadata, target_value, topology_value};
use super::status::{StatusCode, summary};
use super::tasks::{Role, to_lists, with_role};
use super::{
    Key, Member, StreamsDeadline, StreamsGroup, StreamsHeartbeat, StreamsResponse, StreamsSettings, Topology,
};
use crate::groups::refusal::Refusal;
use crate::groups::turn::Turn;

/// The heartbeat interval of a member that is about to take over a task. The task pauses until this member's next
/// heartbeat after the revocation.
const HANDOVER_INTERVAL_MS: i32 = 200;

impl StreamsGroup {
    pub(crate) fn heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        beat: &StreamsHeartbeat,
    ) -> Result<StreamsResponse, Refusal> {
        let request = &beat.request;
        let id = &beat.request.member_id;
        if request.member_epoch < 0 {
            return self.leave(turn, request);
        }
        self.follow_topics(turn);
        let topology = self.admit(beat, turn.config.streams.size_max)?;
        let settings = self.settings(turn);
        let is_new_group = self.topology.is_none();
        let mut is_changed = beat.is_joining() && self.join(turn, beat, &topology, &settings);

        let before = self.members.get(id).map(|member| member.metadata.clone());
        let metadata = beat.update(before.clone().unwrap_or_else(initial_metadata));
        let has_endpoint = metadata.user_endpoint.is_some();
        let has_moved =
            before.as_ref().and_then(|b| b.user_endpoint.as_ref()) != metadata.user_endpoint.as_ref();
        if before.as_ref() != Some(&metadata) {
            is_changed |= before.is_none_or(|before| self.affects_target(&before, &metadata));
            self.write(turn, Key::Member(id), Some(GroupValue::StreamsGroupMemberMetadata(metadata)));
        }
        self.note_shutdown_request(request);
        let member = self.renew_session(turn, id);
        member.progress.update(beat, &topology, &member.assignment.tasks, turn.now.timer_ms);

        is_changed |= self.has_finished_warmup(id, &settings) && self.may_assign(turn, &settings);
        self.update_target(turn, is_changed);
        let has_new_tasks = self.reconcile(turn, id, beat.owned.as_ref());
        if has_moved || (has_new_tasks && has_endpoint) {
            self.endpoints.changed(turn.now);
        }

        let mut response = self.response(beat, &topology, &settings, has_new_tasks);
        self.add_endpoints(turn, request, &topology, &mut response);
        if is_new_group {
            // As in Kafka, the count starts after the first member.
            (self.endpoints.epoch, response.endpoint_information_epoch) = (0, 0);
        }
        response.topology_description_required = beat.version >= 1 && self.requests_description(turn.now, id);
        Ok(StreamsResponse { response, missing_topics: Arc::clone(&self.layout.missing_topics) })
    }

    /// Prepares the group for a joining member. Returns true if the target assignment has no place for it.
    fn join(
        &mut self,
        turn: &mut Turn<'_>,
        beat: &StreamsHeartbeat,
        topology: &Arc<Topology>,
        settings: &StreamsSettings,
    ) -> bool {
        let id = &beat.request.member_id;
        if !self.topology.as_ref().is_some_and(|stored| Arc::ptr_eq(stored, topology)) {
            // Their tasks belong to the former topology.
            for (_, stopped) in self.away.0.clone() {
                self.fence(turn, &stopped);
            }
            self.write(turn, Key::Topology, Some(topology_value(topology, None)));
        }
        if self.is_empty() && settings.initial_delay_ms > 0 {
            self.is_in_initial_delay = true;
            let end_ms = turn.now.timer_ms + i64::from(settings.initial_delay_ms);
            turn.timers.set(self.deadline(StreamsDeadline::InitialDelay), end_ms);
        }
        if let Some(former) = self.member_of_instance(&beat.request).filter(|former| *former != id).cloned() {
            self.replace(turn, &former, id);
        }
        !self.needs_target() && !self.target.contains_key(id)
    }

    /// Transfers the tasks of a static member to the new member id of its instance.
    fn replace(&mut self, turn: &mut Turn<'_>, former: &Str, id: &Str) {
        if self.members.contains_key(id) {
            self.fence(turn, id);
        }
        let target =
            self.target.get(former).filter(|_| !turn.config.streams.forgets_task_owners).map(target_value);
        let Member { metadata, assignment, .. } = self.members[former].clone();
        let assignment = Assignment { epoch: 0, previous_epoch: 0, ..assignment };
        self.remove(turn, former);
        self.write(turn, Key::Member(id), Some(GroupValue::StreamsGroupMemberMetadata(metadata)));
        self.write(turn, Key::Target(id), target);
        self.write_assignment(turn, id, &assignment);
    }

    fn affects_target(&self, before: &MemberMetadata, after: &MemberMetadata) -> bool {
        // The threads of a process that restarts with a new id return one by one. An assignment in between would see
        // two processes, and move tasks to balance them.
        let is_other_process =
            before.process_id != after.process_id && self.away.members(&before.process_id).next().is_none();
        after.instance_id.is_none()
            || is_other_process
            || before.topology_epoch != after.topology_epoch
            || before.rack_id != after.rack_id
            || before.client_tags != after.client_tags
    }

    fn response(
        &self,
        beat: &StreamsHeartbeat,
        topology: &Topology,
        settings: &StreamsSettings,
        has_new_tasks: bool,
    ) -> StreamsGroupHeartbeatResponse {
        let id = &beat.request.member_id;
        let member = &self.members[id];
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: id.clone(),
            member_epoch: member.assignment.epoch,
            heartbeat_interval_ms: settings.timing.heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: settings.acceptable_lag,
            status: Some(self.statuses(member, beat.version, topology, settings)),
            ..Default::default()
        };
        if self.is_taking_over(id, member, settings) {
            response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(HANDOVER_INTERVAL_MS);
        }
        if member.progress.warmups().next().is_some() {
            // Every heartbeat must show whether the warm-up advances.
            response.task_offset_interval_ms = (response.heartbeat_interval_ms / 2).max(1);
        }
        // A client reports its tasks after a failed heartbeat, so a lost assignment is sent again.
        let tasks = &member.assignment.tasks;
        if has_new_tasks || beat.is_joining() || beat.owned.as_ref().is_some_and(|owned| owned != tasks) {
            let element =
                |subtopology_id, partitions| TaskIds { subtopology_id, partitions, ..Default::default() };
            [response.active_tasks, response.standby_tasks, response.warmup_tasks] =
                to_lists(tasks, element).map(Some);
        }
        response
    }

    /// Whether the member has restored a task that is about to become active on it.
    fn is_taking_over(&self, id: &Str, member: &Member, settings: &StreamsSettings) -> bool {
        let Member { assignment, progress, .. } = member;
        let is_promoted = |(task, role): (_, &Role)| {
            *role != Role::Active && self.target_role(id, task) == Some(Role::Active)
        };
        let is_waiting = assignment.state == MemberState::UnreleasedTasks && progress.is_reported;
        (is_waiting && assignment.tasks.iter().any(is_promoted))
            || progress.warmups().any(|task| progress.is_caught_up(task, settings.acceptable_lag))
    }

    fn statuses(
        &self,
        member: &Member,
        version: i16,
        topology: &Topology,
        settings: &StreamsSettings,
    ) -> Vec<Status> {
        let mut statuses = Vec::new();
        if member.metadata.topology_epoch < topology.epoch {
            let detail =
                format!("The member gets no tasks, because the group has topology epoch {}.", topology.epoch);
            statuses.push(StatusCode::StaleTopology.with(detail));
        }
        // The Java client stops processing while it has this status, so a member with active tasks must not get it.
        if self.needs_target() && with_role(&member.assignment.tasks, Role::Active).next().is_none() {
            statuses.push(StatusCode::AssignmentDelayed.with(if self.is_in_initial_delay {
                "The group waits for more members (streams.initial.rebalance.delay.ms)."
            } else {
                "The last assignment is too recent (streams.assignment.interval.ms)."
            }));
        }
        statuses.extend(self.layout.obstacle.clone());
        if let Some(requester) = &self.shutdown_requester {
            let detail = format!("Member {:.255} asked all instances to shut down.", requester.as_str());
            statuses.push(StatusCode::ShutdownApplication.with(detail));
        }
        if version >= 1
            && let Some(tags) = summary(settings.location_tags.iter().filter(|tag| member.tag(tag).is_none()))
        {
            let detail = format!("The group places standby tasks by tags. Set client.tag.NAME for: {tags}.");
            statuses.push(StatusCode::MissingClientTags.with(detail));
        }
        statuses
    }
}
