//! Selects the processes of standby tasks. Different locations come first, then an even load, then existing stores.

use super::load_queue::{Bin, LoadQueue};
use super::{Claim, Process, Role, Task, Thread};

/// Each round moves standbys only to strictly better places. Two rounds usually suffice.
const ROUNDS_MAX: usize = 8;

/// Returns the processes with a standby of each task.
pub(super) fn place(
    processes: &[Process<'_>],
    tasks: &[Task<'_>],
    active: &[Thread],
    per_task: usize,
) -> Vec<Vec<usize>> {
    let per_task = per_task.min(processes.len() - 1);
    let mut standbys = vec![Vec::new(); tasks.len()];
    if per_task == 0 {
        return standbys;
    }
    let stateful = || (0..tasks.len()).filter(|task| tasks[*task].is_stateful);
    let mut loads = vec![0; processes.len()];
    for task in stateful() {
        standbys[task] = existing(&tasks[task], active[task].process, per_task);
        standbys[task].iter().chain([&active[task].process]).for_each(|process| loads[*process] += 1);
    }
    let bins: Vec<Bin<'_>> =
        processes.iter().map(|p| Bin { weight: p.threads, labels: &p.location }).collect();
    let mut placer = Placer { processes, queue: LoadQueue::new(&bins, loads) };
    for task in stateful() {
        placer.fill(active[task].process, &mut standbys[task], per_task);
    }
    for _ in 0..ROUNDS_MAX {
        let moves: usize =
            stateful().map(|task| placer.improve(active[task].process, &mut standbys[task])).sum();
        if moves == 0 {
            break;
        }
    }
    standbys
}

/// The other processes that have the task's stores, starting with the previous standbys.
fn existing(task: &Task<'_>, active: usize, count: usize) -> Vec<usize> {
    let is_standby = |claim: &&Claim| claim.role == Some(Role::Standby);
    let mut found = Vec::new();
    for process in task.claims.iter().filter(is_standby).chain(&task.claims).map(|c| c.thread.process) {
        if found.len() < count && process != active && !found.contains(&process) {
            found.push(process);
        }
    }
    found
}

struct Placer<'a> {
    processes: &'a [Process<'a>],
    queue: LoadQueue<'a>,
}

impl Placer<'_> {
    /// How many values of its location a process shares with the copies of a task. None if it has one of them.
    fn overlap(&self, process: usize, active: usize, standbys: &[usize]) -> Option<usize> {
        let location = &self.processes[process].location;
        let shared = |other: &usize| {
            let pairs = location.iter().zip(&self.processes[*other].location);
            (*other != process).then(|| pairs.filter(|(a, b)| a == b).count())
        };
        standbys.iter().chain([&active]).map(shared).sum()
    }

    fn fill(&mut self, active: usize, standbys: &mut Vec<usize>, count: usize) {
        while standbys.len() < count
            && let Some(process) = self.queue.best(|process| self.overlap(process, active, standbys))
        {
            self.queue.change_load(process, 1);
            standbys.push(process);
        }
    }

    /// Returns the number of standbys that moved.
    fn improve(&mut self, active: usize, standbys: &mut Vec<usize>) -> usize {
        let mut moves = 0;
        for _ in 0..standbys.len() {
            let current = standbys.remove(0);
            self.queue.change_load(current, -1);
            let overlap = |process| self.overlap(process, active, standbys);
            let rank = |process| (overlap(process), self.queue.cost(process));
            let chosen =
                self.queue.best(overlap).filter(|best| rank(*best) < rank(current)).unwrap_or(current);
            self.queue.change_load(chosen, 1);
            standbys.push(chosen);
            moves += usize::from(chosen != current);
        }
        moves
    }
}
