//! Transactions in a pair of clusters. A switchover ends them and moves their ids, so that producers continue.
//!
//! **Invariant:** a new primary has the final state of an id, or none. With an older state it could confirm the commit
//! of a transaction that it has aborted.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::deliveries;
use metadata::pair::Phase;
use protocol::messages::describe_transactions_response::TransactionState as Described;
use protocol::{CollectMap, ErrorCode, Str};

use super::{TransactionShard, Turn};
use crate::machine::{Entry, Moment};
use crate::transactions::records;
use crate::transactions::transaction::Transaction;

/// How long open transactions may still commit when a switchover begins.
pub(super) const GRACE_MS: i64 = 1_000;

impl TransactionShard {
    pub(super) fn check_writable(&self) -> Result<(), ErrorCode> {
        if self.phase.is_none_or(Phase::accepts_writes) {
            Ok(())
        } else {
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }

    /// A delivery that stops needs one more transaction for its position.
    pub(super) fn check_may_begin(&self, id: &str, current: &Transaction) -> Result<(), ErrorCode> {
        let must_wait =
            self.phase == Some(Phase::Draining) && current.state.is_idle() && !deliveries::is_group(id);
        if must_wait { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(()) }
    }

    pub(super) fn shorten_timeouts(&mut self, now: Moment) {
        let grace_ms = match self.phase {
            None | Some(Phase::Primary | Phase::Waiting) => return,
            Some(Phase::Draining) => GRACE_MS,
            Some(_) => 0,
        };
        self.timeouts.limit(now.timer_ms + grace_ms, |_| true);
    }

    pub(super) fn stored_state(&self, id: &Str, transaction: &Transaction) -> Option<Bytes> {
        let is_needed = self.phase.is_some() && transaction.state.is_idle();
        is_needed.then(|| records::entry(id, transaction, self.feature_level))?.value
    }

    /// Leaves out the ids that have a transaction in the other cluster.
    pub(super) fn replace(
        &mut self,
        described: Vec<Described>,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        if self.phase.is_none_or(Phase::is_primary) {
            return Err(ErrorCode::InvalidRequest);
        }
        if self.transactions.values().any(|transaction| !transaction.state.is_idle()) {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let wanted: BTreeMap<Str, Transaction> =
            described.into_iter().filter_map(|it| self.read(it)).collect_map();
        let removed = self.transactions.keys().filter(|id| !wanted.contains_key(*id));
        turn.effects.entries.extend(removed.map(records::tombstone));
        let changed = wanted.iter().filter(|(id, next)| self.transactions.get(*id) != Some(*next));
        turn.effects.entries.extend(changed.map(|(id, next)| records::entry(id, next, self.feature_level)));
        self.transactions = wanted;
        Ok(())
    }

    fn read(&self, described: Described) -> Option<(Str, Transaction)> {
        self.check_size(&described.transactional_id, &Transaction::new(0, 0, 0)).ok()?;
        let entry =
            Entry { value: Some(described.stored_state), ..records::tombstone(&described.transactional_id) };
        let (id, transaction) = records::read(&entry).ok()?;
        Some((id, transaction.filter(|it| it.state.is_idle())?))
    }
}
