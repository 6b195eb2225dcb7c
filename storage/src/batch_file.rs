//! A file of whole batches that belongs to no log, such as a block that was downloaded from tiered storage.

use std::io;
use std::ops::Range;

use host::{File, FileRegion};
use protocol::batch::{BatchHeader, HEADER_BYTES};
use protocol::ids::Offset;

use crate::log::{BatchList, ReadLimits, list_from};
use crate::scan::{self, LOOKUP_BYTES, Located};

#[derive(Clone, Debug)]
pub struct BatchFile {
    file: File,
    size_bytes: u64,
    /// The base offset and position of a batch in about every `LOOKUP_BYTES`.
    marks: Vec<(Offset, u64)>,
    /// The position of the first batch whose header has not been read. None after an invalid header.
    unread_position: Option<u64>,
}

impl BatchFile {
    /// `file` must be empty.
    pub fn new(file: File) -> BatchFile {
        BatchFile { file, size_bytes: 0, marks: Vec::new(), unread_position: Some(0) }
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Writes the next bytes of the batches. A part may begin and end anywhere.
    ///
    /// # Errors
    /// When writing or reading fails.
    pub fn append(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        self.file.write_all_vectored_at(parts, self.size_bytes)?;
        parts.iter().try_for_each(|part| self.mark(part))
    }

    /// Reads the headers that end in `part`, which is already in the file.
    fn mark(&mut self, part: &[u8]) -> io::Result<()> {
        let start = self.size_bytes;
        self.size_bytes += part.len() as u64;
        while let Some(position) =
            self.unread_position.filter(|at| at + HEADER_BYTES as u64 <= self.size_bytes)
        {
            let header = if position >= start {
                BatchHeader::read(&part[(position - start) as usize..]).ok()
            } else {
                let mut head = [0; HEADER_BYTES];
                self.file.read_exact_at(&mut head, position)?;
                BatchHeader::read(&head).ok()
            };
            let is_due = self.marks.last().is_none_or(|(_, last)| position - last >= LOOKUP_BYTES as u64);
            self.marks.extend(header.filter(|_| is_due).map(|header| (header.base_offset, position)));
            self.unread_position = header.map(|header| position + header.size_bytes() as u64);
        }
        Ok(())
    }

    /// Whole batches from the one that holds `from`, and the offset after them. None if no batch is within the limits.
    ///
    /// # Errors
    /// When reading fails.
    pub fn read(&self, from: Offset, limits: ReadLimits) -> io::Result<Option<(FileRegion, Offset)>> {
        let Some(first) = self.locate(from)? else { return Ok(None) };
        let least = if limits.at_least_one { first.end() } else { 0 };
        let position_max = first.position.saturating_add(limits.bytes_max).max(least);
        let mut last = None;
        let start = self.last_mark(|offset, position| offset < limits.upper && position < position_max);
        // The batch at the mark may not fit, so the scan begins one mark earlier.
        let start = self.last_mark(|_, position| position < start).max(first.position);
        scan::headers(&self.file, start, self.size_bytes, LOOKUP_BYTES, |batch| {
            let fits = batch.end() <= position_max && batch.header.next_offset() <= limits.upper;
            last = if fits { Some(batch) } else { last };
            fits
        })?;
        Ok(last.map(|last| {
            let position = first.position;
            let length = last.end() - first.position;
            (FileRegion { file: self.file.clone(), position, length }, last.header.next_offset())
        }))
    }

    /// Like `Log::list_batches`. All batches get the same append time.
    ///
    /// # Errors
    /// When reading fails.
    pub fn list(
        &self,
        offsets: Range<Offset>,
        limits: ReadLimits,
        appended_ms: i64,
    ) -> io::Result<BatchList> {
        match self.locate(offsets.start)? {
            Some(first) => list_from((&self.file, self.size_bytes), first, offsets, limits, |_| appended_ms),
            None => Ok(BatchList { file: None, batches: Vec::new(), end: offsets.start }),
        }
    }

    fn locate(&self, offset: Offset) -> io::Result<Option<Located>> {
        let mut found = None;
        let start = self.last_mark(|base_offset, _| base_offset <= offset);
        scan::headers(&self.file, start, self.size_bytes, LOOKUP_BYTES, |batch| {
            found = Some(batch).filter(|batch| batch.header.last_offset() >= offset);
            found.is_none()
        })?;
        Ok(found)
    }

    /// The position of the last of the leading marks that satisfy `fits`, or 0.
    fn last_mark(&self, fits: impl Fn(Offset, u64) -> bool) -> u64 {
        let count = self.marks.partition_point(|(offset, position)| fits(*offset, *position));
        self.marks[..count].last().map_or(0, |(_, position)| *position)
    }
}
