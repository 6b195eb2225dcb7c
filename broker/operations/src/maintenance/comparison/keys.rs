//! Decides whether compaction explains the records that a replica lacks.
//!
//! | the replica lacks | compaction explains it if |
//! |---|---|
//! | a record | any replica has a later committed record of its key |
//! | a tombstone | the same, or the replica has no earlier record of its key |
//!
//! Memory is bounded: of too many keys, a random sample is kept. Each comparison draws another sample.

use std::collections::BTreeMap;

use replica::partition::comparison::{RecordKind, RecordSum};

/// About 12 MB.
const KEYS_MAX: usize = 1 << 18;

/// The newest record of a key among those that this replica lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lacked {
    pub(super) offset: i64,
    /// One bit for each other replica that has it.
    pub(super) holders: u32,
    pub(super) is_tombstone: bool,
    has_earlier: bool,
}

#[derive(Debug)]
pub(super) struct LackedKeys {
    /// By the rank of the key in the sample.
    by_rank: BTreeMap<u64, Lacked>,
    /// Keys of a higher rank are not in the sample.
    rank_max: u64,
    keys_max: usize,
    salt: u64,
}

fn has_key(record: &RecordSum) -> bool {
    !record.is_aborted && matches!(record.kind, RecordKind::Keyed | RecordKind::Tombstone)
}

impl LackedKeys {
    pub(super) fn new(salt: u64) -> LackedKeys {
        LackedKeys { by_rank: BTreeMap::new(), rank_max: u64::MAX, keys_max: KEYS_MAX, salt }
    }

    fn rank(&self, record: &RecordSum) -> u64 {
        (record.key ^ self.salt).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    /// Adds a record that only other replicas have. `holder` is the bit of one of them.
    pub(super) fn add(&mut self, record: &RecordSum, holder: u32) {
        let rank = self.rank(record);
        if !has_key(record) || rank > self.rank_max {
            return;
        }
        let is_tombstone = record.kind == RecordKind::Tombstone;
        let new = Lacked { offset: record.offset, holders: holder, is_tombstone, has_earlier: false };
        let known = self.by_rank.entry(rank).or_insert(new);
        if known.offset < new.offset {
            *known = new;
        } else if known.offset == new.offset {
            known.holders |= holder;
        }
        if self.by_rank.len() > self.keys_max
            && let Some((rank, _)) = self.by_rank.pop_last()
        {
            self.rank_max = rank - 1;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_rank.is_empty()
    }

    /// The offset from which the own records matter.
    pub(super) fn first_relevant(&self) -> i64 {
        let first = |lacked: &Lacked| if lacked.is_tombstone { 0 } else { lacked.offset };
        self.by_rank.values().map(first).min().unwrap_or(i64::MAX)
    }

    /// Takes a record of this replica into account. Call it after the last `add`.
    pub(super) fn explain(&mut self, own: &RecordSum) {
        let rank = self.rank(own);
        match self.by_rank.get_mut(&rank).filter(|_| has_key(own)) {
            Some(lacked) if own.offset < lacked.offset => lacked.has_earlier = true,
            Some(_) => {
                self.by_rank.remove(&rank);
            }
            None => {}
        }
    }

    /// In the order of the offsets.
    pub(super) fn unexplained(self) -> Vec<Lacked> {
        let mut all: Vec<Lacked> =
            self.by_rank.into_values().filter(|lacked| !lacked.is_tombstone || lacked.has_earlier).collect();
        all.sort_unstable_by_key(|lacked| lacked.offset);
        all
    }
}

#[cfg(test)]
mod tests {
    use RecordKind::{Keyed, Marker, Tombstone};

    use super::*;

    fn record(offset: i64, key: u64, kind: RecordKind) -> RecordSum {
        RecordSum { offset, key, checksum: 0, leader_epoch: 0, kind, is_aborted: false }
    }

    fn unexplained(lacked: &[RecordSum], own: &[RecordSum]) -> Vec<i64> {
        let mut keys = LackedKeys::new(7);
        lacked.iter().for_each(|record| keys.add(record, 1));
        let from = keys.first_relevant();
        own.iter().filter(|record| record.offset >= from).for_each(|record| keys.explain(record));
        keys.unexplained().iter().map(|lacked| lacked.offset).collect()
    }

    #[test]
    fn only_a_later_committed_record_explains_a_missing_one() {
        let aborted = |offset| RecordSum { is_aborted: true, ..record(offset, 1, Keyed) };
        let lacked = [record(5, 1, Keyed)];
        assert_eq!(unexplained(&lacked, &[record(9, 1, Keyed)]), [0; 0]);
        assert_eq!(unexplained(&lacked, &[record(2, 1, Keyed), aborted(8), record(9, 2, Keyed)]), [5]);
        assert_eq!(unexplained(&[aborted(5), record(6, 1, Marker)], &[]), [0; 0]);
    }

    #[test]
    fn a_tombstone_is_needed_only_while_an_earlier_record_remains() {
        let lacked = [record(5, 1, Keyed), record(7, 1, Tombstone)];
        assert_eq!(unexplained(&lacked, &[]), [0; 0]);
        assert_eq!(unexplained(&lacked, &[record(2, 1, Keyed)]), [7]);
    }

    #[test]
    fn a_key_that_has_left_the_sample_does_not_return_without_its_tombstone() {
        let mut keys = LackedKeys { keys_max: 10, ..LackedKeys::new(7) };
        (0..1000).for_each(|key| keys.add(&record(2000 + key, key as u64, Tombstone), 1));
        (0..1000).for_each(|key| keys.add(&record(key, key as u64, Keyed), 2));
        assert_eq!(keys.by_rank.len(), 10);
        assert_eq!(keys.unexplained(), []);
    }
}
