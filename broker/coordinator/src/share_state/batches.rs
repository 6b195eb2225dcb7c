//! The stored states of offset ranges, and how overlapping ranges are merged.
//!
//! **Invariant:** the order of merging does not matter. A repeated or delayed write cannot undo a newer one.

use std::collections::BinaryHeap;

use protocol::messages::{
    read_share_group_state_response, share_snapshot_value, share_update_value,
    write_share_group_state_request,
};

/// Consecutive offsets that have the same state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery_state: i8,
    pub delivery_count: i16,
    /// Why the records go to the dead-letter topic, or 0. It is stored in a tagged field that Kafka ignores.
    pub cause: i8,
}

impl StateBatch {
    pub const AVAILABLE: i8 = 0;
    pub const ACKNOWLEDGED: i8 = 2;
    pub const ARCHIVING: i8 = 3;
    pub const ARCHIVED: i8 = 4;

    /// Orders the states of one record from the earliest to the latest.
    fn progress(&self) -> (u8, i16, i8, i8) {
        let stage = match self.delivery_state {
            Self::ACKNOWLEDGED | Self::ARCHIVED => 2,
            Self::ARCHIVING => 1,
            _ => 0,
        };
        (stage, self.delivery_count, self.delivery_state, self.cause)
    }
}

/// Gives each offset from `start_offset` on its latest state. The result is sorted, disjoint and as short as possible.
pub fn merge_batches(old: &[StateBatch], new: &[StateBatch], start_offset: i64) -> Vec<StateBatch> {
    let mut sorted: Vec<&StateBatch> = old.iter().chain(new).collect();
    sorted.sort_by_key(|batch| batch.first_offset);
    let mut merged: Vec<StateBatch> = Vec::new();
    // The batches before `next` begin at or before `offset`. Those that have ended are removed when they reach the top.
    let mut offset = start_offset.max(0);
    let mut next = 0;
    let mut begun = BinaryHeap::new();
    while offset < i64::MAX {
        while let Some(batch) = sorted.get(next).filter(|batch| batch.first_offset <= offset) {
            begun.push((batch.progress(), next));
            next += 1;
        }
        while begun.peek().is_some_and(|&(_, index): &(_, usize)| sorted[index].last_offset < offset) {
            begun.pop();
        }
        let mut last_offset = sorted.get(next).map_or(i64::MAX, |batch| batch.first_offset) - 1;
        if let Some(&(progress, index)) = begun.peek() {
            last_offset = last_offset.min(sorted[index].last_offset);
            match merged.last_mut() {
                Some(last) if last.last_offset + 1 == offset && last.progress() == progress => {
                    last.last_offset = last_offset;
                }
                _ => merged.push(StateBatch { first_offset: offset, last_offset, ..*sorted[index] }),
            }
        }
        offset = last_offset + 1;
    }
    merged
}

/// Each message has its own type with the same fields.
macro_rules! conversions {
    ($from:ty => $to:ty) => {
        impl From<&$from> for $to {
            #[allow(clippy::needless_update)] // Only the messages have further fields.
            fn from(batch: &$from) -> Self {
                Self {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    cause: batch.cause,
                    ..Default::default()
                }
            }
        }
    };
    ($message:ty) => {
        conversions!($message => StateBatch);
        conversions!(StateBatch => $message);
    };
}

conversions!(share_snapshot_value::StateBatch);
conversions!(share_update_value::StateBatch);
conversions!(write_share_group_state_request::StateBatch);
conversions!(read_share_group_state_response::StateBatch);

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn batches() -> impl Strategy<Value = Vec<StateBatch>> {
        let offset = || prop_oneof![20 => -2..30i64, 1 => Just(i64::MAX), 1 => Just(i64::MIN)];
        let batch = (offset(), offset(), 0..5i8, 0..3i16, 0..2i8).prop_map(
            |(first_offset, last_offset, delivery_state, delivery_count, cause)| StateBatch {
                first_offset,
                last_offset,
                delivery_state,
                delivery_count,
                cause,
            },
        );
        vec(batch, 0..8)
    }

    proptest! {
        #[test]
        fn each_offset_gets_its_latest_state_in_any_order(old in batches(), new in batches(), start in -1..20i64) {
            let merged = merge_batches(&old, &new, start);
            prop_assert_eq!(&merged, &merge_batches(&merge_batches(&[], &new, start), &old, start));
            for offset in 0..32 {
                let latest = |batches: &[StateBatch]| {
                    let covering = batches.iter().filter(|b| (b.first_offset..=b.last_offset).contains(&offset));
                    covering.map(StateBatch::progress).max()
                };
                prop_assert_eq!(latest(&merged), latest(&old).max(latest(&new)).filter(|_| offset >= start));
            }
            for pair in merged.windows(2) {
                let gap = pair[1].first_offset - pair[0].last_offset - 1;
                prop_assert!(gap > 0 || (gap == 0 && pair[0].progress() != pair[1].progress()));
            }
        }
    }
}
