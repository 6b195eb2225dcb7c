//! Finds the file region for a read, without loading the records.
//!
//!     [ batch ][ batch ][ batch ][ batch ][ batch ]
//!         ^from                       ^upper
//!     |<------- the region: cut by bytes_max, as in Kafka even within a batch -->|
//!
//! A region holds its file open: it can be sent after the segment was deleted.

use std::io;

use host::{FileRegion, Fs};
use protocol::batch::{BatchHeader, HEADER_BYTES};
use protocol::ids::Offset;

use super::Log;
use crate::scan::{self, Located};

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("offset {offset} is outside of {start}..={end}")]
    OutOfRange { offset: i64, start: i64, end: i64 },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The limits of one read.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    /// The exclusive upper bound: the high watermark, the last stable offset, or the log end.
    pub upper: Offset,
    pub bytes_max: u64,
    /// Return the first batch even if it exceeds `bytes_max`. Otherwise such a read returns nothing.
    pub at_least_one: bool,
}

/// The result of a read.
#[derive(Clone, Debug)]
pub enum Read {
    /// Local batches. The first contains the offset, and the last may be incomplete.
    Local(Slice),
    /// The offset is below the local log start: tiered storage has it.
    Remote,
}

/// A run of batches in one segment.
#[derive(Clone, Debug)]
pub struct Slice {
    /// None if there is nothing to read yet.
    pub region: Option<FileRegion>,
    /// The base offset of the first batch, at or below the requested offset.
    pub base_offset: Offset,
}

/// Where a batch is. The log remembers this for its newest batches, so that readers at its end need no look-up.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchPlace {
    base_offset: i64,
    last_offset: i64,
    position: u64,
    size_bytes: u64,
}

impl BatchPlace {
    pub(super) fn of(header: &BatchHeader, position: u64) -> BatchPlace {
        let base_offset = header.base_offset.0;
        let last_offset = header.last_offset().0;
        BatchPlace { base_offset, last_offset, position, size_bytes: header.size_bytes() as u64 }
    }
}

impl Log {
    /// The batches from `from` on, as a region of a file.
    ///
    /// # Errors
    /// `OutOfRange` below the log start and beyond the log end. `Io` with a [`crate::Damage`] if the batch at `from` is
    /// known to be damaged or its header is unreadable. A region ends before known damage.
    pub fn read(&mut self, fs: &Fs, from: Offset, limits: ReadLimits) -> Result<Read, ReadError> {
        if from.0 < self.log_start_offset || from.0 > self.log_end_offset {
            let (start, end) = (self.log_start_offset, self.log_end_offset);
            return Err(ReadError::OutOfRange { offset: from.0, start, end });
        }
        if from.0 < self.local_log_start_offset {
            return Ok(Read::Remote);
        }
        let nothing = Read::Local(Slice { region: None, base_offset: from });
        // The last partitions of a large fetch have no room left, and need no look-up.
        let has_room = limits.at_least_one || limits.bytes_max >= HEADER_BYTES as u64;
        if from >= limits.upper || !has_room {
            return Ok(nothing);
        }
        let first = match self.recent_batch(from.0) {
            Some(first) => Some((self.segments.len() - 1, first)),
            None => self
                .first_batch_from(fs, from)?
                .map(|(at, first)| (at, BatchPlace::of(&first.header, first.position))),
        };
        let Some((at, first)) = first else { return Ok(nothing) };
        Ok(self.slice(fs, at, first, limits)?.map_or(nothing, Read::Local))
    }

    /// The batch that holds `from`, or the next one, and the index of its segment.
    pub(super) fn first_batch_from(&mut self, fs: &Fs, from: Offset) -> io::Result<Option<(usize, Located)>> {
        // If the offset is in a gap at the end of a segment, continue with the next segment.
        for at in self.segment_of(from.0)..self.segments.len() {
            if let Some(first) = self.locate(fs, at, from.0)? {
                return Ok(Some((at, first)));
            }
        }
        Ok(None)
    }

    /// Whether a slice ends with the last byte of the log.
    pub fn ends_with(&self, slice: &Slice) -> bool {
        let at = self.segment_of(slice.base_offset.0);
        let end = slice.region.as_ref().map(|region| region.position + region.length);
        at + 1 == self.segments.len() && end == Some(self.segments[at].size_bytes)
    }

    /// Leaves out the last batch of a slice if the slice holds only a part of it. Readers discard such a part.
    ///
    /// # Errors
    /// When reading fails.
    pub fn without_partial_batch(&mut self, fs: &Fs, mut slice: Slice) -> io::Result<Slice> {
        let Some(region) = &mut slice.region else { return Ok(slice) };
        let begin = region.position;
        let end = region.position + region.length;
        let at = self.segment_of(slice.base_offset.0);
        let from = self.segments[at].offset_index.batch_before(fs, end)?.max(begin);
        let mut whole_until = from;
        scan::headers(&region.file, from, end, scan::LOOKUP_BYTES, |batch| {
            whole_until = batch.end();
            true
        })?;
        // If even the first header is unreadable, the reader must get it and fail.
        // A damaged index entry is no batch boundary.
        if whole_until > from || from > begin && self.segments[at].batch_at(fs, from)?.is_some() {
            region.length = whole_until - begin;
        }
        Ok(slice)
    }

    /// The batch that holds `offset`, or the next one, in a segment.
    fn locate(&mut self, fs: &Fs, at: usize, offset: i64) -> io::Result<Option<Located>> {
        match self.recent_batch(offset).filter(|_| at + 1 == self.segments.len()) {
            Some(batch) => self.segments[at].locate_near(fs, offset, Some(batch.position)),
            None => self.segments[at].locate(fs, offset),
        }
    }

    /// The batch that contains `offset`, if it is among the newest of the active segment.
    fn recent_batch(&self, offset: i64) -> Option<BatchPlace> {
        if self.segments.last().is_some_and(|active| active.damage_at(offset).is_some()) {
            return None;
        }
        self.tail
            .iter()
            .rev()
            .find(|batch| (batch.base_offset..=batch.last_offset).contains(&offset))
            .copied()
    }

    /// The region of a segment that starts at `first` and is within the limits.
    fn slice(
        &mut self,
        fs: &Fs,
        at: usize,
        first: BatchPlace,
        limits: ReadLimits,
    ) -> io::Result<Option<Slice>> {
        let size = self.segments[at].size_bytes;
        let segment_end = self.end_of_segment(at);
        let end = if limits.upper.0 >= segment_end {
            size
        } else {
            // Exclude the batch that contains the upper bound, and all later ones.
            match self.recent_batch(limits.upper.0) {
                Some(batch) => batch.position,
                None => self.segments[at].position_of(fs, limits.upper.0)?,
            }
        };
        let end = end.min(self.segments[at].intact_until(first.position));
        let available = end.saturating_sub(first.position);
        let whole_first = first.size_bytes;
        let most = if limits.at_least_one { limits.bytes_max.max(whole_first) } else { limits.bytes_max };
        let length = available.min(most);
        // The first batch must be complete. Otherwise a client would conclude that it is too large to fetch.
        if length < whole_first {
            return Ok(None);
        }
        let file = self.segments[at].log_file(fs)?.clone();
        let region = FileRegion { file, position: first.position, length };
        Ok(Some(Slice { region: Some(region), base_offset: Offset(first.base_offset) }))
    }
}
