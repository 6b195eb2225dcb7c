//! Tracks where the dirty part of a log has records to keep, so that the cleaner need not read the other batches again.

use std::ops::Range;

/// The maximum size of the bitmap. For a larger range, each bit covers several offsets.
const BITS_MAX: u64 = 8 << 20;

#[derive(Debug)]
pub(super) struct Survivors {
    offsets: Range<i64>,
    offsets_per_bit: u64,
    bits: Vec<u64>,
}

impl Survivors {
    /// Creates an empty bitmap for `offsets`.
    pub(super) fn new(offsets: Range<i64>) -> Survivors {
        let count = (offsets.end - offsets.start).unsigned_abs();
        let offsets_per_bit = count.div_ceil(BITS_MAX).max(1);
        let words = count.div_ceil(offsets_per_bit).div_ceil(64);
        Survivors { offsets, offsets_per_bit, bits: vec![0; words as usize] }
    }

    pub(super) fn note(&mut self, offset: i64) {
        let bit = self.bit(offset);
        self.bits[bit / 64] |= 1 << (bit % 64);
    }

    /// Marks offsets from `end` on as unknown.
    pub(super) fn end_at(&mut self, end: i64) {
        self.offsets.end = end;
    }

    fn bit(&self, offset: i64) -> usize {
        ((offset - self.offsets.start).unsigned_abs() / self.offsets_per_bit) as usize
    }

    /// Whether `first..=last` is known to have no record to keep.
    pub(super) fn are_none_in(&self, first: i64, last: i64) -> bool {
        let is_set = |bit: usize| self.bits[bit / 64] >> (bit % 64) & 1 == 1;
        let are_known = self.offsets.contains(&first) && self.offsets.contains(&last);
        are_known && !(self.bit(first)..=self.bit(last)).any(is_set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_dropped_only_if_no_record_survives() {
        let survivors = |offsets, noted: &[i64]| {
            let mut survivors = Survivors::new(offsets);
            noted.iter().for_each(|offset| survivors.note(*offset));
            survivors
        };
        let mut few = survivors(100..300, &[100, 163, 290]);
        assert!(few.are_none_in(101, 162) && few.are_none_in(164, 289));
        assert!(!few.are_none_in(100, 100) && !few.are_none_in(150, 170) && !few.are_none_in(290, 290));
        assert!(!few.are_none_in(90, 99) && !few.are_none_in(291, 300), "nothing is known of others");
        few.end_at(250);
        assert!(few.are_none_in(164, 249) && !few.are_none_in(164, 250));
        let end = 40_000_000_000;
        let many = survivors(0..end, &[end / 2]);
        assert!(many.bits.len() as u64 <= BITS_MAX / 64);
        assert!(!many.are_none_in(end / 2, end / 2) && many.are_none_in(end / 2 + 5000, end - 1));
    }
}
