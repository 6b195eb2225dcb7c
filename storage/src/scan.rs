//! Scans the batches of a `.log` file, either headers only or whole batches.
//!
//! Invariant: the scan stops without an error at the first unreadable header or incomplete batch. A caller that expected
//! more must not take that for a gap: `checker` finds out what is damaged.

use std::io;

use bytes::Bytes;
use host::File;
use protocol::batch::{BatchHeader, HEADER_BYTES};

/// The read size for scanning many headers.
pub(crate) const SCAN_BYTES: usize = 64 << 10;
/// The size of the first read of a look-up: about one index interval.
pub(crate) const LOOKUP_BYTES: usize = 8 << 10;
/// The read size for whole batches. It fits into a core's cache.
pub(crate) const READ_BYTES: u64 = 256 << 10;

/// A batch's header and position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Located {
    pub(crate) header: BatchHeader,
    pub(crate) position: u64,
}

impl Located {
    /// The position of the next batch.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.header.size_bytes() as u64
    }
}

/// Reads headers from `position` to `end`, until `visit` returns false.
pub(crate) fn headers(
    file: &File,
    mut position: u64,
    mut end: u64,
    read_bytes: usize,
    mut visit: impl FnMut(Located) -> bool,
) -> io::Result<()> {
    let mut buffer = vec![0; read_bytes.max(HEADER_BYTES)];
    let (mut start, mut filled) = (position, 0usize);
    while position + HEADER_BYTES as u64 <= end {
        let at = (position - start) as usize;
        if at + HEADER_BYTES > filled {
            start = position;
            let most = (buffer.len() as u64).min(end - position) as usize;
            match file.read_exact_at(&mut buffer[..most], position) {
                // The missing end of a file stops the scan, like any invalid header.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    (end, filled) = (end.min(file.len()?), 0)
                }
                read => filled = read.map(|()| most)?,
            }
            continue;
        }
        let Ok(header) = BatchHeader::read(&buffer[at..filled]) else { return Ok(()) };
        let located = Located { header, position };
        if located.end() > end || !visit(located) {
            return Ok(());
        }
        position = located.end();
    }
    Ok(())
}

/// Reads a located batch.
pub(crate) fn batch(file: &File, located: &Located) -> io::Result<Bytes> {
    let mut bytes = vec![0; located.header.size_bytes()];
    file.read_exact_at(&mut bytes, located.position)?;
    Ok(Bytes::from(bytes))
}

/// A buffered reader of whole batches.
#[derive(Debug)]
pub(crate) struct BatchReader {
    file: File,
    /// The first `filled` bytes hold the file's content from `start`.
    buffer: Vec<u8>,
    start: u64,
    filled: usize,
    pub(crate) length: u64,
    /// Reads bypass the page cache.
    pub(crate) is_uncached: bool,
}

impl BatchReader {
    pub(crate) fn new(file: File, length: u64) -> BatchReader {
        BatchReader { file, buffer: Vec::new(), start: 0, filled: 0, length, is_uncached: false }
    }

    /// Reads only the header at a position. Returns None if it is incomplete.
    pub(crate) fn header(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        let head = self.bytes(position, HEADER_BYTES as u64, LOOKUP_BYTES as u64)?;
        Ok(head.and_then(|head| BatchHeader::read(head).ok()))
    }

    /// Returns the header and all bytes of the batch at a position, or None if it is incomplete.
    pub(crate) fn batch(&mut self, position: u64) -> io::Result<Option<(BatchHeader, &[u8])>> {
        let Some(head) = self.bytes(position, HEADER_BYTES as u64, READ_BYTES)? else { return Ok(None) };
        let Ok(header) = BatchHeader::read(head) else { return Ok(None) };
        Ok(self.bytes(position, header.size_bytes() as u64, READ_BYTES)?.map(|whole| (header, whole)))
    }

    /// Returns `count` bytes at `position`. If they are not buffered, fills the buffer with at least `read_bytes`.
    pub(crate) fn bytes(&mut self, position: u64, count: u64, read_bytes: u64) -> io::Result<Option<&[u8]>> {
        // A corrupt length must not cause a read beyond the file.
        if position + count > self.length {
            return Ok(None);
        }
        let end = self.start + self.filled as u64;
        if position < self.start || position + count > end {
            self.fill(position, read_bytes.max(count).min(self.length - position) as usize)?;
        }
        let from = (position - self.start) as usize;
        Ok(Some(&self.buffer[from..from + count as usize]))
    }

    /// Fills the buffer with `count` bytes from `position`, reusing bytes that are already buffered.
    fn fill(&mut self, position: u64, count: usize) -> io::Result<()> {
        let from =
            position.checked_sub(self.start).map_or(self.filled, |from| (from as usize).min(self.filled));
        let kept = (self.filled - from).min(count);
        self.buffer.copy_within(from..from + kept, 0);
        if self.buffer.len() < count {
            self.buffer.resize(count, 0);
        }
        // Leave the buffer empty if the read fails.
        (self.start, self.filled) = (position, 0);
        let rest = &mut self.buffer[kept..count];
        let position = position + kept as u64;
        if self.is_uncached {
            self.file.read_uncached_at(rest, position)?
        } else {
            self.file.read_exact_at(rest, position)?
        }
        self.filled = count;
        Ok(())
    }
}
