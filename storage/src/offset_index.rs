//! The offset index: the `.index` file of a segment maps offsets to file positions.
//!
//!     [relative offset u32][position u32] [relative offset u32][position u32] ...      8 bytes an entry, big-endian
//!
//! As in Kafka, an entry holds the last offset of a batch and its start position. The entry at or before an offset
//! therefore points at or before its batch. An entry is added every `index.interval.bytes`.
//!
//! Invariant: offsets and positions increase strictly. A file that violates this is ignored, and reads scan the segment
//! from its start, which is slow but correct.

use std::io;

use host::Fs;

use crate::index::{Index, IndexEntry};

/// The relative offset and the position.
type Entry = (u32, u32);
pub(crate) type OffsetIndex = Index<Entry>;

impl IndexEntry for Entry {
    const SUFFIX: &'static str = "index";
    const BYTES: usize = 8;

    fn decode(bytes: &[u8]) -> Entry {
        let half = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        (half(0), half(4))
    }
}

impl OffsetIndex {
    /// Validates the file once. If it is invalid for a segment of `log_bytes`, treats it as empty and returns false.
    pub(crate) fn check(&mut self, fs: &Fs, log_bytes: u64) -> io::Result<bool> {
        self.check_last(fs, |(_, position), _| (1..log_bytes).contains(&position.into()))
    }

    /// Adds an entry, unless it is out of order.
    pub(crate) fn append(&mut self, fs: &Fs, offset: i64, position: u64) -> io::Result<()> {
        let (Ok(relative), Ok(position)) =
            (u32::try_from(offset - self.base_offset), u32::try_from(position))
        else {
            return Ok(());
        };
        if position == 0 || self.last.is_some_and(|(o, p)| relative <= o || position <= p) {
            return Ok(());
        }
        self.last = Some((relative, position));
        let mut entry = [0; Entry::BYTES];
        entry[..4].copy_from_slice(&relative.to_be_bytes());
        entry[4..].copy_from_slice(&position.to_be_bytes());
        self.entries.push(fs, &entry)
    }

    /// The position from which a scan finds the batch that holds `offset`.
    pub(crate) fn lookup(&mut self, fs: &Fs, offset: i64) -> io::Result<u64> {
        Ok(self.entry_for(fs, offset)?.map_or(0, |(_, position)| position))
    }

    /// The last entry at or before `offset`: the last offset of a batch, and its position.
    pub(crate) fn entry_for(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<(i64, u64)>> {
        let base_offset = self.base_offset;
        if offset <= base_offset {
            return Ok(None);
        }
        let absolute =
            |(o, position): (u32, u32)| (base_offset.saturating_add(o.into()), u64::from(position));
        let relative = u32::try_from(offset - base_offset).unwrap_or(u32::MAX);
        match self.last {
            Some(last) if last.0 <= relative => return Ok(Some(absolute(last))),
            None if self.checked => return Ok(None),
            _ => {}
        }
        let (before, _) = self.entries.search(fs, |entry| Entry::decode(entry).0 <= relative)?;
        Ok(before.map(|entry| absolute(Entry::decode(&entry))))
    }

    /// Durably removes all entries, and returns them.
    pub(crate) fn take_all(&mut self, fs: &Fs) -> io::Result<Vec<(i64, u64)>> {
        let bytes = self.entries.all(fs)?;
        self.clear(fs)?;
        self.whole(fs)?.sync()?;
        let entries = bytes.as_chunks::<{ Entry::BYTES }>().0.iter().map(|entry| Entry::decode(entry));
        Ok(entries
            .map(|(o, position)| (self.base_offset.saturating_add(o.into()), position.into()))
            .collect())
    }

    /// The last indexed batch position at or before `position`.
    pub(crate) fn batch_before(&mut self, fs: &Fs, position: u64) -> io::Result<u64> {
        let (before, _) = self.entries.search(fs, |entry| u64::from(Entry::decode(entry).1) <= position)?;
        Ok(before.map_or(0, |entry| Entry::decode(&entry).1.into()))
    }

    /// The last offset of the first indexed batch at or after `position`.
    pub(crate) fn offset_after(&mut self, fs: &Fs, position: u64) -> io::Result<Option<i64>> {
        if self.last.is_none_or(|(_, last)| u64::from(last) < position) {
            return Ok(None);
        }
        let (_, after) = self.entries.search(fs, |entry| u64::from(Entry::decode(entry).1) < position)?;
        Ok(after.map(|entry| self.base_offset + i64::from(Entry::decode(&entry).0)))
    }

    pub(crate) fn count(&mut self, fs: &Fs) -> io::Result<u64> {
        self.entries.count(fs)
    }

    /// Keeps the leading entries that are in order and before `offset` and `position`. Returns the last one.
    ///
    /// After a crash, entries beyond the recovery point may be torn or refer to lost data.
    pub(crate) fn keep_valid(
        &mut self,
        fs: &Fs,
        offset: i64,
        position: u64,
    ) -> io::Result<Option<(i64, u64)>> {
        let base_offset = self.base_offset;
        self.keep_while(fs, |last, entry| {
            let ascends = last.is_none_or(|(o, p)| o < entry.0 && p < entry.1) && entry.1 > 0;
            ascends && base_offset + i64::from(entry.0) < offset && u64::from(entry.1) < position
        })?;
        Ok(self.last.map(|(o, p)| (base_offset + i64::from(o), u64::from(p))))
    }

    /// Whether another entry would make the file larger than `segment.index.bytes`.
    pub(crate) fn is_full(&mut self, fs: &Fs, bytes_max: u64) -> io::Result<bool> {
        Ok(self.count(fs)? >= bytes_max / Entry::BYTES as u64)
    }
}
