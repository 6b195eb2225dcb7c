//! The manifest of a partition: the segments that are in the bucket. A segment counts only once the manifest lists it.
//!
//!     log start                                                       end: the next offset to copy
//!     [ ...|--- 0 to 1200 ][ 1200 to 2377 ][ 2377 to 2911 ]|
//!
//! Only the leader writes it, on the condition that it is unchanged. The functions that change it are pure.
//!
//! **Invariant:** segments are contiguous and not empty, and the first one ends after the log start.

mod kept;
pub(crate) mod pages;
mod rebuild;

use std::collections::BTreeSet;

use bucket::{Bucket, Version};
use serde::{Deserialize, Serialize};
use storage::{HeldSegment, Hold, Retention};

use crate::bundles::Stamp;
use crate::document::Document;
use crate::error::RemoteError;

pub use kept::{DiscardRequest, SetAside};
pub use pages::Paging;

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
    /// Segments that were set aside because a leader's log lacks their records, and since when.
    pub abandoned: Vec<(RemoteSegment, i64)>,
    /// Segments that were removed from the log, and since when. They stay for the grace period.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expired: Vec<(RemoteSegment, i64)>,
    /// When the log start was last raised. None below `weir.version` 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_raised_ms: Option<i64>,
    /// Earlier log starts that were inside a segment: from when, until when, and the offset.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_starts: Vec<(i64, i64, i64)>,
    /// When the log start last passed records that were not copied. None below `weir.version` 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncopied_deleted_ms: Option<i64>,
    /// Only in the backup of a compacted log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validity: Option<Validity>,
    /// Pieces in bundles do not count if they have a lower stamp. None below `weir.version` 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle_fence: Option<Stamp>,
    /// Which entries were in pages when the manifest was read or written.
    #[serde(skip)]
    pub pages: Paging,
}

/// The points in time that one generation of a compacted log's backup can restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Validity {
    /// The log had lost records that were current before this time. 0 if it had lost none.
    pub since_ms: i64,
    /// The generation has all records that were appended before this time.
    pub complete_ms: i64,
    /// A later leader's log lacks its records, so it may be their only copy.
    pub is_set_aside: bool,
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
    /// The leader epochs of its records, and the offset at which each begins in it. Empty if they are not known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub epochs: Vec<(i32, i64)>,
    /// The checksum of its last batch. Epochs alone do not identify records, because a cluster that was restored from
    /// old disks uses them again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_crc: Option<u32>,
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
        let is_valid =
            self.segments.iter().all(|segment| (0..segment.end_offset).contains(&segment.base_offset))
                && self.segments.windows(2).all(|pair| pair[0].end_offset == pair[1].base_offset)
                && self.segments.first().is_none_or(|first| first.end_offset > self.log_start)
                && self.epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1);
        if is_valid && self.log_start >= 0 { Ok(()) } else { Err("its offsets are out of order") }
    }

    /// Also reads its pages.
    async fn read(bucket: &Bucket, key: &str) -> Result<Option<(Manifest, Version)>, RemoteError> {
        pages::read(bucket, key, None).await
    }
}

impl RemoteSegment {
    /// Hides the records from `end` on. The object keeps them.
    pub fn cut(&mut self, end: i64) {
        if end < self.end_offset {
            (self.end_offset, self.last_crc) = (end, None);
            self.epochs.retain(|(_, start)| *start < end);
        }
    }

    /// Takes its epochs from those of the whole log.
    pub(crate) fn set_epochs(&mut self, epochs: &[(i32, i64)]) {
        let first = epochs.partition_point(|(_, start)| *start <= self.base_offset).saturating_sub(1);
        let own = epochs[first..].iter().take_while(|(_, start)| *start < self.end_offset);
        self.epochs = own.map(|(epoch, start)| (*epoch, self.base_offset.max(*start))).collect();
    }

    /// Whether a log with these epochs has other records at the end of the segment.
    pub fn is_contradicted_by(&self, epochs: &[(i32, i64)]) -> bool {
        self.is_contradicted_before(self.end_offset, epochs)
    }

    fn is_contradicted_before(&self, end: i64, epochs: &[(i32, i64)]) -> bool {
        let both = epoch_before(&self.epochs, end).zip(epoch_before(epochs, end));
        both.is_some_and(|(own, other)| own.0 != other.0)
    }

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
        let kept = self.abandoned.iter().chain(&self.expired).map(|(segment, _)| segment);
        let all = self.segments.iter().chain(kept);
        all.map(|segment| segment.name.as_str()).collect::<BTreeSet<_>>().into_iter()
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
    pub fn append(&mut self, mut segment: RemoteSegment, epochs: &[(i32, i64)]) {
        segment.set_epochs(epochs);
        self.push(segment);
    }

    fn push(&mut self, segment: RemoteSegment) {
        assert!(self.segments.is_empty() || segment.base_offset == self.end(), "segments are contiguous");
        for (epoch, start) in &segment.epochs {
            if self.epochs.last().is_none_or(|last| last.0 < *epoch && last.1 < *start) {
                self.epochs.push((*epoch, *start));
            }
        }
        self.segments.push(segment);
    }

    /// Replaces the end of a segment, or all of it, with new copies of the same records.
    pub fn replace(&mut self, copies: Vec<RemoteSegment>) {
        let (Some(first), Some(last)) = (copies.first(), copies.last()) else { return };
        let at = self.segments.partition_point(|segment| segment.end_offset <= first.base_offset);
        assert_eq!(self.segments[at].end_offset, last.end_offset, "the copies end where the segment ends");
        let mut head = self.segments[at].clone();
        head.cut(first.base_offset);
        head.size_bytes = head.size_bytes.saturating_sub(copies.iter().map(|copy| copy.size_bytes).sum());
        let head = Some(head).filter(|head| head.end_offset > head.base_offset.max(self.log_start));
        self.segments.splice(at..=at, head.into_iter().chain(copies));
    }

    /// Makes the manifest agree with the log of the leader, which has the valid history. Afterwards `log_start` is the
    /// log start that both must have.
    ///
    /// # Errors
    /// If records are in neither tier. The bucket may be the wrong one, so only an operator may give them up.
    pub fn reconcile(&mut self, log: &LocalView, now_ms: i64) -> Result<(), RemoteError> {
        for segment in self.segments.iter_mut().filter(|segment| segment.epochs.is_empty()) {
            segment.set_epochs(&self.epochs);
        }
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
        self.expire_below(log.log_start, now_ms);
        if self.end() < log.local_start {
            Err(RemoteError::Missing { from: self.end(), to: log.local_start })
        } else {
            Ok(())
        }
    }

    /// Sets the records from `end` on aside. A segment that has records on both sides is in both lists.
    fn abandon_from(&mut self, end: i64, now_ms: i64) {
        let kept = if end > self.log_start {
            self.segments.partition_point(|segment| segment.base_offset < end)
        } else {
            0
        };
        let first = self.segments.partition_point(|segment| segment.end_offset <= end).min(kept);
        self.abandoned.extend(self.segments[first..].iter().map(|segment| (segment.clone(), now_ms)));
        self.segments.truncate(kept);
        match self.segments.last_mut() {
            Some(last) => last.cut(end),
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

    /// The highest log start that `hold` allows. The uncopied bytes count as written at the time of their first batch.
    pub fn held_from(
        &self,
        hold: Hold,
        retention: Retention,
        (uncopied_bytes, since_ms): (u64, Option<i64>),
        now_ms: i64,
    ) -> i64 {
        let held = |segment: &RemoteSegment| HeldSegment {
            end_offset: segment.end_offset,
            size_bytes: segment.size_bytes,
            youngest_ms: segment.youngest_ms,
            written_ms: segment.appended_ms.1,
        };
        let written_ms = since_ms.unwrap_or(now_ms);
        let uncopied =
            HeldSegment { end_offset: i64::MAX, size_bytes: uncopied_bytes, youngest_ms: now_ms, written_ms };
        let all: Vec<HeldSegment> = self.segments.iter().map(held).chain([uncopied]).collect();
        let released = self.segments.iter().take(hold.releases(&all, retention, now_ms));
        released.map(|segment| segment.end_offset).fold(self.log_start, i64::max)
    }
}

/// The epoch of the record before `end`, and where that epoch began.
fn epoch_before(epochs: &[(i32, i64)], end: i64) -> Option<(i32, i64)> {
    epochs[..epochs.partition_point(|(_, start)| *start < end)].last().copied()
}

#[cfg(test)]
mod tests;
