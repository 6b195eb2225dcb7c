//! The time index: the `.timeindex` file of a segment maps timestamps to offsets.
//!
//!     [timestamp i64][relative offset u32] ...      12 bytes an entry, big-endian
//!
//! No record up to and including an entry's offset has a larger timestamp than the entry. The last entry of a closed
//! segment holds its largest timestamp.
//!
//! The file has no checksum. An entry counts only if its batch confirms it (`segment/timestamps.rs`).
//!
//! Invariant: entries ascend strictly by timestamp, and do not descend by offset.

use std::io;

use host::Fs;

use crate::index::{Index, IndexEntry};

/// The timestamp and the relative offset.
type Entry = (i64, u32);
pub(crate) type TimeIndex = Index<Entry>;

impl IndexEntry for Entry {
    const SUFFIX: &'static str = "timeindex";
    const BYTES: usize = 12;

    fn decode(bytes: &[u8]) -> Entry {
        let (timestamp, offset) = bytes[..Entry::BYTES].split_at(8);
        let timestamp = i64::from_be_bytes(timestamp.try_into().expect("eight bytes"));
        (timestamp, u32::from_be_bytes(offset.try_into().expect("four bytes")))
    }
}

impl TimeIndex {
    /// Validates the file once. If it is invalid, treats it as empty and returns false.
    pub(crate) fn check(&mut self, fs: &Fs) -> io::Result<bool> {
        self.check_last(fs, |last, count| last.0 >= 0 && (count == 1 || last != (0, 0)))
    }

    /// Adds an entry, unless its timestamp is not above that of the last entry.
    pub(crate) fn append(&mut self, fs: &Fs, timestamp: i64, offset: i64) -> io::Result<()> {
        let Ok(relative) = u32::try_from(offset - self.base_offset) else { return Ok(()) };
        if timestamp < 0 || self.last.is_some_and(|(t, o)| timestamp <= t || relative < o) {
            return Ok(());
        }
        self.last = Some((timestamp, relative));
        let mut entry = [0; Entry::BYTES];
        entry[..8].copy_from_slice(&timestamp.to_be_bytes());
        entry[8..].copy_from_slice(&relative.to_be_bytes());
        self.entries.push(fs, &entry)
    }

    /// The last entry below `timestamp`. All earlier records have smaller timestamps than `timestamp`.
    pub(crate) fn lookup(&mut self, fs: &Fs, timestamp: i64) -> io::Result<Option<(i64, i64)>> {
        let (before, _) = self.entries.search(fs, |entry| Entry::decode(entry).0 < timestamp)?;
        Ok(before.map(|entry| self.absolute(Entry::decode(&entry))))
    }

    /// The largest timestamp of the index, and its offset. Call `check` first.
    pub(crate) fn last(&self) -> Option<(i64, i64)> {
        self.last.map(|entry| self.absolute(entry))
    }

    fn absolute(&self, (timestamp, relative): Entry) -> (i64, i64) {
        (timestamp, self.base_offset + i64::from(relative))
    }

    /// Keeps the leading entries that are in ascending order and before `offset`.
    pub(crate) fn keep_valid(&mut self, fs: &Fs, offset: i64) -> io::Result<()> {
        let base_offset = self.base_offset;
        self.keep_while(fs, |last, entry| {
            let ascends = last.is_none_or(|(t, o)| t < entry.0 && o <= entry.1) && entry.0 >= 0;
            ascends && base_offset + i64::from(entry.1) < offset
        })
    }

    /// Whether only the entry that closes a segment still fits into `segment.index.bytes`.
    pub(crate) fn is_full(&mut self, fs: &Fs, bytes_max: u64) -> io::Result<bool> {
        Ok(self.entries.count(fs)? + 1 >= bytes_max / Entry::BYTES as u64)
    }
}
