//! A set of saved records, as ranges of their original offsets.

use std::collections::BTreeMap;

use protocol::Uuid;

use super::Origin;

/// Ends by first offset, for each topic id, partition and leader epoch.
#[derive(Default)]
pub(super) struct RecordSet(BTreeMap<(Uuid, i32, i32), BTreeMap<i64, i64>>);

fn key_of(origin: &Origin) -> (Uuid, i32, i32) {
    (origin.topic_id, origin.partition, origin.leader_epoch)
}

impl RecordSet {
    pub(super) fn add(&mut self, first: &Origin, mut end: i64) {
        let ranges = self.0.entry(key_of(first)).or_default();
        let mut start = first.offset;
        while let Some((from, to)) = last_range(ranges, end).filter(|(_, to)| *to >= start) {
            ranges.remove(&from);
            start = start.min(from);
            end = end.max(to);
        }
        ranges.insert(start, end);
    }

    pub(super) fn contains(&self, origin: &Origin) -> bool {
        let range = self.0.get(&key_of(origin)).and_then(|ranges| last_range(ranges, origin.offset));
        range.is_some_and(|(_, end)| origin.offset < end)
    }
}

/// The last range that begins at or before `offset`.
fn last_range(ranges: &BTreeMap<i64, i64>, offset: i64) -> Option<(i64, i64)> {
    ranges.range(..=offset).next_back().map(|(from, to)| (*from, *to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirrors::saved::Status;

    #[test]
    fn overlapping_ranges_are_merged_and_epochs_are_kept_apart() {
        let at = |offset, leader_epoch| Origin {
            topic: "t".into(),
            partition: 0,
            offset,
            status: Status::Committed,
            leader_epoch,
            topic_id: Uuid::ZERO,
        };
        let mut set = RecordSet::default();
        for (first, end) in [(3, 4), (8, 9), (1, 6), (2, 3)] {
            set.add(&at(first, 0), end);
        }
        let found: Vec<i64> = (0..10).filter(|offset| set.contains(&at(*offset, 0))).collect();
        assert_eq!(found, [1, 2, 3, 4, 5, 8]);
        assert!(!set.contains(&at(3, 1)));
    }
}
