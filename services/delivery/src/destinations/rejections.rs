//! The rejections of a batch, which may be found in any order.

use std::collections::BTreeMap;

use crate::batch::Batch;
use crate::destination::Rejection;

#[derive(Clone, Default)]
pub(super) struct Rejections {
    reasons: BTreeMap<usize, String>,
    /// Where a batch ends that stops at a rejection.
    end: Option<usize>,
}

impl Rejections {
    pub(super) fn add(&mut self, batch: &Batch, index: usize, reason: String) {
        self.reasons.entry(index).or_insert(reason);
        if batch.stops_at_rejection && self.end.is_none_or(|end| index < end) {
            self.end = Some(batch.record_start(index));
        }
    }

    /// Adds `new`, and removes the records that are no longer to be written.
    pub(super) fn exclude(&mut self, batch: &Batch, new: Vec<Rejection>, records: &mut Vec<usize>) {
        new.into_iter().for_each(|it| self.add(batch, it.index, it.reason));
        records.retain(|index| self.allows(*index));
    }

    /// Whether the record is still to be written.
    pub(super) fn allows(&self, index: usize) -> bool {
        self.end.is_none_or(|end| index < end) && !self.reasons.contains_key(&index)
    }

    pub(super) fn finish(self) -> Vec<Rejection> {
        let count = if self.end.is_some() { 1 } else { usize::MAX };
        self.reasons.into_iter().take(count).map(|(index, reason)| Rejection { index, reason }).collect()
    }
}
