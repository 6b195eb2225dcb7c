//! Selects the segments to compact and swaps in the results (Kafka's `LogCleanerManager`, `LocalLog.replaceSegments`).
//!
//! ```text
//!   00000.log        01200.log        02377.log (active)      cleaning/00000.log, durable
//!   1  00000.log.swap                  the new segment gets a temporary name
//!   2  00000.log.deleted  01200.log.deleted                  its sources are deleted
//!   3  00000.log                       02377.log
//! ```
//! After a crash, opening the log resumes from step 1 (`open/swaps.rs`), as in Kafka. The renames reach the disk in
//! this order, because file systems preserve the order of changes to a directory.
//!
//! A closed segment can be cleaned if all its records are committed, durable and outside of open transactions.

use std::io;

use host::Fs;
use protocol::batch::BatchHeader;
use protocol::ids::Offset;

use super::{Landmark, Log};
use crate::cleaner::{
    CleanedEnd, CleanedSegment, Cleaning, CleaningRules, Plan, ProducerEnd, Source, cleaning_dir,
};
use crate::deletion::{Authority, segments};
use crate::producer_snapshot;
use crate::producer_state::Producer;
use crate::segment::{Existing, Segment, file_name};

/// The suffixes of a segment's files. The log comes first, because indexes are useless without it.
pub(super) const SUFFIXES: [&str; 5] = ["log", "index", "timeindex", "txnindex", "txncrc"];
pub(super) const SWAP: &str = ".swap";

/// Compaction lags. A record's age counts from its append time, because clients can set any timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleaningLags {
    /// `min.compaction.lag.ms`: newer records are not cleaned.
    pub min_ms: i64,
    /// `max.compaction.lag.ms`: older records are cleaned regardless of the dirty ratio.
    pub max_ms: i64,
}

/// The part of a log that can be cleaned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleanable {
    /// The first offset that has not been cleaned.
    pub first_dirty: Offset,
    /// The offset up to which the log can be cleaned.
    pub end: i64,
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
    /// The time by which a record's age exceeds `max.compaction.lag.ms`.
    pub overdue_ms: i64,
}

impl Cleanable {
    /// The fraction of dirty bytes, which is compared with `min.cleanable.dirty.ratio`.
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.dirty_bytes;
        if total == 0 { 0.0 } else { self.dirty_bytes as f64 / total as f64 }
    }

    pub fn is_due(&self, min_ratio: f64) -> bool {
        self.dirty_bytes > 0 && (self.overdue_ms > 0 || self.dirty_ratio() > min_ratio)
    }
}

/// Whether the batches have a record at every offset from `from` to `end`, which proves that compaction has removed none.
pub fn has_every_offset(headers: impl IntoIterator<Item = BatchHeader>, from: Offset, end: Offset) -> bool {
    let mut next = from;
    for header in headers {
        if header.base_offset > next || header.record_count <= header.last_offset_delta {
            return false;
        }
        next = header.next_offset();
    }
    next >= end
}

impl Log {
    /// The offset up to which the log is compacted, or 0.
    pub fn cleaned_to(&self) -> Offset {
        Offset(self.cleaned_to)
    }

    /// The records and commit markers below this offset may have replaced earlier records. Unlike `cleaned_to`, it
    /// includes a cleaning that is unfinished, that a crash has kept out of the checkpoint, or that another log did
    /// before this one copied it.
    pub fn replacements_end(&self) -> Offset {
        Offset(self.cleaned_to.max(self.landmarks.get(Landmark::Compacted)).min(self.log_end_offset))
    }

    /// Raises `replacements_end` for records that this log copies from one that was compacted up to `end`.
    ///
    /// # Errors
    /// When the landmark cannot be written. The log is then offline.
    pub fn note_compaction(&mut self, fs: &Fs, end: Offset) -> io::Result<()> {
        self.names_changed += 1;
        self.guarded(|log| log.landmarks.raise(fs, &log.dir, Landmark::Compacted, end.0))
    }

    /// Records the end offset of a completed cleaning. Its swaps become durable first: otherwise a power failure could
    /// bring back old values that count as cleaned, and outlive their tombstones. After a truncation or a repair, it
    /// records nothing, because the cleaning has not seen the new records.
    ///
    /// # Errors
    /// When the sync fails. The log is then offline.
    pub fn finish_cleaning(&mut self, fs: &Fs, end: CleanedEnd) -> io::Result<()> {
        self.guarded(|log| fs.sync_dir(&log.dir))?;
        if end.cuts == self.rewrites() {
            self.cleaned_to = end.offset.0;
        }
        Ok(())
    }

    /// Each truncation or repair invalidates a running cleaning.
    fn rewrites(&self) -> u64 {
        self.cuts + self.repairs
    }

    fn first_dirty(&self) -> i64 {
        self.cleaned_to.max(self.log_start_offset)
    }

    /// Finds the segments that can be cleaned.
    ///
    /// # Errors
    /// When the required timestamps cannot be read.
    pub fn cleanable(&mut self, fs: &Fs, lags: CleaningLags, now_ms: i64) -> io::Result<Cleanable> {
        self.check_failed()?;
        let first_dirty = self.first_dirty();
        let upper = self.last_stable_offset().0;
        let mut found = Cleanable {
            first_dirty: Offset(first_dirty),
            end: 0,
            clean_bytes: 0,
            dirty_bytes: 0,
            overdue_ms: 0,
        };
        for at in 0..self.segments.len() - 1 {
            let end = self.segments[at + 1].base_offset;
            let segment = &mut self.segments[at];
            let append_times = &self.append_times;
            let is_dirty = end > first_dirty;
            let appended_ms = |(time, offset): (i64, i64)| append_times.at(Offset(offset)).of(time);
            let is_young = |time: Option<(i64, i64)>| {
                time.is_some_and(|time| appended_ms(time) > now_ms.saturating_sub(lags.min_ms))
            };
            if end > upper || is_dirty && lags.min_ms > 0 && is_young(segment.max_timestamp(fs)?) {
                break;
            }
            found.end = end;
            if !is_dirty {
                found.clean_bytes += segment.size_bytes;
                continue;
            }
            found.dirty_bytes += segment.size_bytes;
            if lags.max_ms < i64::MAX {
                segment.load_timestamps(fs)?;
                let first = segment.first_timestamp.filter(|first| *first > 0);
                let since_ms = first.map(|first| appended_ms((first, segment.base_offset)));
                let overdue_ms =
                    since_ms.map_or(0, |since| now_ms.saturating_sub(lags.max_ms).saturating_sub(since));
                found.overdue_ms = found.overdue_ms.max(overdue_ms);
            }
        }
        Ok(found)
    }

    /// Starts cleaning the durable segments of `found`. The cleaning does not borrow the log.
    ///
    /// # Errors
    /// When the index of aborted transactions cannot be read.
    pub fn begin_cleaning(
        &mut self,
        fs: &Fs,
        found: &Cleanable,
        rules: CleaningRules,
        now_ms: i64,
    ) -> io::Result<Cleaning> {
        self.check_failed()?;
        // Since `cleanable` ran, retention, a truncation or a move to another disk may have changed the segments.
        let end = found.end.min(self.last_stable_offset().0).min(self.recovery_point);
        let count = self.segments[1..].partition_point(|next| next.base_offset <= end);
        let source = |at: usize| Source {
            base_offset: self.segments[at].base_offset,
            end: self.segments[at + 1].base_offset,
            size_bytes: self.segments[at].size_bytes,
        };
        let sources: Vec<Source> = (0..count).map(source).collect();
        let aborted = match (sources.first(), sources.last()) {
            (Some(first), Some(last)) => {
                self.aborted_transactions(fs, Offset(first.base_offset), Offset(last.end))?
            }
            _ => Vec::new(),
        };
        let producers = self.producers.producers().iter();
        let producers = producers.map(|(id, producer)| (*id, self.end_of(producer)));
        let kept_end = self.kept_end();
        let last_kept_end = sources.last().map(|last| last.end).filter(|end| *end >= kept_end);
        let plan = Plan {
            last_kept_end,
            markers_end: kept_end,
            epoch_starts: self
                .leader_epochs()
                .iter()
                .filter(|(epoch, _)| *epoch > 0)
                .map(|(_, start)| *start)
                .collect(),
            dir: self.dir.clone(),
            sources,
            first_dirty: self.first_dirty(),
            aborted,
            producers: producers.collect(),
            cuts: self.rewrites(),
            now_ms,
        };
        Ok(Cleaning::new(plan, rules))
    }

    /// Data below this offset survives both a power failure and a leader change.
    fn kept_end(&self) -> i64 {
        self.recovery_point.min(self.high_watermark)
    }

    fn end_of(&self, producer: &Producer) -> ProducerEnd {
        let kept_end = self.kept_end();
        let last = producer.batches.iter().rfind(|batch| batch.last_offset < kept_end);
        match last {
            Some(batch) => ProducerEnd::Batch(batch.last_offset),
            None if producer.batches.is_empty() && kept_end == self.log_end_offset => {
                ProducerEnd::Marker(producer.epoch)
            }
            None => ProducerEnd::InSources { batch: 0, marker: 0 },
        }
    }

    /// Replaces the source segments with the cleaned one. If a source was deleted or the log was truncated, discards
    /// the new segment and returns false, which ends the cleaning.
    ///
    /// # Errors
    /// When renaming fails. The log is then offline.
    pub fn take_cleaned(&mut self, fs: &Fs, cleaned: &CleanedSegment) -> io::Result<bool> {
        self.guarded(|log| {
            let base_offset = cleaned.sources[0];
            let first = log.segment_of(base_offset);
            let present = log.segments[first..].iter().map(|segment| segment.base_offset);
            let is_there = present.take(cleaned.sources.len()).eq(cleaned.sources.iter().copied());
            if !is_there
                || first + cleaned.sources.len() >= log.segments.len()
                || log.rewrites() != cleaned.cuts
            {
                fs.remove_dir_all(&cleaning_dir(&log.dir))?;
                return Ok(false);
            }
            // The sources are durable, so any later gap at their ends is caused by compaction.
            log.unflushed.forget_below(fs, &log.dir, log.recovery_point)?;
            let end_offset = log.end_of_segment(first + cleaned.sources.len() - 1);
            log.landmarks.raise(
                fs,
                &log.dir,
                Landmark::Compacted,
                end_offset.max(cleaned.replacements_end),
            )?;
            let from = cleaning_dir(&log.dir);
            let mut existing = Vec::new();
            for name in SUFFIXES.map(|suffix| file_name(base_offset, suffix)) {
                if fs.exists(&from.join(&name)) {
                    fs.rename(&from.join(&name), &log.dir.join(format!("{name}{SWAP}")))?;
                    existing.push(name);
                }
            }
            let mut segment = Segment::new(
                &log.dir,
                base_offset,
                Existing::of(base_offset, |name| existing.contains(name)),
            );
            segment.size_bytes = cleaned.size_bytes;
            segment.end_offset = end_offset;
            log.swaps += 1;
            segment.mark_durable(cleaned.size_bytes);
            let removed = log.segments.splice(first..first + cleaned.sources.len(), [segment]).collect();
            let deleted = segments::mark_deleted(fs, &log.dir, removed, Authority::Compaction)?;
            log.deleted.extend(deleted);
            for snapshot in cleaned.sources[1..].iter().map(|base| producer_snapshot::path(&log.dir, *base)) {
                if fs.exists(&snapshot) {
                    let deleted = snapshot.with_extension("snapshot.deleted");
                    fs.rename(&snapshot, &deleted)?;
                    log.deleted.push(deleted);
                }
            }
            for name in existing {
                fs.rename(&log.dir.join(format!("{name}{SWAP}")), &log.dir.join(name))?;
            }
            log.segments[first].txn_index.load(fs).map_err(host::lasting)?;
            log.names_changed += 1;
            log.store_txn_index_count(fs);
            Ok(true)
        })
    }
}
