//! The state of one transactional id and its transitions. A transition returns the next state and changes nothing.
//!
//! ```text
//!  Init ─► Empty ─Add─► Ongoing ─End, Init, time-out─► Prepare* ─MarkersWritten─► Complete* ─Add─► Ongoing
//! ```
//!
//! **Invariant:** no client gets an epoch above `EPOCH_MAX`, so an abort can always fence with a higher one.

use protocol::ErrorCode;
use protocol::bounds::CLOCK_ERROR_MS;

use super::operation::TransactionRefusal;
use crate::TopicPartition;
use crate::machine::Producer;

/// The last epoch of a producer id that a client may use.
pub(super) const EPOCH_MAX: i16 = i16::MAX - 1;
/// A stored time that is further ahead comes from a wrong clock, and does not delay the next ones.
const CLOCK_LEAD_MS_MAX: i64 = 2 * CLOCK_ERROR_MS;

/// The numbers are those of the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    pub(super) const ALL: [State; 6] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::Ongoing => "Ongoing",
            State::PrepareCommit => "PrepareCommit",
            State::PrepareAbort => "PrepareAbort",
            State::CompleteCommit => "CompleteCommit",
            State::CompleteAbort => "CompleteAbort",
        }
    }

    pub(super) fn is_prepared(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }

    /// Whether no transaction is open or waits for its markers.
    pub(super) fn is_idle(self) -> bool {
        matches!(self, State::Empty | State::CompleteCommit | State::CompleteAbort)
    }

    /// Whether this state may replace `previous`, which is None for a new transactional id.
    fn may_follow(self, previous: Option<State>) -> bool {
        let Some(previous) = previous else { return self == State::Empty };
        match previous {
            State::Ongoing => self == State::Ongoing || self.is_prepared(),
            State::PrepareCommit => self == State::CompleteCommit,
            State::PrepareAbort => self == State::CompleteAbort,
            // A retry stores the same state again, and an abort needs no open transaction.
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                self == previous || matches!(self, State::Empty | State::Ongoing | State::PrepareAbort)
            }
        }
    }

    /// Whether the transaction commits, if that is decided.
    fn is_commit(self) -> Option<bool> {
        match self {
            State::Empty | State::Ongoing => None,
            State::PrepareCommit | State::CompleteCommit => Some(true),
            State::PrepareAbort | State::CompleteAbort => Some(false),
        }
    }
}

/// Whether ListTransactions accepts this state filter. That includes two states that Kafka never stores.
pub fn is_transaction_state(name: &str) -> bool {
    matches!(name, "Dead" | "PrepareEpochFence") || State::ALL.iter().any(|state| state.name() == name)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transaction {
    pub(super) producer: Producer,
    /// The producer id before the last transition. It identifies a retry of the request that changed the id.
    pub(super) previous_id: Option<i64>,
    /// The producer id after the markers, if the prepared transaction used the last epoch.
    pub(super) next_id: Option<i64>,
    pub(super) timeout_ms: i32,
    pub(super) state: State,
    /// Sorted.
    pub(super) partitions: Vec<TopicPartition>,
    /// -1 in the state `Empty`.
    pub(super) start_ms: i64,
    pub(super) update_ms: i64,
    /// Whether the last Add or End used version 2 of the protocol, in which an End raises the epoch.
    pub(super) is_version_2: bool,
    /// The epoch from which Init may continue with the current one. Not stored.
    pub(super) previous_epoch: Option<i16>,
    /// Whether the producer made the last decision, and not the coordinator. Not stored.
    pub(super) is_ended_by_producer: bool,
}

impl Transaction {
    pub(super) fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer: Producer { id: producer_id, epoch: 0 },
            previous_id: Some(producer_id),
            next_id: None,
            timeout_ms,
            state: State::Empty,
            partitions: Vec::new(),
            start_ms: -1,
            update_ms: now_ms,
            is_version_2: false,
            previous_epoch: None,
            is_ended_by_producer: false,
        }
    }

    /// Checks the result of a transition. It holds for any `previous` that the log can contain.
    pub(super) fn assert_follows(&self, previous: Option<&Transaction>) {
        let state = self.state;
        let previous = previous.map(|previous| previous.state);
        assert!(state.may_follow(previous), "{state:?} cannot follow {previous:?}");
        if matches!(state, State::Empty | State::Ongoing) {
            assert!(self.producer.epoch <= EPOCH_MAX, "an epoch remains for fencing {:?}", self.producer);
        }
        assert!(!state.is_idle() || self.partitions.is_empty(), "{state:?} has no partitions");
        assert!(state.is_prepared() || self.next_id.is_none(), "{state:?} has no next producer id");
    }

    /// The protocol version for records and markers. Kafka writes 0 for version 1, too.
    pub(super) fn version(&self) -> i16 {
        if self.is_version_2 { 2 } else { 0 }
    }

    /// The id and epoch of the next transaction.
    pub(super) fn next_producer(&self) -> Producer {
        self.next_id.map_or(self.producer, |id| Producer { id, epoch: 0 })
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.partitions.binary_search(partition).is_ok()
    }

    /// Checks that the producer may work on a transaction now.
    pub(super) fn check_ready(&self, producer: Producer) -> Result<(), ErrorCode> {
        self.check_producer(producer)?;
        if self.state.is_prepared() { Err(ErrorCode::ConcurrentTransactions) } else { Ok(()) }
    }

    fn check_producer(&self, producer: Producer) -> Result<(), ErrorCode> {
        if producer == self.next_producer() && producer.epoch <= EPOCH_MAX {
            Ok(())
        } else if self.has_id(producer.id) {
            Err(ErrorCode::ProducerFenced)
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        }
    }

    fn has_id(&self, id: i64) -> bool {
        id == self.producer.id || Some(id) == self.next_id
    }

    /// Whether the current epoch directly follows that of `producer`, possibly under a new id.
    fn follows(&self, producer: Producer) -> bool {
        if producer.id == self.producer.id {
            producer.epoch.checked_add(1) == Some(self.producer.epoch)
        } else {
            Some(producer.id) == self.previous_id && producer.epoch == EPOCH_MAX && self.producer.epoch == 0
        }
    }

    /// The time does not go back at a coordinator whose clock is behind: a restore to a point in time would get a
    /// transaction without the one before it.
    fn moved_to(&self, state: State, now_ms: i64) -> Transaction {
        let partitions = if state.is_idle() { Vec::new() } else { self.partitions.clone() };
        let is_behind = (now_ms..now_ms + CLOCK_LEAD_MS_MAX).contains(&self.update_ms);
        let update_ms = if is_behind { self.update_ms } else { now_ms };
        Transaction { state, partitions, update_ms, previous_id: Some(self.producer.id), ..*self }
    }

    /// The checks of Init that come before it aborts an open transaction.
    pub(super) fn check_init(&self, expected: Option<Producer>) -> Result<(), ErrorCode> {
        if expected.is_some_and(|producer| !self.has_id(producer.id) && !self.follows(producer)) {
            return Err(ErrorCode::ProducerFenced);
        }
        if self.state.is_prepared() { Err(ErrorCode::ConcurrentTransactions) } else { Ok(()) }
    }

    /// Init in an idle state.
    pub(super) fn init(
        &self,
        timeout_ms: i32,
        expected: Option<Producer>,
        spare_id: Option<i64>,
        producer_id_min: i64,
        now_ms: i64,
    ) -> Result<Transaction, TransactionRefusal> {
        let mut next = Transaction { timeout_ms, start_ms: -1, ..self.moved_to(State::Empty, now_ms) };
        next.previous_epoch = expected.map(|producer| producer.epoch);
        if expected.is_none_or(|producer| producer == self.producer) {
            next.producer.epoch = self.producer.epoch.saturating_add(1);
        } else if next.previous_epoch == self.previous_epoch {
            // This is a retry. Its response may be lost, too.
            next.previous_id = expected.map(|producer| producer.id);
        } else {
            return Err(ErrorCode::ProducerFenced.into());
        }
        if next.producer.epoch > EPOCH_MAX || (expected.is_none() && next.producer.id < producer_id_min) {
            next.producer = Producer { id: spare_id.ok_or(TransactionRefusal::NeedsProducerId)?, epoch: 0 };
        }
        Ok(next)
    }

    /// Returns `None` if the open transaction has all the partitions.
    pub(super) fn add(
        &self,
        mut partitions: Vec<TopicPartition>,
        is_version_2: bool,
        now_ms: i64,
    ) -> Option<Transaction> {
        partitions.retain(|partition| !self.contains(partition));
        if self.state == State::Ongoing && partitions.is_empty() {
            return None;
        }
        partitions.sort_unstable();
        partitions.dedup();
        detach(&mut partitions);
        let start_ms = if self.state == State::Ongoing { self.start_ms } else { now_ms };
        let mut next = Transaction { is_version_2, start_ms, ..self.moved_to(State::Ongoing, now_ms) };
        next.partitions.reserve_exact(partitions.len());
        next.partitions.append(&mut partitions);
        next.partitions.sort();
        Some(next)
    }

    /// A retry stores the same state again. A coordinator that was replaced would mistake the end of a later
    /// transaction for a retry, but it cannot commit that entry.
    pub(super) fn end_version_1(
        &self,
        producer: Producer,
        is_commit: bool,
        now_ms: i64,
    ) -> Result<Transaction, TransactionRefusal> {
        self.check_producer(producer)?;
        if self.state == State::Ongoing {
            return Ok(self.prepare(is_commit, false, now_ms));
        }
        self.check_repeated_end(is_commit)?;
        Ok(self.clone())
    }

    /// Returns `None` for a retry of the request that ended the last transaction.
    pub(super) fn end_version_2(
        &self,
        producer: Producer,
        is_commit: bool,
        spare_id: Option<i64>,
        now_ms: i64,
    ) -> Result<Option<Transaction>, TransactionRefusal> {
        let spare_id = spare_id.ok_or(TransactionRefusal::NeedsProducerId);
        if self.follows(producer) {
            // Unless an End of version 2 raised the epoch, the previous epoch belongs to another producer.
            let is_retry = self.is_version_2 && self.state.is_commit().is_some();
            let is_overruled =
                is_commit && self.state.is_commit() == Some(false) && !self.is_ended_by_producer;
            if !is_retry || is_overruled {
                return Err(ErrorCode::ProducerFenced.into());
            }
            self.check_repeated_end(is_commit)?;
            if self.producer.epoch <= EPOCH_MAX {
                return Ok(None);
            }
            // `fence` used up the epochs.
            let producer = Producer { id: spare_id?, epoch: 0 };
            return Ok(Some(Transaction { producer, ..self.moved_to(self.state, now_ms) }));
        }
        self.check_ready(producer)?;
        // An abort needs no open transaction: the producer cannot know whether a failed write has opened one.
        if is_commit && self.state != State::Ongoing {
            return Err(ErrorCode::InvalidTxnState.into());
        }
        let next_id = if producer.epoch == EPOCH_MAX { Some(spare_id?) } else { None };
        Ok(Some(Transaction { next_id, ..self.prepare(is_commit, true, now_ms) }))
    }

    fn check_repeated_end(&self, is_commit: bool) -> Result<(), ErrorCode> {
        if self.state.is_commit() != Some(is_commit) {
            return Err(ErrorCode::InvalidTxnState);
        }
        if self.state.is_prepared() { Err(ErrorCode::ConcurrentTransactions) } else { Ok(()) }
    }

    fn prepare(&self, is_commit: bool, is_version_2: bool, now_ms: i64) -> Transaction {
        let state = if is_commit { State::PrepareCommit } else { State::PrepareAbort };
        let mut next =
            Transaction { is_version_2, is_ended_by_producer: true, ..self.moved_to(state, now_ms) };
        if self.state != State::Ongoing {
            next.start_ms = now_ms;
        }
        if is_version_2 {
            next.previous_epoch = Some(self.producer.epoch);
            next.producer.epoch = self.producer.epoch.saturating_add(1);
        }
        next
    }

    /// Aborts the open transaction under the next epoch. After `EPOCH_MAX` the next request supplies the new producer
    /// id, so that an abort never waits for the controller.
    pub(super) fn fence(&self, feature_level: i16, now_ms: i64) -> Transaction {
        // A producer keeps using version 2 for a while after the feature level is lowered.
        let is_version_2 = feature_level >= 2 || self.is_version_2;
        Transaction {
            producer: Producer { id: self.producer.id, epoch: self.producer.epoch.saturating_add(1) },
            previous_epoch: is_version_2.then_some(self.producer.epoch),
            is_version_2,
            is_ended_by_producer: false,
            ..self.moved_to(State::PrepareAbort, now_ms)
        }
    }

    /// The state after the markers of a prepared transaction.
    pub(super) fn complete(&self, now_ms: i64) -> Transaction {
        let state =
            if self.state == State::PrepareCommit { State::CompleteCommit } else { State::CompleteAbort };
        Transaction { producer: self.next_producer(), next_id: None, ..self.moved_to(state, now_ms) }
    }

    /// The partitions, in one slice for each topic.
    pub(super) fn topics(&self) -> impl Iterator<Item = &[TopicPartition]> {
        self.partitions.chunk_by(|a, b| a.0 == b.0)
    }
}

/// Copies the topic names, so that they do not keep a request or a read buffer in memory.
pub(super) fn detach(partitions: &mut [TopicPartition]) {
    for topic in partitions.chunk_by_mut(|a, b| a.0 == b.0) {
        let name = topic[0].0.detached();
        for partition in topic {
            partition.0 = name.clone();
        }
    }
}
