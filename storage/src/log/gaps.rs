//! Turns a gap into damage, because another replica has records there. The repair then fills it.
//!
//! ```text
//!   before   [ 98..99 ][ 104..107 ]
//!   after    [ 98..99 ][ zeroed header ][ 104..107 ]      damaged offsets 100..104, also after a restart
//! ```
//! The segment is copied to `<segment>.log.tmp` without the log, like a segment with a patch. A gap at the end
//! of a segment needs no copy (`placeholders`).

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use host::{Fs, OpenMode, lasting};
use protocol::batch::HEADER_BYTES;
use protocol::ids::Offset;

use super::Log;
use crate::checker::{Extent, Step};
use crate::damage::Damage;
use crate::segment::{Replacement, SEGMENT_BYTES_MAX, copy_bytes, keep_modified};

/// Offsets of one segment that lie in none of its batches.
#[derive(Clone, Debug)]
pub struct Gap {
    pub offsets: Range<i64>,
    extent: Extent,
    position: u64,
    version: u64,
}

impl Gap {
    /// The offsets of its segment.
    pub fn segment(&self) -> Range<i64> {
        self.extent.base_offset..self.extent.end_offset
    }

    /// Opening the log removes this file.
    fn copy_path(&self) -> PathBuf {
        self.extent.path.with_extension("log.tmp")
    }

    /// Writes a durable copy of the segment with a zeroed header in the gap. Call it inside a disk job.
    ///
    /// # Errors
    /// When reading or writing fails, for example on a full disk. The log is unchanged.
    pub fn write_copy(&self, fs: &Fs) -> io::Result<()> {
        let Extent { file, size_bytes, .. } = &self.extent;
        let after = self.position + HEADER_BYTES as u64;
        if size_bytes + HEADER_BYTES as u64 > SEGMENT_BYTES_MAX {
            return Err(io::Error::other("the repaired segment would be larger than 2 GiB"));
        }
        let write = || {
            let target = fs.open(&self.copy_path(), OpenMode::Create)?;
            target.set_len(0)?;
            copy_bytes(file, 0..self.position, &target, 0)?;
            target.write_all_at(&[0; HEADER_BYTES], self.position)?;
            copy_bytes(file, self.position..*size_bytes, &target, after)?;
            keep_modified(&target, file.modified_ms()?);
            target.sync()
        };
        write().inspect_err(|_| self.remove_copy(fs))
    }

    fn remove_copy(&self, fs: &Fs) {
        // The directory may be gone.
        let _ = fs.remove_file(&self.copy_path());
    }
}

impl Log {
    /// The gap that holds an offset, if intact batches or the ends of its segment enclose it.
    ///
    /// # Errors
    /// When reading fails, or the log is offline.
    pub fn gap_at(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<Gap>> {
        self.check_failed()?;
        if !(self.local_log_start_offset..self.log_end_offset).contains(&offset) {
            return Ok(None);
        }
        let (at, version) = (self.segment_of(offset), self.version());
        let segment = &mut self.segments[at];
        let start = segment.anchor(fs, offset)?;
        let (mut offsets, mut position) = (start.next_offset..segment.end_offset, start.position);
        let mut is_enclosed = true;
        segment.walk(fs, start, |step| {
            let is_before = step.end_offset() <= offset;
            match &step {
                Step::Batch(batch) if is_before => {
                    (offsets.start, position, is_enclosed) = (step.end_offset(), batch.end(), true);
                }
                Step::Batch(batch) => offsets.end = batch.header.base_offset.0,
                Step::Damage(_) => is_enclosed = false,
            }
            is_before
        })?;
        let extent = segment.extent(fs)?;
        Ok((is_enclosed && offsets.contains(&offset)).then_some(Gap { offsets, extent, position, version }))
    }

    /// The segment of a gap, unless the files have changed since it was found.
    fn segment_with(&self, gap: &Gap) -> Option<usize> {
        let at = self.segment_of(gap.extent.base_offset);
        (gap.version == self.version() && self.segments[at].base_offset == gap.extent.base_offset)
            .then_some(at)
    }

    /// Closes the segment of a gap for [`Gap::write_copy`]. Returns false if the files have changed meanwhile.
    ///
    /// # Errors
    /// When writing fails. The log is then offline.
    pub fn begin_marking(&mut self, fs: &Fs, gap: &mut Gap) -> io::Result<bool> {
        let Some(at) = self.segment_with(gap) else { return Ok(false) };
        if at + 1 == self.segments.len() {
            self.roll(fs)?;
        }
        gap.extent = self.segments[at].extent(fs)?;
        Ok(true)
    }

    /// Swaps in the copy, which makes the gap known damage. Returns false if the files have changed meanwhile.
    ///
    /// # Errors
    /// When renaming fails. The log is then offline.
    pub fn finish_marking(&mut self, fs: &Fs, gap: &Gap) -> io::Result<bool> {
        let is_unchanged = |at: &usize| self.segments[*at].size_bytes == gap.extent.size_bytes;
        let Some(at) = self.segment_with(gap).filter(is_unchanged) else {
            gap.remove_copy(fs);
            return Ok(false);
        };
        let damage = |bytes: u64| Damage {
            file: gap.extent.path.clone(),
            positions: gap.position..gap.position + bytes,
            offsets: gap.offsets.clone(),
        };
        self.guarded(|log| {
            let rest = vec![damage(HEADER_BYTES as u64)];
            let header = Replacement { bytes: vec![0; HEADER_BYTES], rest, index: Vec::new() };
            log.segments[at].replace_file(fs, &gap.copy_path(), &damage(0), header).map_err(lasting)?;
            log.repairs += 1;
            Ok(true)
        })
    }

    /// Closes the files of the segment with this offset, unless it is still written. A pass through a whole log must not
    /// leave the files of all segments open.
    pub fn release_closed_segment(&mut self, offset: Offset) {
        let at = self.segment_of(offset.0);
        if at + 1 < self.segments.len() && !self.segments[at].is_dirty() {
            self.segments[at].release();
        }
    }
}
