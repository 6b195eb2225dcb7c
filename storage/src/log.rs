//! One replica's log: an ordered run of segments, only the last of which is written.
//!
//!     00000.log         01200.log         02377.log   <- base offset names the file; the last one is active
//!     [ ....|------- ]  [ ------------ ]  [ -----|--- ]
//!           |                                    |    '- log end 02911: the next offset to assign
//!           '- log start 00431                   '- recovery point 02650: below it everything is durable
//!
//! A log is synchronous and is used inside a disk job. Calls receive the time and the settings as arguments, because a
//! topic's config may change at any time. A failed write or sync is never retried: all later calls fail with its error.
//! A transient error (`host::is_transient`, such as too many open files) fails one call and leaves the log unchanged.
//!
//! Invariant: a log does not know about leaders, requests or other replicas, and never reads the clock. The base offset
//! of a segment is the end offset that the previous segment had when it was rolled; compaction may have removed its
//! last records since. The log end is the offset after the last batch.

mod append;
mod check;
mod clean;
mod find;
mod flush;
mod gaps;
mod hold;
mod landmarks;
mod list;
mod lost_aborts;
mod lost_markers;
mod moved_batches;
mod open;
mod patch;
mod placeholders;
mod purge;
mod read;
mod records;
mod recover;
mod repair;
mod retention;
mod tiered;
mod transactions;
mod truncate;
mod unflushed;

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host::Fs;
use protocol::Uuid;
use protocol::ids::Offset;

use crate::append_times::{AppendMark, AppendTime, AppendTimes};
use crate::deletion::Authority;
use crate::deletion::segments::{self, Fate};
use crate::leader_epochs::LeaderEpochs;
use crate::producer_snapshot;
use crate::producer_state::ProducerState;
use crate::segment::Segment;
use crate::verification::Verifications;
use landmarks::{Landmark, Landmarks};
use unflushed::Unflushed;

pub(crate) use append::marker_of;
pub use append::{AppendError, Appended, LeaderBatch, Origin};
pub use check::{Check, CheckPoint, Checked, Depth, IntactRange};
pub use clean::{Cleanable, CleaningLags, has_every_offset};
pub use find::{FoundTimestamp, first_record};
pub use flush::Flush;
pub use gaps::Gap;
pub use hold::{HeldSegment, Hold};
pub(crate) use list::list_from;
pub use list::{BatchList, ListedBatch};
pub use open::{LogFiles, OpenError};
pub use patch::Patch;
pub use purge::PurgeRule;
pub use read::{Read, ReadError, ReadLimits, Slice};
pub use retention::Retention;
pub use tiered::{ClosedSegment, LogEnd, Remainder, RemotePart};

/// The settings of a log, named after Kafka's configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`
    pub segment_bytes: u64,
    /// `segment.ms`
    pub segment_ms: i64,
    /// `segment.jitter.ms`: a segment rolls up to this much earlier, so that logs do not all roll together.
    pub segment_jitter_ms: i64,
    /// `preallocate`: a new segment file is created with its full length.
    pub preallocate: bool,
    /// `segment.index.bytes`
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`
    pub index_interval_bytes: u64,
    /// `flush.messages`: the number of records between syncs.
    pub flush_messages: i64,
    /// `flush.ms`
    pub flush_ms: i64,
    /// `producer.id.expiration.ms`
    pub producer_expiration: Duration,
    /// The first leader epoch after the last fail-over from another cluster, or 0. Batches before it may be missing.
    pub failover_epoch: i32,
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            segment_jitter_ms: 0,
            preallocate: false,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            producer_expiration: Duration::from_secs(24 * 3600),
            failover_epoch: 0,
        }
    }
}

/// The log of one replica.
#[derive(Debug)]
pub struct Log {
    dir: Arc<Path>,
    topic_id: Option<Uuid>,
    /// Sorted by base offset and never empty. A `Vec`, because an idle log has only one segment.
    segments: Vec<Segment>,
    log_start_offset: i64,
    /// The first offset that is on this disk; below it, down to the log start, records are in tiered storage.
    local_log_start_offset: i64,
    /// The file `tiered` exists.
    is_tiered: bool,
    log_end_offset: i64,
    /// Everything below is durable.
    recovery_point: i64,
    high_watermark: i64,
    leader_epochs: LeaderEpochs,
    producers: ProducerState,
    verifications: Verifications,
    /// The monotonic time of the last check for expired producers.
    producers_checked: Option<Duration>,
    /// The newest batches in the active segment, so reads at the end need neither the index nor the file.
    tail: VecDeque<read::BatchPlace>,
    failed: Option<String>,
    last_flush_ms: i64,
    /// Counts file creations, renames and removals. `names_synced` counts the durable ones.
    names_changed: u64,
    names_synced: u64,
    /// Counts truncations. A flush that began before a truncation does not cover data written after it.
    cuts: u64,
    /// Count repairs of damage, and segments that compaction has replaced.
    repairs: u64,
    swaps: u64,
    /// The producer state was rebuilt without the batches of a damaged range.
    lacks_producer_batches: bool,
    /// The offset up to which the log is compacted, or 0.
    cleaned_to: i64,
    unflushed: Unflushed,
    landmarks: Landmarks,
    /// The range that a checkpoint may wrongly report as durable after a truncation.
    unsynced: Option<truncate::UnsyncedRange>,
    /// Bytes appended since the last producer snapshot.
    bytes_since_snapshot: u64,
    recovered_bytes: u64,
    /// Renamed files of deleted segments that the owner has not yet collected for removal.
    deleted: Vec<PathBuf>,
    append_times: AppendTimes,
    purge_rule: PurgeRule,
}

/// The number of recent batches whose position is cached.
const TAIL_BATCHES: usize = 32;

impl Log {
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    pub fn log_start_offset(&self) -> Offset {
        Offset(self.log_start_offset)
    }

    /// The first offset on this disk; at the log start unless older segments are in tiered storage.
    pub fn local_log_start_offset(&self) -> Offset {
        Offset(self.local_log_start_offset)
    }

    /// The next offset to assign.
    pub fn log_end_offset(&self) -> Offset {
        Offset(self.log_end_offset)
    }

    /// Everything below survives a loss of power.
    pub fn recovery_point(&self) -> Offset {
        Offset(self.recovery_point)
    }

    /// The known number of unflushed record bytes, which covers most of the data after the recovery point.
    pub fn unflushed_bytes(&self) -> u64 {
        self.segments
            .iter()
            .rev()
            .take_while(|segment| segment.is_dirty())
            .map(Segment::unflushed_bytes)
            .sum()
    }

    pub fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark)
    }

    /// Sets the high watermark from the partition's leader, limited to the range of the log.
    pub fn set_high_watermark(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark.0.clamp(self.local_log_start_offset, self.log_end_offset);
        self.producers.advance_high_watermark(self.high_watermark);
    }

    /// How far a consumer at read_committed may read: the high watermark, or the first unstable offset below it.
    pub fn last_stable_offset(&self) -> Offset {
        let unstable = self.producers.first_unstable_offset().unwrap_or(i64::MAX);
        Offset(unstable.max(self.log_start_offset).min(self.high_watermark))
    }

    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    /// Removes producers that were idle for `producer.id.expiration.ms`. `now` is a monotonic time with any origin.
    pub fn expire_producers(&mut self, now: Duration, config: &LogConfig) {
        let passed = self.producers_checked.map_or(Duration::ZERO, |last| now.saturating_sub(last));
        self.producers_checked = Some(now);
        self.producers.expire(passed, config.producer_expiration);
        self.verifications.expire();
    }

    /// Bytes of all segments' batches.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|s| s.size_bytes).sum()
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The bytes that recovery read and checked when the log was opened. 0 after a clean shutdown.
    pub fn recovered_bytes(&self) -> u64 {
        self.recovered_bytes
    }

    /// Returns the files of segments deleted since the last call. The caller removes them after `file.delete.delay.ms`.
    /// Opening the log removes any that remain.
    pub fn take_deleted(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.deleted)
    }

    /// The reason why the log is offline, if it is.
    pub fn failure(&self) -> Option<&str> {
        self.failed.as_deref()
    }

    /// Takes the log offline.
    pub fn fail(&mut self, reason: &str) {
        self.failed.get_or_insert_with(|| reason.to_owned());
    }

    /// Takes over from a log with the same records in another log dir.
    pub fn succeed(&mut self, former: &Log) {
        // Invalidate flushes and cleanings that began on the former log.
        (self.cuts, self.repairs, self.swaps) = (former.cuts + 1, former.repairs, former.swaps);
        self.cleaned_to = former.cleaned_to;
        let latest = self.leader_epochs.latest().unwrap_or(-1);
        for (epoch, start) in former.leader_epochs.entries().iter().filter(|(epoch, _)| *epoch > latest) {
            self.leader_epochs.assign(*epoch, *start);
        }
        self.producers = former.producers.clone();
        self.verifications = former.verifications.clone();
        self.producers_checked = former.producers_checked;
        self.set_high_watermark(Offset(former.high_watermark));
        self.append_times = former.append_times.unsaved_copy();
    }

    /// The rule for the append time of the batch that contains `offset`.
    pub fn append_time(&self, offset: Offset) -> AppendTime {
        self.append_times.at(offset)
    }

    /// Up to `count` append time marks for a follower that fetches at `from`.
    pub fn append_marks(&self, from: Offset, count: usize) -> Vec<AppendMark> {
        self.append_times.from(from, count)
    }

    /// Adopts the leader's append times for replicated records.
    pub fn adopt_append_marks(&mut self, marks: &[AppendMark]) {
        self.append_times.adopt(marks);
    }

    /// The latest leader epoch of the log.
    pub fn latest_leader_epoch(&self) -> Option<i32> {
        self.leader_epochs.latest()
    }

    /// The leader epoch of the last record, which a follower sends in its fetches. None if there is no record.
    pub fn last_record_epoch(&self) -> Option<i32> {
        if self.log_end_offset == self.log_start_offset {
            return None;
        }
        self.leader_epochs.epoch_of(self.log_end_offset - 1)
    }

    /// The leader epochs and where each began.
    pub fn leader_epochs(&self) -> &[(i32, i64)] {
        self.leader_epochs.entries()
    }

    pub fn leader_epoch_of(&self, offset: Offset) -> Option<i32> {
        self.leader_epochs.epoch_of(offset.0)
    }

    /// For OffsetForLeaderEpoch: the largest epoch that is not above `epoch`, and where it ended.
    pub fn end_of_leader_epoch(&self, epoch: i32) -> Option<(i32, Offset)> {
        self.leader_epochs.end_of(epoch, self.log_end_offset).map(|(e, o)| (e, Offset(o)))
    }

    /// Like `end_of_leader_epoch`, for a follower. If this log was copied with a gap at its start, it lists its first epoch
    /// too late. The gap belongs to that epoch, because compaction keeps the last batch of each earlier one.
    pub fn certain_end_of_leader_epoch(&self, epoch: i32) -> Option<(i32, Offset)> {
        let (found, end) = self.end_of_leader_epoch(epoch)?;
        let follows_unknown_gap = self.log_start_offset > 0
            && self.leader_epochs.epoch_of(end.0 - 1).is_none()
            && end.0 <= self.landmarks.gaps_end();
        Some((found, if follows_unknown_gap { end.min(self.local_log_start_offset()) } else { end }))
    }

    /// Starts a leader epoch at the log end. The next flush writes it to disk; see `leader_epochs`.
    ///
    /// # Errors
    /// When the log is already offline.
    pub fn begin_leader_epoch(&mut self, _fs: &Fs, epoch: i32) -> io::Result<()> {
        let end = self.log_end_offset;
        self.guarded(|log| {
            log.leader_epochs.assign(epoch, end);
            Ok(())
        })
    }

    /// Closes the files of an idle log and drops its cached batch positions. Both are restored on demand.
    pub fn rest(&mut self) {
        self.tail = VecDeque::new();
        for segment in &mut self.segments {
            segment.release();
        }
    }

    fn active(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log has a segment")
    }

    /// The index of the segment whose range contains `offset`.
    fn segment_of(&self, offset: i64) -> usize {
        self.segments.partition_point(|s| s.base_offset <= offset).saturating_sub(1)
    }

    /// The offset at which the next segment begins, or the log end.
    fn end_of_segment(&self, at: usize) -> i64 {
        self.segments.get(at + 1).map_or(self.log_end_offset, |next| next.base_offset)
    }

    fn check_failed(&self) -> io::Result<()> {
        match &self.failed {
            Some(reason) => Err(io::Error::other(format!("{} is offline: {reason}", self.dir.display()))),
            None => Ok(()),
        }
    }

    /// Runs a disk write and takes the log offline if it fails. Callers may retry after a transient error, so an
    /// operation that cannot be retried must make its errors permanent with `lasting`.
    fn guarded<T>(&mut self, act: impl FnOnce(&mut Log) -> io::Result<T>) -> io::Result<T> {
        self.check_failed()?;
        act(self).inspect_err(|error| {
            if !host::is_transient(error) {
                self.failed = Some(error.to_string());
            }
        })
    }

    /// Begins a new segment at the end of the log. Does nothing if the active one is empty.
    ///
    /// # Errors
    /// When writing fails. The log is then offline.
    pub fn roll(&mut self, fs: &Fs) -> io::Result<()> {
        self.guarded(|log| log.roll_at_end(fs))
    }

    fn roll_at_end(&mut self, fs: &Fs) -> io::Result<()> {
        let end = self.log_end_offset;
        if self.active().size_bytes == 0 && self.active().base_offset == end {
            return Ok(());
        }
        // Snapshot the producer state, so that opening the log need not read earlier segments.
        self.write_snapshot(fs, false)?;
        self.active().retire(fs)?;
        if self.recovery_point < end {
            self.unflushed.mark(fs, &self.dir, end)?;
        }
        let segment = Segment::create(fs, &self.dir, end)?;
        self.names_changed += 1;
        self.segments.push(segment);
        self.tail.clear();
        Ok(())
    }

    /// Writes the state of the producers at the log end.
    fn write_snapshot(&mut self, fs: &Fs, sync: bool) -> io::Result<()> {
        producer_snapshot::write(fs, &self.dir, self.log_end_offset, &self.producers, sync)?;
        self.bytes_since_snapshot = 0;
        self.names_changed += 1;
        Ok(())
    }

    /// Flushes all state, so that the log can be opened without recovery. Later appends fail.
    ///
    /// # Errors
    /// When writing fails, or the log is already offline.
    pub fn close(&mut self, fs: &Fs) -> io::Result<()> {
        self.guarded(|log| {
            // The next start trusts the list of the files that exist now.
            log.replace_removed_segments(fs)?;
            log.append_times.write(fs, &log.dir);
            log.active().finish_time_index(fs)?;
            log.write_snapshot(fs, true)?;
            log.drop_snapshots(fs)?;
            log.active().mark_dirty();
            log.active().trim(fs)?;
            for segment in &mut log.segments {
                segment.sync(fs)?;
                segment.release();
            }
            Ok(())
        })?;
        self.flush(fs)?;
        self.unflushed.forget_below(fs, &self.dir, self.recovery_point)?;
        if self.unsynced.take().is_some() {
            // A clean shutdown writes the checkpoints next. A start that finds stale ones writes a new marker.
            truncate::remove_mark(fs, &self.dir)?;
        }
        self.failed = Some("it was closed".to_owned());
        Ok(())
    }

    fn remove_snapshots_after(&self, fs: &Fs, offset: i64) -> io::Result<()> {
        let mut later = producer_snapshot::list(&fs.list(&self.dir)?).into_iter().filter(|at| *at > offset);
        later.try_for_each(|at| fs.remove_file(&producer_snapshot::path(&self.dir, at)))
    }

    /// Removes all producer snapshots except the newest and those at the base offset of a segment.
    fn drop_snapshots(&mut self, fs: &Fs) -> io::Result<()> {
        let mut offsets = producer_snapshot::list(&fs.list(&self.dir)?);
        offsets.pop();
        for offset in offsets {
            if self.segments[self.segment_of(offset)].base_offset != offset {
                fs.remove_file(&producer_snapshot::path(&self.dir, offset))?;
                self.names_changed += 1;
            }
        }
        Ok(())
    }

    /// Advances the log start offset and deletes the segments that are entirely below it.
    ///
    /// # Errors
    /// When deleting fails. The log is then offline.
    ///
    /// # Panics
    /// When `start` is beyond the log end, or the authority does not apply to the start of a log.
    pub fn advance_log_start(&mut self, fs: &Fs, start: Offset, authority: Authority) -> io::Result<()> {
        assert!(authority.covers_start(), "{authority:?} cannot delete the oldest records");
        if start.0 <= self.log_start_offset {
            return Ok(());
        }
        assert!(start.0 <= self.log_end_offset, "the log start is within the log");
        let fate = self.fate_below(fs, start.0, authority);
        self.note_deleted_gaps(fs, start.0);
        self.guarded(|log| {
            log.landmarks.set(fs, &log.dir, Landmark::LogStart, start.0)?;
            if start.0 >= log.local_log_start_offset {
                log.set_tiered(fs, false)?;
            }
            log.log_start_offset = start.0;
            log.local_log_start_offset = log.local_log_start_offset.max(start.0);
            log.high_watermark = log.high_watermark.max(start.0);
            log.leader_epochs.truncate_from_start(start.0);
            log.append_times.advance_start(start);
            log.producers.advance_high_watermark(start.0);
            log.remove_segments_below(fs, start.0, &fate)
        })
    }

    /// The leader epochs from where the log has all batches. A copy or a recovery of a compacted log lacks the epochs
    /// whose batches were removed, so earlier entries can contradict those of an equal log.
    pub fn complete_leader_epochs(&self) -> Vec<(i32, i64)> {
        let from = self.landmarks.gaps_end().max(self.cleaned_to).min(self.log_end_offset - 1);
        let all = self.leader_epochs.entries();
        let in_force = all.partition_point(|(_, start)| *start <= from).saturating_sub(1);
        all[in_force..].iter().map(|(epoch, start)| (*epoch, from.max(*start))).collect()
    }

    /// Deletes the active segment too if all records are below the log start.
    ///
    /// # Errors
    /// When writing fails.
    pub fn free_if_deleted(&mut self, fs: &Fs) -> io::Result<()> {
        if self.log_start_offset < self.log_end_offset {
            return Ok(());
        }
        self.roll(fs)?;
        self.guarded(|log| log.delete_segments_below(fs, log.log_start_offset, Authority::LogStart))
    }

    fn delete_segments_below(&mut self, fs: &Fs, start: i64, authority: Authority) -> io::Result<()> {
        self.remove_segments_below(fs, start, &Fate::Deleted(authority))
    }

    fn remove_segments_below(&mut self, fs: &Fs, start: i64, fate: &Fate) -> io::Result<()> {
        let keep_from = self.segment_of(start);
        if keep_from == 0 {
            return Ok(());
        }
        let base_offset = self.segments[keep_from].base_offset;
        let landmark = match fate {
            Fate::Deleted(Authority::Bucket) => Landmark::LocalStart,
            _ => Landmark::LogStart,
        };
        self.landmarks.raise(fs, &self.dir, landmark, base_offset)?;
        // Only this snapshot has the producer state of the deleted segments. Older snapshots become unusable.
        if let Some(snapshot) = producer_snapshot::file(fs, &self.dir, base_offset)? {
            snapshot.sync()?;
        }
        fs.sync_dir(&self.dir)?;
        let names = fs.list(&self.dir)?;
        for offset in producer_snapshot::list(&names).into_iter().filter(|o| *o < base_offset) {
            fs.remove_file(&producer_snapshot::path(&self.dir, offset))?;
        }
        repair::remove_saved_below(fs, &self.dir, &names, base_offset)?;
        self.landmarks.make_if_missing(
            fs,
            &self.dir,
            (landmark, base_offset),
            &self.segments[0].time_index.path(),
        );
        let removed = self.segments.drain(..keep_from).collect();
        match fate {
            Fate::Deleted(why) => self.deleted.extend(segments::mark_deleted(fs, &self.dir, removed, *why)?),
            Fate::SetAside(_) => segments::remove(fs, &self.dir, removed, fate)?,
        }
        self.store_txn_index_count(fs);
        self.names_changed += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
