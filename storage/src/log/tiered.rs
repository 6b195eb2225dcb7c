//! The local side of tiered storage: which segments may be copied or deleted, and logs that begin in the bucket.
//!
//!     log start              local log start                    log end
//!     |--- only in the bucket ---|[ copied ][ copied ][ closed ][ active ]
//!
//! Without the file `tiered`, a log starts at its first segment at the earliest. With it, the checkpointed log start
//! counts. That may be too low after a crash, which the manifest corrects, but it is never too high.
//!
//! **Invariant:** the file `tiered` and the leader epochs are durable before a record exists only in the bucket.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::{FileRegion, Fs, OpenMode, lasting};
use protocol::batch::{BatchHeader, NO_TIMESTAMP, batches};
use protocol::ids::Offset;

use super::{Log, Retention};
use crate::append_times::AppendMark;
use crate::deletion::Authority;
use crate::deletion::segments::{self, Fate};
use crate::producer_state::ProducerState;
use crate::segment::{Existing, Segment, file_name};
use crate::txn_index::AbortedTransaction;
use crate::{partition_metadata, producer_snapshot};

pub(super) const MARK: &str = "tiered";
/// Holds the end offset of a log that is known to have had no records. A lost disk also leaves an empty log.
const KNOWN_EMPTY: &str = "tiered-empty";
/// The directory in which a segment from the bucket is prepared.
const DOWNLOAD_DIR: &str = "tiered-download";

/// A closed segment, or its end, with all that a reader of its copy needs.
#[derive(Clone, Debug)]
pub struct ClosedSegment {
    pub offsets: Range<Offset>,
    pub region: FileRegion,
    /// The time from which retention counts.
    pub youngest_ms: i64,
    /// When the first and the last batch were appended.
    pub appended_ms: (i64, i64),
    /// All aborted transactions that overlap it.
    pub aborted: Vec<AbortedTransaction>,
    /// The producer state at its end.
    pub producer_snapshot: Bytes,
    pub leader_epochs: Vec<(i32, i64)>,
    /// The checksum of its last batch, if all replicas have the same one.
    pub last_crc: Option<u32>,
    /// When its batches were appended. The first mark is at its start.
    pub append_marks: Vec<AppendMark>,
    /// Below this offset, compaction may have removed records that other replicas have.
    pub compacted_to: i64,
}

/// The end of a log at one moment. A copy can end there although no segment does.
#[derive(Clone, Debug)]
pub struct LogEnd {
    pub offset: Offset,
    pub producer_snapshot: Bytes,
    pub last_crc: Option<u32>,
}

/// A segment from the bucket that will precede the first local one. The log is not locked while it is written.
#[derive(Debug)]
pub struct EarlierSegment {
    segment: Segment,
    dir: Arc<Path>,
    /// The base offset of the first local segment.
    end: i64,
}

impl EarlierSegment {
    /// Appends the batches of `bytes` that the log lacks.
    ///
    /// # Errors
    /// When a batch is invalid, or writing fails.
    pub fn write(&mut self, fs: &Fs, bytes: &Bytes, index_interval_bytes: u64) -> io::Result<()> {
        let headers: Result<Vec<BatchHeader>, _> =
            batches(bytes.clone()).map(|b| b.map(|b| b.header)).collect();
        let mut headers = headers.map_err(io::Error::other)?;
        headers.retain(|header| header.base_offset.0 < self.end);
        let length: usize = headers.iter().map(BatchHeader::size_bytes).sum();
        self.segment.write(fs, &[&bytes[..length]])?;
        headers.iter().try_for_each(|header| self.segment.note(fs, header, index_interval_bytes))
    }

    /// Completes the indexes and makes the files durable. `aborted` is sorted by the offsets of the markers.
    ///
    /// # Errors
    /// When writing or syncing fails.
    pub fn finish(&mut self, fs: &Fs, aborted: &[AbortedTransaction]) -> io::Result<()> {
        let offsets = self.segment.base_offset..self.end;
        for transaction in aborted.iter().filter(|transaction| offsets.contains(&transaction.last_offset)) {
            // The last stable offset is not known. A low one only makes searches longer.
            self.segment
                .txn_index
                .append(fs, AbortedTransaction { last_stable_offset: 0, ..*transaction })?;
        }
        self.segment.retire(fs)?;
        self.segment.sync(fs)?;
        self.segment.release();
        Ok(())
    }
}

/// The part of a log that is in the bucket. A local log can continue after it.
#[derive(Clone, Debug)]
pub struct RemotePart {
    pub offsets: Range<Offset>,
    pub leader_epochs: Vec<(i32, i64)>,
    /// The producer state at its end.
    pub producers: ProducerState,
}

/// The local data after an offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remainder {
    pub bytes: u64,
    pub closed_bytes: u64,
    pub closed_segments: usize,
}

impl ProducerState {
    /// The content of a snapshot file.
    ///
    /// # Errors
    /// When the state is too large.
    pub fn to_snapshot(&self) -> io::Result<Vec<u8>> {
        producer_snapshot::encode(self)
    }
}

fn mark(dir: &Path) -> PathBuf {
    dir.join(MARK)
}

impl Log {
    /// Whether some records are only in the bucket.
    pub fn has_remote_records(&self) -> bool {
        self.local_log_start_offset > self.log_start_offset
    }

    /// The end of the leading segments that exceed `limits`. It is the log end if the active segment does too.
    ///
    /// Unlike retention, this is not delayed by records that are dated in the future.
    ///
    /// # Errors
    /// When reading fails.
    pub fn end_of_old_segments(&mut self, fs: &Fs, limits: Retention, now_ms: i64) -> io::Result<Offset> {
        let mut later_bytes = self.size_bytes();
        let mut end = self.local_log_start_offset;
        for at in 0..self.segments.len() {
            later_bytes -= self.segments[at].size_bytes;
            let is_closed = at + 1 < self.segments.len();
            let mut is_old = is_closed && limits.size_bytes_max.is_some_and(|max| later_bytes >= max);
            if let (false, Some(age_ms_max), true) = (is_old, limits.age_ms_max, self.may_go(at)) {
                let youngest_ms = match self.youngest_ms(fs, at)? {
                    future_ms if future_ms > now_ms => self.segments[at].modified_ms(fs)?,
                    youngest_ms => youngest_ms,
                };
                is_old = now_ms.saturating_sub(youngest_ms) > age_ms_max;
            }
            if !is_old {
                break;
            }
            end = end.max(self.end_of_segment(at));
        }
        Ok(Offset(end))
    }

    /// The closed segment that holds `from`, from that offset on, if it ends at or below `upper`. Its transactions
    /// are complete if `upper` is at most the last stable offset.
    ///
    /// # Errors
    /// When reading fails.
    pub fn closed_segment(
        &mut self,
        fs: &Fs,
        from: Offset,
        upper: Offset,
    ) -> io::Result<Option<ClosedSegment>> {
        let at = self.segment_of(from.0);
        let end = Offset(self.end_of_segment(at));
        if at + 1 == self.segments.len() || end > upper || from.0 < self.local_log_start_offset {
            return Ok(None);
        }
        let producer_snapshot = producer_snapshot::encode(&self.producers_before(fs, at + 1)?)?.into();
        Ok(Some(ClosedSegment { producer_snapshot, ..self.part_of(fs, at, from..end)? }))
    }

    /// The records from `from` to the last stable offset, in one part for each segment that has some. The parts have no
    /// producer snapshots. They keep their files open, so a later compaction does not change them.
    ///
    /// # Errors
    /// When reading fails.
    pub fn stable_parts(&mut self, fs: &Fs, from: Offset) -> io::Result<Vec<ClosedSegment>> {
        let mut from = from.max(self.local_log_start_offset());
        let upper = self.last_stable_offset();
        let mut parts = Vec::new();
        for at in self.segment_of(from.0)..self.segments.len() {
            let end = upper.min(Offset(self.end_of_segment(at)));
            if from < end {
                let part = self.part_of(fs, at, from..end)?;
                if part.region.length > 0 {
                    from = end;
                    parts.push(part);
                }
            }
        }
        Ok(parts)
    }

    /// The batches with these offsets, without a producer snapshot. None unless they are stable and in one segment.
    ///
    /// # Errors
    /// When reading fails.
    pub fn stable_part(&mut self, fs: &Fs, offsets: Range<Offset>) -> io::Result<Option<ClosedSegment>> {
        let at = self.segment_of(offsets.start.0);
        let upper = self.last_stable_offset().min(Offset(self.end_of_segment(at)));
        if offsets.is_empty() || offsets.end > upper || offsets.start.0 < self.local_log_start_offset {
            return Ok(None);
        }
        self.part_of(fs, at, offsets).map(Some)
    }

    /// The number of marks that the append times from an offset on need.
    pub fn append_mark_count(&self, from: Offset) -> usize {
        self.append_times.earliest(from..self.log_end_offset()).len()
    }

    /// The batches of one segment that are in `offsets`, without a producer snapshot.
    fn part_of(&mut self, fs: &Fs, at: usize, offsets: Range<Offset>) -> io::Result<ClosedSegment> {
        let (Range { start: from, end }, segment_end) = (offsets, self.end_of_segment(at));
        let segment = &mut self.segments[at];
        let end_position =
            if end.0 >= segment_end { segment.size_bytes } else { segment.position_of(fs, end.0)? };
        let first = segment.locate(fs, from.0.max(segment.base_offset))?;
        let position = first.map_or(segment.size_bytes, |first| first.position);
        let last_timestamp = segment.max_timestamp(fs)?.map_or(NO_TIMESTAMP, |(timestamp, _)| timestamp);
        let first_timestamp = first.map_or(last_timestamp, |first| first.header.max_timestamp);
        let length = end_position.saturating_sub(position);
        let region = FileRegion { file: segment.log_file(fs)?.clone(), position, length };
        Ok(ClosedSegment {
            offsets: from..end,
            region,
            youngest_ms: self.youngest_ms(fs, at)?,
            appended_ms: (
                self.append_time(from).of(first_timestamp),
                self.append_time(Offset(end.0 - 1)).of(last_timestamp),
            ),
            aborted: self.aborted_transactions(fs, from, end)?,
            producer_snapshot: Bytes::new(),
            leader_epochs: self.leader_epochs().to_vec(),
            last_crc: self.batch_crc(fs, Offset(end.0 - 1))?,
            append_marks: self.append_times.earliest(from..end),
            compacted_to: self.cleaned_to,
        })
    }

    /// Like `closed_segment`, but the result ends at `offsets.end` at the latest.
    ///
    /// # Errors
    /// When reading fails.
    pub fn closed_part(&mut self, fs: &Fs, offsets: Range<Offset>) -> io::Result<Option<ClosedSegment>> {
        let upper = self.last_stable_offset();
        let Some(mut part) = self.closed_segment(fs, offsets.start, upper)? else { return Ok(None) };
        if part.offsets.end > offsets.end {
            let at = self.segment_of(offsets.start.0);
            if let Some(next) = self.segments[at].locate(fs, offsets.end.0)? {
                part.region.length = next.position.saturating_sub(part.region.position);
            }
            // The snapshot describes a later offset.
            (part.offsets.end, part.producer_snapshot) = (offsets.end, Bytes::new());
            part.last_crc = self.batch_crc(fs, Offset(offsets.end.0 - 1))?;
        }
        Ok(Some(part))
    }

    /// The header of the first local batch that ends at or after `offset`, within the segment of that offset.
    fn header_at(&mut self, fs: &Fs, offset: Offset) -> io::Result<Option<BatchHeader>> {
        if !(self.local_log_start_offset..self.log_end_offset).contains(&offset.0) {
            return Ok(None);
        }
        let at = self.segment_of(offset.0);
        match self.segments[at].locate(fs, offset.0) {
            // Damage must stop only the copy of its own segment.
            Err(error) if crate::Damage::of(&error).is_some() => Ok(None),
            located => Ok(located?.map(|located| located.header)),
        }
    }

    /// The checksum of the local batch with this offset. None if there is none, or if compaction has changed it.
    ///
    /// # Errors
    /// When reading fails.
    pub fn batch_crc(&mut self, fs: &Fs, offset: Offset) -> io::Result<Option<u32>> {
        let is_whole = |header: &BatchHeader| {
            header.base_offset <= offset && header.record_count > header.last_offset_delta
        };
        Ok(self.header_at(fs, offset)?.filter(is_whole).map(|header| header.crc))
    }

    /// When the first local batch from `from` on was appended. None if there is none.
    ///
    /// # Errors
    /// When reading fails.
    pub fn first_appended_ms(&mut self, fs: &Fs, from: Offset) -> io::Result<Option<i64>> {
        let from = from.max(self.local_log_start_offset());
        if from.0 >= self.log_end_offset {
            return Ok(None);
        }
        let at = self.segment_of(from.0);
        Ok(Some(match self.header_at(fs, from)? {
            Some(header) => self.append_time(from).of(header.max_timestamp),
            None => self.segments[at].modified_ms(fs)?,
        }))
    }

    /// Like `first_appended_ms`, but 0 instead of an estimate that may be too late.
    ///
    /// # Errors
    /// When reading fails.
    pub fn earliest_appended_ms(&mut self, fs: &Fs, from: Offset) -> io::Result<Option<i64>> {
        let from = from.max(self.local_log_start_offset());
        if from.0 >= self.log_end_offset {
            return Ok(None);
        }
        let time = self.append_times.earliest(from..from)[0].time;
        Ok(Some(self.header_at(fs, from)?.map_or(0, |header| time.of(header.max_timestamp))))
    }

    /// Keeps the append times from an offset on exact. None ends that.
    pub fn keep_append_times_from(&mut self, offset: Option<Offset>) {
        self.append_times.keep_from(offset);
    }

    /// The base offset of the local segment that holds `offset`, or of the nearest one.
    pub fn segment_start(&self, offset: Offset) -> Offset {
        Offset(self.segments[self.segment_of(offset.0)].base_offset)
    }

    /// The end of the local segment that holds `offset`, or of the nearest one.
    pub fn segment_end(&self, offset: Offset) -> Offset {
        Offset(self.end_of_segment(self.segment_of(offset.0)))
    }

    /// The end of the first segments that have `bytes` together, or of the first `count_max`.
    pub fn end_of_first_segments(&self, bytes: u64, count_max: usize) -> Offset {
        let mut sum = 0;
        let before =
            self.segments.iter().take(count_max.min(self.segments.len()) - 1).take_while(|segment| {
                sum += segment.size_bytes;
                sum < bytes
            });
        Offset(self.end_of_segment(before.count()))
    }

    /// Skips the segments from `from` on after which the snapshots show all these producers still in the transactions
    /// that they had at `from`.
    ///
    /// # Errors
    /// When reading fails.
    pub fn skip_open_transactions(&self, fs: &Fs, from: i64, producers: &[i64]) -> io::Result<i64> {
        let mut skipped_to = from;
        for base_offset in self.segments[self.segment_of(from) + 1..].iter().map(|next| next.base_offset) {
            if !fs.exists(&producer_snapshot::path(&self.dir, base_offset)) {
                break;
            }
            let state = producer_snapshot::read(fs, &self.dir, base_offset)?.unwrap_or_default();
            let first_offset = |id: &i64| state.producers().get(id)?.transaction_first_offset;
            if !producers.iter().all(|id| first_offset(id).is_some_and(|first| first < from)) {
                break;
            }
            skipped_to = base_offset;
        }
        Ok(skipped_to)
    }

    /// Records that this log is rightly empty, or removes that record. Its loss does no harm, so it is not synced.
    ///
    /// # Errors
    /// When writing fails.
    pub fn set_known_empty(&self, fs: &Fs, is_empty: bool) -> io::Result<()> {
        let path = self.dir.join(KNOWN_EMPTY);
        match is_empty {
            true if self.is_known_empty(fs) => Ok(()),
            true => {
                let file = fs.open(&path, OpenMode::Create)?;
                file.set_len(0)?;
                file.write_all_at(format!("{}\n", self.log_end_offset).as_bytes(), 0)
            }
            false if fs.exists(&path) => fs.remove_file(&path),
            false => Ok(()),
        }
    }

    /// Whether `set_known_empty` was called at the current log end.
    pub fn is_known_empty(&self, fs: &Fs) -> bool {
        let expected = format!("{}\n", self.log_end_offset);
        let path = self.dir.join(KNOWN_EMPTY);
        fs.exists(&path) && fs.read_to_end(&path).is_ok_and(|found| found == expected.as_bytes())
    }

    /// Begins a segment from `base_offset` to the first local one.
    ///
    /// # Errors
    /// When creating its files fails.
    pub fn begin_earlier_segment(&self, fs: &Fs, base_offset: Offset) -> io::Result<EarlierSegment> {
        let dir: Arc<Path> = Arc::from(self.dir.join(DOWNLOAD_DIR));
        if fs.is_dir(&dir) {
            fs.remove_dir_all(&dir)?;
        }
        fs.create_dir_all(&dir)?;
        let segment = Segment::create(fs, &dir, base_offset.0)?;
        Ok(EarlierSegment { segment, dir, end: self.segments[0].base_offset })
    }

    /// Makes a finished segment the first one, unless the log no longer needs it.
    ///
    /// # Errors
    /// When renaming or syncing fails. The log is then offline.
    pub fn prepend(&mut self, fs: &Fs, earlier: EarlierSegment) -> io::Result<()> {
        let EarlierSegment { segment, dir, end } = earlier;
        if self.has_remote_records() && self.segments[0].base_offset == end && segment.base_offset < end {
            self.guarded(|log| log.move_in(fs, &dir, &segment).map_err(lasting))?;
        }
        fs.remove_dir_all(&dir)
    }

    /// The records are moved last. Opening a log removes indexes without records.
    fn move_in(&mut self, fs: &Fs, from: &Path, prepared: &Segment) -> io::Result<()> {
        let base_offset = prepared.base_offset;
        let names = fs.list(from)?;
        let records = file_name(base_offset, "log");
        for name in names.iter().filter(|name| **name != records) {
            fs.rename(&from.join(name), &self.dir.join(name))?;
        }
        fs.sync_dir(&self.dir)?;
        fs.rename(&from.join(&records), &self.dir.join(&records))?;
        fs.sync_dir(&self.dir)?;
        let mut segment =
            Segment::new(&self.dir, base_offset, Existing::of(base_offset, |name| names.contains(name)));
        (segment.size_bytes, segment.end_offset) = (prepared.size_bytes, self.segments[0].base_offset);
        segment.mark_durable(prepared.size_bytes);
        segment.txn_index.load(fs)?;
        self.segments.insert(0, segment);
        self.local_log_start_offset = base_offset.max(self.log_start_offset);
        self.set_tiered(fs, self.has_remote_records())
    }

    /// The producer state at the base offset of a segment. Replays earlier segments if its snapshot is lost.
    pub(super) fn producers_before(&mut self, fs: &Fs, at: usize) -> io::Result<ProducerState> {
        let mut state = ProducerState::default();
        let mut from = 0;
        for earlier in (0..=at).rev() {
            let base_offset = self.segments[earlier].base_offset;
            if fs.exists(&producer_snapshot::path(&self.dir, base_offset))
                && let Some(found) = producer_snapshot::read(fs, &self.dir, base_offset)?
            {
                (state, from) = (found, earlier);
                break;
            }
        }
        for segment in &mut self.segments[from..at] {
            super::open::replay_segment(fs, segment, 0, &mut state)?;
        }
        Ok(state)
    }

    /// Measures the local data from `from` on.
    ///
    /// # Errors
    /// When reading fails.
    pub fn remainder(&mut self, fs: &Fs, from: Offset) -> io::Result<Remainder> {
        let at = self.segment_of(from.0);
        let first = &mut self.segments[at];
        let skipped = if from.0 > first.base_offset { first.position_of(fs, from.0)? } else { 0 };
        let bytes = self.segments[at..].iter().map(|segment| segment.size_bytes).sum::<u64>() - skipped;
        let closed_bytes = bytes.saturating_sub(self.active().size_bytes);
        Ok(Remainder { bytes, closed_bytes, closed_segments: self.segments.len() - 1 - at })
    }

    /// Deletes the committed segments that end at or below `end`, because the bucket has them. Returns their number.
    ///
    /// # Errors
    /// When deleting fails. The log is then offline.
    pub fn delete_copied_segments(&mut self, fs: &Fs, end: Offset) -> io::Result<usize> {
        let count = self.segment_of(end.0.min(self.high_watermark));
        if count == 0 {
            return Ok(0);
        }
        let start = self.segments[count].base_offset;
        // A recovery removes the snapshots that were not flushed. Without this one, open transactions would be forgotten.
        let producers = self.producers_before(fs, count)?;
        if !fs.exists(&producer_snapshot::path(&self.dir, start)) {
            producer_snapshot::write(fs, &self.dir, start, &producers, false)?;
        }
        self.guarded(|log| {
            log.leader_epochs.write(fs)?;
            log.set_tiered(fs, true)?;
            log.note_deleted_gaps(fs, start);
            let deleted = log.delete_segments_below(fs, start, Authority::Bucket).map_err(lasting);
            // After a failure the log has dropped the segments too, and a read must not skip their records.
            log.local_log_start_offset = start;
            deleted.map(|()| count)
        })
    }

    /// Durably creates or removes the file `tiered`.
    pub(super) fn set_tiered(&mut self, fs: &Fs, is_tiered: bool) -> io::Result<()> {
        if is_tiered != self.is_tiered {
            // Without its topic id, a later topic of the same name would take the remote records for its own.
            partition_metadata::sync(fs, &self.dir).map_err(lasting)?;
            if is_tiered {
                drop(fs.open(&mark(&self.dir), OpenMode::Create)?);
            } else {
                fs.remove_file(&mark(&self.dir))?;
            }
            fs.sync_dir(&self.dir).map_err(lasting)?;
            self.is_tiered = is_tiered;
        }
        Ok(())
    }

    /// Describes the records that are only in the bucket, for a copy of this log.
    ///
    /// # Errors
    /// When reading fails.
    pub fn remote_part(&mut self, fs: &Fs) -> io::Result<RemotePart> {
        Ok(RemotePart {
            offsets: self.log_start_offset()..self.local_log_start_offset(),
            leader_epochs: self.leader_epochs().to_vec(),
            producers: self.producers_before(fs, 0)?,
        })
    }

    /// Removes all local data. The log then consists of `part`, and continues at its end.
    ///
    /// # Errors
    /// When writing or syncing fails. The log is then offline.
    pub fn continue_after(&mut self, fs: &Fs, part: RemotePart) -> io::Result<()> {
        self.truncate_fully_and_start_at(fs, part.offsets.start, Authority::Bucket)?;
        if part.offsets.is_empty() {
            return Ok(());
        }
        self.guarded(|log| log.replace_empty_segment(fs, part).map_err(lasting))
    }

    /// The new segment is created last. Until then, a crash leaves an empty log at the log start.
    fn replace_empty_segment(&mut self, fs: &Fs, part: RemotePart) -> io::Result<()> {
        let end = part.offsets.end.0;
        for (epoch, start) in part.leader_epochs.into_iter().filter(|(_, start)| *start < end) {
            self.leader_epochs.assign(epoch, start.max(self.log_start_offset));
        }
        self.leader_epochs.write(fs)?;
        producer_snapshot::write(fs, &self.dir, end, &part.producers, true)?;
        self.set_tiered(fs, true)?;
        let empty =
            std::mem::replace(&mut self.segments, vec![Segment::new(&self.dir, end, Default::default())]);
        segments::remove(fs, &self.dir, empty, &Fate::Deleted(Authority::Empty))?;
        fs.sync_dir(&self.dir)?;
        self.segments[0] = Segment::create(fs, &self.dir, end)?;
        fs.sync_dir(&self.dir)?;
        (self.local_log_start_offset, self.log_end_offset, self.recovery_point) = (end, end, end);
        self.producers = part.producers;
        self.set_high_watermark(Offset(end));
        Ok(())
    }

    /// Completes the leader epochs of remote records, which cannot be rebuilt locally if their file is lost.
    pub fn adopt_earlier_epochs(&mut self, remote: &[(i32, i64)], remote_end: Offset) {
        let first = self.leader_epochs().first().map_or(self.log_end_offset, |(_, start)| *start);
        if self.has_remote_records() && first > self.log_start_offset && first <= remote_end.0 {
            self.leader_epochs.prepend(remote, first);
            self.leader_epochs.truncate_from_start(self.log_start_offset);
        }
    }
}
