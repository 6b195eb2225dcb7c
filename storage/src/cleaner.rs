//! Compacts one log, like Kafka's `Cleaner`. It keeps the newest record of each key and does not change offsets.
//!
//! ```text
//!   [ cleaned before ][ dirty ......... ][ not yet ][ active ]
//!   ^ first source    ^ first_dirty      ^ end
//!   1. read the dirty part to find the newest offset of each key, for as many keys as the buffer holds
//!   2. rewrite each source segment without its obsolete records, and merge small ones. Of dirty batches with only
//!      obsolete records, read only the header: most batches are like this if keys are overwritten often
//!   3. replace the source segments with the new segment (`log/clean.rs`)
//! ```
//! Appends continue during compaction, because the sources are closed segments and new files are written to a separate
//! directory. The work is divided into steps, so the caller can pause or cancel it.
//!
//! | | is kept |
//! |---|---|
//! | a record | if it is the newest of its key, or newer than what step 1 read |
//! | a record without a key | always: it was written before the topic was compacted, and nothing has replaced it. Kafka deletes it |
//! | a tombstone | like a record, but only until its delete horizon: `delete.retention.ms` after its first cleaning; longer while a replica is out of sync |
//! | a record of an aborted transaction | never |
//! | a transaction marker | while a batch of its transaction remains, and then like a tombstone |
//! | the last batch of a producer or of the log | at least as an empty batch, for the next sequence number or offset |
//! | the two batches at a change of the leader epoch | at least as empty batches. A new replica learns from them where each epoch ends, which a leader needs to find diverged followers |
//!
//! **Invariant:** the cleaner only reads the log. A failed or cancelled cleaning leaves only files in its own
//! directory.

mod newest_offsets;
mod sources;
mod survivors;
mod transactions;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::Fs;
use protocol::batch::{Batch, BatchHeader, PlainRecords, Retained, check_record_sizes};
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use protocol::ids::Offset;

use self::newest_offsets::NewestOffsets;
pub(crate) use self::sources::Source;
use self::sources::{Item, Sources};
use self::survivors::Survivors;
use self::transactions::{MarkerUse, Transactions};
use crate::log::marker_of;
use crate::segment::{SEGMENT_BYTES_MAX, Segment};
use crate::txn_index::AbortedTransaction;

/// The subdirectory of a log for the cleaner's new segments.
pub(crate) const CLEANING_DIR: &str = "cleaning";
/// The size of the write buffer.
const WRITE_BYTES: usize = 1 << 20;

/// How a log is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleaningRules {
    /// `delete.retention.ms`
    pub delete_retention_ms: i64,
    /// `segment.bytes`: small segments are merged up to this size.
    pub segment_bytes: u64,
    /// `index.interval.bytes`
    pub index_interval_bytes: u64,
    /// `max.decompressed.message.bytes`: a larger compressed record fails the compaction.
    pub record_bytes_max: usize,
    /// The memory of the offset map: `log.cleaner.dedupe.buffer.size` divided by `log.cleaner.threads`.
    pub buffer_bytes: usize,
    /// The secret for hashing record keys.
    pub secret: (u64, u64),
    /// Keep tombstones and transaction markers. A replica that is out of sync may have a record but not its tombstone
    /// or marker, and would never learn of it.
    pub ignores_delete_horizons: bool,
}

/// A producer's last batch that is both durable and committed. It is kept, because it determines the next sequence
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProducerEnd {
    /// The last offset of the batch.
    Batch(i64),
    /// The producer has only a marker, with this epoch.
    Marker(i16),
    /// The producer's known batches could still be lost, so its last batch and its last marker in the sources are kept.
    /// Step 1 finds their offsets. An offset stays 0 if the dirty part has no such batch.
    InSources { batch: i64, marker: i64 },
}

/// The state of a log at the start of a cleaning.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) dir: Arc<Path>,
    pub(crate) sources: Vec<Source>,
    pub(crate) first_dirty: i64,
    /// The aborted transactions that overlap the sources.
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) producers: BTreeMap<i64, ProducerEnd>,
    /// The batch that ends here is kept, at least as an empty batch. Later batches could still be lost, and a new
    /// replica would then need it to reach the log end.
    pub(crate) last_kept_end: Option<i64>,
    /// The markers of all transactions in the sources are below this offset.
    pub(crate) markers_end: i64,
    /// The first offsets of the leader epochs after 0, in order.
    pub(crate) epoch_starts: Vec<i64>,
    /// The number of truncations and repairs of the log. Another one invalidates the plan.
    pub(crate) cuts: u64,
    pub(crate) now_ms: i64,
}

/// Statistics of one cleaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleaningStats {
    pub read_bytes: u64,
    pub written_bytes: u64,
    /// The number of records without a key in the dirty part. They are kept.
    pub unkeyed_records: u64,
    /// How full the buffer for keys was, in percent.
    pub buffer_percent: u64,
}

/// A durable new segment and its source segments.
#[derive(Debug)]
pub struct CleanedSegment {
    pub(crate) sources: Vec<i64>,
    pub(crate) size_bytes: u64,
    /// The records and commit markers below this offset have replaced the records that the segment lacks.
    pub(crate) replacements_end: i64,
    pub(crate) cuts: u64,
}

/// The offset up to which a cleaning has compacted the log.
#[derive(Clone, Copy, Debug)]
pub struct CleanedEnd {
    pub offset: Offset,
    pub(crate) cuts: u64,
}

/// The result of a cleaning step.
#[derive(Debug)]
pub enum CleaningStep {
    Again,
    /// The caller must pass the segment to the log before the next step.
    Cleaned(CleanedSegment),
    /// The log is clean up to an offset.
    Done(CleanedEnd),
}

/// A compaction of one log in progress.
#[derive(Debug)]
pub struct Cleaning {
    plan: Plan,
    rules: CleaningRules,
    sources: Sources,
    newest: NewestOffsets,
    transactions: Transactions,
    /// The end of the range that `newest` covers.
    known_to: i64,
    /// Like `known_to`, but it includes the markers that have committed those records.
    replacements_end: i64,
    is_known: bool,
    survivors: Survivors,
    output: Option<Output>,
    stats: CleaningStats,
}

/// A segment that is being written.
#[derive(Debug)]
struct Output {
    segment: Segment,
    sources: Range<usize>,
    buffer: Vec<u8>,
    headers: Vec<BatchHeader>,
    newest_source_ms: i64,
    is_changed: bool,
}

impl Cleaning {
    pub(crate) fn new(plan: Plan, rules: CleaningRules) -> Cleaning {
        let end = plan.sources.last().map_or(plan.first_dirty, |last| last.end);
        let dirty = plan.sources.partition_point(|source| source.end <= plan.first_dirty);
        let from = plan.sources.get(dirty).map_or(end, |source| source.base_offset);
        let later: Vec<AbortedTransaction> =
            plan.aborted.iter().filter(|aborted| aborted.last_offset >= from).copied().collect();
        Cleaning {
            sources: Sources::new(&plan.dir, plan.sources.clone(), dirty),
            newest: NewestOffsets::new(rules.buffer_bytes, plan.first_dirty, end, rules.secret),
            transactions: Transactions::new(&later),
            known_to: plan.first_dirty,
            replacements_end: 0,
            is_known: false,
            survivors: Survivors::new(plan.first_dirty..end.max(plan.first_dirty)),
            output: None,
            stats: CleaningStats::default(),
            plan,
            rules,
        }
    }

    pub fn stats(&self) -> CleaningStats {
        CleaningStats {
            read_bytes: self.sources.read_bytes(),
            buffer_percent: self.newest.used_percent(),
            ..self.stats
        }
    }

    /// Reads about `bytes` bytes and writes the retained records.
    ///
    /// # Errors
    /// When a source is unreadable or damaged (`InvalidData`), or the disk is full. `NotFound` if the log has deleted a
    /// source meanwhile. The log is unchanged.
    pub fn step(&mut self, fs: &Fs, bytes: u64) -> io::Result<CleaningStep> {
        let until = self.sources.read_bytes() + bytes;
        while self.sources.read_bytes() < until {
            if !self.is_known {
                self.learn(fs)?;
            } else if let Some(step) = self.rewrite(fs)? {
                return Ok(step);
            }
        }
        Ok(CleaningStep::Again)
    }

    /// Ends the compaction, and frees the space of the segment that it was writing. The log is unchanged.
    ///
    /// # Errors
    /// When the files cannot be removed.
    pub fn abandon(self, fs: &Fs) -> io::Result<()> {
        self.remove_output(fs)
    }

    /// The size of the segment that is being written.
    pub fn output_bytes(&self) -> u64 {
        self.output.as_ref().map_or(0, Output::size_bytes)
    }

    fn remove_output(&self, fs: &Fs) -> io::Result<()> {
        let dir = cleaning_dir(&self.plan.dir);
        if fs.is_dir(&dir) { fs.remove_dir_all(&dir) } else { Ok(()) }
    }

    /// Adds the keys of one batch to the offset map.
    fn learn(&mut self, fs: &Fs) -> io::Result<()> {
        let is_full = match self.sources.next(fs, |_| false)? {
            Item::Batch(header, payload) => {
                let payload = payload.unwrap_or_default();
                let mut end = header.next_offset().0;
                if let Some(ProducerEnd::InSources { batch, marker }) =
                    self.plan.producers.get_mut(&header.producer_id.0)
                {
                    let last = if header.is_control() { marker } else { batch };
                    *last = header.base_offset.0;
                }
                if header.is_control() {
                    end_transaction(&mut self.transactions, &header, payload)?;
                } else if !self.transactions.is_aborted(&header) && end > self.known_to {
                    check_record_sizes(&header, payload, self.rules.record_bytes_max).map_err(malformed)?;
                    let mut noted =
                        Noted { newest: &mut self.newest, unkeyed: &mut self.survivors, count: 0 };
                    end = noted.note(&header, payload, self.plan.first_dirty)?;
                    self.stats.unkeyed_records += noted.count;
                }
                self.known_to = self.known_to.max(end);
                end < header.next_offset().0
            }
            Item::EndOf(source) => {
                self.known_to = self.known_to.max(self.plan.sources[source].end);
                source + 1 == self.plan.sources.len()
            }
            Item::End => true,
        };
        if !is_full {
            return Ok(());
        }
        self.is_known = true;
        self.replacements_end =
            if self.transactions.awaits_commit() { self.plan.markers_end } else { self.known_to };
        self.newest.all().for_each(|offset| self.survivors.note(offset));
        self.survivors.end_at(self.known_to);
        self.sources.restart();
        self.transactions = Transactions::new(&self.plan.aborted);
        Ok(())
    }

    /// Starts a new segment. Returns false if everything below `known_to` is written.
    fn begin_output(&mut self, fs: &Fs) -> io::Result<bool> {
        let at = self.sources.at();
        let next = self.plan.sources.get(at).filter(|source| source.base_offset < self.known_to);
        match next {
            Some(first) => self.output = Some(Output::create(fs, &self.plan.dir, at, first)?),
            None => self.remove_output(fs)?,
        }
        Ok(self.output.is_some())
    }

    /// Writes the retained records of one batch.
    fn rewrite(&mut self, fs: &Fs) -> io::Result<Option<CleaningStep>> {
        if self.output.is_none() && !self.begin_output(fs)? {
            let end = CleanedEnd { offset: Offset(self.known_to), cuts: self.plan.cuts };
            return Ok(Some(CleaningStep::Done(end)));
        }
        let output = self.output.as_mut().expect("it was begun");
        let is_over = |header: &BatchHeader| {
            let first = header.base_offset.0;
            let last = header.last_offset().0;
            !header.is_control() && self.survivors.are_none_in(first, last)
        };
        match self.sources.next(fs, is_over)? {
            Item::Batch(header, payload) => {
                let is_last = is_last_of_producer(&self.plan.producers, &header)
                    || self.plan.last_kept_end == Some(header.next_offset().0);
                let bounds_epoch = [header.base_offset, header.next_offset()]
                    .iter()
                    .any(|offset| self.plan.epoch_starts.binary_search(&offset.0).is_ok());
                let is_over = payload.is_none();
                let payload = payload.unwrap_or_default();
                let left = if header.is_control() {
                    let marker = end_transaction(&mut self.transactions, &header, payload)?;
                    if let Some(MarkerUse::Needed(Some(aborted))) = marker {
                        output.segment.txn_index.append(fs, aborted)?;
                    }
                    left_of_marker(&header, payload, marker, self.plan.now_ms, &self.rules)?
                } else if self.transactions.is_aborted(&header) || is_over {
                    Retained::None
                } else {
                    let known_to = self.known_to;
                    let now_ms = self.plan.now_ms;
                    left_of_records(&header, payload, &self.newest, known_to, now_ms, &self.rules)?
                };
                let left = match left {
                    Retained::None if is_last => replaced(&header, header.emptied()),
                    Retained::None if bounds_epoch => replaced(&header, without_producer(&header)),
                    left => left,
                };
                output.is_changed |= left != Retained::All;
                match left {
                    Retained::All => output.push(&header, payload),
                    Retained::Some(batch) => output.push(&batch.header, &batch.payload),
                    Retained::None => {}
                }
                if output.buffer.len() >= WRITE_BYTES {
                    output.write(fs, &self.rules)?;
                }
                Ok(None)
            }
            Item::EndOf(source) => {
                output.newest_source_ms = self.sources.modified_ms();
                output.sources.end = source + 1;
                let next = self.plan.sources.get(source + 1).filter(|next| next.base_offset < self.known_to);
                if next.is_some_and(|next| output.has_room_for(next, &self.rules)) {
                    return Ok(None);
                }
                let output = self.output.take().expect("it is being written");
                self.stats.written_bytes += output.size_bytes();
                Ok(output
                    .finish(fs, &self.plan, &self.rules, self.replacements_end)?
                    .map(CleaningStep::Cleaned))
            }
            Item::End => Ok(None),
        }
    }
}

impl Output {
    fn create(fs: &Fs, dir: &Path, at: usize, first: &Source) -> io::Result<Output> {
        let dir: Arc<Path> = Arc::from(dir.join(CLEANING_DIR));
        if fs.is_dir(&dir) {
            // Remove the files of a cancelled cleaning.
            fs.remove_dir_all(&dir)?;
        }
        fs.create_dir_all(&dir)?;
        Ok(Output {
            segment: Segment::create(fs, &dir, first.base_offset)?,
            sources: at..at + 1,
            buffer: Vec::new(),
            headers: Vec::new(),
            newest_source_ms: 0,
            is_changed: false,
        })
    }

    fn size_bytes(&self) -> u64 {
        self.segment.size_bytes + self.buffer.len() as u64
    }

    fn push(&mut self, header: &BatchHeader, payload: &[u8]) {
        self.buffer.extend_from_slice(&header.to_bytes());
        self.buffer.extend_from_slice(payload);
        self.headers.push(*header);
    }

    /// Whether another source fits into the new segment even if all its records are retained.
    fn has_room_for(&self, next: &Source, rules: &CleaningRules) -> bool {
        self.size_bytes() + next.size_bytes <= rules.segment_bytes.min(SEGMENT_BYTES_MAX)
            && next.end - self.segment.base_offset <= i64::from(i32::MAX)
    }

    fn write(&mut self, fs: &Fs, rules: &CleaningRules) -> io::Result<()> {
        self.segment.write(fs, &[&self.buffer])?;
        self.buffer.clear();
        for header in self.headers.drain(..) {
            self.segment.note(fs, &header, rules.index_interval_bytes)?;
        }
        Ok(())
    }

    /// Makes the new segment durable. Returns None if it is identical to its source.
    fn finish(
        mut self,
        fs: &Fs,
        plan: &Plan,
        rules: &CleaningRules,
        replacements_end: i64,
    ) -> io::Result<Option<CleanedSegment>> {
        if !self.is_changed && self.sources.len() == 1 {
            return Ok(None);
        }
        self.write(fs, rules)?;
        self.segment.retire(fs)?;
        // Records without a timestamp expire by the file's modification time.
        self.segment.log_file(fs)?.set_modified_ms(self.newest_source_ms)?;
        self.segment.sync(fs)?;
        let bases = plan.sources[self.sources].iter().map(|source| source.base_offset).collect();
        Ok(Some(CleanedSegment {
            sources: bases,
            size_bytes: self.segment.size_bytes,
            replacements_end,
            cuts: plan.cuts,
        }))
    }
}

/// The directory for the files of a new segment until they are swapped in.
pub(crate) fn cleaning_dir(dir: &Path) -> PathBuf {
    dir.join(CLEANING_DIR)
}

fn malformed(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}

/// Collects the results of step 1.
struct Noted<'a> {
    newest: &'a mut NewestOffsets,
    unkeyed: &'a mut Survivors,
    /// Records without a key.
    count: u64,
}

impl Noted<'_> {
    /// Adds the keys of a batch, starting at `from`. Returns the offset up to which they fit into the map.
    fn note(&mut self, header: &BatchHeader, payload: &[u8], from: i64) -> io::Result<i64> {
        let mut end = header.next_offset().0;
        let records = PlainRecords::new(header, payload, DECOMPRESSED_BATCH_BYTES_MAX).map_err(malformed)?;
        let noted = records.each(|record| {
            let offset = record.offset.0;
            if offset < from {
                return true;
            }
            let Some(key) = record.key else {
                self.unkeyed.note(offset);
                self.count += 1;
                return true;
            };
            let fits = self.newest.note(key, offset);
            if !fits {
                end = offset;
            }
            fits
        });
        noted.map_err(malformed)?;
        Ok(end)
    }
}

/// Ends the transaction of a marker. Returns None for other control records and for emptied batches.
fn end_transaction(
    transactions: &mut Transactions,
    header: &BatchHeader,
    payload: &[u8],
) -> io::Result<Option<MarkerUse>> {
    let batch = Batch { header: *header, payload: Bytes::copy_from_slice(payload) };
    let marker = marker_of(&batch).map_err(malformed)?;
    Ok(marker.map(|marker| transactions.end(header, marker)))
}

fn is_last_of_producer(producers: &BTreeMap<i64, ProducerEnd>, header: &BatchHeader) -> bool {
    producers.get(&header.producer_id.0).is_some_and(|end| match end {
        ProducerEnd::Batch(last_offset) => header.last_offset().0 == *last_offset,
        ProducerEnd::Marker(epoch) => header.is_control() && header.producer_epoch == *epoch,
        ProducerEnd::InSources { batch, marker } => {
            header.base_offset.0 >= if header.is_control() { *marker } else { *batch }
        }
    })
}

fn replaced(header: &BatchHeader, empty: BatchHeader) -> Retained {
    if empty == *header {
        return Retained::All;
    }
    Retained::Some(Batch { header: empty, payload: Bytes::new() })
}

/// An empty batch that keeps no producer or transaction alive.
fn without_producer(header: &BatchHeader) -> BatchHeader {
    let empty = Batch::empty(header.base_offset.0..header.next_offset().0).header;
    BatchHeader { leader_epoch: header.leader_epoch, max_timestamp: header.max_timestamp, ..empty }.emptied()
}

fn left_of_marker(
    header: &BatchHeader,
    payload: &[u8],
    marker: Option<MarkerUse>,
    now_ms: i64,
    rules: &CleaningRules,
) -> io::Result<Retained> {
    Ok(match (marker, header.delete_horizon_ms()) {
        _ if header.record_count == 0 => Retained::None,
        (None | Some(MarkerUse::Needed(_)), _) => Retained::All,
        (Some(MarkerUse::Over), Some(horizon_ms))
            if horizon_ms <= now_ms && !rules.ignores_delete_horizons =>
        {
            Retained::None
        }
        (Some(MarkerUse::Over), Some(_)) => Retained::All,
        (Some(MarkerUse::Over), None) => {
            let records =
                PlainRecords::new(header, payload, DECOMPRESSED_BATCH_BYTES_MAX).map_err(malformed)?;
            let horizon_ms = now_ms.saturating_add(rules.delete_retention_ms);
            Retained::Some(records.with_delete_horizon(horizon_ms).map_err(malformed)?)
        }
    })
}

fn left_of_records(
    header: &BatchHeader,
    payload: &[u8],
    newest: &NewestOffsets,
    known_to: i64,
    now_ms: i64,
    rules: &CleaningRules,
) -> io::Result<Retained> {
    if header.base_offset.0 >= known_to {
        return Ok(Retained::All);
    }
    check_record_sizes(header, payload, rules.record_bytes_max).map_err(malformed)?;
    let are_tombstones_over = !rules.ignores_delete_horizons
        && header.delete_horizon_ms().is_some_and(|horizon_ms| horizon_ms <= now_ms);
    let records = PlainRecords::new(header, payload, DECOMPRESSED_BATCH_BYTES_MAX).map_err(malformed)?;
    let new_horizon_ms = now_ms.saturating_add(rules.delete_retention_ms);
    let retained = records.retain(new_horizon_ms, |record| {
        if record.offset.0 >= known_to {
            return true;
        }
        let Some(key) = record.key else { return true };
        let is_newest = newest.of(key).is_none_or(|newest| record.offset.0 >= newest);
        is_newest && !(record.is_tombstone && are_tombstones_over)
    });
    retained.map_err(malformed)
}
