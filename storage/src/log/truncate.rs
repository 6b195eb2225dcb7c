//! Truncates a log when a follower has diverged or a replica restarts at a new offset.
//!
//! A truncation is durable when the call returns. Otherwise a power failure could bring removed records back among
//! their replacements. If the process dies during a truncation, a marker file remains, and opening the log completes
//! the truncation before any append.
//!
//!     checkpoint of the log dir     durable up to 200
//!     truncate to 190, then append  the new records are not durable, but the old checkpoint says they are
//!     marker file                   190 200, until everything below 200 is durable again

use std::io;
use std::path::{Path, PathBuf};

use host::{Fs, OpenMode, lasting};
use protocol::ids::Offset;

use super::{Landmark, Log, RemotePart};
use crate::deletion::Authority;
use crate::deletion::segments::{self, Fate};
use crate::producer_state::ProducerState;
use crate::segment::{Found, Segment};

/// The marker file of a truncation that is in progress or may be newer than the checkpoint.
fn mark(dir: &Path) -> PathBuf {
    dir.join("cut-in-progress")
}

/// Whether the marker of an interrupted truncation exists, and does not say which offsets were removed.
pub(super) fn is_interrupted(fs: &Fs, dir: &Path) -> io::Result<bool> {
    Ok(fs.exists(&mark(dir)) && fs.read_to_end(&mark(dir))?.is_empty())
}

pub(super) fn remove_mark(fs: &Fs, dir: &Path) -> io::Result<()> {
    fs.remove_file(&mark(dir))
}

/// An offset range that a stale checkpoint may wrongly report as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UnsyncedRange {
    pub(super) from: i64,
    /// The highest recovery point that a checkpoint can contain.
    to: i64,
}

impl UnsyncedRange {
    /// Returns None if there is no marker or the truncation removed no durable data. If the marker is damaged, returns
    /// the whole range below the recovery point.
    pub(super) fn read(fs: &Fs, dir: &Path, recovery_point: i64) -> io::Result<Option<UnsyncedRange>> {
        if !fs.exists(&mark(dir)) {
            return Ok(None);
        }
        let text = String::from_utf8_lossy(&fs.read_to_end(&mark(dir))?).into_owned();
        if text.is_empty() {
            return Ok(None);
        }
        let range = text.strip_suffix('\n').and_then(|line| line.split_once(' '));
        let range = range
            .and_then(|(from, to)| Some(UnsyncedRange { from: from.parse().ok()?, to: to.parse().ok()? }));
        Ok(Some(range.unwrap_or(UnsyncedRange { from: 0, to: recovery_point })))
    }
}

/// Makes an interrupted truncation durable. The files already reflect its completed steps.
pub(super) fn finish_cut(
    fs: &Fs,
    dir: &Path,
    active: &mut Segment,
    unsynced: Option<UnsyncedRange>,
) -> io::Result<()> {
    if !fs.exists(&mark(dir)) {
        return Ok(());
    }
    active.sync(fs)?;
    fs.sync_dir(dir)?;
    if unsynced.is_some() { Ok(()) } else { remove_mark(fs, dir) }
}

impl Log {
    /// Removes everything at and beyond `end`. Does nothing if the log ends before it.
    ///
    ///     before   [0 ... 1199] [1200 ... 2376] [2377 ... 2910]
    ///     to 1500  [0 ... 1199] [1200 . 1499]
    ///
    /// A batch or damaged range that contains `end` is removed entirely, and so is a gap before it. The new log end may
    /// therefore be below `end`.
    ///
    /// # Errors
    /// When writing or syncing fails. The log is then offline.
    ///
    /// # Panics
    /// When the authority does not apply to the end of a log.
    pub fn truncate_to(&mut self, fs: &Fs, end: Offset, authority: Authority) -> io::Result<()> {
        assert!(authority.covers_end(), "{authority:?} cannot delete the newest records");
        if end.0 >= self.log_end_offset {
            self.forget_empty_epochs();
            return Ok(());
        }
        if end.0 < self.local_log_start_offset {
            // The bucket keeps the records before `end`. The producer state at that offset is unknown.
            let offsets = self.log_start_offset().min(end)..end;
            let leader_epochs = self.leader_epochs().to_vec();
            self.truncate_fully_and_start_at(fs, offsets.start, authority)?;
            return self
                .continue_after(fs, RemotePart { offsets, leader_epochs, producers: Default::default() });
        }
        self.guarded(|log| {
            log.replace_lost_files(fs)?;
            let fate = log.fate_from(fs, end.0, authority)?;
            let end = log.before_emptied_segments(fs, end.0)?;
            log.begin_cut(fs, end)?;
            log.cut(fs, end, &fate).map_err(lasting)
        })
    }

    /// Moves a cut before the segments that it would leave empty. Otherwise the log could end with offsets that compaction
    /// has removed, and no follower or consumer would reach that end.
    fn before_emptied_segments(&mut self, fs: &Fs, mut end: i64) -> io::Result<i64> {
        let count = self.segments.partition_point(|segment| segment.base_offset < end);
        for segment in self.segments[..count].iter_mut().skip(1).rev() {
            let kept_bytes = match segment.find(fs, end)? {
                Found::Batch(cut) => cut.position,
                Found::Damage(cut) => cut.positions.start,
                Found::End => segment.size_bytes,
            };
            if kept_bytes > 0 {
                break;
            }
            end = segment.base_offset;
        }
        Ok(end)
    }

    /// What happens to the records from an offset on.
    fn fate_from(&self, fs: &Fs, offset: i64, authority: Authority) -> io::Result<Fate> {
        if authority == Authority::UncommittedTail && offset < self.high_watermark {
            return Fate::set_aside(fs, &self.dir, offset..self.log_end_offset);
        }
        Ok(Fate::Deleted(authority))
    }

    fn cut(&mut self, fs: &Fs, end: i64, fate: &Fate) -> io::Result<()> {
        let keep = self.segments.partition_point(|segment| segment.base_offset < end).max(1);
        let mut removed = self.segments.split_off(keep);
        if !removed.is_empty() {
            removed.reverse();
            segments::remove(fs, &self.dir, removed, fate)?;
            // If a power failure restored the deleted segments after a truncated one, the log would have a gap.
            fs.sync_dir(&self.dir)?;
        }
        let active = self.active();
        let (position, kept_end) = match active.find(fs, end)? {
            Found::Batch(cut) => (cut.position, cut.header.base_offset.0),
            Found::Damage(cut) => (cut.positions.start, cut.offsets.start),
            Found::End => (active.size_bytes, active.end_offset),
        };
        // A power failure can leave a part of the first removed batch, which may begin before `end`. It is no damage.
        let mut new_end = active.base_offset;
        active.scan(fs, kept_end - 1, |batch| {
            let is_kept = batch.position < position;
            new_end = if is_kept { batch.header.next_offset().0 } else { new_end };
            is_kept
        })?;
        let damaged_end =
            active.damage.iter().rfind(|it| it.positions.end <= position).map_or(0, |it| it.offsets.end);
        self.mark_unsynced(
            fs,
            new_end.max(damaged_end),
            self.recovery_point.max(self.unsynced.map_or(0, |it| it.to)),
        )?;
        self.log_end_offset = self.active().truncate(fs, position, kept_end, fate)?;
        if self.log_end_offset < self.log_start_offset {
            // The removed batch contained the log start, so no readable record remains.
            return self.restart(fs, self.log_start_offset, &Fate::Deleted(Authority::LogStart));
        }
        self.after_truncation(fs)?;
        self.rebuild_producers(fs, i64::MAX)
    }

    /// Removes all data and restarts the log at `start`. A log start beyond the end is a purge.
    ///
    /// # Errors
    /// When writing or syncing fails. The log is then offline.
    pub fn truncate_fully_and_start_at(
        &mut self,
        fs: &Fs,
        start: Offset,
        authority: Authority,
    ) -> io::Result<()> {
        if authority == Authority::LogStart
            && start.0 >= self.log_end_offset
            && !self.purge_rule.grace.is_zero()
        {
            self.advance_log_start(fs, self.log_end_offset(), authority)?;
        }
        self.guarded(|log| {
            let fate = log.fate_from(fs, log.local_log_start_offset, authority)?;
            log.begin_cut(fs, start.0)?;
            log.restart(fs, start.0, &fate).map_err(lasting)
        })
    }

    /// Moves all records to a stray log, and restarts this one at its log start.
    ///
    /// # Errors
    /// When writing or syncing fails. The log is then offline.
    pub fn set_aside(&mut self, fs: &Fs) -> io::Result<()> {
        self.guarded(|log| {
            let fate = Fate::set_aside(fs, &log.dir, log.local_log_start_offset..log.log_end_offset)?;
            log.begin_cut(fs, log.log_start_offset)?;
            log.restart(fs, log.log_start_offset, &fate).map_err(lasting)
        })
    }

    /// Removes leader epochs that begin at the log end. A leader that wrote nothing leaves such an entry, and the next
    /// leader may send records of an older epoch for that offset.
    pub fn forget_empty_epochs(&mut self) {
        self.leader_epochs.truncate_from_end(self.log_end_offset);
    }

    fn begin_cut(&mut self, fs: &Fs, end: i64) -> io::Result<()> {
        if self.mark_unsynced(fs, end, self.recovery_point)? {
            return Ok(());
        }
        fs.open(&mark(&self.dir), OpenMode::Create)?;
        fs.sync_dir(&self.dir)
    }

    /// Records that a checkpoint may contain `to` although the log is durable only up to `from`. Returns false if no
    /// range is in doubt.
    pub(super) fn mark_unsynced(&mut self, fs: &Fs, from: i64, to: i64) -> io::Result<bool> {
        let new = Some(UnsyncedRange { from, to }).filter(|unsynced| unsynced.from < unsynced.to);
        let both = |a: UnsyncedRange, b: UnsyncedRange| UnsyncedRange {
            from: a.from.min(b.from),
            to: a.to.max(b.to),
        };
        let unsynced = match (self.unsynced, new) {
            (Some(known), Some(new)) => Some(both(known, new)),
            (known, new) => known.or(new),
        };
        if let Some(UnsyncedRange { from, to }) = unsynced.filter(|_| unsynced != self.unsynced) {
            fs.atomic_write(&mark(&self.dir), format!("{from} {to}\n").as_bytes())?;
            self.unsynced = unsynced;
        }
        Ok(unsynced.is_some())
    }

    /// Once the truncated range is rewritten and durable, every checkpoint is valid again.
    pub(super) fn clear_unsynced(&mut self, fs: &Fs) -> io::Result<()> {
        if self.unsynced.is_some_and(|unsynced| self.recovery_point >= unsynced.to) {
            remove_mark(fs, &self.dir)?;
            self.unsynced = None;
        }
        Ok(())
    }

    pub(super) fn restart(&mut self, fs: &Fs, start: i64, fate: &Fate) -> io::Result<()> {
        self.landmarks.set(fs, &self.dir, Landmark::LogStart, start)?;
        self.landmarks.set(fs, &self.dir, Landmark::LocalStart, 0)?;
        let mut removed = std::mem::take(&mut self.segments);
        removed.reverse();
        segments::remove(fs, &self.dir, removed, fate)?;
        self.landmarks.set(fs, &self.dir, Landmark::Compacted, 0)?;
        self.set_tiered(fs, false)?;
        self.segments.push(Segment::create(fs, &self.dir, start)?);
        self.leader_epochs.clear();
        self.producers = ProducerState::default();
        (self.log_start_offset, self.local_log_start_offset, self.log_end_offset) = (start, start, start);
        self.high_watermark = start;
        self.recovery_point = start;
        self.after_truncation(fs)
    }

    fn after_truncation(&mut self, fs: &Fs) -> io::Result<()> {
        self.cuts += 1;
        self.verifications.clear();
        self.tail.clear();
        self.recovery_point = self.recovery_point.min(self.log_end_offset);
        self.high_watermark = self.high_watermark.min(self.log_end_offset);
        self.cleaned_to = self.cleaned_to.min(self.log_end_offset);
        if let Some(unsynced) = self.unsynced {
            // A batch that contains the requested end is removed entirely.
            self.mark_unsynced(fs, self.log_end_offset, unsynced.to)?;
        }
        self.leader_epochs.truncate_from_end(self.log_end_offset);
        self.leader_epochs.write(fs)?;
        self.append_times.truncate(Offset(self.log_end_offset));
        // When a log restarts at a new offset, a snapshot at that offset describes the old contents.
        let is_empty = self.log_end_offset == self.log_start_offset;
        self.remove_snapshots_after(fs, if is_empty { i64::MIN } else { self.log_end_offset })?;
        if self.unsynced.is_none() && fs.exists(&mark(&self.dir)) {
            remove_mark(fs, &self.dir)?;
        }
        fs.sync_dir(&self.dir)
    }
}
