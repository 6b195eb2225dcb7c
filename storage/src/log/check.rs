//! Checks stored batches without holding the log.
//!
//! ```text
//!   begin_check    with the log     chooses a range of one segment
//!   Check::run     without it       reads the range; appends continue
//!   finish_check   with the log     remembers the damage, unless the files have changed meanwhile
//! ```

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;
use host::Fs;
use protocol::batch::Batch;
use protocol::ids::Offset;

use super::{Log, Slice, marker_of};
use crate::checker::{Checker, Cursor, Extent, Step};
use crate::damage::Damage;
use crate::producer_snapshot;
use crate::scan::{LOOKUP_BYTES, Located, READ_BYTES};
use crate::txn_index::AbortedTransaction;
use crate::txn_index_check::{TransactionalBatch, TxnIndexCheck};

/// The read size without the page cache, where the kernel does not read ahead.
const UNCACHED_READ_BYTES: u64 = 1 << 20;

/// What a check reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The fields that a reader cannot check, because the CRC does not cover them.
    Headers,
    /// Whole batches.
    Records,
    /// Whole batches, from the disk and not from the page cache.
    Disk,
}

/// Where a check begins.
#[derive(Clone, Copy, Debug)]
pub struct CheckPoint {
    pub offset: i64,
    /// The log's version and the boundary at which the previous check ended.
    place: Option<(u64, Cursor)>,
}

impl CheckPoint {
    pub fn at(offset: i64) -> CheckPoint {
        CheckPoint { offset, place: None }
    }
}

/// A range of one segment to check.
#[derive(Debug)]
pub struct Check {
    extent: Extent,
    epochs: Vec<(i32, i64)>,
    version: u64,
    from: i64,
    start: Cursor,
    bytes: u64,
    depth: Depth,
}

/// The result of a check, for [`Log::finish_check`].
#[derive(Debug)]
pub struct Checked {
    check: Check,
    /// Where the check ended, and the new damage.
    result: io::Result<(Cursor, Vec<Damage>)>,
    /// Only with `Depth::Disk`.
    transactional: Vec<TransactionalBatch>,
}

/// All batches that one copy of a log has in a range of offsets.
#[derive(Clone, Debug, Default)]
pub struct IntactRange {
    pub offsets: Range<i64>,
    pub batches: Bytes,
    /// Below this offset, a missing batch was removed by compaction. Later the copy may belong to another history.
    pub committed_end: i64,
    pub aborted: Vec<AbortedTransaction>,
}

/// None for a batch outside of transactions, and for one that compaction has emptied.
fn transactional_batch(checker: &mut Checker<'_>, batch: &Located) -> io::Result<Option<TransactionalBatch>> {
    let header = &batch.header;
    if !header.is_transactional() || header.record_count == 0 {
        return Ok(None);
    }
    let mut is_commit = None;
    if header.is_control() {
        let read = Batch::read(&Bytes::copy_from_slice(checker.bytes_of(batch)?));
        let Ok(Some(marker)) = read.and_then(|batch| marker_of(&batch)) else { return Ok(None) };
        is_commit = Some(marker.commit);
    }
    Ok(Some(TransactionalBatch {
        producer_id: header.producer_id.0,
        offset: header.base_offset.0,
        is_commit,
    }))
}

impl Checked {
    fn new(check: Check, result: io::Result<(Cursor, Vec<Damage>)>) -> Checked {
        Checked { check, result, transactional: Vec::new() }
    }

    pub fn size_bytes(&self) -> u64 {
        self.result.as_ref().map_or(0, |(end, _)| end.position - self.check.start.position)
    }

    pub fn has_found_damage(&self) -> bool {
        self.result.as_ref().is_ok_and(|(_, found)| !found.is_empty())
    }
}

impl Check {
    /// Reads the range. Call it inside a disk job.
    pub fn run(mut self) -> Checked {
        if self.depth == Depth::Headers {
            match self.follow_headers() {
                // The first wrong header may be the result of a wrong length before it.
                Ok(None) => self.depth = Depth::Records,
                Ok(Some(end)) => return Checked::new(self, Ok((end, Vec::new()))),
                Err(error) => return Checked::new(self, Err(error)),
            }
        }
        let mut transactional = Vec::new();
        let result = self.checker().and_then(|mut checker| {
            // The index entry may be far before the offset.
            let mut until = self.start.position.saturating_add(self.bytes);
            while checker.at.position < until || checker.at.next_offset <= self.from {
                let step = checker.step()?;
                if let Some(Step::Batch(batch)) = step.as_ref().filter(|_| self.depth == Depth::Disk) {
                    transactional.extend(transactional_batch(&mut checker, batch)?);
                }
                match step {
                    Some(step) if step.end_offset() <= self.from => {
                        until = step.end_position().saturating_add(self.bytes)
                    }
                    Some(_) => {}
                    None => break,
                }
            }
            Ok((checker.at, checker.found))
        });
        Checked { check: self, result, transactional }
    }

    /// Like `run`, but also returns the first run of intact batches that begin below `to`.
    pub fn copy(self, to: i64) -> (Checked, IntactRange) {
        let mut offsets = self.from..self.from;
        let mut batches = Vec::new();
        let result = self.checker().and_then(|mut checker| {
            while offsets.end < to && self.has_more(checker.at) {
                match checker.step()? {
                    None => {
                        offsets.end = offsets.end.max(self.extent.end_offset);
                        break;
                    }
                    Some(step) if step.end_offset() <= self.from => {}
                    Some(Step::Damage(damage)) if offsets.is_empty() => {
                        offsets = damage.offsets.end..damage.offsets.end
                    }
                    Some(Step::Damage(_)) => break,
                    Some(Step::Batch(batch)) if batch.header.base_offset.0 >= to => offsets.end = to,
                    Some(Step::Batch(batch)) => {
                        batches.extend_from_slice(checker.bytes_of(&batch)?);
                        offsets.end = batch.header.next_offset().0;
                    }
                }
            }
            Ok((checker.at, checker.found))
        });
        (
            Checked::new(self, result),
            IntactRange { offsets, batches: batches.into(), ..IntactRange::default() },
        )
    }

    fn checker(&self) -> io::Result<Checker<'_>> {
        let read_bytes = match self.depth {
            Depth::Headers => LOOKUP_BYTES as u64,
            Depth::Records => self.bytes.min(READ_BYTES),
            Depth::Disk => self.bytes.min(UNCACHED_READ_BYTES),
        };
        let mut checker = Checker::new(&self.extent, self.start, read_bytes)?;
        checker.epochs = &self.epochs;
        checker.reader.is_uncached = self.depth == Depth::Disk;
        checker.reads_records = self.depth != Depth::Headers;
        Ok(checker)
    }

    fn has_more(&self, at: Cursor) -> bool {
        at.position - self.start.position < self.bytes || at.next_offset <= self.from
    }

    /// Returns None at a header that does not fit.
    fn follow_headers(&self) -> io::Result<Option<Cursor>> {
        let mut checker = self.checker()?;
        while self.has_more(checker.at) && checker.at.position < self.extent.size_bytes {
            if checker.intact()?.is_none() {
                return Ok(None);
            }
        }
        Ok(Some(checker.at))
    }
}

impl Log {
    /// The known damage that affects the local records, in the order of the offsets.
    pub fn damage(&self) -> Vec<Damage> {
        let all = self.segments.iter().flat_map(|segment| &segment.damage);
        all.filter(|damage| damage.offsets.end > self.local_log_start_offset).cloned().collect()
    }

    /// Changes whenever stored bytes change or move.
    pub(super) fn version(&self) -> u64 {
        self.cuts + self.repairs + self.swaps
    }

    /// Begins a check of about `bytes` from a point on. Returns None at the log end.
    ///
    /// # Errors
    /// When reading fails, or the log is offline.
    pub fn begin_check(
        &mut self,
        fs: &Fs,
        point: CheckPoint,
        bytes: u64,
        depth: Depth,
    ) -> io::Result<Option<Check>> {
        self.check_failed()?;
        let from = point.offset.max(self.local_log_start_offset);
        if from >= self.log_end_offset {
            return Ok(None);
        }
        let at = self.segment_of(from);
        self.segments[at].replace_if_removed(fs)?;
        let start = match point.place {
            Some((version, cursor)) if version == self.version() && from == point.offset => cursor,
            _ => self.segments[at].anchor(fs, from)?,
        };
        let check = self.check_in(fs, at, (from, start), bytes, depth)?;
        if depth == Depth::Disk && at + 1 < self.segments.len() && !self.segments[at].is_dirty() {
            // A scrub must not leave the files of all segments open.
            self.segments[at].release();
        }
        Ok(Some(check))
    }

    /// Begins a check of a slice that was just read. Without a depth, it checks only headers that this process has
    /// neither written nor checked, and returns None if there are none.
    ///
    /// # Errors
    /// When the file cannot be opened.
    pub fn begin_slice_check(
        &mut self,
        fs: &Fs,
        slice: &Slice,
        depth: Option<Depth>,
    ) -> io::Result<Option<Check>> {
        let Some(region) = &slice.region else { return Ok(None) };
        let from = slice.base_offset.0;
        let at = self.segment_of(slice.base_offset.0);
        let segment = &self.segments[at];
        let end = (region.position + region.length).min(segment.inherited_bytes);
        let is_trusted =
            region.position >= end || segment.walked.start <= region.position && end <= segment.walked.end;
        if depth.is_none() && is_trusted {
            return Ok(None);
        }
        let start = Cursor::new(region.position, from);
        self.check_in(fs, at, (from, start), region.length, depth.unwrap_or(Depth::Headers)).map(Some)
    }

    fn check_in(
        &mut self,
        fs: &Fs,
        at: usize,
        (from, start): (i64, Cursor),
        bytes: u64,
        depth: Depth,
    ) -> io::Result<Check> {
        let extent = self.segments[at].extent(fs)?;
        let epochs = self.leader_epochs.entries().to_vec();
        Ok(Check { extent, epochs, version: self.version(), from, start, bytes, depth })
    }

    /// Remembers the damage that a check has found, and returns the point at which the next check continues. That is
    /// the start of this one if the files have changed meanwhile.
    ///
    /// # Errors
    /// When the check could not read the file.
    pub fn finish_check(
        &mut self,
        Checked { check, result, transactional }: Checked,
    ) -> io::Result<CheckPoint> {
        let version = self.version();
        let at = self.segment_of(check.extent.base_offset);
        let segment = &mut self.segments[at];
        if version != check.version || segment.base_offset != check.extent.base_offset {
            return Ok(CheckPoint::at(check.from));
        }
        let (end, found) = result?;
        found.into_iter().for_each(|damage| segment.note_damage(damage));
        if check.depth == Depth::Disk && check.start.position == 0 {
            segment.txn_index_check = Some(Box::new(TxnIndexCheck::new(version)));
        }
        if let Some(compared) = &mut segment.txn_index_check
            && (check.depth, check.start.position, version)
                == (Depth::Disk, compared.position, compared.version)
        {
            transactional.into_iter().for_each(|batch| compared.add(batch));
            (compared.position, compared.is_complete) =
                (end.position, end.position >= check.extent.size_bytes);
        }
        let start = check.start.position;
        let walked = &mut segment.walked;
        *walked = if walked.start <= end.position && start <= walked.end {
            walked.start.min(start)..walked.end.max(end.position)
        } else {
            start..end.position
        };
        Ok(if end.position < check.extent.size_bytes {
            CheckPoint { offset: end.next_offset, place: Some((version, end)) }
        } else {
            CheckPoint::at(check.extent.end_offset)
        })
    }

    /// Corrects the index of aborted transactions of the segment with this offset, if checks from the disk have just read
    /// the whole segment. Returns the file if it was wrong.
    ///
    /// # Errors
    /// When reading or writing fails.
    pub fn correct_txn_index(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<PathBuf>> {
        let at = self.segment_of(offset.max(self.local_log_start_offset));
        let Some(compared) = self.segments[at].txn_index_check.take_if(|compared| compared.is_complete)
        else {
            return Ok(None);
        };
        if self.segments[at].txn_index.is_lost(fs)? {
            return self.replace_lost_files(fs).map(|()| Some(self.segments[at].txn_index.path()));
        }
        let version = self.version();
        let segment = &mut self.segments[at];
        if !compared.has_aborts() || compared.version != version || !segment.damage.is_empty() {
            return Ok(None);
        }
        let base_offset = segment.base_offset;
        let has_snapshot = fs.exists(&producer_snapshot::path(&self.dir, base_offset));
        let before = if has_snapshot { producer_snapshot::read(fs, &self.dir, base_offset)? } else { None };
        let stored = segment.txn_index.entries(fs)?;
        let Some(mut entries) = compared.decide(&stored, (base_offset, before.as_ref()), self.cleaned_to > 0)
        else {
            return Ok(None);
        };
        // The active segment may have grown since the check.
        let checked_end = segment
            .batch_at(fs, compared.position)?
            .map_or(segment.end_offset, |next| next.header.base_offset.0);
        entries.extend(
            stored.iter().filter(|entry| (checked_end..segment.end_offset).contains(&entry.last_offset)),
        );
        segment.txn_index.replace(fs, &entries)?;
        Ok(Some(segment.txn_index.path()))
    }

    /// Completes the result of [`Check::copy`]. Returns None if the files have changed meanwhile.
    ///
    /// # Errors
    /// When reading fails.
    pub fn finish_copy(
        &mut self,
        fs: &Fs,
        checked: Checked,
        range: IntactRange,
    ) -> io::Result<Option<IntactRange>> {
        let is_current = checked.check.version == self.version();
        self.finish_check(checked)?;
        let aborted =
            self.aborted_transactions(fs, Offset(range.offsets.start), Offset(range.offsets.end))?;
        Ok(is_current.then_some(IntactRange { committed_end: self.high_watermark, aborted, ..range }))
    }
}
