//! Keeps the newest entry of each key during a load, so that older entries need not be decoded.
//!
//! A group commits the same partitions repeatedly, so most entries of an uncompacted log are obsolete.

use bytes::Bytes;
use coordinator::Entry;
use host::{Host, Map};

/// Holds copies, because slices would keep whole read buffers in memory.
pub(super) struct NewestEntries {
    values: Map<Box<[u8]>, Vec<u8>>,
}

impl NewestEntries {
    pub(super) fn new(host: &Host) -> NewestEntries {
        NewestEntries { values: host.map() }
    }

    /// Replaces the entry of a key.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) {
        let Some(kept) = self.values.get_mut(key) else {
            self.values.insert(key.into(), value.to_vec());
            return;
        };
        kept.clear();
        kept.extend_from_slice(value);
    }

    /// Removes and returns all entries. The time depends on their number, not on the map's earlier capacity. They are
    /// sorted, so that entries of one group are adjacent and the machine finds the group in the CPU cache.
    pub(super) fn take(&mut self) -> impl Iterator<Item = Entry> + use<> {
        let emptied = Map::with_hasher(*self.values.hasher());
        let mut entries: Vec<_> = std::mem::replace(&mut self.values, emptied).into_iter().collect();
        entries.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let entry = |(key, value): (Box<[u8]>, Vec<u8>)| Entry {
            key: Bytes::from(key),
            value: Some(Bytes::from(value)),
        };
        entries.into_iter().map(entry)
    }
}
