//! The time index: the `.timeindex` file of a segment maps timestamps to offsets.
//!
//!     [timestamp i64][relative offset u32] ...      12 bytes an entry, big-endian
//!
//! No record up to and including an entry's offset has a larger timestamp than the entry. The last entry of a closed
//! segment holds its largest timestamp.
//!
//! Invariant: entries ascend strictly by timestamp, and do not descend by offset.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{File, Fs};

use crate::index_file::{ENTRY_BYTES_MAX, IndexFile};

const ENTRY_BYTES: usize = 12;

#[derive(Debug)]
pub(crate) struct TimeIndex {
    base_offset: i64,
    entries: IndexFile,
    /// The last entry. None if the index is empty or not loaded yet.
    last: Option<(i64, u32)>,
    checked: bool,
}

fn decode(bytes: &[u8]) -> (i64, u32) {
    let (timestamp, offset) = bytes[..ENTRY_BYTES].split_at(8);
    let timestamp = i64::from_be_bytes(timestamp.try_into().expect("eight bytes"));
    (timestamp, u32::from_be_bytes(offset.try_into().expect("four bytes")))
}

impl TimeIndex {
    pub(crate) fn new(dir: &Arc<Path>, base_offset: i64, exists: bool) -> TimeIndex {
        let entries = IndexFile::new(dir, base_offset, "timeindex", ENTRY_BYTES, exists);
        TimeIndex { base_offset, entries, last: None, checked: !exists }
    }

    /// Validates the file once. If it is invalid, treats it as empty and returns false.
    pub(crate) fn check(&mut self, fs: &Fs) -> io::Result<bool> {
        if self.checked {
            return Ok(true);
        }
        let count = self.entries.count(fs)?;
        let last = count.checked_sub(1).map(|n| self.decode_entry(fs, n)).transpose()?;
        self.checked = true;
        let Some(last) = last else { return Ok(true) };
        // A segment that Kafka left open when it was killed has a tail of zeros.
        if last.0 < 0 || (count > 1 && last == (0, 0)) {
            let path = self.path();
            let dir = Arc::from(path.parent().expect("an index path has a parent"));
            self.entries = IndexFile::new(&dir, self.base_offset, "timeindex", ENTRY_BYTES, false);
            return Ok(false);
        }
        self.last = Some(last);
        Ok(true)
    }

    fn decode_entry(&mut self, fs: &Fs, n: u64) -> io::Result<(i64, u32)> {
        let bytes: [u8; ENTRY_BYTES_MAX] = self.entries.entry(fs, n)?;
        Ok(decode(&bytes))
    }

    /// Adds an entry, unless its timestamp is not above that of the last entry.
    pub(crate) fn append(&mut self, fs: &Fs, timestamp: i64, offset: i64) -> io::Result<()> {
        let Ok(relative) = u32::try_from(offset - self.base_offset) else { return Ok(()) };
        if timestamp < 0 || self.last.is_some_and(|(t, o)| timestamp <= t || relative < o) {
            return Ok(());
        }
        self.last = Some((timestamp, relative));
        let mut entry = [0; ENTRY_BYTES];
        entry[..8].copy_from_slice(&timestamp.to_be_bytes());
        entry[8..].copy_from_slice(&relative.to_be_bytes());
        self.entries.push(fs, &entry)
    }

    /// The offset of the last entry below `timestamp`. All earlier records have smaller timestamps than `timestamp`.
    pub(crate) fn lookup(&mut self, fs: &Fs, timestamp: i64) -> io::Result<i64> {
        let (before, _) = self.entries.search(fs, |entry| decode(entry).0 < timestamp)?;
        Ok(self.base_offset + before.map_or(0, |entry| i64::from(decode(&entry).1)))
    }

    /// The largest timestamp of the index, and its offset. Call `check` first.
    pub(crate) fn last(&self) -> Option<(i64, i64)> {
        self.last.map(|(t, o)| (t, self.base_offset + i64::from(o)))
    }

    /// Keeps the leading entries that are in ascending order and before `offset`.
    pub(crate) fn keep_valid(&mut self, fs: &Fs, offset: i64) -> io::Result<()> {
        let bytes = self.entries.all(fs)?;
        let (mut keep, mut last) = (0, None);
        for entry in bytes.chunks_exact(ENTRY_BYTES).map(decode) {
            let ascends = last.is_none_or(|(t, o): (i64, u32)| t < entry.0 && o <= entry.1) && entry.0 >= 0;
            if !ascends || self.base_offset + i64::from(entry.1) >= offset {
                break;
            }
            last = Some(entry);
            keep += 1;
        }
        self.entries.truncate(fs, keep)?;
        (self.last, self.checked) = (last, true);
        Ok(())
    }

    pub(crate) fn clear(&mut self, fs: &Fs) -> io::Result<()> {
        (self.last, self.checked) = (None, true);
        self.entries.truncate(fs, 0)
    }

    pub(crate) fn write_pending(&mut self, fs: &Fs) -> io::Result<()> {
        self.entries.write_pending(fs)
    }

    /// Writes the buffered entries and returns the file.
    pub(crate) fn whole(&mut self, fs: &Fs) -> io::Result<&File> {
        self.entries.whole(fs)
    }

    pub(crate) fn release(&mut self) {
        self.entries.release();
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.entries.path()
    }

    /// Whether only the entry that closes a segment still fits into `segment.index.bytes`.
    pub(crate) fn is_full(&mut self, fs: &Fs, bytes_max: u64) -> io::Result<bool> {
        Ok(self.entries.count(fs)? + 1 >= bytes_max / ENTRY_BYTES as u64)
    }
}
