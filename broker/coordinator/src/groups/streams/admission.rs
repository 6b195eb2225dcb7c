//! Decides whether a group accepts a heartbeat. All checks come before the first change, because there is no undo.

use std::sync::Arc;

use protocol::messages::StreamsGroupHeartbeatRequest;
use protocol::{ErrorCode, Str};

use super::member::{Assignment, MemberState};
use super::tasks::{Role, TaskId, covers};
use super::{Member, STREAMS, StreamsGroup, StreamsHeartbeat, Topology};
use crate::groups::refusal::Refusal;

impl StreamsGroup {
    /// Returns the topology that the group has after the heartbeat.
    pub(super) fn admit(&self, beat: &StreamsHeartbeat, size_max: usize) -> Result<Arc<Topology>, Refusal> {
        let Some(sent) = &beat.topology else {
            let assignment = &self.sender(&beat.request)?.assignment;
            check_epoch(assignment, beat)?;
            let topology = self.topology.clone().ok_or_else(|| fenced("The group has no topology."))?;
            self.check_owned(&topology, assignment, beat)?;
            return Ok(topology);
        };
        let kept = self.topology.as_ref().filter(|stored| stored.epoch > sent.epoch || *stored == sent);
        // A new topology replaces the static members that have stopped.
        if kept.is_none() && self.away.0.len() == self.members.len() {
            return Ok(Arc::clone(sent));
        }
        self.check_room(&beat.request, size_max)?;
        match (kept, &self.topology) {
            (None, Some(_)) => Err(Refusal::invalid(
                "The topology differs from that of the group. Stop all instances before you change the topology.",
            )),
            _ => Ok(Arc::clone(kept.unwrap_or(sent))),
        }
    }

    /// The existing member that sent the request.
    pub(super) fn sender(&self, request: &StreamsGroupHeartbeatRequest) -> Result<&Member, Refusal> {
        let unknown = || Refusal::unknown_member(&self.id, &request.member_id);
        if request.instance_id.is_some()
            && *self.member_of_instance(request).ok_or_else(unknown)? != request.member_id
        {
            return Err(Refusal::new(
                ErrorCode::FencedInstanceId,
                "Another member has taken over the instance id.",
            ));
        }
        self.members.get(&request.member_id).ok_or_else(unknown)
    }

    pub(super) fn member_of_instance<'a>(
        &'a self,
        request: &'a StreamsGroupHeartbeatRequest,
    ) -> Option<&'a Str> {
        self.instances.members(request.instance_id.as_ref()?).next()
    }

    fn check_room(&self, request: &StreamsGroupHeartbeatRequest, size_max: usize) -> Result<(), Refusal> {
        match self.member_of_instance(request) {
            // With the same member id, the client repeats a join whose response was lost.
            Some(holder) if *holder == request.member_id || self.members[holder].is_away() => Ok(()),
            Some(holder) => {
                let message =
                    format!("Member {:.255} has the same instance id and has not left.", holder.as_str());
                Err(Refusal::new(ErrorCode::UnreleasedInstanceId, message))
            }
            None if self.members.len() < size_max || self.members.contains_key(&request.member_id) => Ok(()),
            None => Err(Refusal::full(STREAMS, size_max)),
        }
    }

    /// A member may still have a task that no longer exists, if a topic was recreated with fewer partitions.
    fn check_owned(
        &self,
        topology: &Topology,
        assignment: &Assignment,
        beat: &StreamsHeartbeat,
    ) -> Result<(), Refusal> {
        let Some(owned) = beat.owned.as_ref().filter(|_| self.layout.is_ready()) else { return Ok(()) };
        let exists = |task: &TaskId| {
            let index = topology.index_of(&task.subtopology);
            index.is_some_and(|index| (0..self.layout.task_counts[index]).contains(&task.partition))
        };
        match owned.keys().find(|task| !exists(task) && !assignment.holds(task, Role::Standby)) {
            Some(TaskId { subtopology, partition }) => Err(Refusal::invalid(format!(
                "The topology has no task {:.255}_{partition}.",
                subtopology.as_str()
            ))),
            None => Ok(()),
        }
    }
}

/// A member may use its previous epoch if it missed the last response.
fn check_epoch(assignment: &Assignment, beat: &StreamsHeartbeat) -> Result<(), Refusal> {
    let epoch = beat.request.member_epoch;
    if assignment.state == MemberState::Unknown {
        return Err(fenced("A newer release wrote the state of the member."));
    }
    let is_assigned = |(task, role): (&TaskId, &Role)| covers(&assignment.tasks, task, *role);
    let missed_response = epoch == assignment.previous_epoch
        && epoch < assignment.epoch
        && beat.owned.as_ref().is_some_and(|owned| owned.iter().all(is_assigned));
    if epoch == assignment.epoch || missed_response {
        return Ok(());
    }
    Err(fenced(&format!("The member epoch is {}, not {epoch}.", assignment.epoch)))
}

fn fenced(reason: &str) -> Refusal {
    Refusal::new(
        ErrorCode::FencedMemberEpoch,
        format!("{reason} The member must close its tasks and rejoin."),
    )
}
