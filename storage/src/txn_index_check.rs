//! Compares the index of aborted transactions with the markers of its segment. Kafka and early releases wrote no checksum,
//! so an index can be older than its checksum. A wrong entry shows aborted records to consumers or hides committed ones.
//!
//! The comparison collects the transactional batches from consecutive checks, so it needs no reads of its own.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::producer_state::ProducerState;
use crate::txn_index::AbortedTransaction;

/// A batch of a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransactionalBatch {
    pub(crate) producer_id: i64,
    pub(crate) offset: i64,
    /// For a marker, whether it commits.
    pub(crate) is_commit: Option<bool>,
}

/// An abort marker, and what its segment shows of its transaction.
#[derive(Clone, Copy, Debug)]
struct Abort {
    producer_id: i64,
    offset: i64,
    /// The previous marker of the producer, and its first records after that.
    previous_marker: Option<i64>,
    first_records: Option<i64>,
    last_stable_offset_max: i64,
}

/// The batches of one segment up to a position.
#[derive(Debug, Default)]
pub(crate) struct TxnIndexCheck {
    pub(crate) position: u64,
    /// The position is the end of the segment.
    pub(crate) is_complete: bool,
    /// The version of the log's files.
    pub(crate) version: u64,
    last_markers: BTreeMap<i64, i64>,
    /// The first offsets of the open transactions, by producer.
    open: BTreeMap<i64, i64>,
    aborts: Vec<Abort>,
}

impl TxnIndexCheck {
    pub(crate) fn new(version: u64) -> TxnIndexCheck {
        TxnIndexCheck { version, ..TxnIndexCheck::default() }
    }

    pub(crate) fn add(&mut self, TransactionalBatch { producer_id, offset, is_commit }: TransactionalBatch) {
        let Some(is_commit) = is_commit else {
            self.open.entry(producer_id).or_insert(offset);
            return;
        };
        let previous_marker = self.last_markers.insert(producer_id, offset);
        let first_records = self.open.remove(&producer_id);
        if !is_commit {
            let last_stable_offset_max = self.open.values().copied().fold(offset + 1, i64::min);
            self.aborts.push(Abort {
                producer_id,
                offset,
                previous_marker,
                first_records,
                last_stable_offset_max,
            });
        }
    }

    pub(crate) fn has_aborts(&self) -> bool {
        !self.aborts.is_empty()
    }

    /// The right entries, if `stored` is wrong. `before` is the state at the base offset, if it is known. Compaction
    /// removes the entries of transactions together with their records.
    pub(crate) fn decide(
        &self,
        stored: &[AbortedTransaction],
        (base_offset, before): (i64, Option<&ProducerState>),
        is_compacted: bool,
    ) -> Option<Vec<AbortedTransaction>> {
        let by_marker: BTreeMap<(i64, i64), &AbortedTransaction> =
            stored.iter().map(|entry| ((entry.last_offset, entry.producer_id), entry)).collect();
        let mut entries = Vec::new();
        let mut is_wrong = false;
        for abort in &self.aborts {
            let Abort { producer_id, offset, .. } = *abort;
            let (allowed, known_first) = abort.first_offsets(base_offset, before);
            let found = by_marker.get(&(offset, producer_id)).copied();
            let is_right = |entry: &&AbortedTransaction| {
                allowed.contains(&entry.first_offset)
                    && entry.last_stable_offset <= abort.last_stable_offset_max
            };
            if let Some(entry) = found.filter(is_right) {
                entries.push(*entry);
                continue;
            }
            // One field of an entry is damaged, so the others still identify it.
            let damaged = found.or_else(|| stored.iter().find(|entry| entry.last_offset == offset));
            let stored_first =
                damaged.map(|entry| entry.first_offset).filter(|first| allowed.contains(first));
            let is_needed = abort.first_records.is_some() || known_first.is_some() && !is_compacted;
            is_wrong |= is_needed || damaged.is_some();
            // A low last stable offset only makes searches longer.
            entries.extend(stored_first.or(known_first).map(|first_offset| AbortedTransaction {
                producer_id,
                first_offset,
                last_offset: offset,
                last_stable_offset: 0,
            }));
        }
        is_wrong.then_some(entries)
    }
}

impl Abort {
    /// The first offsets that make an entry right, and the best one if the transaction is known to have records.
    fn first_offsets(
        &self,
        base_offset: i64,
        before: Option<&ProducerState>,
    ) -> (RangeInclusive<i64>, Option<i64>) {
        let highest = self.first_records.unwrap_or(self.offset - 1);
        let earlier = before.map(|state| state.producers().get(&self.producer_id)?.transaction_first_offset);
        match (self.previous_marker, earlier) {
            (Some(marker), _) => (marker + 1..=highest, self.first_records),
            (None, Some(Some(first))) => (first..=first, Some(first)),
            (None, Some(None)) => (base_offset..=highest, self.first_records),
            (None, None) => (0..=highest, self.first_records),
        }
    }
}
