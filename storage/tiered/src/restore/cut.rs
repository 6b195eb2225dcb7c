//! Finds where one partition ends at a point in time, and which of its transactions count.
//!
//!     append times     ... | T - error |     T     | T + error | ...
//!     read from here ------^                 ^ the end, unless ^------ and on, until the open transactions have ended
//!                                              a transaction that counts has later records
//!
//! A transaction counts if its coordinator decided to commit it by T. All its markers have that time, so every
//! partition comes to the same result. A transaction that was decided later becomes an aborted one.
//!
//! **Invariant:** the result is right if the clocks of the brokers differ by less than `CLOCK_ERROR_MS`.

use std::collections::BTreeMap;

use bucket::Bucket;
use protocol::batch::{Batch, BatchHeader, end_transaction_batch};
use protocol::bounds::CLOCK_ERROR_MS;

use super::markers::{Ending, producers_at_end};
use super::stored::Stored;
use crate::aborts::marker_of;
use crate::error::RemoteError;
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::SegmentIndex;

/// Where to end a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    /// None takes all records, and commits the open transactions that were not aborted.
    pub(super) time_ms: Option<i64>,
    /// The segments have all records that were appended before this time. With `i64::MAX`, they count as they are.
    pub(super) complete_ms: i64,
    /// A group had read up to this offset at that time.
    pub(super) read_until: i64,
    /// The backup of a compacted log has no producer snapshots, so it is read from its start.
    pub(super) has_snapshots: bool,
}

/// The end of a partition after the segments that are copied unchanged.
#[derive(Clone, Debug, Default)]
pub(super) struct Tail {
    /// The batches from the first commit marker that becomes an abort marker.
    pub(super) batches: Vec<Batch>,
    /// The aborted transactions whose markers are among `batches`, as in a segment index.
    pub(super) aborted: Vec<(i64, i64, i64)>,
    /// The transactions that are open after `batches`.
    pub(super) endings: Vec<Ending>,
    pub(super) has_transactions: bool,
    /// The number of committed transactions that are aborted, because they were decided later.
    pub(super) undone: usize,
    /// The number of later offsets that the bucket has.
    pub(super) omitted: i64,
    /// Records were deleted after the point and before they were copied. Some may be older than the point.
    pub(super) may_lack_records: bool,
}

pub(super) enum Outcome {
    /// The segments that are copied unchanged, and what follows them.
    Cut(Box<Manifest>, Tail),
    Incomplete(Limit),
}

/// The bucket lacks records or markers for a point.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limit {
    /// No later point is possible. None if nothing is known about an earlier one.
    pub(super) time_ms: Option<i64>,
    /// These offsets were copied, but their objects are missing.
    pub(super) missing: Option<(i64, i64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Committed,
    Aborted,
    /// Committed after the point.
    Undone,
}

#[derive(Clone, Copy, Debug)]
struct Transaction {
    ending: Ending,
    /// A time by which it had begun.
    begun_ms: i64,
    /// The offset after its last batch so far.
    end: i64,
}

struct Scan {
    target: Target,
    time_ms: i64,
    /// The end of the restored records so far, and when the last of them was appended.
    end: i64,
    until_ms: Option<i64>,
    last_ms: i64,
    /// The scan has reached `T - error`, and `T + error`.
    is_near: bool,
    is_beyond: bool,
    open: BTreeMap<i64, Transaction>,
    /// The transactions whose markers may follow the end, with the offsets of these.
    ended: Vec<(Transaction, i64, Fate)>,
    has_transactions: bool,
}

pub(super) async fn find(bucket: &Bucket, stored: &Stored, target: Target) -> Result<Outcome, RemoteError> {
    let segments = &stored.manifest.segments;
    let mut scan = Scan::new(target, stored.manifest.start());
    let is_earlier = |segment: &&RemoteSegment| segment.appended_ms.1 <= scan.time_ms - CLOCK_ERROR_MS;
    let first = if target.has_snapshots { segments.iter().take_while(is_earlier).count() } else { 0 };
    let (mut last_index, mut missing) = (None, None);
    if let Some(before) = segments[..first].last() {
        scan.pass(before.end_offset, before.appended_ms.1);
        if stored.has(before) {
            let producers = producers_at_end(bucket, stored, &segments[..first]).await?;
            scan.resume(&producers, &stored.manifest);
            last_index = Some((stored.index(bucket, &before.name).await?, before.end_offset));
        }
    }
    for segment in &segments[first..] {
        if !stored.has(segment) && target.complete_ms < i64::MAX {
            scan.target.complete_ms = segment.appended_ms.0;
            missing = Some((segment.base_offset, segment.end_offset));
            break;
        } else if scan.is_finished() || !stored.has(segment) {
            continue;
        }
        let index = stored.index(bucket, &segment.name).await?;
        scan.segment(bucket, stored, segment, &index).await?;
        last_index = Some((index, segment.end_offset));
    }
    if let Some((index, end)) = last_index.filter(|_| !scan.is_finished()) {
        scan.end_aborted(&index, end);
    }
    match scan.incomplete_after() {
        Some(time_ms) => Ok(Outcome::Incomplete(Limit { time_ms: Some(time_ms), missing })),
        None => scan.cut(bucket, stored).await,
    }
}

impl Scan {
    fn new(target: Target, start: i64) -> Scan {
        Scan {
            target,
            time_ms: target.time_ms.unwrap_or(i64::MAX - CLOCK_ERROR_MS),
            end: start,
            until_ms: None,
            last_ms: i64::MIN,
            is_near: false,
            is_beyond: false,
            open: BTreeMap::new(),
            ended: Vec::new(),
            has_transactions: false,
        }
    }

    fn horizon_ms(&self) -> i64 {
        self.time_ms + CLOCK_ERROR_MS
    }

    /// Takes records that precede the point.
    fn pass(&mut self, end: i64, appended_ms: i64) {
        (self.end, self.until_ms, self.last_ms) = (self.end.max(end), Some(appended_ms), appended_ms);
    }

    /// Takes the open transactions from the snapshot at the start of the scan.
    fn resume(&mut self, producers: &storage::ProducerState, manifest: &Manifest) {
        for (producer_id, producer) in producers.producers() {
            self.has_transactions |= producer.coordinator_epoch >= 0;
            let Some(ending) = Ending::of(*producer_id, producer) else { continue };
            let segment = manifest.segments_from(ending.first_offset).first();
            let begun_ms = segment.map_or(self.last_ms, |segment| segment.appended_ms.1);
            self.open.insert(*producer_id, Transaction { ending, begun_ms, end: self.end });
        }
    }

    /// The open transactions that may have been decided by the point.
    fn undecided(&self) -> impl Iterator<Item = &Transaction> {
        self.open.values().filter(|transaction| transaction.begun_ms <= self.horizon_ms())
    }

    fn is_finished(&self) -> bool {
        self.is_beyond && self.undecided().next().is_none()
    }

    async fn segment(
        &mut self,
        bucket: &Bucket,
        stored: &Stored,
        segment: &RemoteSegment,
        index: &SegmentIndex,
    ) -> Result<(), RemoteError> {
        let mut offset = segment.base_offset;
        for (number, block) in index.blocks.iter().enumerate() {
            if self.is_beyond {
                self.end_aborted(index, offset);
            }
            if self.is_finished() || offset >= segment.end_offset {
                break;
            }
            offset = block.end_offset;
            let (last_ms, has_transactions) =
                index.timeline.as_ref().map_or((0, true), |all| all.block(number));
            if !has_transactions && self.is_beyond {
                continue;
            } else if !has_transactions && last_ms <= self.time_ms {
                self.pass(offset.min(segment.end_offset), last_ms);
                continue;
            }
            let batches = stored.batches(bucket, &segment.name, block).await?;
            for batch in batches.iter().take_while(|batch| batch.header.base_offset.0 < segment.end_offset) {
                let appended_ms = match &index.timeline {
                    Some(timeline) => timeline.appended_ms(number, &batch.header),
                    None => segment.appended_ms_of(batch.header.base_offset.0),
                };
                self.batch(batch, appended_ms);
            }
        }
        Ok(())
    }

    fn batch(&mut self, batch: &Batch, appended_ms: i64) {
        let header = &batch.header;
        let end = batch.header.next_offset().0;
        self.is_near |= appended_ms > self.time_ms - CLOCK_ERROR_MS;
        self.is_beyond |= appended_ms > self.horizon_ms();
        if !self.is_beyond && (appended_ms <= self.time_ms || header.base_offset.0 < self.target.read_until) {
            self.pass(end, appended_ms);
        }
        self.last_ms = self.last_ms.max(appended_ms);
        self.has_transactions |= header.is_transactional();
        let producer_id = header.producer_id.0;
        if let Some((is_commit, _)) = marker_of(batch) {
            let Some(transaction) = self.open.remove(&producer_id) else { return };
            let fate = self.fate(header, is_commit);
            if fate == Fate::Committed {
                self.end = self.end.max(transaction.end);
            }
            if self.is_near {
                self.ended.push((transaction, header.base_offset.0, fate));
            }
        } else if header.is_transactional() && !header.is_control() {
            let epoch = header.producer_epoch;
            let first_offset = header.base_offset.0;
            let ending = Ending { producer_id, epoch, coordinator_epoch: 0, first_offset, is_commit: false };
            let begun_ms = if self.is_beyond { i64::MAX } else { appended_ms };
            self.open.entry(producer_id).or_insert(Transaction { ending, begun_ms, end }).end = end;
        }
    }

    /// Compaction replaces the time of the decision with a delete horizon, but only in a generation for later points.
    fn fate(&self, marker: &BatchHeader, is_commit: bool) -> Fate {
        let is_later =
            self.is_near && !marker.attributes.has_delete_horizon() && marker.base_timestamp > self.time_ms;
        match (is_commit, is_later) {
            (false, _) => Fate::Aborted,
            (true, true) => Fate::Undone,
            (true, false) => Fate::Committed,
        }
    }

    /// Ends the transactions that are open at `offset`, if the index lists them as aborted.
    fn end_aborted(&mut self, index: &SegmentIndex, offset: i64) {
        for aborted in index.aborted_in(offset, offset) {
            if let Some(transaction) = self.open.remove(&aborted.producer_id) {
                self.ended.push((transaction, aborted.last_offset, Fate::Aborted));
            }
        }
    }

    /// The latest point that may be possible, if this one is not.
    fn incomplete_after(&self) -> Option<i64> {
        if self.target.complete_ms == i64::MAX {
            return None;
        }
        let known_ms = self.target.complete_ms.max(self.last_ms);
        let lacks_records = (!self.is_beyond && known_ms <= self.horizon_ms()).then_some(known_ms);
        let limit_ms = self.undecided().map(|transaction| transaction.begun_ms).chain(lacks_records).min()?;
        Some(limit_ms.saturating_sub(CLOCK_ERROR_MS + 1))
    }

    async fn cut(self, bucket: &Bucket, stored: &Stored) -> Result<Outcome, RemoteError> {
        let end = self.end;
        let is_whole = self.target.time_ms.is_none();
        let ended = self.ended.iter().filter(|(transaction, ..)| transaction.ending.first_offset < end);
        let undone = ended.clone().filter(|(.., fate)| *fate == Fate::Undone);
        let unchanged_end = undone.clone().map(|(_, marker, _)| *marker).fold(end, i64::min);
        let mut tail = Tail {
            batches: read_between(bucket, stored, unchanged_end, end).await?,
            has_transactions: self.has_transactions || !self.open.is_empty(),
            undone: undone.count(),
            omitted: (stored.manifest.end() - end).max(0),
            ..Tail::default()
        };
        for (Transaction { ending, .. }, marker, fate) in
            ended.filter(|(_, marker, _)| *marker >= unchanged_end)
        {
            if *marker >= end {
                tail.endings.push(Ending { is_commit: *fate == Fate::Committed, ..*ending });
            } else if *fate != Fate::Committed {
                tail.aborted.push((ending.producer_id, ending.first_offset, *marker));
                let at = tail.batches.binary_search_by_key(marker, |batch| batch.header.base_offset.0);
                at.into_iter().for_each(|at| tail.batches[at] = aborting(&tail.batches[at]));
            }
        }
        let open = self.open.values().filter(|transaction| transaction.ending.first_offset < end);
        tail.endings.extend(open.map(|transaction| Ending { is_commit: is_whole, ..transaction.ending }));
        let mut manifest = stored.manifest.clone();
        manifest.segments.retain(|segment| segment.base_offset < unchanged_end);
        manifest.epochs.retain(|(_, start)| *start < end);
        if let Some(last) = manifest.segments.last_mut() {
            last.cut(unchanged_end);
            let until_ms = self.until_ms.unwrap_or(self.time_ms).min(last.appended_ms.1);
            last.appended_ms = (last.appended_ms.0.min(until_ms), until_ms);
            manifest.log_start = manifest.log_start.min(last.end_offset - 1);
        }
        if end <= stored.manifest.start() {
            (manifest, tail) = (
                Manifest { log_start: end, ..Manifest::default() },
                Tail { omitted: tail.omitted, ..Tail::default() },
            );
        }
        Ok(Outcome::Cut(Box::new(manifest), tail))
    }
}

/// An abort marker for the place of a marker.
fn aborting(marker: &Batch) -> Batch {
    let BatchHeader { producer_id, producer_epoch, max_timestamp, base_offset, leader_epoch, .. } =
        marker.header;
    let coordinator_epoch = marker_of(marker).map_or(0, |(_, epoch)| epoch);
    let mut abort =
        end_transaction_batch(false, producer_id, producer_epoch, coordinator_epoch, max_timestamp);
    // The checksum covers neither field.
    (abort.header.base_offset, abort.header.leader_epoch) = (base_offset, leader_epoch);
    abort
}

/// Downloads the batches from `from` to `end`. They are copied, so that they do not keep their blocks in memory.
async fn read_between(
    bucket: &Bucket,
    stored: &Stored,
    from: i64,
    end: i64,
) -> Result<Vec<Batch>, RemoteError> {
    let mut found = Vec::new();
    let keep = |batch: Batch, _: &SegmentIndex| {
        found.push(Batch { payload: bytes::Bytes::copy_from_slice(&batch.payload), ..batch });
    };
    stored.visit(bucket, from..end, keep).await?;
    Ok(found)
}
