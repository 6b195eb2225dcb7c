//! Deletes old segments by age and by size (Kafka's `UnifiedLog.deleteOldSegments`).
//!
//!     [ 0 ... 1199 ][ 1200 ... 2376 ][ 2377 ... 2910 ]|
//!     too old        young enough     active          '- high watermark
//!     '- deleted: the log starts at 1200
//!
//! Whole segments are deleted, oldest first, and only if all their records are committed. If the active segment is due,
//! the log rolls a new one and then deletes it.

use std::io;
use std::path::Path;

use host::Fs;
use protocol::calendar::minute_in_utc;
use protocol::ids::Offset;

use super::{HeldSegment, Hold, Log};
use crate::append_times::AppendTime;
use crate::deletion::Authority;

/// The retention limits of one log. None means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// `retention.ms`: applies to the newest record of a segment, or to its file if no record has a timestamp.
    pub age_ms_max: Option<i64>,
    /// `retention.bytes`: at least this many bytes are kept.
    pub size_bytes_max: Option<u64>,
}

impl Retention {
    /// Keeps at least what each of them keeps.
    pub fn longest(self, other: Retention) -> Retention {
        Retention {
            age_ms_max: self.age_ms_max.zip(other.age_ms_max).map(|(a, b)| a.max(b)),
            size_bytes_max: self.size_bytes_max.zip(other.size_bytes_max).map(|(a, b)| a.max(b)),
        }
    }
}

impl Log {
    /// Deletes expired segments, advances the log start, and returns the number of deleted segments. It does nothing
    /// while older records are in tiered storage, because those must be deleted first. It keeps what `hold` requires.
    ///
    /// # Errors
    /// When reading, writing or deleting fails. The log is then offline.
    pub fn delete_unless_held(
        &mut self,
        fs: &Fs,
        retention: Retention,
        hold: Option<Hold>,
        now_ms: i64,
    ) -> io::Result<usize> {
        if self.has_remote_records() {
            return Ok(0);
        }
        self.guarded(|log| log.replace_removed_segments(fs))?;
        let mut due =
            self.guarded(|log| Ok(log.too_old(fs, retention, now_ms)?.max(log.too_much(retention))))?;
        if let Some(hold) = hold.filter(|hold| due > 0 && self.end_of_segment(due - 1) > hold.from.0) {
            let count = if retention.size_bytes_max.is_some() { self.segments.len() } else { due };
            let segments = self.guarded(|log| log.held_segments(fs, count))?;
            due = due.min(hold.releases(&segments, retention, now_ms));
        }
        if due == 0 {
            return Ok(0);
        }
        if due == self.segments.len() {
            self.roll(fs)?;
        }
        let start = self.segments[due].base_offset;
        self.advance_log_start(fs, Offset(start), Authority::Retention)?;
        Ok(due)
    }

    /// Estimates when retention will delete the segment of an offset at the current write rate. None means never.
    /// `since_ms` is the append time of the record at that offset.
    ///
    /// # Errors
    /// When reading fails.
    pub fn expires_ms(
        &mut self,
        fs: &Fs,
        (offset, since_ms): (Offset, i64),
        retention: Retention,
        now_ms: i64,
    ) -> io::Result<Option<i64>> {
        let at = self.segment_of(offset.0);
        let by_age = match retention.age_ms_max {
            Some(age_ms_max) => Some(self.youngest_ms(fs, at)?.saturating_add(age_ms_max)),
            None => None,
        };
        let bytes = |from: usize| self.segments[from..].iter().map(|segment| segment.size_bytes).sum::<u64>();
        let by_size = retention.size_bytes_max.and_then(|size_bytes_max| {
            let missing = size_bytes_max.saturating_sub(bytes(at + 1));
            let written = bytes(at);
            let passed_ms = now_ms.saturating_sub(since_ms).max(1);
            (written > 0)
                .then(|| now_ms.saturating_add((missing as f64 / written as f64 * passed_ms as f64) as i64))
        });
        Ok(by_age.into_iter().chain(by_size).min())
    }

    fn held_segments(&mut self, fs: &Fs, count: usize) -> io::Result<Vec<HeldSegment>> {
        let one = |at: usize| {
            Ok(HeldSegment {
                end_offset: self.end_of_segment(at),
                size_bytes: self.segments[at].size_bytes,
                youngest_ms: self.youngest_ms(fs, at)?,
                written_ms: self.written_ms(fs, at)?,
            })
        };
        (0..count).map(one).collect()
    }

    pub(super) fn youngest_ms(&mut self, fs: &Fs, at: usize) -> io::Result<i64> {
        let segment = &mut self.segments[at];
        match segment.max_timestamp(fs)? {
            Some((timestamp, _)) if segment.damage.is_empty() => Ok(timestamp),
            // A damaged batch may be the newest, and other replicas delete their copies with this one.
            Some((timestamp, _)) => Ok(timestamp.max(self.written_ms(fs, at)?)),
            // As in Kafka, records without timestamps have the age of their file.
            None => self.written_ms(fs, at),
        }
    }

    /// The time of the segment's file, or a later append time, because the machine's clock may have been wrong.
    fn written_ms(&mut self, fs: &Fs, at: usize) -> io::Result<i64> {
        let modified_ms = self.segments[at].modified_ms(fs)?;
        let next = self.end_of_segment(at);
        Ok(match self.append_times.at(Offset(next - 1)) {
            AppendTime::At { ms } => modified_ms.max(ms),
            AppendTime::After { .. } => modified_ms,
        })
    }

    /// Whether a segment can be deleted: all its records are committed, and it is not an empty active segment.
    pub(super) fn may_go(&self, at: usize) -> bool {
        let end = self.end_of_segment(at);
        let is_empty = at + 1 == self.segments.len() && self.segments[at].size_bytes == 0;
        !is_empty && end <= self.high_watermark
    }

    fn too_old(&mut self, fs: &Fs, retention: Retention, now_ms: i64) -> io::Result<usize> {
        let Some(age_ms_max) = retention.age_ms_max else { return Ok(0) };
        let is_old = |time_ms: i64| now_ms.saturating_sub(time_ms) > age_ms_max;
        let mut count = 0;
        while count < self.segments.len() && self.may_go(count) {
            let youngest_ms = self.youngest_ms(fs, count)?;
            let segment = &mut self.segments[count];
            if !is_old(youngest_ms) {
                if youngest_ms > now_ms && !segment.warned_of_future && is_old(segment.modified_ms(fs)?) {
                    segment.warned_of_future = true;
                    warn_of_future(&self.dir, youngest_ms);
                }
                break;
            }
            count += 1;
        }
        Ok(count)
    }

    fn too_much(&self, retention: Retention) -> usize {
        let Some(size_bytes_max) = retention.size_bytes_max else { return 0 };
        let Some(mut surplus) = self.size_bytes().checked_sub(size_bytes_max) else { return 0 };
        let mut count = 0;
        while count < self.segments.len() && self.may_go(count) {
            let Some(left) = surplus.checked_sub(self.segments[count].size_bytes) else { break };
            (surplus, count) = (left, count + 1);
        }
        count
    }
}

/// Logged once per segment. Only the oldest segment of a log can block the deletion of others.
fn warn_of_future(dir: &Path, youngest_ms: i64) {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let (topic, partition) = name.rsplit_once('-').unwrap_or((&name, ""));
    tracing::warn!(
        topic,
        partition,
        newest_record = minute_in_utc(youngest_ms),
        "records dated in the future delay retention: they and all later records are kept until \
         retention.ms after that date. Remove them with `weir topic delete-records`; set \
         message.timestamp.after.max.ms to reject such records"
    );
}
