//! Reads the timestamps of a segment through its time index.
//!
//! **Invariant:** an entry is used only if the batch at its offset has its timestamp. Otherwise the index is rebuilt
//! from the batches, so a damaged index neither deletes nor skips a record.

use std::io;
use std::ops::Range;

use host::Fs;
use protocol::batch::BatchHeader;

use super::{Found, REBUILT_INTERVAL_BYTES, Segment, later};
use crate::checker::{Cursor, Step};

impl Segment {
    /// Loads the segment's timestamps from the time index and the batches after its last entry.
    pub(crate) fn load_timestamps(&mut self, fs: &Fs) -> io::Result<()> {
        if self.timestamps_known {
            return Ok(());
        }
        self.time_index.check(fs)?;
        self.offset_index.check(fs, self.size_bytes)?;
        self.confirm_time_entry(fs, self.time_index.last())?;
        let mut max: Option<(i64, i64)> = None;
        let hint = self.time_index.last();
        let from = hint.map_or(self.base_offset, |(_, offset)| offset);
        let first = self.batch_at(fs, 0)?.map(|l| l.header.max_timestamp);
        self.scan(fs, from, |located| {
            max = later(max, &located.header);
            true
        })?;
        if hint.map(|(indexed, _)| indexed) != max.map(|(found, _)| found) {
            // A damaged timestamp must not decide about retention.
            max = None;
            let start = self.anchor(fs, from)?;
            self.walk(fs, start, |step| {
                if let Step::Batch(located) = step {
                    max = later(max, &located.header);
                }
                true
            })?;
        }
        if hint.is_some_and(|(_, offset)| self.damage_at(offset).is_some()) {
            max = max.max(hint);
        }
        (self.max_timestamp, self.first_timestamp, self.timestamps_known) = (max, first, true);
        Ok(())
    }

    /// Includes the timestamps of repaired batches. An index that was built while they were damaged may skip them.
    pub(crate) fn note_repaired(
        &mut self,
        fs: &Fs,
        headers: impl Iterator<Item = BatchHeader>,
    ) -> io::Result<()> {
        self.time_index.check(fs)?;
        for header in headers {
            let entry = self.time_index.lookup(fs, header.max_timestamp)?;
            if entry.is_some_and(|(_, offset)| offset > header.last_offset().0) {
                self.rebuild_time_index(fs)?;
                break;
            }
        }
        self.timestamps_known = false;
        self.load_timestamps(fs)
    }

    /// An offset below which all records have smaller timestamps than `timestamp`.
    pub(super) fn offset_before_time(&mut self, fs: &Fs, timestamp: i64) -> io::Result<i64> {
        self.time_index.check(fs)?;
        let mut entry = self.time_index.lookup(fs, timestamp)?;
        if !self.confirm_time_entry(fs, entry)? {
            entry = self.time_index.lookup(fs, timestamp)?;
        }
        Ok(entry.map_or(self.base_offset, |(_, offset)| offset))
    }

    /// The offset of the last entry, if its batch was in the `gap` at the end of the segment. Its timestamp must confirm
    /// that, by exceeding those of all remaining batches.
    pub(crate) fn lost_indexed_offset(&mut self, fs: &Fs, gap: &Range<i64>) -> io::Result<Option<i64>> {
        self.time_index.check(fs)?;
        let Some((timestamp, offset)) = self.time_index.last().filter(|(_, offset)| gap.contains(offset))
        else {
            return Ok(None);
        };
        let remaining = self.max_timestamp_from(fs, self.base_offset)?;
        Ok(remaining.is_none_or(|(max, _)| max < timestamp).then_some(offset))
    }

    /// Returns false if the batches contradict an entry. The index is then rebuilt.
    fn confirm_time_entry(&mut self, fs: &Fs, entry: Option<(i64, i64)>) -> io::Result<bool> {
        let Some((timestamp, offset)) = entry else { return Ok(true) };
        if let Found::Batch(batch) = self.find(fs, offset)?
            && batch.header.base_offset.0 <= offset
            && batch.header.max_timestamp == timestamp
        {
            return Ok(true);
        }
        // If the batch is damaged, only the entry still has its timestamp.
        let start = self.anchor(fs, offset)?;
        self.walk(fs, start, |step| step.end_offset() <= offset)?;
        if self.damage_at(offset).is_some() {
            return Ok(true);
        }
        tracing::warn!(file = %self.time_index.path().display(), "rebuilding a time index that does not match its segment");
        self.rebuild_time_index(fs).map(|()| false)
    }

    fn rebuild_time_index(&mut self, fs: &Fs) -> io::Result<()> {
        let mut entries = Vec::new();
        let mut max = None;
        let mut indexed_position = 0;
        self.walk(fs, Cursor::new(0, self.base_offset), |step| {
            if let Step::Batch(batch) = step {
                max = later(max, &batch.header);
                if batch.position > indexed_position + REBUILT_INTERVAL_BYTES {
                    indexed_position = batch.position;
                    entries.extend(max);
                }
            }
            true
        })?;
        self.time_index.clear(fs)?;
        for (timestamp, offset) in entries.into_iter().chain(max) {
            self.time_index.append(fs, timestamp, offset)?;
        }
        self.time_index.write_pending(fs)
    }
}
