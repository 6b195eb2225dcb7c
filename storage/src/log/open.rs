//! Opens a log. Its files are trusted after a clean shutdown; `recover` checks them after a crash.

mod load;
mod losses;
mod swaps;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{Fs, OpenMode};
use protocol::Uuid;
use protocol::batch::{Batch, BatchHeader};
use protocol::ids::Offset;

use self::load::{Found, Recovered};
use super::append::marker_of;
use super::landmarks::{Landmark, Landmarks};
use super::recover::Recovery;
use super::{Log, LogConfig};
use crate::append_times::AppendTimes;
use crate::checker::Step;
use crate::deletion::Authority;
use crate::deletion::segments::Fate;
use crate::leader_epochs::LeaderEpochs;
use crate::partition_metadata;
use crate::producer_snapshot;
use crate::producer_state::ProducerState;
use crate::segment::{self, Segment};
use crate::txn_index::AbortedTransaction;
use crate::verification::Verifications;

/// The parameters for opening a log.
#[derive(Clone, Debug)]
pub struct LogFiles {
    pub dir: PathBuf,
    /// Written to a new directory, or compared with the id in an existing one.
    pub topic_id: Option<Uuid>,
    /// From the log dir's checkpoints.
    pub recovery_point: i64,
    pub log_start_offset: i64,
    /// The offset up to which the log is compacted, or 0.
    pub cleaned_to: i64,
    /// 0 unless a checksum confirms it.
    pub high_watermark: i64,
    /// The checkpoints have no checksums, because Kafka or an earlier release wrote them.
    pub is_foreign: bool,
    /// The log dir was shut down cleanly.
    pub clean: bool,
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{} belongs to topic {found}, not to {expected}", dir.display())]
    OtherTopic { dir: PathBuf, found: Uuid, expected: Uuid },
    #[error("{}: {source}", dir.display())]
    Io { dir: PathBuf, source: io::Error },
}

impl LogFiles {
    /// For a new log. The checkpoints of an earlier log with its name do not apply to it.
    pub fn forget_checkpoints(&mut self) {
        (self.recovery_point, self.log_start_offset, self.cleaned_to, self.high_watermark) = (0, 0, 0, 0);
    }

    /// Whether a power failure kept records but not their topic id, so that they may belong to a deleted topic of the
    /// same name. None of them was durable, because the first flush syncs the id.
    ///
    /// # Errors
    /// When reading fails.
    pub fn have_lost_topic_id(&self, fs: &Fs) -> io::Result<bool> {
        let may_have = !self.clean && self.recovery_point == 0 && fs.is_dir(&self.dir);
        // The checkpoint of the recovery point is written later than the leader epochs of the first flush.
        if !may_have
            || fs.exists(&self.dir.join(crate::leader_epochs::FILE_NAME))
            || partition_metadata::read(fs, &self.dir)?.is_some()
            || partition_metadata::read_mark(fs, &self.dir)?.is_some()
        {
            return Ok(false);
        }
        for name in fs.list(&self.dir)?.iter().filter(|name| name.ends_with(".log")) {
            if fs.open(&self.dir.join(name), OpenMode::Read)?.len()? > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Log {
    /// Opens a log, creating its directory if needed.
    ///
    /// # Errors
    /// See [`OpenError`]. Damage from a crash is repaired and is not an error.
    pub fn open(fs: &Fs, files: &LogFiles, config: &LogConfig, now_ms: i64) -> Result<Log, OpenError> {
        let fail = |source| OpenError::Io { dir: files.dir.clone(), source };
        let is_new = !fs.is_dir(&files.dir);
        if is_new {
            fs.create_dir_all(&files.dir).map_err(fail)?;
        }
        let stored = partition_metadata::read(fs, &files.dir).map_err(fail)?;
        let found = match stored {
            None if !is_new => partition_metadata::read_mark(fs, &files.dir).map_err(fail)?,
            stored => stored,
        };
        if let (Some(found), Some(expected)) = (found, files.topic_id)
            && found != expected
        {
            return Err(OpenError::OtherTopic { dir: files.dir.clone(), found, expected });
        }
        if let (None, Some(topic_id)) = (found, files.topic_id) {
            let file = files.dir.join(partition_metadata::NAME);
            if fs.exists(&file) {
                tracing::warn!(target: "storage::partition_metadata", file = %file.display(), "partition.metadata is damaged and has no topic id; rewriting it");
            }
            partition_metadata::mark(fs, &files.dir, topic_id).map_err(fail)?;
        }
        let mut log = Self::open_files(fs, files, config, now_ms).map_err(fail)?;
        log.names_changed += u64::from(is_new);
        log.topic_id = found;
        if let (None, Some(topic_id)) = (stored, found.or(files.topic_id)) {
            partition_metadata::write(fs, &files.dir, topic_id).map_err(fail)?;
            log.topic_id = Some(topic_id);
            log.names_changed += 1;
        }
        Ok(log)
    }

    fn open_files(fs: &Fs, files: &LogFiles, config: &LogConfig, now_ms: i64) -> io::Result<Log> {
        let dir: Arc<Path> = Arc::from(files.dir.as_path());
        // Wrong names, and each of the three kinds of loss, can need another pass.
        let mut passes = (0..5).map(|_| Recovered::load(fs, &dir, files, config));
        let loaded = passes.find_map(Result::transpose);
        let loaded =
            loaded.unwrap_or_else(|| Err(io::Error::other("cannot mark the lost offsets of the log")))?;
        let Recovered { found, recovery, is_clean, unsynced, recovery_point } = loaded;
        let Found { names, segments, unflushed, mut landmarks, mut leader_epochs, is_tiered, is_new } = found;
        let Recovery { from, log_end_offset, checked_bytes, .. } = recovery;
        leader_epochs.truncate_from_end(log_end_offset);
        // Removing a large file is slow, so opening the log does not wait for it.
        let deleted =
            names.iter().filter(|name| name.ends_with(".deleted")).map(|name| dir.join(name)).collect();
        let first_end = segments.get(1).map_or(log_end_offset, |second| second.base_offset - 1);
        let start = log_start(files, &landmarks, &leader_epochs, first_end);
        let local_start = start.max(segments[0].base_offset);
        let log_start_offset = if is_tiered { start } else { local_start };
        landmarks.set(fs, &dir, Landmark::LogStart, log_start_offset)?;
        landmarks.set(fs, &dir, Landmark::LocalStart, if is_tiered { segments[0].base_offset } else { 0 })?;
        landmarks.raise(fs, &dir, Landmark::CopiedGaps, recovery.gaps_end)?;
        let recovery_point = if is_clean { log_end_offset } else { recovery_point };
        let append_times = AppendTimes::read(fs, &dir, Offset(log_end_offset))?;
        let mut log = Log {
            dir,
            topic_id: None,
            segments,
            log_start_offset,
            local_log_start_offset: local_start,
            is_tiered,
            log_end_offset,
            recovery_point: recovery_point.min(log_end_offset).max(local_start),
            high_watermark: local_start,
            leader_epochs,
            producers: ProducerState::default(),
            verifications: Verifications::default(),
            producers_checked: None,
            tail: VecDeque::new(),
            failed: None,
            last_flush_ms: now_ms,
            names_changed: u64::from(is_new || !is_clean),
            names_synced: 0,
            cuts: 0,
            repairs: 0,
            swaps: 0,
            lacks_producer_batches: false,
            cleaned_to: files.cleaned_to.min(log_end_offset),
            unflushed,
            landmarks,
            unsynced,
            bytes_since_snapshot: 0,
            recovered_bytes: checked_bytes,
            deleted,
            append_times,
            purge_rule: Default::default(),
        };
        log.bring_up_to_date(fs, files, is_clean, from)?;
        Ok(log)
    }

    /// Makes the auxiliary files consistent with the segments. `newest` limits the snapshots that may be used.
    fn bring_up_to_date(&mut self, fs: &Fs, files: &LogFiles, is_clean: bool, newest: i64) -> io::Result<()> {
        let start = self.log_start_offset;
        if start > self.log_end_offset {
            // The log start is beyond the data that survived the crash, so all that data was already deleted.
            return self.restart(fs, start, &Fate::Deleted(Authority::LogStart));
        }
        if !is_clean {
            // The process may have died after closing or truncating the log, but before writing the checkpoint.
            self.mark_unsynced(fs, self.log_end_offset, files.recovery_point)?;
        }
        self.leader_epochs.truncate_from_start(start);
        self.delete_segments_below(fs, start, Authority::LogStart)?;
        self.rebuild_producers(fs, newest)?;
        self.check_txn_index_count(fs)?;
        self.rest();
        Ok(())
    }

    /// Rebuilds the producer state from the latest valid snapshot up to `newest` and the batches after it.
    pub(super) fn rebuild_producers(&mut self, fs: &Fs, newest: i64) -> io::Result<()> {
        let mut snapshots = producer_snapshot::list(&fs.list(&self.dir)?);
        self.producers = ProducerState::default();
        let mut from = self.log_start_offset.max(self.segments[0].base_offset);
        while let Some(offset) = snapshots.pop() {
            // A snapshot before the first segment lacks the changes in deleted segments.
            let is_usable =
                offset >= self.segments[0].base_offset && offset <= newest.min(self.log_end_offset);
            let state = if !is_usable { None } else { producer_snapshot::read(fs, &self.dir, offset)? };
            if let Some(state) = state {
                (self.producers, from) = (state, offset);
                break;
            }
            // The snapshot is torn or describes data that no longer exists.
            fs.remove_file(&producer_snapshot::path(&self.dir, offset))?;
            self.names_changed += 1;
        }
        if from < self.landmarks.gaps_end() {
            self.end_compacted_transactions(fs)?;
        }
        let was_incomplete = std::mem::take(&mut self.lacks_producer_batches);
        self.bytes_since_snapshot = 0;
        if from < self.log_end_offset {
            for at in self.segment_of(from)..self.segments.len() {
                let segment = &mut self.segments[at];
                let position = segment.position_of(fs, from)?;
                self.bytes_since_snapshot += segment.size_bytes - position;
                let aborted = replay_segment(fs, segment, from, &mut self.producers)?;
                self.lacks_producer_batches |= segment.damage.iter().any(|damage| damage.offsets.end > from);
                if was_incomplete && !self.lacks_producer_batches {
                    // Without its marker, a committed transaction has counted as the start of the next aborted one.
                    segment.txn_index.replace_from(fs, from, &aborted)?;
                } else {
                    self.note_found_again(fs, at, &aborted)?;
                }
            }
        }
        // The replayed transactions must not hold the last stable offset until the high watermark next moves.
        self.producers.advance_high_watermark(self.high_watermark);
        // Replace the damaged indexes of segments that have no batch after `from`.
        for segment in self.segments.iter_mut().filter(|segment| segment.txn_index.is_damaged()) {
            segment.txn_index.replace(fs, &[])?;
        }
        Ok(())
    }

    /// A snapshot may have an open transaction whose batches and marker a later compaction has removed. Compaction never
    /// touches a transaction that is still open.
    fn end_compacted_transactions(&mut self, fs: &Fs) -> io::Result<()> {
        for (id, last_offset) in self.producers.ends_of_open_transactions() {
            let is_removed = if last_offset < self.local_log_start_offset {
                last_offset < self.log_start_offset
            } else {
                let at = self.segment_of(last_offset);
                match self.segments[at].find(fs, last_offset)? {
                    segment::Found::Batch(it) => {
                        it.header.base_offset.0 > last_offset || !it.header.has_producer_id()
                    }
                    segment::Found::Damage(_) => false,
                    segment::Found::End => true,
                }
            };
            if is_removed {
                self.producers.forget_transaction(id);
            }
        }
        Ok(())
    }

    /// Completes the index of a segment's aborted transactions.
    fn note_found_again(&mut self, fs: &Fs, at: usize, aborted: &[AbortedTransaction]) -> io::Result<()> {
        let segment = &mut self.segments[at];
        if segment.txn_index.is_damaged() {
            return segment.txn_index.replace(fs, aborted);
        }
        if aborted.is_empty() {
            return Ok(());
        }
        let entries = segment.txn_index.entries(fs)?;
        let known: BTreeMap<i64, i64> = entries.iter().map(|t| (t.last_offset, t.first_offset)).collect();
        let missing = || aborted.iter().filter(|aborted| !known.contains_key(&aborted.last_offset));
        let is_incomplete = |aborted: &AbortedTransaction| match known.range(aborted.last_offset..).next() {
            Some((last, first)) => {
                *last > aborted.last_offset || *first > aborted.first_offset && !self.lacks_producer_batches
            }
            None => false,
        };
        if aborted.iter().any(is_incomplete) {
            // A marker or the first batch of a transaction was damaged when the index was rebuilt.
            return segment.txn_index.merge(fs, segment.base_offset..i64::MAX, aborted);
        }
        for aborted in missing() {
            let is_new = segment.txn_index.append(fs, *aborted)?;
            segment.mark_dirty();
            self.names_changed += u64::from(is_new);
        }
        Ok(())
    }
}

/// Applies a segment's intact batches from the offset `from` on to a producer state. Returns the aborted transactions.
pub(super) fn replay_segment(
    fs: &Fs,
    segment: &mut Segment,
    from: i64,
    producers: &mut ProducerState,
) -> io::Result<Vec<AbortedTransaction>> {
    let mut batches: Vec<(BatchHeader, u64)> = Vec::new();
    let start = segment.anchor(fs, from)?;
    segment.walk(fs, start, |step| {
        if let Step::Batch(located) = step
            && located.header.has_producer_id()
            && located.header.last_offset().0 >= from
        {
            batches.push((located.header, located.position));
        }
        true
    })?;
    let mut aborted = Vec::new();
    for (header, position) in batches {
        if !header.is_control() {
            producers.apply(&header);
            continue;
        }
        let bytes = segment.read_batch(fs, &crate::scan::Located { header, position })?;
        let Ok(batch) = Batch::read(&bytes) else { continue };
        let Ok(Some(marker)) = marker_of(&batch) else { continue };
        aborted.extend(producers.apply_marker(&header, marker));
    }
    Ok(aborted)
}

/// The log start. A landmark, or a number without a checksum, counts only up to `first_end`, where it would delete a file.
fn log_start(files: &LogFiles, landmarks: &Landmarks, epochs: &LeaderEpochs, first_end: i64) -> i64 {
    let unchecked = if files.is_foreign { files.log_start_offset } else { landmarks.get(Landmark::LogStart) };
    // After a clean shutdown, the first leader epoch begins at the log start.
    let witness = epochs.entries().first().filter(|_| files.is_foreign && files.clean);
    let unchecked = witness.map_or(unchecked, |(_, start)| unchecked.min(*start));
    let checked = if files.is_foreign { 0 } else { files.log_start_offset };
    if unchecked <= first_end { checked.max(unchecked) } else { checked }
}
