//! The delivery state of every offset from the start offset on, as ranges of equal records.
//!
//! Memory and time depend on the number of ranges. A member that accepts 500 records at once changes one entry.
//!
//! **Invariant:** the ranges have no gaps, and the last ends at `i64::MAX`. Neighbours differ. The first range is not
//! finished.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Delivery, RecordState};

/// Maps the first offset of each range to its end and its state.
#[derive(Clone, Debug)]
pub(super) struct Ranges(BTreeMap<i64, (i64, Delivery)>);

impl Ranges {
    pub(super) const ALL: Range<i64> = 0..i64::MAX;

    pub(super) fn new(start: i64) -> Ranges {
        Ranges(BTreeMap::from([(start, (i64::MAX, Delivery::NEW))]))
    }

    pub(super) fn start(&self) -> i64 {
        self.0.first_key_value().map_or(i64::MAX, |(start, _)| *start)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<i64>, &Delivery)> {
        self.0.iter().map(|(start, (end, delivery))| (*start..*end, delivery))
    }

    /// The parts of the ranges that lie within `offsets`.
    pub(super) fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = (Range<i64>, &Delivery)> {
        let first = self.0.range(..=offsets.start).next_back().map_or(offsets.start, |(start, _)| *start);
        self.0
            .range(first..)
            .map(move |(start, (end, delivery))| (offsets.start.max(*start)..offsets.end.min(*end), delivery))
            .take_while(|(part, _)| !part.is_empty())
    }

    /// The parts of `offsets` whose state matches.
    pub(super) fn find(
        &self,
        offsets: Range<i64>,
        matches: impl Fn(&RecordState) -> bool,
    ) -> Vec<Range<i64>> {
        self.within(offsets).filter(|(_, delivery)| matches(&delivery.state)).map(|(part, _)| part).collect()
    }

    /// Changes the records in `offsets`, and moves the start over finished records.
    pub(super) fn update(&mut self, offsets: Range<i64>, change: impl Fn(&mut Delivery)) {
        let mut at = offsets.start.max(self.start());
        if at >= offsets.end {
            return;
        }
        self.split(at);
        self.split(offsets.end);
        while at < offsets.end {
            let (end, delivery) = self.0.get_mut(&at).expect("the ranges have no gaps");
            change(delivery);
            let start = std::mem::replace(&mut at, *end);
            self.join(start);
        }
        self.join(at);
        while self.0.first_key_value().is_some_and(|(_, (_, delivery))| delivery.state.is_finished()) {
            self.0.pop_first();
        }
    }

    /// Makes a range start at `at`.
    fn split(&mut self, at: i64) {
        if let Some((_, (end, delivery))) = self.0.range_mut(..at).next_back()
            && *end > at
        {
            let rest = (std::mem::replace(end, at), delivery.clone());
            self.0.insert(at, rest);
        }
    }

    /// Merges the range that starts at `at` into the previous one if their records are equal.
    fn join(&mut self, at: i64) {
        let mut backwards = self.0.range_mut(..=at).rev();
        if let (Some((start, (end, right))), Some((_, (left_end, left)))) =
            (backwards.next(), backwards.next())
            && *start == at
            && (&left.state, left.count, &left.first_delivery)
                == (&right.state, right.count, &right.first_delivery)
        {
            (*left_end, left.changed_in) = (*end, left.changed_in.max(right.changed_in));
            self.0.remove(&at);
        }
    }
}
