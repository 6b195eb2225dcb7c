//! The client of a simulated cluster. It creates topics, produces, consumes and records acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Host;
use protocol::batch::{BatchBuilder, BatchOptions, batches};
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreateTopicsRequest, ElectLeadersRequest,
    FetchRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest, ProduceResponse,
};
use protocol::{ErrorCode, Records, Str, Uuid};
use wire::client::{ClientSecurity, Node, NodeOptions, Pool};

use super::committer::Commits;
use super::voters;
use crate::history::{Event, Log};

/// What a client was promised and what it saw.
#[derive(Debug, Default)]
pub struct Promises {
    /// Topics whose creation was acknowledged.
    pub topics: BTreeMap<String, Uuid>,
    /// Topics whose deletion was acknowledged.
    pub deleted: BTreeMap<String, Uuid>,
    /// Counts of requested leader elections and reassignments.
    pub elections: usize,
    pub moves: usize,
    pub relocations: usize,
    /// No client chooses this broker for a replica.
    pub draining: Option<i32>,
    /// No client adds or removes a voter.
    pub keeps_voters: bool,
    /// The actions of writers and readers of one topic, and their results.
    pub history: Vec<Event>,
    /// Offsets that a group committed.
    pub commits: Commits,
    /// The highest high watermark that a reader has received, by partition and leader epoch.
    high_watermarks: BTreeMap<(i32, i32), i64>,
    /// The leaders in metadata responses, by the client's zone, topic, partition and leader epoch.
    pub leaders: BTreeMap<(Option<i32>, Uuid, i32, i32), i32>,
    /// The sets of voters that were seen.
    pub voters: BTreeSet<Vec<voters::Id>>,
    /// A sentence for each promise that was seen broken.
    pub broken: Vec<String>,
}

/// See the module.
#[derive(Clone)]
pub struct Client {
    host: Host,
    pool: Pool,
    zone: Option<i32>,
    brokers: Vec<(i32, String)>,
    promises: Arc<Mutex<Promises>>,
    stopped: Arc<AtomicBool>,
}

impl Client {
    pub fn new(host: Host, brokers: Vec<(i32, String)>) -> Client {
        Client::secured(host, brokers, None)
    }

    /// One that logs in, where that is wanted.
    pub fn secured(host: Host, brokers: Vec<(i32, String)>, security: Option<ClientSecurity>) -> Client {
        Client::in_zone(host, brokers, security, None)
    }

    /// A client whose id names the rack `r{zone}`.
    pub fn in_zone(
        host: Host,
        brokers: Vec<(i32, String)>,
        security: Option<ClientSecurity>,
        zone: Option<i32>,
    ) -> Client {
        let second = Duration::from_secs(1);
        let mut options = NodeOptions {
            request_timeout: 2 * second,
            connect_timeout: second,
            security,
            ..NodeOptions::default()
        };
        if let Some(zone) = zone {
            options.connection.client_id = Some(Str::from(format!("weir_zone=r{zone}")));
        }
        Client { zone, ..Client::with_options(host, brokers, options) }
    }

    pub fn with_options(host: Host, brokers: Vec<(i32, String)>, options: NodeOptions) -> Client {
        let (promises, stopped) = Default::default();
        Client { pool: Pool::new(&host, options), zone: None, host, brokers, promises, stopped }
    }

    /// This client on the connections of another one.
    pub(super) fn through(&self, other: Client) -> Client {
        Client { pool: other.pool, zone: other.zone, ..self.clone() }
    }

    /// Lets writers and readers end.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::SeqCst)
    }

    pub fn promises(&self) -> MutexGuard<'_, Promises> {
        self.promises.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connection to one of the brokers.
    pub fn any(&self) -> Node {
        self.pool.node(self.any_broker())
    }

    pub fn node(&self, broker: i32) -> Option<Node> {
        Some(self.pool.node(self.address_of(broker)?))
    }

    /// A number below a limit, by the seed.
    pub fn below(&self, limit: u64) -> u64 {
        self.host.entropy().below(limit)
    }

    pub async fn pause(&self, duration: Duration) {
        self.host.clock().sleep(duration).await;
    }

    pub async fn pause_up_to(&self, millis: u64) {
        self.pause(Duration::from_millis(self.below(millis))).await;
    }

    fn any_broker(&self) -> &str {
        let at = self.host.entropy().below(self.brokers.len() as u64) as usize;
        &self.brokers[at].1
    }

    /// Creates a topic with a replication factor and a minimum ISR. Retries until a broker reports success or that
    /// it exists. False if time ran out.
    pub async fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        (replication_factor, min_in_sync): (i16, i32),
        within: Duration,
    ) -> bool {
        let deadline = self.host.clock().now() + within;
        while self.host.clock().now() < deadline {
            let min_in_sync = CreatableTopicConfig {
                name: Str::from("min.insync.replicas"),
                value: Some(Str::from(min_in_sync.to_string())),
                ..Default::default()
            };
            let topic = CreatableTopic {
                name: Str::from(name),
                num_partitions: partitions,
                replication_factor,
                configs: vec![min_in_sync],
                ..Default::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 2000, ..Default::default() };
            if let Ok(response) = self.pool.node(self.any_broker()).call(&request).await
                && let Some(outcome) = response.topics.first()
            {
                match ErrorCode::from_code(outcome.error_code) {
                    ErrorCode::None => {
                        self.promises().topics.insert(name.to_owned(), outcome.topic_id);
                        return true;
                    }
                    // An earlier attempt succeeded, but its response was lost.
                    ErrorCode::TopicAlreadyExists => {
                        let there = self.topic(name).await.filter(|there| there.error_code == 0);
                        if let Some(there) = there {
                            self.promises().topics.insert(name.to_owned(), there.topic_id);
                            return true;
                        }
                    }
                    _ => {}
                }
            }
            self.host.clock().sleep(Duration::from_millis(100)).await;
        }
        false
    }

    /// Requests a topic's metadata from a broker, and records the leaders.
    pub async fn topic(&self, name: &str) -> Option<MetadataResponseTopic> {
        self.topic_at(&self.any(), name).await
    }

    pub async fn topic_at(&self, broker: &Node, name: &str) -> Option<MetadataResponseTopic> {
        let wanted = protocol::messages::metadata_request::MetadataRequestTopic {
            name: Some(Str::from(name)),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![wanted]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = broker.call(&request).await.ok()?;
        let topic = response.topics.first()?.clone();
        let mut promises = self.promises();
        for p in topic.partitions.iter().filter(|p| p.leader_id >= 0 && p.leader_epoch >= 0) {
            let key = (self.zone, topic.topic_id, p.partition_index, p.leader_epoch);
            let known = *promises.leaders.entry(key).or_insert(p.leader_id);
            if known != p.leader_id {
                let message =
                    format!("two leaders in one epoch: {key:?} is led by {known} and by {}", p.leader_id);
                promises.broken.push(message);
            }
        }
        Some(topic)
    }

    /// Periodically elects the preferred leaders, so that leaders also change without a fault.
    pub async fn elect_for_ever(self) {
        while !self.is_stopped() {
            let request =
                ElectLeadersRequest { topic_partitions: None, timeout_ms: 1000, ..Default::default() };
            // A refusal is as good: the next one may be heard.
            if let Ok(response) = self.any().call(&request).await {
                let all = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
                self.promises().elections += all.filter(|elected| elected.error_code == 0).count();
            }
            let millis = 300 + self.host.entropy().below(2500);
            self.host.clock().sleep(Duration::from_millis(millis)).await;
        }
    }

    /// Up to three random brokers.
    pub fn some_replicas(&self) -> Vec<i32> {
        let mut replicas: Vec<i32> = self.brokers.iter().map(|(id, _)| *id).collect();
        replicas.retain(|id| self.promises().draining != Some(*id));
        while replicas.len() > 3 {
            replicas.remove(self.below(replicas.len() as u64) as usize);
        }
        let first = self.below(replicas.len() as u64) as usize;
        replicas.rotate_left(first);
        replicas
    }

    /// Moves replicas of a topic now and then, each time to three brokers of the dice's choice.
    pub async fn move_for_ever(self, name: &'static str, partitions: i32) {
        while !self.is_stopped() {
            let entropy = self.host.entropy();
            self.pause(Duration::from_millis(1000 + entropy.below(3000))).await;
            let replicas = self.some_replicas();
            let partition = entropy.below(partitions as u64) as i32;
            if self.reassign((name, partition), replicas).await == Some(ErrorCode::None) {
                self.promises().moves += 1;
            }
        }
    }

    /// Moves replicas between the log dirs of their brokers now and then.
    pub async fn relocate_for_ever(self, name: &'static str, partitions: i32) {
        self.relocate_between(name, partitions, |_| ["/data", "/other"].map(Str::from)).await;
    }

    /// Like `relocate_for_ever`, with the log dirs of each broker.
    pub async fn relocate_between(
        self,
        name: &'static str,
        partitions: i32,
        log_dirs: impl Fn(i32) -> [Str; 2],
    ) {
        while !self.is_stopped() {
            self.pause(Duration::from_millis(500 + self.below(3000))).await;
            let topic = AlterReplicaLogDirTopic {
                name: Str::from(name),
                partitions: vec![self.below(partitions as u64) as i32],
                ..Default::default()
            };
            let (id, _) = self.brokers[self.below(self.brokers.len() as u64) as usize];
            let broker = self.node(id).expect("it is a broker");
            let path = log_dirs(id)[self.below(2) as usize].clone();
            let dir = AlterReplicaLogDir { path, topics: vec![topic], ..Default::default() };
            let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
            let Ok(response) = broker.call(&request).await else { continue };
            let all = response.results.iter().flat_map(|topic| &topic.partitions);
            self.promises().relocations += all.filter(|partition| partition.error_code == 0).count();
        }
    }

    /// Reassigns a partition, or cancels its move if there are no `replicas`. None if no broker responded.
    pub async fn reassign(&self, of: (&str, i32), replicas: Vec<i32>) -> Option<ErrorCode> {
        let partition = ReassignablePartition {
            partition_index: of.1,
            replicas: Some(replicas).filter(|all| !all.is_empty()),
            ..Default::default()
        };
        let topic =
            ReassignableTopic { name: Str::from(of.0), partitions: vec![partition], ..Default::default() };
        let request = AlterPartitionReassignmentsRequest {
            topics: vec![topic],
            timeout_ms: 1000,
            ..Default::default()
        };
        let response = self.any().call(&request).await.ok()?;
        let of_one = response.responses.first().and_then(|topic| topic.partitions.first());
        let code = of_one.map_or(0, |partition| partition.error_code);
        Some(ErrorCode::from_code(if response.error_code == 0 { code } else { response.error_code }))
    }

    fn address_of(&self, broker: i32) -> Option<&str> {
        self.brokers.iter().find(|(id, _)| *id == broker).map(|(_, address)| address.as_str())
    }

    /// The leader of a partition and its topic's id; None if it is unknown. Like real clients, it does not return
    /// to the leader of an earlier epoch, which a broker that was cut off may report.
    pub async fn leader(&self, name: &str, partition: i32) -> Option<(Node, Uuid)> {
        let topic = self.topic(name).await?;
        let of = topic.topic_id;
        let result = topic.partitions.iter().find(|p| p.partition_index == partition)?;
        let promises = self.promises();
        let ((.., newest), leader) = promises
            .leaders
            .range((self.zone, of, partition, 0)..=(self.zone, of, partition, i32::MAX))
            .next_back()?;
        (*newest == result.leader_epoch).then_some((self.node(*leader)?, of))
    }

    pub fn wall_ms(&self) -> i64 {
        self.host.clock().wall_ms()
    }

    /// A batch of one record. Its key is the value, up to a `#`.
    pub fn batch(&self, options: BatchOptions, value: &str) -> Records {
        let mut batch = BatchBuilder::new(options);
        let key = value.split_once('#').map_or(value, |(key, _)| key);
        batch.append(self.host.clock().wall_ms(), Some(key.as_bytes()), Some(value.as_bytes()), &[]);
        Records::from(batch.finish().to_bytes())
    }

    /// Appends one record with acks=all, without retries. None if the outcome is unknown.
    pub async fn produce(&self, name: &str, partition: i32, value: &str) -> Option<(ErrorCode, i64)> {
        let (leader, topic_id) = self.leader(name, partition).await?;
        let request =
            produce_request((name, topic_id), partition, self.batch(BatchOptions::default(), value));
        produced(&leader.call(&request).await.ok()?)
    }

    /// Every record of a partition from its leader; None if the leader did not respond.
    pub async fn read_all(&self, name: &str, partition: i32) -> Option<Log> {
        /// The limit of consecutive empty responses where a record must exist.
        const EMPTY_MAX: usize = 100;
        let (mut all, mut offset, mut empty) = (Log::new(), self.log_start(name, partition).await?, 0);
        loop {
            let (records, next, (_, high_watermark)) = self.read_from(name, partition, offset).await?;
            all.extend(records);
            empty = if next == offset { empty + 1 } else { 0 };
            offset = next;
            if offset >= high_watermark {
                return Some(all);
            }
            if empty == EMPTY_MAX {
                let message = format!("{name}-{partition} gives nothing at {offset}, below {high_watermark}");
                self.promises().broken.push(message);
                return Some(all);
            }
        }
    }

    /// The first offset of a partition; None if its leader did not respond.
    async fn log_start(&self, name: &str, partition: i32) -> Option<i64> {
        const EARLIEST: i64 = -2;
        let requested = ListOffsetsPartition {
            partition_index: partition,
            timestamp: EARLIEST,
            current_leader_epoch: -1,
            ..Default::default()
        };
        let topic =
            ListOffsetsTopic { name: Str::from(name), partitions: vec![requested], ..Default::default() };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let (leader, _) = self.leader(name, partition).await?;
        let response = leader.call(&request).await.ok()?;
        let result = response.topics.first()?.partitions.first().filter(|result| result.error_code == 0)?;
        Some(result.offset)
    }

    /// Reads a partition as it grows, for as long as the world goes on.
    pub async fn read_for_ever(self, name: &'static str, partition: i32) {
        let consumer = format!("reader of {partition}");
        let assigned = Event::Assigned { consumer: consumer.clone(), partitions: vec![partition] };
        self.promises().history.push(assigned);
        let mut position = 0;
        loop {
            match self.read_from(name, partition, position).await {
                Some((records, next, (epoch, high_watermark))) => {
                    // Only for one reader that waits for each response. If two share a connection, a response that waited
                    // arrives before a later one that did not, and has the newer value.
                    self.check_high_watermark(partition, epoch, high_watermark);
                    position = next;
                    let polled = |(offset, value)| Event::Polled {
                        consumer: consumer.clone(),
                        partition,
                        offset,
                        value,
                    };
                    self.promises().history.extend(records.into_iter().map(polled));
                }
                None => self.pause(Duration::from_millis(50)).await,
            }
            self.pause(Duration::from_millis(20)).await;
        }
    }

    /// Records from an offset, the next offset, leader epoch and high watermark. None if the leader did not respond.
    async fn read_from(&self, name: &str, partition: i32, offset: i64) -> Option<(Log, i64, (i32, i64))> {
        let topic = self.topic(name).await?;
        let known = topic.partitions.iter().find(|p| p.partition_index == partition)?;
        let (leader, epoch) = (known.leader_id, known.leader_epoch);
        let wanted = FetchPartition {
            partition,
            current_leader_epoch: epoch,
            fetch_offset: offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let wanted = FetchTopic {
            topic: Str::from(name),
            topic_id: topic.topic_id,
            partitions: vec![wanted],
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: 100,
            min_bytes: 1,
            max_bytes: 1 << 20,
            topics: vec![wanted],
            ..Default::default()
        };
        let response = self.pool.node(self.address_of(leader)?).call(&request).await.ok()?;
        let data = response.responses.into_iter().next()?.partitions.into_iter().next()?;
        if data.error_code != 0 {
            return None;
        }
        let (mut records, mut next) = (Log::new(), offset);
        for batch in batches(data.records.as_ref().and_then(Records::to_bytes).unwrap_or_default()) {
            let batch = batch.ok()?;
            for record in batch.records(1 << 20).ok()? {
                let record = record.ok()?;
                if record.offset.0 >= offset {
                    let value = String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned();
                    records.push((record.offset.0, value));
                }
            }
            next = batch.header.next_offset().0;
        }
        Some((records, next, (epoch, data.high_watermark)))
    }

    /// Within a leader epoch, one reader's high watermark never decreases. That of overlapping requests may.
    fn check_high_watermark(&self, partition: i32, epoch: i32, high_watermark: i64) {
        let mut promises = self.promises();
        let highest = *promises.high_watermarks.entry((partition, epoch)).or_insert(high_watermark);
        if high_watermark < highest {
            promises.broken.push(format!(
                "partition {partition}, epoch {epoch}: a reader got the high watermark {highest}, then {high_watermark}"
            ));
        }
        promises.high_watermarks.insert((partition, epoch), highest.max(high_watermark));
    }
}

/// A request that writes a batch to one partition with acks=all.
pub fn produce_request(topic: (&str, Uuid), partition: i32, batch: Records) -> ProduceRequest {
    let data = PartitionProduceData { index: partition, records: Some(batch), ..Default::default() };
    let data = TopicProduceData {
        name: Str::from(topic.0),
        topic_id: topic.1,
        partition_data: vec![data],
        ..Default::default()
    };
    ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: vec![data], ..Default::default() }
}

/// The error and the offset in the response to such a request.
pub fn produced(response: &ProduceResponse) -> Option<(ErrorCode, i64)> {
    let outcome = response.responses.first()?.partition_responses.first()?;
    Some((ErrorCode::from_code(outcome.error_code), outcome.base_offset))
}
