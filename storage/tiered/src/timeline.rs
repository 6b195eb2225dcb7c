//! When the batches of a remote segment were appended. A restore to a point in time uses it to find the end of a
//! partition, and downloads only the blocks near that point and those with transactions.

use bytes::Bytes;
use protocol::batch::{BatchHeader, batches};
use serde::{Deserialize, Serialize};
use storage::{AppendMark, AppendTime};

/// From an offset on: whether the time is a delay after the batch's timestamp, and the time.
pub(crate) type Mark = (i64, bool, i64);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    marks: Vec<Mark>,
    /// For each block: when its last batch was appended, and whether it has batches of transactions.
    blocks: Vec<(i64, bool)>,
    /// The number of records, without those whose batch has a delete horizon.
    #[serde(skip)]
    record_count: i64,
    #[serde(skip)]
    last_marker_ms: i64,
}

impl Timeline {
    pub(crate) fn new(marks: &[AppendMark]) -> Timeline {
        let mark = |mark: &AppendMark| match mark.time {
            AppendTime::After { ms } => (mark.from.0, true, ms),
            AppendTime::At { ms } => (mark.from.0, false, ms),
        };
        Timeline::of_marks(marks.iter().map(mark).collect())
    }

    pub(crate) fn of_marks(marks: Vec<Mark>) -> Timeline {
        Timeline { marks, ..Timeline::default() }
    }

    pub(crate) fn into_marks(self) -> Vec<Mark> {
        self.marks
    }

    /// Adds the next block, whose batches are intact.
    ///
    /// Without marks, as in the copy of a mirror, the timestamps of producers stand in for the append times. No block
    /// therefore counts as later than the next one, or than `now_ms`.
    pub(crate) fn add(&mut self, block: &Bytes, now_ms: i64) {
        let (mut last_ms, mut has_transactions) = (now_ms, false);
        for header in batches(block.clone()).map_while(Result::ok).map(|batch| batch.header) {
            last_ms = self.marked_ms(&header).min(now_ms);
            has_transactions |= header.is_transactional();
            if header.is_control() {
                self.last_marker_ms = self.last_marker_ms.max(header.max_timestamp.min(now_ms));
            }
            if !header.attributes.has_delete_horizon() {
                self.record_count += i64::from(header.record_count);
            }
        }
        let later = self.blocks.iter_mut().rev().take_while(|(ms, _)| *ms > last_ms);
        later.for_each(|(ms, _)| *ms = last_ms);
        self.blocks.push((last_ms, has_transactions));
    }

    fn marked_ms(&self, header: &BatchHeader) -> i64 {
        let after = self.marks.partition_point(|(from, ..)| *from <= header.base_offset.0);
        match self.marks.get(after.saturating_sub(1)) {
            Some((_, true, delay_ms)) => header.max_timestamp.saturating_add(*delay_ms),
            Some((_, false, ms)) => *ms,
            None => header.max_timestamp,
        }
    }

    /// When a batch of the block with this number was appended. The marks may give too early a time, but a marker has
    /// its leader's time as its timestamp.
    pub(crate) fn appended_ms(&self, number: usize, header: &BatchHeader) -> i64 {
        if header.is_control() {
            header.max_timestamp
        } else {
            self.marked_ms(header).min(self.block(number).0)
        }
    }

    /// When the last marker of the blocks that were added was appended, or 0.
    pub(crate) fn last_marker_ms(&self) -> i64 {
        self.last_marker_ms
    }

    /// When the last batch of a block was appended, and whether the block has batches of transactions.
    pub(crate) fn block(&self, number: usize) -> (i64, bool) {
        self.blocks.get(number).copied().unwrap_or((i64::MAX, true))
    }

    /// Whether compaction has changed the blocks that were added. They cover this number of offsets.
    pub(crate) fn is_compacted(&self, offset_count: i64) -> bool {
        self.record_count != offset_count
    }
}
