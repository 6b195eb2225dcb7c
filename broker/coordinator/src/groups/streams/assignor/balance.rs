//! Distributes active tasks over processes, or over the threads of one process, with few moves.
//!
//! Each bin gets its share of the stateful tasks, rounded up or down. Stateless tasks then fill it to its share of all
//! tasks. A task goes to the first of these that has room: its owner, a bin with its stores, a bin in the rack of its
//! input, the bin with the lowest load.

use super::load_queue::{Bin, LoadQueue};
use super::{Role, Task, Thread};

/// Returns the bin of each task. `bin_of` maps the thread of a claim to its bin.
pub(super) fn balance(
    bins: &[Bin<'_>],
    tasks: &[&Task<'_>],
    bin_of: &dyn Fn(Thread) -> Option<usize>,
) -> Vec<usize> {
    let mut balancer = Balancer {
        bins,
        tasks,
        bin_of,
        chosen: vec![0; tasks.len()],
        loads: vec![0; bins.len()],
        shares: Vec::new(),
        remainder: 0,
    };
    for is_stateful in [true, false] {
        let mut open: Vec<usize> =
            (0..tasks.len()).filter(|i| tasks[*i].is_stateful == is_stateful).collect();
        balancer.make_room(open.len());
        balancer.keep_with_owners(&mut open);
        // Running warm-ups are now at the end, and must get their room first.
        open.reverse();
        open.retain(|&task| {
            let mut claimants = tasks[task].claims.iter().filter_map(|claim| bin_of(claim.thread));
            !claimants.any(|bin| balancer.try_place(task, bin))
        });
        balancer.place_by_load(open);
    }
    balancer.chosen
}

struct Balancer<'a> {
    bins: &'a [Bin<'a>],
    tasks: &'a [&'a Task<'a>],
    bin_of: &'a dyn Fn(Thread) -> Option<usize>,
    chosen: Vec<usize>,
    loads: Vec<usize>,
    /// The share of each bin, rounded down and up.
    shares: Vec<(usize, usize)>,
    /// How many more bins may round their share up.
    remainder: usize,
}

impl Balancer<'_> {
    /// Raises the shares for `more` tasks.
    fn make_room(&mut self, more: usize) {
        let total = self.loads.iter().sum::<usize>() + more;
        let weights: usize = self.bins.iter().map(|bin| bin.weight).sum();
        let share = |bin: &Bin<'_>| (total * bin.weight / weights, (total * bin.weight).div_ceil(weights));
        self.shares = self.bins.iter().map(share).collect();
        let reserved = self.shares.iter().zip(&self.loads).map(|((low, _), load)| low.max(load));
        self.remainder = total.saturating_sub(reserved.sum());
    }

    fn try_place(&mut self, task: usize, bin: usize) -> bool {
        let (load, (low, high)) = (self.loads[bin], self.shares[bin]);
        if load >= low {
            if load >= high || self.remainder == 0 {
                return false;
            }
            self.remainder -= 1;
        }
        self.loads[bin] += 1;
        self.chosen[task] = bin;
        true
    }

    fn owner(&self, task: usize) -> Option<usize> {
        let claim = self.tasks[task].claims.iter().find(|claim| claim.role == Some(Role::Active))?;
        (self.bin_of)(claim.thread)
    }

    /// An owner above its share gives up the tasks that are cheapest to move, and else some of each subtopology.
    fn keep_with_owners(&mut self, open: &mut Vec<usize>) {
        let mut owned = self.loads.clone();
        open.iter().filter_map(|task| self.owner(*task)).for_each(|bin| owned[bin] += 1);
        let needs_tasks = |bin: usize| owned[bin] < self.shares[bin].0;
        open.sort_by_cached_key(|&task| {
            let Task { claims, partition, .. } = self.tasks[task];
            let is_moving = claims.iter().any(|claim| claim.role == Some(Role::Warmup));
            let copies = claims.iter().filter(|claim| (self.bin_of)(claim.thread).is_some_and(needs_tasks));
            (is_moving, copies.map(|claim| claim.store).max(), *partition)
        });
        open.retain(|&task| !self.owner(task).is_some_and(|bin| self.try_place(task, bin)));
    }

    fn place_by_load(&mut self, mut open: Vec<usize>) {
        if open.is_empty() {
            return;
        }
        // The tasks of a subtopology are adjacent, so they go to different bins.
        open.sort_unstable();
        let bins = self.bins;
        let mut queue = LoadQueue::new(bins, self.loads.clone());
        for task in open {
            let rack = self.tasks[task].rack;
            let distance =
                |bin: usize| Some(usize::from(rack.is_some() && !bins[bin].labels.contains(&rack)));
            loop {
                let bin = queue.best(distance).expect("the shares have room for all tasks");
                if self.try_place(task, bin) {
                    queue.change_load(bin, 1);
                    break;
                }
                queue.close(bin);
            }
        }
    }
}
