//! Checks the guarantees of a streams group against the tasks that its members run.

use std::collections::{BTreeMap, BTreeSet};

use host::Instant;

use super::{PARTITIONS, SESSION, STATEFUL, SUBTOPOLOGIES, threads};
use crate::sim::findings::Findings;

pub const ACTIVE_TWICE: &str = "a task is active twice";
pub const MOVED_BY_RESTART: &str = "a restart within the session time-out moved tasks";

pub const MOVED: &str = "an active task moved";
pub const WARMED_UP: &str = "a warm-up task was assigned";

/// Subtopology and partition.
pub(super) type Task = (&'static str, i32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Thread {
    pub(super) process: usize,
    pub(super) index: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tasks {
    pub(super) active: BTreeSet<Task>,
    pub(super) standby: BTreeSet<Task>,
    pub(super) warmup: BTreeSet<Task>,
}

#[derive(Default)]
pub(in crate::sim) struct Ledger {
    pub(in crate::sim) findings: Findings,
    /// Describes each task that became active, or began to warm up, on another thread.
    pub(in crate::sim) moves: Vec<String>,
    /// The tasks of each thread, and until when it may run them.
    running: BTreeMap<Thread, (Tasks, Instant)>,
    owners: BTreeMap<Task, Thread>,
    changed: Option<Instant>,
}

impl Ledger {
    pub(super) fn run(&mut self, thread: Thread, tasks: &Tasks, now: Instant, until: Instant) {
        let before = self.running.remove(&thread).map(|(tasks, _)| tasks);
        if before.as_ref() != Some(tasks) {
            self.changed = Some(now);
        }
        for task in tasks.warmup.difference(&before.unwrap_or_default().warmup) {
            self.findings.count(WARMED_UP);
            self.moves.push(format!("{task:?} warms up on {thread:?} at {now:?}"));
        }
        for task in &tasks.active {
            if let Some(other) = self.threads_with(now, |tasks| tasks.active.contains(task)).first() {
                self.findings
                    .report(ACTIVE_TWICE, format_args!("{task:?} at {now:?}: {other:?} and {thread:?}"));
            }
            if let Some(owner) = self.owners.insert(*task, thread).filter(|owner| *owner != thread) {
                self.findings.count(MOVED);
                self.moves.push(format!("{task:?} moves from {owner:?} to {thread:?} at {now:?}"));
            }
        }
        self.running.insert(thread, (tasks.clone(), until));
    }

    /// The thread closes its other active tasks.
    pub(super) fn keep_only(&mut self, thread: Thread, active: &BTreeSet<Task>) {
        if let Some((tasks, _)) = self.running.get_mut(&thread) {
            tasks.active.retain(|task| active.contains(task));
        }
    }

    pub(super) fn stop(&mut self, thread: Thread, now: Instant) {
        self.running.remove(&thread);
        self.changed = Some(now);
    }

    fn threads_with(&self, now: Instant, has: impl Fn(&Tasks) -> bool) -> Vec<Thread> {
        let found = self.running.iter().filter(|(_, (tasks, until))| now < *until && has(tasks));
        found.map(|(thread, _)| *thread).collect()
    }

    /// Why the group has not settled, while all processes run.
    pub(in crate::sim) fn unsettled(&self, now: Instant, standby_replicas: usize) -> Vec<String> {
        let mut reasons = Vec::new();
        let members = self.threads_with(now, |_| true);
        for thread in threads().filter(|thread| !members.contains(thread)) {
            reasons.push(format!("{thread:?} has not joined"));
        }
        for task in
            SUBTOPOLOGIES.into_iter().flat_map(|id| (0..PARTITIONS).map(move |partition| (id, partition)))
        {
            let active = self.threads_with(now, |tasks| tasks.active.contains(&task));
            let standby = self.threads_with(now, |tasks| tasks.standby.contains(&task));
            let warmup = self.threads_with(now, |tasks| tasks.warmup.contains(&task));
            let processes: BTreeSet<usize> =
                active.iter().chain(&standby).map(|thread| thread.process).collect();
            let standbys = if task.0 == STATEFUL { standby_replicas } else { 0 };
            if (active.len(), standby.len(), warmup.len(), processes.len()) != (1, standbys, 0, 1 + standbys)
            {
                reasons.push(format!(
                    "{task:?} is active on {active:?}, standby on {standby:?}, warm-up on {warmup:?}"
                ));
            }
        }
        // Until then, a killed member may still be in the group.
        if self.changed.is_none_or(|changed| now < changed + SESSION * 3 / 2) {
            reasons.push("the assignment keeps changing".to_owned());
        }
        reasons
    }
}
