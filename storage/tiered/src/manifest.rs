//! The manifest of a partition: the segments that are in the bucket. A segment counts only once the manifest lists it.
//!
//!     log start                                                       end: the next offset to copy
//!     [ ...|--- 0 to 1200 ][ 1200 to 2377 ][ 2377 to 2911 ]|
//!
//! Only the leader writes it, on the condition that it is unchanged. All functions here are pure.
//!
//! **Invariant:** segments are contiguous and not empty, and the first one ends after the log start.

use serde::{Deserialize, Serialize};
use storage::Retention;

use crate::document::Document;
use crate::error::RemoteError;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Counts the writes. It makes each content unique, because stores derive the version from the content.
    pub revision: u64,
    /// The epoch of the leader that wrote it last. Leaders of earlier epochs must not write it.
    pub leader_epoch: i32,
    /// Records below are deleted. Without segments, the next segment begins here.
    pub log_start: i64,
    /// The leader epochs of the records, and the offset at which each began.
    pub epochs: Vec<(i32, i64)>,
    pub segments: Vec<RemoteSegment>,
    /// Segments that a leader's log contradicts after an unclean election, and since when. They are kept for a while.
    pub abandoned: Vec<(RemoteSegment, i64)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteSegment {
    /// See `layout::segment_name`.
    pub name: String,
    pub base_offset: i64,
    /// The offset after the segment. The object has more records if the rest was abandoned.
    pub end_offset: i64,
    pub size_bytes: u64,
    /// The largest timestamp of a record, or -1.
    pub max_timestamp: i64,
    /// The time from which `retention.ms` counts.
    pub youngest_ms: i64,
    /// When the first and the last batch were appended.
    pub appended_ms: (i64, i64),
}

/// The offsets and the leader epochs of a replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalView {
    pub log_start: i64,
    pub local_start: i64,
    pub end: i64,
    pub epochs: Vec<(i32, i64)>,
}

impl Document for Manifest {
    const KIND: &'static str = "manifest";

    fn check(&self) -> Result<(), &'static str> {
        let is_sound =
            self.segments.iter().all(|segment| (0..segment.end_offset).contains(&segment.base_offset))
                && self.segments.windows(2).all(|pair| pair[0].end_offset == pair[1].base_offset)
                && self.segments.first().is_none_or(|first| first.end_offset > self.log_start)
                && self.epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1);
        if is_sound && self.log_start >= 0 { Ok(()) } else { Err("its offsets are out of order") }
    }
}

impl RemoteSegment {
    /// An estimate of when the record at `offset` was appended, assuming a steady rate.
    pub fn appended_ms_of(&self, offset: i64) -> i64 {
        let (first, last) = self.appended_ms;
        let share = (offset - self.base_offset) as f64 / (self.end_offset - self.base_offset) as f64;
        first.saturating_add((last.saturating_sub(first) as f64 * share) as i64)
    }
}

impl Manifest {
    /// The first offset that the bucket has.
    pub fn start(&self) -> i64 {
        self.segments.first().map_or(self.log_start, |first| first.base_offset.max(self.log_start))
    }

    /// The offset after the last copied one.
    pub fn end(&self) -> i64 {
        self.segments.last().map_or(self.log_start, |last| last.end_offset)
    }

    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size_bytes).sum()
    }

    /// The segments that end after `offset`.
    pub fn segments_from(&self, offset: i64) -> &[RemoteSegment] {
        &self.segments[self.segments.partition_point(|segment| segment.end_offset <= offset)..]
    }

    pub fn segment_of(&self, offset: i64) -> Option<&RemoteSegment> {
        self.segments_from(offset).first().filter(|segment| segment.base_offset <= offset)
    }

    /// The names of all segments whose objects must be kept.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let abandoned = self.abandoned.iter().map(|(segment, _)| segment);
        self.segments.iter().chain(abandoned).map(|segment| segment.name.as_str())
    }

    /// The offset up to which the bucket has the same records as a log with these epochs and this end.
    ///
    /// Two logs are equal up to an offset if it has the same epoch in both. An unknown epoch contradicts nothing.
    pub fn common_end(&self, epochs: &[(i32, i64)], log_end: i64) -> i64 {
        let mut end = self.end().min(log_end);
        loop {
            match (epoch_before(&self.epochs, end), epoch_before(epochs, end)) {
                (Some(remote), Some(local)) if remote.0 != local.0 => end = remote.1.max(local.1),
                _ => return end,
            }
        }
    }

    /// Adds a segment at the end. `epochs` are those of the leader's log.
    pub fn append(&mut self, segment: RemoteSegment, epochs: &[(i32, i64)]) {
        assert!(self.segments.is_empty() || segment.base_offset == self.end(), "segments are contiguous");
        let first = epochs.partition_point(|(_, start)| *start <= segment.base_offset).saturating_sub(1);
        for (epoch, start) in epochs[first..].iter().filter(|(_, start)| *start < segment.end_offset) {
            let start = segment.base_offset.max(*start);
            if self.epochs.last().is_none_or(|last| last.0 < *epoch && last.1 < start) {
                self.epochs.push((*epoch, start));
            }
        }
        self.segments.push(segment);
    }

    /// Makes the manifest agree with the log of the leader, which has the valid history. Afterwards `log_start` is the
    /// log start that both must have.
    ///
    /// # Errors
    /// If records are in neither tier. The bucket may be the wrong one, so only an operator may give them up.
    pub fn reconcile(&mut self, log: &LocalView, now_ms: i64) -> Result<(), RemoteError> {
        let common_end = self.common_end(&log.epochs, log.end);
        let diverges = common_end < self.end();
        if diverges {
            self.abandon_from(common_end, now_ms);
        }
        let last_deleted = epoch_before(&log.epochs, self.log_start);
        let is_rewritten = last_deleted.is_some_and(|(epoch, _)| epoch > self.leader_epoch);
        if self.segments.is_empty() && (diverges || is_rewritten) {
            // The local records below this log start are not those that were deleted. In all other cases the log start
            // must stay, because followers may have deleted their segments below it.
            self.log_start = self.log_start.min(log.local_start);
        }
        self.advance_start(log.log_start);
        match self.end() < log.local_start {
            true => Err(RemoteError::Missing { from: self.end(), to: log.local_start }),
            false => Ok(()),
        }
    }

    /// Drops all segments, because tiering is turned off.
    pub fn clear(&mut self, log_start: i64) {
        (self.log_start, self.segments, self.epochs) = (log_start, Vec::new(), Vec::new());
    }

    /// Abandons the records from `end` on.
    fn abandon_from(&mut self, end: i64, now_ms: i64) {
        let kept = match end > self.log_start {
            true => self.segments.partition_point(|segment| segment.base_offset < end),
            false => 0,
        };
        self.abandoned.extend(self.segments.drain(kept..).map(|segment| (segment, now_ms)));
        match self.segments.last_mut() {
            Some(last) => last.end_offset = last.end_offset.min(end),
            None => self.log_start = self.log_start.min(end),
        }
        self.epochs.retain(|(_, start)| *start < end && kept > 0);
    }

    /// Raises the log start and drops the segments below it.
    pub fn advance_start(&mut self, start: i64) {
        self.log_start = self.log_start.max(start);
        self.segments.drain(..self.segments.len() - self.segments_from(self.log_start).len());
        let in_force = self.epochs.partition_point(|(_, start)| *start <= self.log_start).saturating_sub(1);
        self.epochs.drain(..if self.segments.is_empty() { self.epochs.len() } else { in_force });
    }

    /// The log start that retention requires. `uncopied_bytes` follow the last segment, so no byte counts twice.
    pub fn retained_from(&self, retention: Retention, uncopied_bytes: u64, now_ms: i64) -> i64 {
        let mut total_bytes = self.size_bytes() + uncopied_bytes;
        let mut start = self.log_start;
        for segment in &self.segments {
            total_bytes -= segment.size_bytes;
            let age_ms = now_ms.saturating_sub(segment.youngest_ms);
            let is_due = retention.age_ms_max.is_some_and(|age_ms_max| age_ms > age_ms_max)
                || retention.size_bytes_max.is_some_and(|size_bytes_max| total_bytes >= size_bytes_max);
            if !is_due {
                break;
            }
            start = segment.end_offset;
        }
        start
    }
}

/// The epoch of the record before `end`, and where that epoch began.
fn epoch_before(epochs: &[(i32, i64)], end: i64) -> Option<(i32, i64)> {
    epochs[..epochs.partition_point(|(_, start)| *start < end)].last().copied()
}

#[cfg(test)]
mod tests;
