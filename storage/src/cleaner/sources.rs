//! Iterates over the batches of the segments that are being cleaned.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use host::{Fs, OpenMode};
use protocol::batch::{BatchHeader, HEADER_BYTES, crc_of};

use crate::damage::Damage;
use crate::scan::{BatchReader, LOOKUP_BYTES};
use crate::segment::file_name;

/// A closed segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) base_offset: i64,
    /// The base offset of the next segment.
    pub(crate) end: i64,
    pub(crate) size_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Sources {
    dir: Arc<Path>,
    all: Vec<Source>,
    at: usize,
    position: u64,
    /// The offsets of the previous batch of this source.
    previous: Option<Range<i64>>,
    reader: Option<BatchReader>,
    read_bytes: u64,
    modified_ms: i64,
}

pub(super) enum Item<'a> {
    /// The payload is None if all records of the batch are obsolete.
    Batch(BatchHeader, Option<&'a [u8]>),
    EndOf(usize),
    End,
}

impl Sources {
    pub(super) fn new(dir: &Arc<Path>, all: Vec<Source>, first: usize) -> Sources {
        Sources {
            dir: Arc::clone(dir),
            all,
            at: first,
            position: 0,
            previous: None,
            reader: None,
            read_bytes: 0,
            modified_ms: 0,
        }
    }

    /// Rewinds to the first source.
    pub(super) fn restart(&mut self) {
        (self.at, self.position, self.reader) = (0, 0, None);
    }

    /// The index of the source that contains the next batch.
    pub(super) fn at(&self) -> usize {
        self.at
    }

    pub(super) fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// The modification time of the source that was read last.
    pub(super) fn modified_ms(&self) -> i64 {
        self.modified_ms
    }

    /// Returns the next batch, with its checksum verified, or the end of a source. Reads only the header if `is_over`
    /// returns true.
    pub(super) fn next(&mut self, fs: &Fs, is_over: impl Fn(&BatchHeader) -> bool) -> io::Result<Item<'_>> {
        let Some(source) = self.all.get(self.at) else { return Ok(Item::End) };
        if self.position == source.size_bytes {
            let ended = self.at;
            (self.at, self.position, self.reader) = (ended + 1, 0, None);
            return Ok(Item::EndOf(ended));
        }
        if self.reader.is_none() {
            let file = fs.open(&self.dir.join(file_name(source.base_offset, "log")), OpenMode::Read)?;
            self.previous = None;
            self.modified_ms = file.modified_ms()?;
            self.reader = Some(BatchReader::new(file, source.size_bytes));
        }
        let position = self.position;
        let (suspect, next) =
            self.previous.clone().map_or((source.base_offset, source.base_offset), |p| (p.start, p.end));
        // The extent is an estimate. The log finds the exact one when it checks these offsets.
        let damaged = || {
            let file = self.dir.join(file_name(source.base_offset, "log"));
            io::Error::from(Damage {
                file,
                offsets: suspect..source.end,
                positions: position..source.size_bytes,
            })
        };
        let reader = self.reader.as_mut().expect("opened just now");
        // The CRC does not cover the base offset and the length.
        let is_in_order = |header: &BatchHeader| {
            header.base_offset.0 >= next
                && header.next_offset().0 <= source.end
                && position + header.size_bytes() as u64 <= source.size_bytes
        };
        let header = reader.header(position)?.filter(is_in_order).ok_or_else(damaged)?;
        self.previous = Some(next..header.next_offset().0);
        if is_over(&header) {
            self.position += header.size_bytes() as u64;
            self.read_bytes += (header.size_bytes() as u64).min(LOOKUP_BYTES as u64);
            return Ok(Item::Batch(header, None));
        }
        let (header, bytes) = reader.batch(position)?.ok_or_else(damaged)?;
        if header.crc != crc_of(&header, &bytes[HEADER_BYTES..]) {
            return Err(damaged());
        }
        self.position += bytes.len() as u64;
        self.read_bytes += bytes.len() as u64;
        Ok(Item::Batch(header, Some(&bytes[HEADER_BYTES..])))
    }
}
