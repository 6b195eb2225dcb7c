//! Tracks transactions while the cleaner reads the batches of a log in order.
//!
//!     pid 9   data   data       abort      aborted records are removed first, the marker after the last of them
//!     pid 7        data    commit
//!
//! A marker is kept longer than its records, because a consumer that has read some of them needs the outcome.

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::BatchHeader;

use crate::producer_state::Marker;
use crate::txn_index::AbortedTransaction;

#[derive(Debug)]
pub(super) struct Transactions {
    /// Aborted transactions that were not reached yet, by descending first offset.
    coming: Vec<AbortedTransaction>,
    /// Current aborted transactions by producer id. The flag is set once one of their batches was read.
    aborted: BTreeMap<i64, (AbortedTransaction, bool)>,
    /// Producers for which a batch of a non-aborted transaction was read.
    others: BTreeSet<i64>,
}

/// Whether a marker must be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MarkerUse {
    /// Batches of its transaction remain. An aborted transaction stays in the index.
    Needed(Option<AbortedTransaction>),
    /// The marker can be removed after its delete horizon.
    Over,
}

impl Transactions {
    /// `aborted` lists the aborted transactions in the range to be read.
    pub(super) fn new(aborted: &[AbortedTransaction]) -> Transactions {
        let mut coming = aborted.to_vec();
        coming.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Transactions { coming, aborted: BTreeMap::new(), others: BTreeSet::new() }
    }

    fn begin_up_to(&mut self, offset: i64) {
        while let Some(next) = self.coming.pop_if(|next| next.first_offset <= offset) {
            self.aborted.entry(next.producer_id).or_insert((next, false));
        }
    }

    /// Whether a batch of records belongs to an aborted transaction.
    pub(super) fn is_aborted(&mut self, batch: &BatchHeader) -> bool {
        self.begin_up_to(batch.last_offset().0);
        if !batch.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&batch.producer_id.0) {
            Some((_, has_batch)) => {
                *has_batch = true;
                true
            }
            None => {
                self.others.insert(batch.producer_id.0);
                false
            }
        }
    }

    /// Whether a batch was read whose commit marker is still to come.
    pub(super) fn awaits_commit(&self) -> bool {
        !self.others.is_empty()
    }

    pub(super) fn end(&mut self, batch: &BatchHeader, marker: Marker) -> MarkerUse {
        self.begin_up_to(batch.last_offset().0);
        let id = batch.producer_id.0;
        let is_needed = if marker.commit {
            self.others.remove(&id).then_some(None)
        } else {
            self.aborted.remove(&id).and_then(|(ended, has_batch)| has_batch.then_some(Some(ended)))
        };
        is_needed.map_or(MarkerUse::Over, MarkerUse::Needed)
    }
}
