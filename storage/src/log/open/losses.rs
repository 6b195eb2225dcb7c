//! Finds the offsets that a log lacks without a reason when it is opened, and writes placeholders for them.
//!
//! | the log lacks | it is not a loss if |
//! |---|---|
//! | its first segments | a landmark, the checkpoint or the list of leader epochs begins after them |
//! | the end of a closed segment, or a whole one | it was never flushed; or it was compacted, and no index has its offsets |
//! | its end | the checkpoints do not show that it was flushed and committed |

use std::io;
use std::ops::Range;
use std::path::Path;

use host::{Fs, OpenMode};
use protocol::batch::{BatchHeader, HEADER_BYTES};

use super::LogFiles;
use crate::leader_epochs::LeaderEpochs;
use crate::log::landmarks::{Landmark, Landmarks};
use crate::log::placeholders;
use crate::segment::{Segment, file_name};

pub(super) const INDEX_SUFFIXES: [&str; 4] = ["index", "timeindex", "txnindex", "txncrc"];
/// A log can start inside a batch. The placeholder of a lost first segment begins this much earlier, so that it can
/// take that batch.
const BATCH_OFFSETS_MAX: i64 = 1 << 24;

/// The files of a log that is being opened.
pub(super) struct Listing<'a> {
    pub(super) dir: &'a Path,
    /// Sorted.
    pub(super) names: &'a [String],
}

impl Listing<'_> {
    fn has(&self, offset: i64, suffix: &str) -> bool {
        self.names.binary_search(&file_name(offset, suffix)).is_ok()
    }

    /// The indexes without a segment, with their offsets.
    fn orphans(&self) -> impl Iterator<Item = (i64, &String)> {
        self.names.iter().filter_map(|name| {
            let (offset, suffix) = name.split_once('.')?;
            let offset = offset.parse().ok().filter(|_| INDEX_SUFFIXES.contains(&suffix))?;
            (!self.has(offset, "log")).then_some((offset, name))
        })
    }

    /// The base offsets of the segments that have left only their indexes, and were not being deleted.
    fn lost_bases(&self) -> Vec<i64> {
        let mut bases: Vec<i64> = self.orphans().map(|(offset, _)| offset).collect();
        bases.dedup();
        bases.retain(|base| !self.has(*base, "log.deleted"));
        bases
    }

    /// Renames the segments whose first batch and other files agree on another base offset. Returns false if none does.
    pub(super) fn correct_names(&self, fs: &Fs) -> io::Result<bool> {
        let has_others = |base| self.has(base, "timeindex") || self.has(base, "snapshot");
        let bases = self.names.iter().filter_map(|name| name.strip_suffix(".log")?.parse::<i64>().ok());
        let (path, mut is_renamed) = (|base| self.dir.join(file_name(base, "log")), false);
        for base in bases.filter(|base| *base > 0 && !has_others(*base)) {
            let (file, mut head) = (fs.open(&path(base), OpenMode::Read)?, [0; HEADER_BYTES]);
            let length = file.read_at(&mut head, 0)?;
            let Ok(first) = BatchHeader::read(&head[..length]).map(|header| header.base_offset.0) else {
                continue;
            };
            if has_others(first) && !fs.exists(&path(first)) {
                tracing::warn!(file = %path(base).display(), base_offset = first, "correcting the damaged name of a segment");
                fs.rename(&path(base), &path(first))?;
                is_renamed = true;
            }
        }
        Ok(is_renamed)
    }

    pub(super) fn remove_orphans(&self, fs: &Fs) -> io::Result<()> {
        self.orphans().try_for_each(|(_, name)| fs.remove_file(&self.dir.join(name)))
    }

    /// Writes one placeholder for each segment that is known to have been among the offsets.
    fn fill(&self, fs: &Fs, offsets: &Range<i64>) -> io::Result<()> {
        let mut bases = self.lost_bases();
        bases.retain(|base| offsets.start < *base && *base < offsets.end);
        // If a crash interrupts this, the next start finds the rest of the gap.
        bases
            .iter()
            .rev()
            .chain([&offsets.start])
            .try_for_each(|base| placeholders::write(fs, self.dir, *base))
    }

    /// The base offset for a lost first segment of a log that begins at `start`.
    fn first_base(&self, start: i64) -> i64 {
        let is_base = self.has(start, "snapshot") || self.has(start, &Landmark::LocalStart.suffix(start));
        let earliest = if is_base { start } else { (start - BATCH_OFFSETS_MAX).max(0) };
        self.lost_bases().into_iter().rfind(|base| *base <= start).unwrap_or(earliest)
    }

    /// Fills the place of lost first segments. Returns false if none is lost. `start` is where the local records must
    /// begin, if that is known.
    pub(super) fn fill_start(
        &self,
        fs: &Fs,
        (start, first_base): (Option<i64>, i64),
        epochs: &LeaderEpochs,
    ) -> io::Result<bool> {
        let Some(start) = start.filter(|start| *start < first_base) else { return Ok(false) };
        let had_records = epochs.entries().first().is_none_or(|(_, first_offset)| *first_offset < first_base);
        if had_records {
            self.fill(fs, &(self.first_base(start)..first_base))?;
        }
        Ok(had_records)
    }

    /// Fills the gaps between the durable segments that compaction does not explain. Returns false if there is none.
    pub(super) fn fill_gaps(
        &self,
        fs: &Fs,
        files: &LogFiles,
        (segments, durable_end): (&mut [Segment], i64),
        landmarks: &mut Landmarks,
    ) -> io::Result<bool> {
        // Kafka and earlier releases write no landmarks.
        let compacted_to = if files.is_foreign { i64::MAX } else { files.cleaned_to };
        let compacted_to = compacted_to.max(landmarks.get(Landmark::Compacted));
        // A `.deleted` file may be from before the last compaction of a lost segment. `swaps` has removed the indexes
        // that an interrupted compaction left.
        let orphans = self.orphans().map(|(offset, _)| offset);
        let lost_bases = if files.is_foreign { self.lost_bases() } else { orphans.collect() };
        let mut is_filled = false;
        let is_checked = |end: i64| files.log_start_offset < end && end <= durable_end;
        for segment in segments.iter_mut().filter(|segment| is_checked(segment.end_offset)) {
            if let Some(start) = segment.gap_start(fs)? {
                let gap = start..segment.end_offset;
                let indexed = segment.lost_indexed_offset(fs, &gap)?;
                if gap.end > compacted_to || lost_bases.iter().chain(&indexed).any(|one| gap.contains(one)) {
                    self.fill(fs, &gap)?;
                    is_filled = true;
                } else {
                    landmarks.raise(fs, self.dir, Landmark::Compacted, gap.end)?;
                }
            }
            segment.release();
        }
        Ok(is_filled)
    }

    /// Fills the place of a lost end, so that its offsets are not assigned again. `is_all`: the log has no other record.
    pub(super) fn fill_end(&self, fs: &Fs, offsets: &Range<i64>, is_all: bool) -> io::Result<()> {
        let base = if is_all && !self.has(offsets.start, "log") {
            self.first_base(offsets.start)
        } else {
            offsets.start
        };
        if base < offsets.start {
            // Loading has created this empty segment.
            fs.remove_file(&self.dir.join(file_name(offsets.start, "log")))?;
        }
        self.fill(fs, &(base..offsets.end))?;
        drop(Segment::create(fs, &self.dir.into(), offsets.end)?);
        fs.sync_dir(self.dir)
    }
}
