//! The test fixture for a shard. After each call it checks that a replay of the log gives the live state.

mod deadlines;
mod pair;
mod parked;
mod requests;
mod rollover;
mod search;
mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::features::TRANSACTION_VERSION;
use metadata::{Delta, Image, Record};
use protocol::ErrorCode::{
    self, ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced,
};
use protocol::Str;
use protocol::config::{self, Configs};
use protocol::messages::FeatureLevelRecord;

use super::TransactionShard;
use crate::transactions::records;
use crate::transactions::transaction::{EPOCH_MAX, State, Transaction};
use crate::{
    Effects, Entry, Machine, Markers, Moment, Producer, Response, Ticket, TopicPartition, TransactionConfig,
    TransactionOperation, TransactionRefusal,
};

const TIMEOUT_MS: i64 = 60_000;
const START: Moment = Moment { wall_ms: 1_700_000_000_000, earliest_ms: 1_700_000_000_000, timer_ms: 5 };
const COMMIT: bool = true;
const ABORT: bool = false;
const FIRST_ID: i64 = 100;
/// The producer after a change of the id.
const ROLLED: Producer = Producer { id: FIRST_ID + 1, epoch: 0 };

type Outcome = Result<Producer, TransactionRefusal>;

fn epoch(epoch: i16) -> Producer {
    Producer { id: FIRST_ID, epoch }
}

fn partitions(indexes: &[i32]) -> Vec<TopicPartition> {
    indexes.iter().map(|index| (Str::from_static("a"), *index)).collect()
}

fn default_config() -> TransactionConfig {
    TransactionConfig::new(&Configs::parse(config::server(), [("node.id", "1")]).expect("valid"), 1 << 20)
}

fn image(feature_level: i16) -> Arc<Image> {
    let mut delta = Delta::new(&Image::default());
    let name = TRANSACTION_VERSION.into();
    delta.apply(&Record::from(FeatureLevelRecord { name, feature_level, ..Default::default() }));
    Arc::new(delta.finish())
}

struct Bench {
    shard: TransactionShard,
    now: Moment,
    log: Vec<Entry>,
    markers: Vec<Markers>,
    responses: BTreeMap<u64, Response>,
    tickets: u64,
    /// The following fields are arguments of the requests.
    id: Str,
    version: i16,
    timeout_ms: i32,
    spare_id: Option<i64>,
}

impl Bench {
    /// `version` is both the feature level and the protocol version.
    fn new(version: i16) -> Bench {
        let mut bench = Bench {
            shard: TransactionShard::new(default_config()),
            now: START,
            log: Vec::new(),
            markers: Vec::new(),
            responses: BTreeMap::new(),
            tickets: 0,
            id: "t".into(),
            version,
            timeout_ms: TIMEOUT_MS as i32,
            spare_id: Some(FIRST_ID),
        };
        bench.shard.set_image(image(version));
        bench.reload();
        bench
    }

    /// Brings a producer that starts at `first_epoch` into a state. Its transaction has partition 0.
    fn in_state(version: i16, state: State, first_epoch: i16) -> Bench {
        let mut bench = Bench::new(version);
        assert_eq!(bench.init(None), Ok(epoch(0)));
        bench.spare_id = Some(ROLLED.id);
        let producer = epoch(first_epoch);
        bench.log.push(records::entry(&bench.id, &Transaction { producer, ..bench.current() }, version));
        bench.reload();
        if state != State::Empty {
            assert_eq!(bench.add(producer, &[0]), ErrorCode::None);
        }
        if !matches!(state, State::Empty | State::Ongoing) {
            assert!(
                bench.end(producer, matches!(state, State::PrepareCommit | State::CompleteCommit)).is_ok()
            );
            if state.is_idle() {
                bench.write_markers();
            }
        }
        assert_eq!(bench.current().state, state);
        bench
    }

    fn current(&self) -> Transaction {
        self.shard.transactions[&self.id].clone()
    }

    fn call(&mut self, call: impl FnOnce(&mut TransactionShard, Moment, &mut Effects<Markers>)) {
        let mut effects = Effects::default();
        call(&mut self.shard, self.now, &mut effects);
        self.log.extend(effects.entries);
        self.markers.extend(effects.actions);
        for response in effects.responses {
            assert!(self.responses.insert(response.ticket_id(), response).is_none(), "a second response");
        }
        // The check is quadratic, so tests with long logs call it themselves.
        if self.log.len() < 30 {
            self.check_replay();
        }
    }

    fn replayed(&self) -> TransactionShard {
        let mut shard = TransactionShard::new(self.shard.config.clone());
        shard.set_image(image(self.shard.feature_level));
        self.log.iter().for_each(|entry| shard.replay(entry, None));
        assert_eq!(shard.take_unreadable(), []);
        shard
    }

    fn check_replay(&self) {
        let replayed = self.replayed().transactions;
        assert_eq!(replayed.len(), self.shard.transaction_count());
        for (id, live) in &self.shard.transactions {
            let mut durable =
                Transaction { previous_epoch: None, is_ended_by_producer: false, ..live.clone() };
            if !live.is_version_2 {
                // Value version 0 does not have this field.
                durable.previous_id = replayed[id].previous_id.and(live.previous_id);
            }
            assert_eq!(replayed[id], durable);
        }
    }

    fn reload(&mut self) {
        self.shard = self.replayed();
        self.markers.clear();
        self.call(TransactionShard::loaded);
    }

    /// Advances the clocks, and calls `expire` once if the shard's deadline has passed.
    fn advance(&mut self, ms: i64) {
        let Moment { wall_ms, earliest_ms, timer_ms } = self.now;
        self.now = Moment { wall_ms: wall_ms + ms, earliest_ms: earliest_ms + ms, timer_ms: timer_ms + ms };
        if self.shard.next_deadline_ms().is_some_and(|deadline_ms| deadline_ms <= self.now.timer_ms) {
            self.call(TransactionShard::expire);
        }
    }

    fn send<R>(&mut self, operation: impl FnOnce(Str, Ticket<R>) -> TransactionOperation) -> Ticket<R> {
        self.tickets += 1;
        let ticket = Ticket::new(self.tickets);
        let operation = operation(self.id.clone(), ticket);
        let may_wait = TransactionShard::may_wait(&operation);
        self.call(|shard, now, effects| shard.perform(now, operation, effects));
        assert!(may_wait || self.responses.contains_key(&ticket.id()));
        ticket
    }

    fn response<R: 'static>(&mut self, ticket: Ticket<R>) -> Option<R> {
        self.responses.remove(&ticket.id()).map(|response| response.into_value(ticket))
    }

    fn perform<R: 'static>(&mut self, operation: impl FnOnce(Str, Ticket<R>) -> TransactionOperation) -> R {
        let ticket = self.send(operation);
        self.response(ticket).expect("not parked")
    }

    fn send_init(&mut self, expected: Option<Producer>) -> Ticket<Outcome> {
        let Bench { timeout_ms, spare_id, .. } = *self;
        self.send(|transactional_id, ticket| TransactionOperation::Init {
            transactional_id,
            timeout_ms,
            expected,
            spare_id,
            ticket,
        })
    }

    fn send_add(&mut self, producer: Producer, partitions: Vec<TopicPartition>) -> Ticket<ErrorCode> {
        let transaction_version = self.version;
        self.send(|transactional_id, ticket| TransactionOperation::Add {
            transactional_id,
            producer,
            partitions,
            transaction_version,
            ticket,
        })
    }

    fn send_end(&mut self, producer: Producer, is_commit: bool) -> Ticket<Outcome> {
        let Bench { version: transaction_version, spare_id, .. } = *self;
        self.send(|transactional_id, ticket| TransactionOperation::End {
            transactional_id,
            producer,
            is_commit,
            transaction_version,
            spare_id,
            ticket,
        })
    }

    fn init(&mut self, expected: Option<Producer>) -> Outcome {
        let ticket = self.send_init(expected);
        self.response(ticket).expect("not parked")
    }

    fn add(&mut self, producer: Producer, indexes: &[i32]) -> ErrorCode {
        let ticket = self.send_add(producer, partitions(indexes));
        self.response(ticket).expect("not parked")
    }

    fn end(&mut self, producer: Producer, is_commit: bool) -> Outcome {
        let ticket = self.send_end(producer, is_commit);
        self.response(ticket).expect("not parked")
    }

    fn verify(&mut self, producer: Producer, indexes: &[i32]) -> Result<Vec<ErrorCode>, ErrorCode> {
        let partitions = partitions(indexes);
        self.perform(|transactional_id, ticket| TransactionOperation::Verify {
            transactional_id,
            producer,
            partitions,
            ticket,
        })
    }

    fn markers_written(&mut self, producer: Producer) {
        self.perform(|transactional_id, ticket| TransactionOperation::MarkersWritten {
            transactional_id,
            producer,
            ticket,
        });
    }

    /// Completes the only running action. Returns its producer, result and protocol version.
    fn write_markers(&mut self) -> (Producer, bool, i16) {
        assert_eq!(self.markers.len(), 1);
        let markers = self.markers.remove(0);
        assert_eq!((&markers.transactional_id, &markers.partitions), (&self.id, &self.current().partitions));
        self.markers_written(markers.producer);
        (markers.producer, markers.is_commit, markers.transaction_version)
    }
}
