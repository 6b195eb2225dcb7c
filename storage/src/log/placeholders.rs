//! Placeholders: segments that stand for lost records. A placeholder is one unreadable header, so readers find damage
//! instead of a gap, and the usual repair fetches the records from another copy.
//!
//! ```text
//!   00000.log                       02377.log        01200.log was lost
//!   00000.log   01200.log (61 bytes)   02377.log     the offsets 1200..2377 are damaged
//! ```

use std::io;
use std::ops::Range;
use std::path::Path;

use host::{Fs, OpenMode, lasting};
use protocol::batch::HEADER_BYTES;

use super::{Log, Patch};
use crate::segment::{Existing, Segment, file_name};

/// Durably writes a placeholder. Its file must be missing or empty.
pub(super) fn write(fs: &Fs, dir: &Path, base_offset: i64) -> io::Result<()> {
    let file = fs.open(&dir.join(file_name(base_offset, "log")), OpenMode::Create)?;
    assert!(file.is_empty()?, "a placeholder replaces no records");
    file.write_all_at(&[0; HEADER_BYTES], 0)?;
    file.sync()?;
    fs.sync_dir(dir)
}

impl Segment {
    /// The offset after the last batch, if a closed segment ends with a whole batch before the next segment begins.
    pub(super) fn gap_start(&mut self, fs: &Fs) -> io::Result<Option<i64>> {
        if self.size_bytes == HEADER_BYTES as u64 && self.batch_at(fs, 0)?.is_none() {
            return Ok(None);
        }
        let mut next = self.base_offset;
        self.scan(fs, i64::MAX, |batch| {
            next = batch.header.next_offset().0;
            true
        })?;
        if next < self.end_offset {
            // A damaged header can look like a gap.
            let start = self.anchor(fs, i64::MAX)?;
            next = self.walk(fs, start, |_| true)?.next_offset;
        }
        Ok(Some(next).filter(|next| *next < self.end_offset))
    }

    /// Reports the damage of a closed segment that is a placeholder.
    pub(super) fn find_placeholder(&mut self, fs: &Fs) -> io::Result<()> {
        if self.size_bytes == HEADER_BYTES as u64 {
            let start = self.anchor(fs, self.base_offset)?;
            self.walk(fs, start, |_| true)?;
            self.release();
        }
        Ok(())
    }
}

impl Log {
    pub(super) fn replace_removed_segments(&mut self, fs: &Fs) -> io::Result<()> {
        self.segments.iter_mut().try_for_each(|segment| segment.replace_if_removed(fs))
    }

    /// Turns the gaps at the ends of closed segments into damage, where they overlap `offsets`. Returns false if there
    /// is none. Call it if another copy proves that records are missing there.
    ///
    /// # Errors
    /// When reading or writing fails.
    pub fn note_missing(&mut self, fs: &Fs, offsets: Range<i64>) -> io::Result<bool> {
        self.replace_lost_files(fs)?;
        let mut is_noted = false;
        let closed = self.segments.len() - 1;
        for at in (self.segment_of(offsets.start)..closed.min(self.segment_of(offsets.end - 1) + 1)).rev() {
            if let Some(start) = self.segments[at].gap_start(fs)?.filter(|start| *start < offsets.end) {
                self.guarded(|log| log.end_segment_at(fs, at, start).map_err(lasting))?;
                (self.repairs, is_noted) = (self.repairs + 1, true);
            }
        }
        Ok(is_noted)
    }

    /// Leaves the rest of a long repair to a new placeholder, so that no segment is rewritten twice or grows too large.
    pub(super) fn split_after(&mut self, fs: &Fs, at: usize, patch: &mut Patch) -> io::Result<()> {
        let segment = &mut self.segments[at];
        let is_at_end = patch.damage.positions.end == segment.size_bytes
            && patch.damage.offsets.end == segment.end_offset;
        let rest = patch.missing().pop().filter(|rest| rest.end == segment.end_offset);
        let Some(rest) = rest.filter(|_| is_at_end && patch.is_full()) else { return Ok(()) };
        let known = segment.damage.last_mut().expect("the patch is for known damage");
        (known.offsets.end, patch.damage.offsets.end) = (rest.start, rest.start);
        self.guarded(|log| log.end_segment_at(fs, at, rest.start).map_err(lasting))
    }

    /// Gives the offsets of a closed segment from `start` on to a placeholder. The segment has no batch there.
    fn end_segment_at(&mut self, fs: &Fs, at: usize, start: i64) -> io::Result<()> {
        write(fs, &self.dir, start)?;
        let earlier = &mut self.segments[at];
        if earlier.base_offset == start {
            earlier.size_bytes = HEADER_BYTES as u64;
            earlier.mark_durable(earlier.size_bytes);
            return earlier.find_placeholder(fs);
        }
        let mut new = Segment::new(&self.dir, start, Existing::default());
        (new.size_bytes, new.end_offset) = (HEADER_BYTES as u64, earlier.end_offset);
        new.mark_durable(new.size_bytes);
        let entries = earlier.txn_index.entries(fs)?;
        let (kept, moved) = entries.split_at(entries.partition_point(|entry| entry.last_offset < start));
        if !moved.is_empty() {
            new.txn_index.replace(fs, moved)?;
            earlier.txn_index.replace(fs, kept)?;
        }
        earlier.end_offset = start;
        earlier.time_index.keep_valid(fs, start)?;
        new.find_placeholder(fs)?;
        self.segments.insert(at + 1, new);
        Ok(())
    }
}
