//! Maps each key to its newest offset. The memory limit does not depend on the length of the keys.
//!
//!     slots   [ hash of the key: 88 bits | offset: 40 bits ]  [ 0: free ]  ...        16 bytes each, open addressing
//!
//! Only hashes are stored, so a collision would lose the older record. With a hundred million keys this happens in
//! fewer than one of 10^10 cleanings. The hash has a secret key, so clients cannot construct collisions.
//!
//! The table grows with the number of keys, because each record accesses a slot and a small table fits the CPU cache.

use std::hash::Hasher;

use siphasher::sip128::{Hasher128, SipHasher13};

/// The slot bits that store `offset - first_offset + 1`.
const OFFSET_BITS: u32 = 40;
const OFFSET_MASK: u128 = (1 << OFFSET_BITS) - 1;
const SLOT_BYTES: usize = size_of::<u128>();
/// The growth factor of a full table. The old and the new table both count toward the memory limit.
const GROWTH: usize = 8;
/// The maximum load factor. A higher one makes look-ups slower.
const LOAD_PERCENT: usize = 85;

#[derive(Debug)]
pub(super) struct NewestOffsets {
    slots: Vec<u128>,
    /// The maximum number of slots allocated at one time.
    slots_max: usize,
    used: usize,
    first_offset: i64,
    secret: (u64, u64),
}

impl NewestOffsets {
    /// Sizes the table for at most one record per offset in `first_offset..end`.
    pub(super) fn new(buffer_bytes: usize, first_offset: i64, end: i64, secret: (u64, u64)) -> NewestOffsets {
        let records = usize::try_from(end - first_offset).unwrap_or(0);
        // The old and the new table coexist while the table grows.
        let wanted = (records / LOAD_PERCENT / (GROWTH - 1) + 1).saturating_mul(100 * GROWTH);
        let slots_max = wanted.min(buffer_bytes / SLOT_BYTES).max(2);
        let slots = vec![0; (slots_max / GROWTH / GROWTH).max(2)];
        NewestOffsets { slots, slots_max, used: 0, first_offset, secret }
    }

    pub(super) fn used_percent(&self) -> u64 {
        (self.used * 100 / self.slots_max) as u64
    }

    fn hash(&self, key: &[u8]) -> u128 {
        let mut hasher = SipHasher13::new_with_keys(self.secret.0, self.secret.1);
        hasher.write(key);
        hasher.finish128().as_u128() >> OFFSET_BITS
    }

    /// The slot of a hash, or the free one that it would get.
    fn slot(&self, hash: u128) -> usize {
        let count = self.slots.len();
        // The upper half of the hash, scaled to the number of slots.
        let mut at = (((hash >> 24) * count as u128) >> 64) as usize;
        while self.slots[at] != 0 && self.slots[at] >> OFFSET_BITS != hash {
            at = if at + 1 == count { 0 } else { at + 1 };
        }
        at
    }

    /// Grows the table. Returns false at the memory limit.
    fn grow(&mut self) -> bool {
        let count = (self.slots.len() * GROWTH).min(self.slots_max - self.slots.len());
        if count <= self.slots.len() {
            return false;
        }
        for slot in std::mem::replace(&mut self.slots, vec![0; count]).into_iter().filter(|slot| *slot != 0) {
            let at = self.slot(slot >> OFFSET_BITS);
            self.slots[at] = slot;
        }
        true
    }

    /// Adds a record; offsets must be ascending. Returns false if there is no room for another key.
    pub(super) fn note(&mut self, key: &[u8], offset: i64) -> bool {
        let hash = self.hash(key);
        let mut at = self.slot(hash);
        let relative = (offset - self.first_offset + 1) as u128;
        if relative > OFFSET_MASK {
            return false;
        }
        if self.slots[at] == 0 {
            while (self.used + 1) * 100 > self.slots.len() * LOAD_PERCENT {
                if !self.grow() {
                    return false;
                }
                at = self.slot(hash);
            }
            self.used += 1;
        }
        self.slots[at] = hash << OFFSET_BITS | relative;
        true
    }

    /// The newest offset of a key, if the key was added.
    pub(super) fn of(&self, key: &[u8]) -> Option<i64> {
        let slot = self.slots[self.slot(self.hash(key))];
        (slot != 0).then(|| self.offset(slot))
    }

    fn offset(&self, slot: u128) -> i64 {
        (slot & OFFSET_MASK) as i64 - 1 + self.first_offset
    }

    /// The newest offset of every key, unordered.
    pub(super) fn all(&self) -> impl Iterator<Item = i64> {
        self.slots.iter().filter(|slot| **slot != 0).map(|slot| self.offset(*slot))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_newest_offset_of_each_key_is_found_until_the_memory_is_full() {
        let (first, end) = (1_i64 << 50, (1_i64 << 50) + 100_000);
        let mut newest = NewestOffsets::new(16 << 10, first, end, (1, 2));
        let mut model = BTreeMap::new();
        for offset in first.. {
            let key = ((offset * 7919) % 5000).to_be_bytes();
            if !newest.note(&key, offset) {
                break;
            }
            model.insert(key, offset);
        }
        assert_eq!(
            model.len(),
            (1024 - 128) * LOAD_PERCENT / 100,
            "of 1024 slots, while the last 128 were replaced"
        );
        assert!(model.iter().all(|(key, offset)| newest.of(key) == Some(*offset)));
        assert_eq!(newest.of(b"another"), None);
        let (mut all, mut known): (Vec<i64>, Vec<i64>) =
            (newest.all().collect(), model.into_values().collect());
        all.sort_unstable();
        known.sort_unstable();
        assert_eq!(all, known);
    }

    #[test]
    fn memory_is_proportional_to_a_small_number_of_records() {
        assert!(NewestOffsets::new(128 << 20, 0, 10, (0, 0)).slots.len() <= 1000);
        let mut few = NewestOffsets::new(128 << 20, 0, 1000, (0, 0));
        assert!((0..1000_i64).all(|offset| few.note(&offset.to_be_bytes(), offset)));
    }
}
