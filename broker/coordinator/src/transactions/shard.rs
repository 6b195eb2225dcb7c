//! `TransactionShard`: performs operations on transactional ids, and derives entries, deadlines and markers from them.
//!
//! **Invariant:** each open transaction has a deadline, and each prepared one has exactly one running `Markers`.

mod admin;
mod expiry;
mod pair;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::Image;
use metadata::features::TRANSACTION_VERSION;
use metadata::pair::Phase;
use protocol::{DecodeError, ErrorCode, InternalTopic, Str};

use super::config::TransactionConfig;
use super::operation::{Markers, TransactionOperation, TransactionRefusal};
use super::parked::Parked;
use super::records;
use super::transaction::{State, Transaction};
use crate::TopicPartition;
use crate::machine::{Effects, Entry, Machine, Moment, Producer};
use crate::timers::Timers;

/// The first mirror moves the cluster's producer ids above this one, because mirrored records keep their ids.
const MIRRORING_ID_MIN: i64 = 1 << metadata::mirrors::MIRRORING_FROM_BITS;

/// The state of one partition of `__transaction_state`.
#[derive(Clone, Debug)]
pub struct TransactionShard {
    config: TransactionConfig,
    /// The finalized `transaction.version`.
    feature_level: i16,
    /// A new producer does not inherit an id below this one. The source of a mirror may have used it.
    producer_id_min: i64,
    /// None unless the cluster is in a pair.
    phase: Option<Phase>,
    transactions: BTreeMap<Str, Transaction>,
    /// The deadlines of the open transactions.
    timeouts: Timers<Str>,
    parked: Parked,
    /// The time of the next step of the search for expired ids, and the id at which it starts.
    id_expiry: Option<(i64, Str)>,
    /// The errors of the entries that `replay` skipped.
    unreadable: Vec<DecodeError>,
}

/// The time and the output of one call.
struct Turn<'a> {
    now: Moment,
    effects: &'a mut Effects<Markers>,
}

impl TransactionShard {
    pub fn new(config: TransactionConfig) -> TransactionShard {
        TransactionShard {
            config,
            feature_level: 0,
            producer_id_min: 0,
            phase: None,
            transactions: BTreeMap::new(),
            timeouts: Timers::default(),
            parked: Parked::default(),
            id_expiry: None,
            unreadable: Vec::new(),
        }
    }

    /// The number of transactional ids.
    pub fn transaction_count(&self) -> usize {
        self.transactions.len()
    }

    fn find(&self, id: &Str) -> Result<&Transaction, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_writable()?;
        self.transactions.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)
    }

    fn run_or_park(&mut self, operation: TransactionOperation, deadline_ms: i64, turn: &mut Turn<'_>) {
        match self.blocking_id(&operation) {
            Some(id) if deadline_ms > turn.now.timer_ms && self.parked.has_room(&id, &operation) => {
                self.parked.push(id, operation, deadline_ms);
            }
            _ => self.run(operation, turn),
        }
    }

    /// Returns the transactional id if the operation starts new work while the previous transaction writes markers.
    fn blocking_id(&self, operation: &TransactionOperation) -> Option<Str> {
        use TransactionOperation::{Add, End, Init};
        let (Init { transactional_id, .. } | Add { transactional_id, .. } | End { transactional_id, .. }) =
            operation
        else {
            return None;
        };
        let (id, transaction) = self.transactions.get_key_value(transactional_id)?;
        let check = match operation {
            Init { expected, .. } => transaction.check_init(*expected),
            Add { producer, .. } | End { producer, transaction_version: 2.., .. } => {
                transaction.check_ready(*producer)
            }
            // An End of version 1 is a retry here. Behind a parked Add, it would end the next transaction.
            _ => return None,
        };
        (check == Err(ErrorCode::ConcurrentTransactions)).then(|| id.clone())
    }

    fn run(&mut self, operation: TransactionOperation, turn: &mut Turn<'_>) {
        use TransactionOperation::{
            Add, Describe, End, Init, List, MarkersFenced, MarkersWritten, Replace, Verify,
        };
        match operation {
            Init { transactional_id, timeout_ms, expected, spare_id, ticket } => {
                let response = self.init(&transactional_id, timeout_ms, expected, spare_id, turn);
                turn.effects.respond(ticket, response);
            }
            Add { transactional_id, producer, partitions, transaction_version, ticket } => {
                let response = self.add(&transactional_id, producer, partitions, transaction_version, turn);
                turn.effects.respond(ticket, response.err().unwrap_or(ErrorCode::None));
            }
            Verify { transactional_id, producer, partitions, ticket } => {
                turn.effects.respond(ticket, self.verify(&transactional_id, producer, &partitions));
            }
            End { transactional_id, producer, is_commit, transaction_version, spare_id, ticket } => {
                let response =
                    self.end(&transactional_id, producer, is_commit, transaction_version, spare_id, turn);
                turn.effects.respond(ticket, response);
            }
            MarkersWritten { transactional_id, producer, ticket } => {
                self.markers_written(&transactional_id, producer, turn);
                turn.effects.respond(ticket, ());
            }
            MarkersFenced { transactional_id, producer, partitions, ticket } => {
                self.markers_fenced(&transactional_id, producer, partitions, turn);
                turn.effects.respond(ticket, ());
            }
            Replace(described, ticket) => {
                let response = self.replace(described, turn);
                turn.effects.respond(ticket, response);
            }
            Describe(id, ticket) => turn.effects.respond(ticket, self.describe(id)),
            List { states, producer_ids, duration_ms, ticket } => {
                turn.effects.respond(ticket, self.list(&states, &producer_ids, duration_ms, turn.now));
            }
        }
    }

    fn init(
        &mut self,
        id: &Str,
        timeout_ms: i32,
        expected: Option<Producer>,
        spare_id: Option<i64>,
        turn: &mut Turn<'_>,
    ) -> Result<Producer, TransactionRefusal> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest.into());
        }
        if !(1..=self.config.timeout_ms_max).contains(&timeout_ms) {
            return Err(ErrorCode::InvalidTransactionTimeout.into());
        }
        self.check_writable()?;
        let now_ms = turn.now.wall_ms;
        let next = match self.transactions.get(id) {
            // `expected` is ignored, so that a producer can continue after its id has expired.
            None => {
                Transaction::new(spare_id.ok_or(TransactionRefusal::NeedsProducerId)?, timeout_ms, now_ms)
            }
            Some(current) => {
                current.check_init(expected)?;
                if self.config.never_fences {
                    return Ok(current.producer);
                }
                if current.state == State::Ongoing {
                    self.store(id, current.fence(self.feature_level, now_ms), turn);
                    return Err(ErrorCode::ConcurrentTransactions.into());
                }
                current.init(timeout_ms, expected, spare_id, self.producer_id_min, now_ms)?
            }
        };
        self.check_size(id, &next)?;
        let producer = next.producer;
        self.store(id, next, turn);
        Ok(producer)
    }

    fn add(
        &mut self,
        id: &Str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        version: i16,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        let current = self.find(id)?;
        current.check_ready(producer)?;
        self.check_may_begin(id, current)?;
        if let Some(next) = current.add(partitions, version >= 2, turn.now.wall_ms) {
            self.check_size(id, &next)?;
            self.store(id, next, turn);
        }
        Ok(())
    }

    fn verify(
        &self,
        id: &Str,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let current = self.find(id)?;
        current.check_ready(producer)?;
        let code = |partition| {
            if current.contains(partition) { ErrorCode::None } else { ErrorCode::TransactionAbortable }
        };
        Ok(partitions.iter().map(code).collect())
    }

    fn end(
        &mut self,
        id: &Str,
        producer: Producer,
        is_commit: bool,
        version: i16,
        spare_id: Option<i64>,
        turn: &mut Turn<'_>,
    ) -> Result<Producer, TransactionRefusal> {
        let current = self.find(id)?;
        let next = match version {
            2.. => current.end_version_2(producer, is_commit, spare_id, turn.now.wall_ms)?,
            _ => Some(current.end_version_1(producer, is_commit, turn.now.wall_ms)?),
        };
        let Some(next) = next else { return Ok(current.producer) };
        let producer = next.next_producer();
        self.store(id, next, turn);
        Ok(producer)
    }

    fn markers_written(&mut self, id: &Str, producer: Producer, turn: &mut Turn<'_>) {
        let Some(current) = self.transactions.get(id) else { return };
        if current.state.is_prepared() && current.producer == producer {
            self.store(id, current.complete(turn.now.wall_ms), turn);
            for (deadline_ms, operation) in self.parked.take(id) {
                self.run_or_park(operation, deadline_ms, turn);
            }
        }
    }

    /// Writes the decision again. A replaced coordinator cannot commit that record, so the new markers are sent only if
    /// the later epoch is not that of a successor.
    fn markers_fenced(
        &self,
        id: &Str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        turn: &mut Turn<'_>,
    ) {
        let Some(current) = self.transactions.get(id) else { return };
        if current.state.is_prepared() && current.producer == producer {
            turn.effects.entries.push(records::entry(id, current, self.feature_level));
            let markers = markers(id.clone(), current, partitions);
            turn.effects.actions.push(Markers { overrides_coordinator_epoch: true, ..markers });
        }
    }

    fn check_size(&self, id: &Str, next: &Transaction) -> Result<(), ErrorCode> {
        if records::fits(id, next, self.config.entry_bytes_max) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownServerError)
        }
    }

    /// Makes `next` the state of `id` in memory and in the log, and starts its time-out or its markers.
    fn store(&mut self, id: &Str, next: Transaction, turn: &mut Turn<'_>) {
        let current = self.transactions.get_key_value(id);
        next.assert_follows(current.map(|(_, transaction)| transaction));
        let id = current.map_or_else(|| id.detached(), |(id, _)| id.clone());
        turn.effects.entries.push(records::entry(&id, &next, self.feature_level));
        let state = next.state;
        if state == State::Ongoing {
            self.timeouts.set_if_absent(id.clone(), turn.now.timer_ms + i64::from(next.timeout_ms));
        }
        self.transactions.insert(id.clone(), next);
        if state.is_prepared() {
            self.timeouts.cancel(&id);
            self.start_markers(id, turn);
        }
    }

    fn start_markers(&mut self, id: Str, turn: &mut Turn<'_>) {
        let prepared = &self.transactions[&id];
        if prepared.partitions.is_empty() {
            self.store(&id, prepared.complete(turn.now.wall_ms), turn);
            return;
        }
        turn.effects.actions.push(markers(id, prepared, prepared.partitions.clone()));
    }
}

fn markers(transactional_id: Str, prepared: &Transaction, partitions: Vec<TopicPartition>) -> Markers {
    Markers {
        transactional_id,
        producer: prepared.producer,
        is_commit: prepared.state == State::PrepareCommit,
        decided_ms: prepared.update_ms,
        transaction_version: prepared.version(),
        is_timed_out: false,
        overrides_coordinator_epoch: false,
        partitions,
    }
}

impl Machine for TransactionShard {
    type Operation = TransactionOperation;
    type Action = Markers;

    const TOPIC: InternalTopic = InternalTopic::TransactionState;

    fn set_image(&mut self, image: Arc<Image>) {
        self.phase = image.configs.pair().map(|pair| pair.phase);
        self.feature_level = image.features.level(TRANSACTION_VERSION);
        self.producer_id_min = if image.next_producer_id >= MIRRORING_ID_MIN { MIRRORING_ID_MIN } else { 0 };
    }

    fn perform(&mut self, now: Moment, operation: TransactionOperation, effects: &mut Effects<Markers>) {
        self.run_or_park(operation, now.timer_ms + self.config.parked_ms_max, &mut Turn { now, effects });
    }

    fn may_wait(operation: &TransactionOperation) -> bool {
        use TransactionOperation::{Add, End, Init};
        matches!(operation, Init { .. } | Add { .. } | End { .. })
    }

    fn expire(&mut self, now: Moment, effects: &mut Effects<Markers>) {
        let turn = &mut Turn { now, effects };
        while let Some(operation) = self.parked.take_due(now.timer_ms) {
            // The transaction is still prepared, so the response is CONCURRENT_TRANSACTIONS.
            self.run(operation, turn);
        }
        self.shorten_timeouts(now);
        self.abort_timed_out(turn);
        self.expire_ids(turn);
    }

    fn next_deadline_ms(&self) -> Option<i64> {
        let id_expiry_ms = self.id_expiry.as_ref().map(|(deadline_ms, _)| *deadline_ms);
        [self.parked.next_deadline_ms(), self.timeouts.next_deadline_ms(), id_expiry_ms]
            .into_iter()
            .flatten()
            .min()
    }

    fn overwrites(key: &[u8]) -> bool {
        matches!(key, [0, 0, ..])
    }

    fn replay(&mut self, entry: &Entry, _transaction: Option<i64>) {
        match records::read(entry) {
            Ok((id, Some(transaction))) => drop(self.transactions.insert(id, transaction)),
            Ok((id, None)) => drop(self.transactions.remove(&id)),
            Err(error) => self.unreadable.push(error),
        }
    }

    /// This topic has no transactional entries.
    fn replay_end_of_transaction(&mut self, _producer_id: i64, _is_commit: bool) {}

    fn take_unreadable(&mut self) -> Vec<DecodeError> {
        std::mem::take(&mut self.unreadable)
    }

    fn loaded(&mut self, now: Moment, effects: &mut Effects<Markers>) {
        self.restart_deadlines(now);
        let prepared = self.transactions.iter().filter(|(_, transaction)| transaction.state.is_prepared());
        for id in prepared.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.start_markers(id, &mut Turn { now, effects });
        }
    }
}
