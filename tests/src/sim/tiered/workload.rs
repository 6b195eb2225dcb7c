//! The clients of one run with tiered topics.
//!
//! | topic | retention | clients |
//! |---|---|---|
//! | `kept` | longer than the run | idempotent and transactional producers, consumers, lookups by time |
//! | `trimmed` | `retention.bytes` and DeleteRecords | the same, without lookups |
//! | `brief-*` | deleted after some seconds | one producer |

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Task;
use protocol::{ErrorCode, Uuid};
use wire::client::Node;

use super::ledger::{Ledger, Place, TO_ABORT, UNREADABLE, WRONG_OFFSET};
use super::requests::{self, EARLIEST, EARLIEST_LOCAL, MAX_TIMESTAMP, Read};
use crate::history::Event;
use crate::sim::chaos::GROUP_TOPIC;
use crate::sim::client::Client;
use crate::sim::connections::{Connections, Endpoints, RETRY_TIMEOUT, Route};
use crate::sim::producer;
use crate::sim::transactions::producer::{Library, Producer};

pub const KEPT: &str = "kept";
pub const TRIMMED: &str = "trimmed";
pub const TOPICS: [(&str, i32); 2] = [(KEPT, 2), (TRIMMED, 1)];
pub const PLACES: [Place; 3] = [(KEPT, 0), (KEPT, 1), (TRIMMED, 0)];
const RETENTION_BYTES: i64 = 20_000;
const REPLICAS: [&[i32]; 2] = [&[11, 12, 13], &[12, 13, 11]];
/// A download may have to time out first.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(90);

pub const REMOTE_READ: &str = "a consumer read below the local log start";
const REMOTE_LOOKUP: &str = "a lookup by time ended below the local log start";
const REMOTE_ABORT: &str = "a consumer skipped an aborted record below the local log start";
const RECORDS_DELETED: &str = "DeleteRecords succeeded";
const TOPIC_DELETED: &str = "a tiered topic was deleted";

pub struct Workload {
    endpoints: Endpoints,
    /// The settings that all topics have.
    configs: Vec<(&'static str, &'static str)>,
    /// The clients of the idempotent producers, by topic. The first one is stopped to end all other clients.
    writers: [Client; 2],
    pub ledger: Arc<Mutex<Ledger>>,
}

impl Workload {
    pub fn new(endpoints: Endpoints, configs: Vec<(&'static str, &'static str)>) -> Arc<Workload> {
        let mut ledger = Ledger::default();
        for place in PLACES {
            ledger.log(place).retention_bytes = (place.0 == TRIMMED).then_some(RETENTION_BYTES);
        }
        let events = [REMOTE_READ, REMOTE_LOOKUP, REMOTE_ABORT, RECORDS_DELETED, TOPIC_DELETED];
        ledger.findings.happened.extend(events.map(|event| (event, 0)));
        let writers = [endpoints.connect().client, endpoints.connect().client];
        Arc::new(Workload { endpoints, configs, writers, ledger: Arc::new(Mutex::new(ledger)) })
    }

    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the topics and starts the clients. Returns the producers, which end after `stop`.
    pub async fn start(self: Arc<Self>) -> Vec<Task<()>> {
        let (host, client, bytes) = (&self.endpoints.host, &self.writers[0], RETENTION_BYTES.to_string());
        let trimmed = [&self.configs[..], &[("retention.bytes", &bytes)]].concat();
        for (topic, replicas, configs) in
            [(KEPT, &REPLICAS[..], &self.configs), (TRIMMED, &REPLICAS[1..], &trimmed)]
        {
            while !matches!(
                requests::create_topic(&client.any(), topic, replicas, configs).await,
                Ok(_) | Err(ErrorCode::TopicAlreadyExists)
            ) {
                client.pause(Duration::from_millis(200)).await;
            }
        }
        for place in PLACES {
            drop(host.spawn("consumer", Arc::clone(&self).follow(place)));
        }
        for _ in 0..2 {
            drop(host.spawn("consumer of old records", Arc::clone(&self).read_at_random()));
        }
        drop(host.spawn("deleter of records", Arc::clone(&self).delete_records()));
        drop(host.spawn("deleter of topics", Arc::clone(&self).create_and_delete_topics()));
        let mut producers = Vec::new();
        for ((topic, partitions), client) in TOPICS.into_iter().zip(&self.writers) {
            producers
                .push(host.spawn("producer", producer::idempotent(client.clone(), topic, partitions, "i")));
        }
        for (id, library) in [("j", Library::Java), ("r", Library::Librdkafka)] {
            producers.push(host.spawn("producer", Arc::clone(&self).transact(id, library)));
        }
        producers
    }

    pub fn stop(&self) {
        self.writers.iter().for_each(Client::stop);
    }

    fn is_stopped(&self) -> bool {
        self.writers[0].is_stopped()
    }

    /// For each partition, how many records were acknowledged and up to where it was consumed.
    pub fn progress(&self) -> Vec<i64> {
        self.collect_acknowledgements();
        self.ledger().logs.values().flat_map(|log| [log.acknowledged.len() as i64, log.end()]).collect()
    }

    fn collect_acknowledgements(&self) {
        for ((topic, _), client) in TOPICS.into_iter().zip(&self.writers) {
            let (mut promises, mut ledger) = (client.promises(), self.ledger());
            ledger.findings.broken.append(&mut promises.broken);
            for event in promises.history.drain(..) {
                if let Event::Acknowledged { partition, value, offset: Some(offset), .. } = event {
                    ledger.log((topic, partition)).acknowledged.insert(offset, value);
                }
            }
        }
    }

    async fn transact(self: Arc<Self>, id: &'static str, library: Library) {
        let mut written = 0;
        while !self.is_stopped() {
            if let Ok(mut producer) =
                Producer::init(&self.endpoints, id, library, Duration::from_secs(4)).await
            {
                while !self.is_stopped()
                    && self.run_transaction(&mut producer, id, &mut written).await.is_ok()
                {}
            }
            self.writers[0].pause_up_to(200).await;
        }
    }

    /// A transaction often spans several segments.
    async fn run_transaction(
        &self,
        producer: &mut Producer,
        id: &str,
        written: &mut u64,
    ) -> Result<(), ErrorCode> {
        let dice = &self.writers[0];
        let (commits, mut offsets) = (dice.below(2) == 0, Vec::new());
        producer.begin().await?;
        for _ in 0..=dice.below(4) {
            let place = PLACES[dice.below(PLACES.len() as u64) as usize];
            *written += 1;
            let value = format!("{}{id}-{written}", if commits { "c" } else { TO_ABORT });
            let record = producer.send(place.0, &[(place.1, vec![value])].into()).await?.remove(0);
            offsets.push((place, record.offset));
            self.ledger().log(place).acknowledged.insert(record.offset, record.value);
            dice.pause_up_to(600).await;
        }
        producer.end(commits).await?;
        for (place, offset) in offsets.into_iter().filter(|_| commits) {
            self.ledger().log(place).committed.insert(offset);
        }
        dice.pause_up_to(600).await;
        Ok(())
    }

    /// Consumes new records as they are committed.
    async fn follow(self: Arc<Self>, place: Place) {
        let (connections, mut offset) = (self.endpoints.connect(), 0);
        while !self.is_stopped() {
            let attempt =
                |node, topic_id| self.read_or_reset(node, place, Read::at(topic_id, place.1, offset));
            if let Ok((next, _)) =
                connections.retry(&Route::Leader(place.0, place.1), RETRY_TIMEOUT, attempt).await
            {
                offset = next;
            }
            connections.client.pause_up_to(200).await;
        }
    }

    /// Returns the next offset and the end of the partition. Continues at the log start if that has passed the offset.
    async fn read_or_reset(&self, node: Node, place: Place, read: Read) -> Result<(i64, i64), ErrorCode> {
        match requests::fetch(&node, read).await {
            Ok(fetched) => {
                self.ledger().fetched(place, &read, &fetched);
                Ok((fetched.next, fetched.end))
            }
            Err(ErrorCode::OffsetOutOfRange) => {
                let start = requests::list_offset(&node, place, EARLIEST).await?.offset;
                self.ledger().saw_offsets(place, start, 0, "for a consumer");
                Ok((start.max(read.offset), i64::MAX))
            }
            Err(code) => Err(code),
        }
    }

    async fn read_at_random(self: Arc<Self>) {
        let client = self.endpoints.connect().client;
        while !self.is_stopped() {
            client.pause_up_to(300).await;
            self.read_once(&client, PLACES[client.below(PLACES.len() as u64) as usize]).await;
        }
    }

    /// Reads an old offset again, from the leader or from any broker, or looks it up by its timestamp.
    async fn read_once(&self, client: &Client, place: Place) -> Option<()> {
        let topic = client.topic(place.0).await?;
        let partition = topic.partitions.iter().find(|partition| partition.partition_index == place.1)?;
        let leader = client.node(partition.leader_id)?;
        let local_start = requests::list_offset(&leader, place, EARLIEST_LOCAL).await.ok()?.offset;
        let (offset, header) = {
            let mut ledger = self.ledger();
            let log = ledger.log(place);
            let first = (log.start_max() - 60).clamp(0, log.end());
            let offset = first + client.below((log.end() - first + 1) as u64) as i64;
            (offset, log.batches.get(&offset)?.header)
        };
        if place.0 == KEPT && client.below(4) == 0 {
            let found = requests::list_offset(&leader, place, header.max_timestamp).await.ok()?.offset;
            // A replaced leader may not know that the offset is committed.
            if found >= 0 {
                self.check_lookup(place, header.max_timestamp, found);
                (found < local_start).then(|| self.ledger().findings.count(REMOTE_LOOKUP));
            }
            return Some(());
        }
        let read = Read {
            leader_epoch: partition.leader_epoch,
            is_committed: client.below(2) == 0,
            bytes_max: 1 << client.below(14),
            ..Read::at(topic.topic_id, place.1, offset)
        };
        let uses_leader = client.below(4) > 0;
        let result = requests::fetch(&if uses_leader { leader } else { client.any() }, read).await;
        let mut ledger = self.ledger();
        match result {
            Ok(fetched) => {
                ledger.fetched(place, &read, &fetched);
                if uses_leader && fetched.next > offset && offset < local_start {
                    ledger.findings.count(REMOTE_READ);
                    let data = fetched.batches.iter().filter(|batch| !batch.header.is_control());
                    (data.count() > fetched.records.len()).then(|| ledger.findings.count(REMOTE_ABORT));
                }
            }
            // A leader has all committed records of its own and of earlier epochs.
            Err(ErrorCode::OffsetOutOfRange) if uses_leader && header.leader_epoch.0 <= read.leader_epoch => {
                ledger.out_of_range(place, offset);
            }
            Err(_) => {}
        }
        Some(())
    }

    fn check_lookup(&self, place: Place, timestamp: i64, found: i64) {
        let mut ledger = self.ledger();
        if let Some(expected) = ledger.log(place).offset_at(timestamp).filter(|expected| *expected != found) {
            ledger
                .findings
                .report(WRONG_OFFSET, format_args!("{place:?} at {timestamp}: {found}, not {expected}"));
        }
    }

    async fn delete_records(self: Arc<Self>) {
        let (client, place) = (self.endpoints.connect().client, (TRIMMED, 0));
        loop {
            client.pause_up_to(20_000).await;
            let Some((leader, _)) = client.leader(place.0, place.1).await else { continue };
            if self.is_stopped() {
                return;
            }
            self.collect_acknowledgements();
            let offset = {
                let mut ledger = self.ledger();
                let log = ledger.log(place);
                // A follower that restarts at the log start cannot recognize the retry of an earlier record.
                let settled = log.acknowledged.iter().rfind(|(_, value)| value.starts_with("i-"));
                let end = log.end().min(settled.map_or(0, |(offset, _)| offset + 1));
                let offset = (end - client.below(150) as i64).max(0);
                log.deleted_to = log.deleted_to.max(offset);
                offset
            };
            if requests::delete_records(&leader, place, offset).await.is_ok() {
                self.ledger().findings.count(RECORDS_DELETED);
            }
        }
    }

    /// A topic stays if its deletion fails. A later one may then get the name of a deleted one.
    async fn create_and_delete_topics(self: Arc<Self>) {
        let client = self.endpoints.connect().client;
        let configs = [&self.configs[..], &[("internal.segment.bytes", "200")]].concat();
        // Brokers cannot prove that a deleted topic was theirs if it is older than `__consumer_offsets`.
        while client.leader(GROUP_TOPIC, 0).await.is_none() {
            client.pause_up_to(500).await;
        }
        while !self.is_stopped() {
            let name = format!("brief-{}", client.below(2));
            let _ = requests::create_topic(&client.any(), &name, &REPLICAS[..1], &configs).await;
            for _ in 0..client.below(30) {
                client.produce(&name, 0, "brief").await;
                client.pause_up_to(200).await;
            }
            if requests::delete_topic(&client.any(), &name).await.is_ok() {
                self.ledger().findings.count(TOPIC_DELETED);
            }
            client.pause_up_to(8000).await;
        }
    }

    /// Reads all partitions with both isolation levels, and compares them with the acknowledgements.
    pub async fn check_end(self: Arc<Self>) {
        let connections = self.endpoints.connect();
        for (place, is_committed) in PLACES.into_iter().flat_map(|place| [(place, false), (place, true)]) {
            if let Err((offset, code)) = self.read_to_end(&connections, place, is_committed).await {
                self.ledger().findings.report(UNREADABLE, format_args!("{place:?} at {offset}: {code:?}"));
            }
        }
        for place in PLACES.into_iter().filter(|place| place.0 == KEPT) {
            let attempt =
                |node, _: Uuid| async move { requests::list_offset(&node, place, MAX_TIMESTAMP).await };
            let found = connections.retry(&Route::Leader(place.0, place.1), RETRY_TIMEOUT, attempt).await;
            let largest =
                self.ledger().log(place).batches.values().map(|batch| batch.header.max_timestamp).max();
            self.check_lookup(place, largest.unwrap_or(0), found.map_or(-1, |found| found.offset));
        }
        self.collect_acknowledgements();
        self.ledger().check_acknowledged();
    }

    async fn read_to_end(
        &self,
        connections: &Connections,
        place: Place,
        is_committed: bool,
    ) -> Result<(), (i64, ErrorCode)> {
        let (clock, route) = (self.endpoints.host.clock(), Route::Leader(place.0, place.1));
        let (mut offset, mut deadline) = (0, clock.now() + FINAL_READ_TIMEOUT);
        loop {
            let read = |topic_id| Read { is_committed, ..Read::at(topic_id, place.1, offset) };
            let attempt = |node, topic_id| self.read_or_reset(node, place, read(topic_id));
            match connections.retry(&route, RETRY_TIMEOUT, attempt).await {
                Ok((next, end)) if next >= end => return Ok(()),
                Ok((next, _)) if next > offset => {
                    (offset, deadline) = (next, clock.now() + FINAL_READ_TIMEOUT)
                }
                result if clock.now() > deadline => {
                    return Err((offset, result.err().unwrap_or(ErrorCode::RequestTimedOut)));
                }
                _ => connections.client.pause_up_to(500).await,
            }
        }
    }
}
