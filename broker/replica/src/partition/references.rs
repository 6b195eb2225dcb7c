//! The leader's list of uncommitted batches. It replaces those that a follower already holds with references.
//!
//! ```text
//!   region     [batch 10][marker 14][batch 15]     the follower already holds both batches
//!   response   records: [marker 14]                references: 10, 15
//! ```
//! **Invariant:** the list has consecutive batches of one leader epoch, so their sizes give their places in a region.

use std::collections::VecDeque;
use std::ops::Range;

use protocol::ids::Offset;
use protocol::messages::fetch_response::BatchReference;
use storage::Appended;

use super::Offsets;

/// Followers get the bytes of earlier batches.
const BATCHES_MAX: usize = 16_384;
/// The capacity that remains after a burst.
const BATCHES_OF_IDLE_LIST: usize = 16;

/// The brokers that got a batch before the leader appended it.
#[derive(Clone, Debug)]
pub struct Holders {
    pub brokers: Vec<i32>,
    /// Where they find the batch. The leader adds the fields that its append decides.
    pub reference: BatchReference,
}

#[derive(Debug)]
pub(super) struct RecentBatch {
    offsets: Range<Offset>,
    size_bytes: u64,
    /// The checksum before the leader has set a timestamp.
    crc: u32,
    append_time_ms: i64,
    holders: Option<Box<Holders>>,
}

impl RecentBatch {
    pub(super) fn new(
        appended: &Appended,
        size_bytes: u64,
        crc: u32,
        holders: Option<Box<Holders>>,
    ) -> RecentBatch {
        let offsets = appended.first_offset..appended.last_offset.next();
        RecentBatch { offsets, size_bytes, crc, append_time_ms: appended.log_append_time_ms, holders }
    }
}

#[derive(Debug, Default)]
pub(super) struct RecentBatches {
    leader_epoch: i32,
    batches: VecDeque<RecentBatch>,
}

/// A region without the batches that a follower holds.
#[derive(Debug, Default)]
pub(super) struct Split {
    /// The remaining bytes, counted from the start of the region.
    pub(super) ranges: Vec<Range<u64>>,
    pub(super) references: Vec<BatchReference>,
    pub(super) referenced_bytes: u64,
}

impl RecentBatches {
    pub(super) fn push(&mut self, leader_epoch: i32, high_watermark: Offset, batch: RecentBatch) {
        if !self.ends_at(leader_epoch, batch.offsets.start) {
            self.batches.clear();
        }
        let committed = self.batches.partition_point(|it| it.offsets.end <= high_watermark);
        self.batches.drain(..committed.max(usize::from(self.batches.len() == BATCHES_MAX)));
        if self.batches.is_empty() {
            self.batches.shrink_to(BATCHES_OF_IDLE_LIST);
        }
        self.leader_epoch = leader_epoch;
        self.batches.push_back(batch);
    }

    /// Whether the list describes the log from this offset on. The cleaner may have changed committed batches.
    pub(super) fn covers(&self, leader_epoch: i32, offsets: &Offsets, from: Offset) -> bool {
        self.ends_at(leader_epoch, offsets.log_end) && from >= offsets.high_watermark
    }

    fn ends_at(&self, leader_epoch: i32, end: Offset) -> bool {
        self.batches.back().is_some_and(|last| last.offsets.end == end) && self.leader_epoch == leader_epoch
    }

    /// Splits the region that begins at `from`, and drops an incomplete last batch. None if the follower holds nothing.
    pub(super) fn split(&self, follower: i32, from: Offset, length: u64) -> Option<Split> {
        let first = self.batches.binary_search_by_key(&from, |batch| batch.offsets.start).ok()?;
        let mut split = Split::default();
        let mut at = 0;
        for batch in self.batches.range(first..) {
            let end = at + batch.size_bytes;
            if end > length {
                break;
            }
            if let Some(holders) = batch.holders.as_ref().filter(|it| it.brokers.contains(&follower)) {
                split.referenced_bytes += batch.size_bytes;
                split.references.push(BatchReference {
                    base_offset: batch.offsets.start.0,
                    crc: batch.crc as i32,
                    append_time_ms: batch.append_time_ms,
                    ..holders.reference.clone()
                });
            } else if let Some(last) = split.ranges.last_mut().filter(|last| last.end == at) {
                last.end = end;
            } else {
                split.ranges.push(at..end);
            }
            at = end;
        }
        (!split.references.is_empty()).then_some(split)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(offset: i64, holders: &[i32]) -> RecentBatch {
        let holders =
            Some(Box::new(Holders { brokers: holders.to_vec(), reference: BatchReference::default() }));
        RecentBatch {
            offsets: Offset(offset)..Offset(offset + 1),
            size_bytes: 100,
            crc: 0,
            append_time_ms: -1,
            holders,
        }
    }

    #[test]
    fn only_complete_batches_that_the_follower_holds_become_references() {
        let mut recent = RecentBatches::default();
        for (offset, holders) in (0..).zip([&[2][..], &[], &[3], &[2, 3], &[], &[2]]) {
            recent.push(1, Offset(0), batch(offset, holders));
        }
        let split = recent.split(2, Offset(0), 550).unwrap();
        assert_eq!(split.references.iter().map(|it| it.base_offset).collect::<Vec<_>>(), [0, 3]);
        assert_eq!((split.ranges, split.referenced_bytes), (vec![100..300, 400..500], 200));
        assert!(recent.split(3, Offset(4), 200).is_none());
    }

    #[test]
    fn a_gap_another_epoch_or_a_commit_removes_earlier_batches() {
        for (epoch, high_watermark, offset, stays) in
            [(1, 0, 1, true), (1, 0, 2, false), (2, 0, 1, false), (1, 1, 1, false)]
        {
            let mut recent = RecentBatches::default();
            recent.push(1, Offset(0), batch(0, &[2]));
            recent.push(epoch, Offset(high_watermark), batch(offset, &[2]));
            assert_eq!(recent.split(2, Offset(0), 200).is_some(), stays);
        }
    }
}
