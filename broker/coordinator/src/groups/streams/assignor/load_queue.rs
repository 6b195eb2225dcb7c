//! Finds a lightly loaded process or thread with suitable labels, without looking at all of them.

use std::collections::{BTreeMap, BTreeSet};

/// The most classes that one search compares. It bounds the cost if every process has its own labels.
const COMPARED_CLASSES_MAX: usize = 32;

/// A process or thread that receives tasks in proportion to its weight.
#[derive(Clone, Copy)]
pub(super) struct Bin<'a> {
    pub(super) weight: usize,
    pub(super) labels: &'a [Option<&'a str>],
}

/// Bins in the order of their load. Bins with equal labels form a class.
pub(super) struct LoadQueue<'a> {
    bins: &'a [Bin<'a>],
    loads: Vec<usize>,
    class_of: Vec<usize>,
    /// The cost and index of the bins of each class.
    classes: Vec<BTreeSet<(u64, usize)>>,
    /// The first element of each class.
    heads: BTreeSet<(u64, usize)>,
}

impl<'a> LoadQueue<'a> {
    pub(super) fn new(bins: &'a [Bin<'a>], loads: Vec<usize>) -> LoadQueue<'a> {
        let mut numbers = BTreeMap::new();
        let class_of = bins.iter().map(|bin| {
            let next = numbers.len();
            *numbers.entry(bin.labels).or_insert(next)
        });
        let class_of = class_of.collect();
        let classes = vec![BTreeSet::new(); numbers.len()];
        let mut queue = LoadQueue { bins, loads, class_of, classes, heads: BTreeSet::new() };
        (0..bins.len()).for_each(|bin| queue.set_listed(bin, true));
        queue
    }

    /// How much one more task on the bin increases the sum of `load² / weight`, as a fixed-point number.
    pub(super) fn cost(&self, bin: usize) -> u64 {
        ((2 * self.loads[bin] as u64 + 1) << 32) / self.bins[bin].weight as u64
    }

    /// The cheapest bin among those with the lowest penalty. A penalty of None excludes a bin. Otherwise it must depend
    /// only on the labels.
    pub(super) fn best(&self, penalty: impl Fn(usize) -> Option<usize>) -> Option<usize> {
        let mut best = None;
        for (_, head) in self.heads.iter().take(COMPARED_CLASSES_MAX) {
            let class = &self.classes[self.class_of[*head]];
            let candidate = class.iter().find_map(|&(cost, bin)| Some((penalty(bin)?, cost, bin)));
            best = best.into_iter().chain(candidate).min();
            if matches!(best, Some((0, _, _))) {
                break;
            }
        }
        best.map(|(_, _, bin)| bin)
    }

    pub(super) fn change_load(&mut self, bin: usize, by: isize) {
        self.set_listed(bin, false);
        self.loads[bin] = self.loads[bin].saturating_add_signed(by);
        self.set_listed(bin, true);
    }

    /// Excludes a bin from later searches.
    pub(super) fn close(&mut self, bin: usize) {
        self.set_listed(bin, false);
    }

    fn set_listed(&mut self, bin: usize, is_listed: bool) {
        let element = (self.cost(bin), bin);
        let class = &mut self.classes[self.class_of[bin]];
        if let Some(head) = class.first() {
            self.heads.remove(head);
        }
        if is_listed {
            class.insert(element);
        } else {
            class.remove(&element);
        }
        self.heads.extend(class.first());
    }
}
