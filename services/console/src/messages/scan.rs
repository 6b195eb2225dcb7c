//! Merges the matching messages of many partitions into one page, ordered by timestamp. It performs no I/O.
//!
//! The scan keeps only the first rows by rank. If a row is displaced, its partition resumes there on the next page.
//!
//! A partition stays in offset order, so a single timestamp must not decide the rank of all messages behind it. A
//! message was appended after those before it, so it counts as at least as new. Times in the future prove nothing.
//!
//! **Invariant:** every matching message is in the rows, or still unread, or in a batch that `skipped_batches` names.

mod lane;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use protocol::CollectMap;
use protocol::batch::{Batch, Record};

use super::decode::Decoder;
use super::filter::Filter;
use super::source::{Chunk, Uncommitted, Window};
use lane::Lane;

/// The most bytes that are requested at the same time.
const ROUND_BYTES_MAX: i32 = 4 << 20;
/// A scan that has made progress starts no batch after this time.
const SCAN_TIME: Duration = Duration::from_millis(400);
/// A batch that takes longer to search is skipped.
const BATCH_TIME_MAX: Duration = Duration::from_secs(10);
const SKIPPED_BATCHES_MAX: usize = 5;
/// The clock of a producer may be this far ahead.
const CLOCK_SKEW_MS: i64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    NewestFirst,
    OldestFirst,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// At least 1.
    pub(crate) rows: usize,
    pub(crate) bytes: u64,
}

/// Reduces a message to what a page shows. The result must not keep the batch in memory.
pub(crate) type Summarize<T> = Arc<dyn Fn(&Record, &mut Decoder) -> T + Send + Sync>;

pub(crate) struct Row<T> {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) uncommitted: Option<Uncommitted>,
    pub(crate) summary: T,
    rank: i64,
}

/// What a scan needs from the node.
pub(super) struct Context {
    pub(super) decoder: Decoder,
    /// The time since the scan began.
    pub(super) elapsed: Box<dyn Fn() -> Duration + Send>,
    pub(super) now_ms: i64,
}

impl Context {
    /// The timestamp, or the earliest time if it is in the future.
    fn credible(&self, timestamp: i64) -> i64 {
        if timestamp <= self.now_ms.saturating_add(CLOCK_SKEW_MS) { timestamp } else { i64::MIN }
    }
}

/// A batch with what its chunk reveals about it.
struct Placed {
    batch: Batch,
    /// The newest credible timestamp in the batches before it.
    earlier_ms: i64,
    uncommitted: Option<Uncommitted>,
}

/// Messages with the times by which they are ranked.
type Matches = VecDeque<(Record, i64)>;

pub(crate) struct Scan<T> {
    direction: Direction,
    filter: Filter,
    limits: Limits,
    summarize: Summarize<T>,
    lanes: BTreeMap<i32, Lane>,
    has_progress: bool,
    pub(crate) rows: Vec<Row<T>>,
    pub(crate) read_bytes: u64,
    /// The partitions that cannot be read now, with the reason.
    pub(crate) failures: BTreeMap<i32, String>,
    pub(super) skipped_batches: Vec<String>,
    pub(super) decode_problem: Option<String>,
}

impl<T> Scan<T> {
    pub(super) fn new(
        direction: Direction,
        filter: Filter,
        limits: Limits,
        summarize: Summarize<T>,
    ) -> Scan<T> {
        Scan {
            direction,
            filter,
            limits,
            summarize,
            lanes: BTreeMap::new(),
            has_progress: false,
            rows: Vec::new(),
            read_bytes: 0,
            failures: BTreeMap::new(),
            skipped_batches: Vec::new(),
            decode_problem: None,
        }
    }

    pub(super) fn add(&mut self, partition: i32, offsets: Range<i64>) {
        self.lanes.insert(partition, Lane::new(self.direction, offsets, self.limits.rows as i64 + 1));
    }

    /// Reports the message with the highest timestamp of a partition.
    pub(super) fn set_peak(&mut self, partition: i32, offset: i64, timestamp: i64) {
        if let Some(lane) = self.lanes.get_mut(&partition) {
            lane.peak = Some((offset, timestamp));
        }
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = (i32, i64)> {
        self.lanes.iter().map(|(partition, lane)| (*partition, lane.position()))
    }

    /// The number of offsets that are left. Transaction markers and compacted messages count too.
    pub(crate) fn unread(&self) -> i64 {
        self.lanes.values().map(|lane| lane.unread.end - lane.unread.start).fold(0, i64::saturating_add)
    }

    /// Whether more reading cannot change the rows.
    pub(crate) fn is_complete(&self) -> bool {
        !self.lanes.keys().any(|partition| self.needs(*partition))
    }

    fn has_room_for(&self, rank: i64) -> bool {
        self.rows.get(self.limits.rows - 1).is_none_or(|last| rank < last.rank)
    }

    fn needs(&self, partition: i32) -> bool {
        let lane = &self.lanes[&partition];
        !lane.unread.is_empty() && self.has_room_for(lane.rank) && !self.failures.contains_key(&partition)
    }

    fn is_at_limit(&self, context: &Context) -> bool {
        self.read_bytes >= self.limits.bytes
            || self.skipped_batches.len() >= SKIPPED_BATCHES_MAX
            || (context.elapsed)() >= if self.has_progress { SCAN_TIME } else { BATCH_TIME_MAX }
    }

    fn lane(&mut self, partition: i32) -> &mut Lane {
        self.lanes.get_mut(&partition).expect("only added partitions are read")
    }

    /// What to fetch next. Empty if the scan has ended.
    pub(super) fn windows(&self, context: &Context) -> BTreeMap<i32, Window> {
        let mut needed: Vec<_> = self.lanes.iter().filter(|(partition, _)| self.needs(**partition)).collect();
        needed.sort_by_key(|(_, lane)| lane.rank);
        let mut bytes_left = if self.is_at_limit(context) { 0 } else { ROUND_BYTES_MAX };
        let fits = |(_, window): &(i32, Window)| {
            bytes_left -= window.bytes_max;
            bytes_left >= 0
        };
        needed.into_iter().map(|(partition, lane)| (*partition, lane.window())).take_while(fits).collect_map()
    }

    /// Takes the response to a window.
    pub(super) fn take(&mut self, partition: i32, chunk: Result<Chunk, String>, context: &mut Context) {
        if !self.needs(partition) {
            return;
        }
        let start = self.lane(partition).window().offset;
        let chunk = chunk.and_then(|chunk| match chunk.end {
            Some(end) if end <= start => Err(format!("the leader has not reached offset {start} yet")),
            _ => Ok(chunk),
        });
        let mut chunk = match chunk {
            Ok(chunk) => chunk,
            Err(why) => return drop(self.failures.insert(partition, why)),
        };
        let (uncommitted, is_merged) = (std::mem::take(&mut chunk.uncommitted), self.lanes.len() > 1);
        let Some((batches, mut covered)) = self.lane(partition).accept(chunk) else { return };
        let mut newest_ms = i64::MIN;
        let place = |batch: Batch| {
            let earlier_ms = newest_ms;
            newest_ms = newest_ms.max(context.credible(batch.header.max_timestamp));
            Placed { uncommitted: uncommitted.get(&batch.header.base_offset.0).copied(), earlier_ms, batch }
        };
        let mut batches: Vec<Placed> = batches.into_iter().map(place).collect();
        if self.direction == Direction::NewestFirst {
            batches.reverse();
            // Nothing shows whether the oldest batch is late. The next window starts with it.
            if is_merged && batches.len() > 1 && covered.start > self.lanes[&partition].unread.start {
                covered.start =
                    batches.pop().map_or(covered.start, |oldest| oldest.batch.header.next_offset().0);
            }
        }
        self.take_batches(partition, &batches, covered, context);
    }

    fn take_batches(
        &mut self,
        partition: i32,
        batches: &[Placed],
        covered: Range<i64>,
        context: &mut Context,
    ) {
        for batch in batches {
            if self.has_progress && self.is_at_limit(context) {
                return;
            }
            self.take_batch(partition, batch, context);
            self.has_progress = true;
            if !self.needs(partition) {
                return;
            }
        }
        self.lane(partition).pass(covered);
        self.has_progress = true;
    }

    fn take_batch(&mut self, partition: i32, placed: &Placed, context: &mut Context) {
        let Placed { batch, uncommitted, .. } = placed;
        self.read_bytes += batch.size_bytes() as u64;
        let offsets = batch.header.base_offset.0..batch.header.next_offset().0;
        let (matches, last_timestamp) = self.search(partition, placed, context).unwrap_or_else(|why| {
            let (first, last) = (offsets.start, offsets.end - 1);
            self.skipped_batches.push(format!("offsets {first} to {last} of partition {partition}: {why}"));
            Default::default()
        });
        for (record, time_ms) in matches {
            let (offset, timestamp) = (record.offset.0, record.timestamp);
            let rank = self.lane(partition).advance_rank(time_ms);
            if !self.has_room_for(rank) {
                return self.lane(partition).resume_at(offset);
            }
            let summary = (self.summarize)(&record, &mut context.decoder);
            let index = self.rows.partition_point(|row| row.rank <= rank);
            self.rows.insert(
                index,
                Row { partition, offset, timestamp, uncommitted: *uncommitted, summary, rank },
            );
            if self.rows.len() > self.limits.rows {
                let displaced = self.rows.remove(self.limits.rows);
                self.lane(displaced.partition).resume_at(displaced.offset);
            }
        }
        self.lane(partition).pass(offsets);
        if let Some(timestamp) = last_timestamp {
            self.lane(partition).advance_rank(timestamp);
        }
    }

    /// The first unread matches of a batch, at most one more than a page holds, and the time of its last unread
    /// message. Both refer to the reading order.
    fn search(
        &mut self,
        partition: i32,
        placed: &Placed,
        context: &mut Context,
    ) -> Result<(Matches, Option<i64>), String> {
        let (Lane { unread, peak, .. }, deadline) =
            (&self.lanes[&partition], (context.elapsed)() + BATCH_TIME_MAX);
        let mut newest_ms = placed.earlier_ms;
        let (mut matches, mut last_timestamp) = (VecDeque::new(), None);
        for record in super::records(&placed.batch).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            if !unread.contains(&record.offset.0) {
                continue;
            }
            if (context.elapsed)() > deadline {
                return Err("the batch takes too long to search".to_owned());
            }
            let peak_ms =
                peak.filter(|(offset, _)| *offset <= record.offset.0).map_or(i64::MIN, |(_, ms)| ms);
            newest_ms = newest_ms.max(context.credible(record.timestamp)).max(context.credible(peak_ms));
            let time_ms = match self.direction {
                Direction::OldestFirst => context.credible(record.timestamp),
                Direction::NewestFirst => newest_ms.max(record.timestamp),
            };
            if self.direction == Direction::OldestFirst || last_timestamp.is_none() {
                last_timestamp = Some(time_ms);
            }
            if self.filter.matches(&record, &mut context.decoder, &mut self.decode_problem) {
                match self.direction {
                    Direction::OldestFirst if matches.len() > self.limits.rows => break,
                    Direction::OldestFirst => matches.push_back((record, time_ms)),
                    Direction::NewestFirst => matches.push_front((record, time_ms)),
                }
                matches.truncate(self.limits.rows + 1);
            }
        }
        Ok((matches, last_timestamp))
    }
}
