//! Distinguishes records from offsets that have none: markers, aborted records and the gaps of compaction.
//!
//! A consumer that has read a transactional log commits the offset of its last marker. After retention has deleted that
//! marker, the consumer would seem to have lost a record. The file `deleted-gaps` therefore lists the offsets without
//! records at the end of each deleted part of the log, as lines `START END`. Only lag reports use it, so it is not
//! synced, and a missing or unreadable file is an empty list.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use host::{Fs, OpenMode};
use protocol::ids::Offset;

use super::{BatchList, Log, ReadError, ReadLimits};
use crate::txn_index::AbortedTransaction;

const FILE_NAME: &str = "deleted-gaps";
const GAPS_MAX: usize = 64;
/// How many offsets the search for the last record goes back in each attempt. Most logs end with a record.
const SEARCH_SPANS: [i64; 4] = [1, 16, 1024, 65_536];
const SEARCH_BYTES_MAX: u64 = 16 << 20;

impl BatchList {
    /// Removes markers, empty batches and the batches of these transactions.
    pub fn retain_records(&mut self, aborted: &[AbortedTransaction]) {
        let markers: BTreeMap<(i64, i64), i64> =
            aborted.iter().map(|each| ((each.producer_id, each.first_offset), each.last_offset)).collect();
        self.batches.retain(|batch| {
            let header = &batch.header;
            let producer = batch.header.producer_id.0;
            let is_aborted = || {
                let offset = header.last_offset().0;
                let latest = markers.range((producer, i64::MIN)..=(producer, offset)).next_back();
                latest.is_some_and(|(_, marker)| offset < *marker)
            };
            header.record_count > 0 && !header.is_control() && !(header.is_transactional() && is_aborted())
        });
    }
}

impl Log {
    /// Like `list_batches`, but lists only batches with records for applications.
    ///
    /// # Errors
    /// As `list_batches`.
    pub fn list_records(
        &mut self,
        fs: &Fs,
        offsets: Range<Offset>,
        limits: ReadLimits,
        skips_aborted: bool,
    ) -> Result<BatchList, ReadError> {
        let from = offsets.start;
        let list = self.list_batches(fs, offsets, limits)?;
        self.only_records(fs, from, list, skips_aborted)
    }

    /// Like `list_records`, but reads only the headers. The result is for counting, not for delivery.
    ///
    /// # Errors
    /// As `list_batches`.
    pub fn scan_records(
        &mut self,
        fs: &Fs,
        offsets: Range<Offset>,
        limits: ReadLimits,
        skips_aborted: bool,
    ) -> Result<BatchList, ReadError> {
        let from = offsets.start;
        let list = self.list(fs, offsets, limits, false)?;
        self.only_records(fs, from, list, skips_aborted)
    }

    fn only_records(
        &mut self,
        fs: &Fs,
        from: Offset,
        mut list: BatchList,
        skips_aborted: bool,
    ) -> Result<BatchList, ReadError> {
        let may_be_aborted =
            skips_aborted && list.batches.iter().any(|batch| batch.header.is_transactional());
        let aborted =
            if may_be_aborted { self.aborted_transactions(fs, from, list.end)? } else { Vec::new() };
        list.retain_records(&aborted);
        Ok(list)
    }

    /// Ranges of offsets below the local log start that are known to have had no committed record, in order.
    pub fn deleted_gaps(&self, fs: &Fs) -> Vec<Range<i64>> {
        let bytes = fs.read_to_end(&self.dir.join(FILE_NAME)).unwrap_or_default();
        let parse = |line: &str| {
            let (start, end) = line.strip_suffix('\n')?.split_once(' ')?;
            Some(start.parse::<i64>().ok()?..end.parse::<i64>().ok()?)
        };
        let mut gaps: Vec<_> =
            String::from_utf8_lossy(&bytes).split_inclusive('\n').filter_map(parse).collect();
        // A log that has started again at a lower offset uses these offsets a second time.
        gaps.retain(|gap| 0 <= gap.start && gap.start < gap.end && gap.end <= self.local_log_start_offset);
        gaps
    }

    /// Call this before the local log start moves to `start`. A failure only makes lag reports less exact.
    pub(super) fn note_deleted_gaps(&mut self, fs: &Fs, start: i64) {
        let local_start = self.local_log_start_offset.max(self.log_start_offset);
        if start <= local_start || self.failed.is_some() {
            return;
        }
        let mut gap = start..start;
        for span in SEARCH_SPANS {
            let from = start.saturating_sub(span).max(local_start);
            let Some(records_end) = self.records_end(fs, from..gap.start) else { break };
            gap.start = records_end;
            if records_end > from || from == local_start {
                break;
            }
        }
        if !gap.is_empty()
            && let Err(error) = self.add_deleted_gap(fs, gap)
        {
            tracing::debug!(dir = %self.dir.display(), %error, "cannot write the file {FILE_NAME}");
        }
    }

    /// The offset after the last committed record of a range, or its start if it has none. None if that is unknown.
    fn records_end(&mut self, fs: &Fs, offsets: Range<i64>) -> Option<i64> {
        let upper = Offset(self.log_end_offset);
        let limits = ReadLimits { upper, bytes_max: SEARCH_BYTES_MAX, at_least_one: true };
        let (mut from, mut records_end) = (offsets.start, offsets.start);
        // A list ends with its segment or at the limit of bytes.
        for _ in 0..4 {
            let list = self.scan_records(fs, Offset(from)..Offset(offsets.end), limits, true).ok()?;
            if let Some(last) = list.batches.last() {
                records_end = last.header.next_offset().0.min(offsets.end);
            }
            from = list.end.0;
            if from >= offsets.end {
                return Some(records_end);
            }
        }
        None
    }

    fn add_deleted_gap(&self, fs: &Fs, mut gap: Range<i64>) -> io::Result<()> {
        let mut gaps = self.deleted_gaps(fs);
        if let Some(last) = gaps.pop_if(|last| last.end >= gap.start) {
            gap.start = gap.start.min(last.start);
        }
        gaps.retain(|earlier| earlier.end >= self.log_start_offset);
        gaps.drain(..gaps.len().saturating_sub(GAPS_MAX - 1));
        gaps.push(gap);
        let text: String = gaps.iter().map(|gap| format!("{} {}\n", gap.start, gap.end)).collect();
        let file = fs.open(&self.dir.join(FILE_NAME), OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(text.as_bytes(), 0)
    }
}
