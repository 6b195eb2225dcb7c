//! How far a member has restored the stores of its tasks, according to the changelog offsets that it reports.
//!
//! The Java client learns the end of a changelog from the records that it restores. The lag of a task is therefore
//! unknown while one of its changelogs has nothing to restore. Such a warm-up ends when its offset stops advancing.

use std::collections::BTreeMap;

use protocol::CollectMap;
use protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::StreamsHeartbeat;
use super::assignor::Store;
use super::tasks::{Role, TaskId, Tasks, covers, with_role};
use super::topology::Topology;

/// A warm-up with an unknown lag is complete after this time without progress.
const IDLE_MS: i64 = 15_000;
/// A warm-up with an unknown lag is complete after this time, even if new records keep arriving.
const UNKNOWN_LAG_WAIT_MS: i64 = 600_000;
/// The most offsets that are kept of tasks that the member only has on disk.
const UNASSIGNED_OFFSETS_MAX: usize = 1_000;

/// For each task, the sum of the offsets of its changelogs.
pub(super) type TaskOffsets = BTreeMap<TaskId, i64>;

#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// Clients before Kafka 4.4 report nothing, so they get no warm-up tasks.
    pub(super) is_reported: bool,
    pub(super) offsets: TaskOffsets,
    pub(super) end_offsets: TaskOffsets,
    warmups: BTreeMap<TaskId, Warmup>,
}

#[derive(Clone, Copy, Debug)]
struct Warmup {
    started_ms: i64,
    advanced_ms: i64,
    offset: Option<i64>,
    has_waited_enough: bool,
}

impl Progress {
    /// Starts and ends the observation of warm-up tasks after a change of the assignment.
    pub(super) fn follow(&mut self, tasks: &Tasks, now_ms: i64) {
        let new = Warmup { started_ms: now_ms, advanced_ms: now_ms, offset: None, has_waited_enough: false };
        let warmup = |task: &TaskId| (task.clone(), self.warmups.get(task).copied().unwrap_or(new));
        self.warmups = with_role(tasks, Role::Warmup).map(warmup).collect();
    }

    /// Takes the offsets of a heartbeat. An absent list is unchanged.
    pub(super) fn update(
        &mut self,
        beat: &StreamsHeartbeat,
        topology: &Topology,
        tasks: &Tasks,
        now_ms: i64,
    ) {
        self.is_reported &= beat.version >= 1;
        if let Some(sent) = &beat.request.task_offsets {
            self.is_reported = true;
            self.offsets = read_offsets(sent, topology, tasks);
        }
        if let Some(sent) = &beat.request.task_end_offsets {
            self.end_offsets = read_offsets(sent, topology, tasks);
        }
        if self.warmups.is_empty() {
            return;
        }
        // A client suspends its warm-ups while it restores an active task.
        let is_suspended = self.end_offsets.keys().any(|task| covers(tasks, task, Role::Active));
        for (task, warmup) in &mut self.warmups {
            let offset = known(&self.offsets, task);
            if is_suspended || offset != warmup.offset {
                (warmup.offset, warmup.advanced_ms) = (offset, now_ms);
            }
            warmup.has_waited_enough =
                now_ms - warmup.advanced_ms >= IDLE_MS || now_ms - warmup.started_ms >= UNKNOWN_LAG_WAIT_MS;
        }
    }

    pub(super) fn warmups(&self) -> impl Iterator<Item = &TaskId> {
        self.warmups.keys()
    }

    pub(super) fn is_caught_up(&self, task: &TaskId, acceptable_lag: i64) -> bool {
        match known(&self.offsets, task).zip(known(&self.end_offsets, task)) {
            Some((offset, end_offset)) => end_offset - offset <= acceptable_lag,
            None => self.warmups.get(task).is_some_and(|warmup| warmup.has_waited_enough),
        }
    }

    /// The state of the stores of a task that the member currently has in `role`.
    pub(super) fn store(&self, task: &TaskId, role: Option<Role>, acceptable_lag: i64) -> Store {
        let offset = known(&self.offsets, task);
        match role {
            None => offset.map_or(Store::Missing, Store::OnDisk),
            Some(role) if role == Role::Active || self.is_caught_up(task, acceptable_lag) => Store::Ready,
            Some(_) => Store::Restoring(offset.unwrap_or(0)),
        }
    }
}

/// Clients send the largest number for an unknown offset.
fn known(offsets: &TaskOffsets, task: &TaskId) -> Option<i64> {
    offsets.get(task).copied().filter(|offset| (0..i64::MAX).contains(offset))
}

fn read_offsets(sent: &[TaskOffset], topology: &Topology, tasks: &Tasks) -> TaskOffsets {
    let offsets = sent.iter().filter_map(|sent| {
        let subtopology = topology.subtopology(&sent.subtopology_id)?.subtopology_id.clone();
        Some((TaskId { subtopology, partition: sent.partition }, sent.offset))
    });
    let (assigned, others): (Vec<_>, Vec<_>) = offsets.partition(|(task, _)| tasks.contains_key(task));
    assigned.into_iter().chain(others.into_iter().take(UNASSIGNED_OFFSETS_MAX)).collect_map()
}
