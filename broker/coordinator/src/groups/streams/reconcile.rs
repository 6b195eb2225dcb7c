//! Moves a member one step towards its target. It first gives up tasks, and then gets those that others have released.
//!
//! A task that only changes its role stays with the member in every step, so that the client keeps its stores open.

use protocol::Str;

use super::member::{Assignment, MemberState};
use super::tasks::covers;
use super::{Key, Role, StreamsDeadline, StreamsGroup, TaskId, Tasks};
use crate::groups::turn::Turn;

impl StreamsGroup {
    /// Returns true if the tasks of the member have changed. `owned` are the tasks that it reports.
    pub(super) fn reconcile(&mut self, turn: &mut Turn<'_>, id: &Str, owned: Option<&Tasks>) -> bool {
        let current = &self.members[id].assignment;
        if current.is_reconciled_to(self.target_epoch) || is_revoking(owned, current) {
            return false;
        }
        let nothing = Tasks::new();
        let target = self.target.get(id).unwrap_or(&nothing);
        let mut next = without_surplus(current, target);
        if is_revoking(owned, &next) {
            next.epoch += i32::from(current.state == MemberState::UnrevokedTasks);
            next.state = MemberState::UnrevokedTasks;
        } else {
            (next.epoch, next.state, next.revoking) = (self.target_epoch, MemberState::Stable, Tasks::new());
            for (task, role) in target {
                if next.tasks.get(task) == Some(role) {
                    continue;
                }
                if self.is_released(task, *role, id) || turn.config.streams.activates_tasks_early {
                    next.tasks.insert(task.clone(), *role);
                } else {
                    next.state = MemberState::UnreleasedTasks;
                }
            }
        }
        if next == *current {
            return false;
        }
        if next.epoch != current.epoch {
            next.previous_epoch = current.epoch;
        }
        let has_new_tasks = next.tasks != current.tasks;
        self.write_assignment(turn, id, &next);
        has_new_tasks
    }

    /// The threads of a process share a directory, so only one of them can have a task, in whatever role.
    fn is_released(&self, task: &TaskId, role: Role, taker: &Str) -> bool {
        let process = &self.members[taker].metadata.process_id;
        let mut others = self.holders.members(task).filter(|id| *id != taker).map(|id| &self.members[id]);
        !others.any(|other| {
            other.metadata.process_id == *process
                || (role == Role::Active && other.assignment.holds(task, role))
        })
    }

    pub(super) fn write_assignment(&mut self, turn: &mut Turn<'_>, id: &Str, assignment: &Assignment) {
        self.write(turn, Key::Assignment(id), Some(assignment.to_record()));
        self.follow_assignment(turn, id);
    }

    /// Starts the clocks of the member's warm-ups, and the time-out of its revocation.
    pub(super) fn follow_assignment(&mut self, turn: &mut Turn<'_>, id: &Str) {
        let deadline = self.deadline(StreamsDeadline::Revocation(id.detached()));
        let member = self.member_mut(id);
        member.progress.follow(&member.assignment.tasks, turn.now.timer_ms);
        if member.assignment.revoking.is_empty() {
            turn.timers.cancel(&deadline);
        } else {
            turn.timers.set(deadline, turn.now.timer_ms + i64::from(member.metadata.rebalance_timeout_ms));
        }
    }
}

/// Whether the member may still have a task that it must give up. After a lost response it has the task in an earlier
/// role, so any role counts unless the task stays with the member.
fn is_revoking(owned: Option<&Tasks>, assignment: &Assignment) -> bool {
    assignment.revoking.iter().any(|(task, role)| match owned {
        None => true,
        Some(owned) if assignment.tasks.contains_key(task) => covers(owned, task, *role),
        Some(owned) => owned.contains_key(task),
    })
}

/// Moves the tasks that the member must give up to `revoking`, and changes roles that need no other member.
fn without_surplus(current: &Assignment, target: &Tasks) -> Assignment {
    let mut next = Assignment { tasks: Tasks::new(), revoking: Tasks::new(), ..current.clone() };
    next.active_since.retain(|task, _| covers(&current.tasks, task, Role::Active));
    for (task, role) in &current.tasks {
        if !covers(target, task, *role) {
            next.revoking.insert(task.clone(), *role);
        }
        if let Some(wanted) = target.get(task) {
            next.tasks.insert(task.clone(), if *wanted == Role::Active { *role } else { *wanted });
        }
    }
    next
}
