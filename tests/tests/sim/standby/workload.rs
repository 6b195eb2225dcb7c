//! The clients of a pair. A producer tries the other cluster after each failure, so it writes wherever it is allowed
//! to. Consumers follow the bootstrap name.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::join_all;
use protocol::ErrorCode;
use protocol::batch::BatchOptions;
use protocol::messages::OffsetForLeaderEpochRequest;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use tests::history::transactions::Record;
use tests::sim::client::{Client, produce_request, produced};
use tests::sim::connections::{Connections, Endpoints, Route};
use tests::sim::transactions::consumer::{self, BYTES_MAX, Fetched};
use tests::sim::transactions::producer::{GroupMetadata, Library, Producer, Writes};
use tests::sim::{committer, producer};

use super::ledger::{ACKNOWLEDGED, COMMITTED, FATAL, LOST_OFFSET, Ledger, OFFSET_COMMITTED};
use super::sites::SECOND;

pub(super) const RECORDS: &str = "records";
/// The topic, the group and the transactional id of the counter.
pub(super) const COUNTS: &str = "counts";
pub(super) const PROBES: &str = "probes";
pub(super) const PARTITIONS: i32 = 2;
const IN_FLIGHT_MAX: u64 = 3;
const PAUSE_MS_MAX: u64 = 400;
const STEP_TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Clone)]
pub(super) struct Workload {
    endpoints: [Endpoints; 2],
    ledger: Arc<Mutex<Ledger>>,
}

impl Workload {
    pub(super) fn new(endpoints: [Endpoints; 2]) -> Workload {
        Workload { endpoints, ledger: Arc::default() }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap()
    }

    pub(super) fn connect(&self, site: usize) -> Connections {
        self.endpoints[site].connect()
    }

    fn clients(&self) -> [Client; 2] {
        [0, 1].map(|site| self.connect(site).client)
    }

    pub(super) fn start(&self) {
        let host = &self.endpoints[0].host;
        for partition in 0..PARTITIONS {
            drop(host.spawn("producer", self.clone().produce(partition)));
            drop(host.spawn("consumer", self.clone().consume_with_epochs(partition)));
        }
        drop(host.spawn("group", self.clone().consume_with_commits()));
        drop(host.spawn("counter", self.clone().count()));
    }

    /// Whether the producers, the group and the counter have all succeeded at the primary.
    pub(super) fn works(&self) -> bool {
        self.ledger().working.len() == PARTITIONS as usize + 2
    }

    fn is_stopped(&self) -> bool {
        self.ledger().is_stopped
    }

    fn primary(&self) -> usize {
        self.ledger().primary
    }

    fn site_after_failure(&self, site: usize) -> usize {
        1 - self.ledger().lost.unwrap_or(site)
    }

    /// An idempotent producer that keeps its id and epoch, as librdkafka does.
    async fn produce(self, partition: i32) {
        let clients = self.clients();
        let name = format!("producer-{partition}");
        let (producer_id, producer_epoch) = producer::producer_id(&clients[0]).await.unwrap();
        let mut pending = VecDeque::new();
        let mut sequences = 0..;
        let mut site = 0;
        while !self.is_stopped() {
            // The other producer stays with an isolated primary.
            if partition == 0 && self.ledger().lost == Some(site) {
                site = 1 - site;
            }
            let client = &clients[site];
            if pending.is_empty() {
                // A leader accepts any first sequence, so no batch may overtake the first one.
                let count = if sequences.start == 0 { 1 } else { 1 + client.below(IN_FLIGHT_MAX) };
                pending.extend(sequences.by_ref().take(count as usize).map(|base_sequence| {
                    let options =
                        BatchOptions { producer_id, producer_epoch, base_sequence, ..Default::default() };
                    (options, format!("{name}-{base_sequence}"))
                }));
            }
            for (code, offset) in send(client, partition, &pending).await.unwrap_or_default() {
                let mut ledger = self.ledger();
                if code != ErrorCode::None {
                    if !code.is_retriable() {
                        ledger
                            .findings
                            .report(FATAL, format_args!("{}: {code:?} at site {site}", pending[0].1));
                    }
                    break;
                }
                let (_, value) = pending.pop_front().unwrap();
                ledger.acknowledged.push(Record { partition, offset, value });
                ledger.note_success(&name, site, ACKNOWLEDGED);
            }
            if !pending.is_empty() {
                site = self.site_after_failure(site);
            }
            client.pause_up_to(PAUSE_MS_MAX).await;
        }
    }

    async fn poll(
        &self,
        name: &'static str,
        client: &Client,
        partition: i32,
        position: i64,
    ) -> Option<Fetched> {
        let (leader, topic_id) = client.leader(RECORDS, partition).await?;
        let fetched = consumer::fetch(&leader, topic_id, (partition, position), BYTES_MAX, 0).await.ok()?;
        let values = fetched.records.iter().map(|record| record.value.clone());
        self.ledger().read.entry((name, partition)).or_default().extend(values);
        Some(fetched)
    }

    /// Keeps its own position, and validates it at a new cluster with the epoch of its last record (KIP-320).
    async fn consume_with_epochs(self, partition: i32) {
        let clients = self.clients();
        let mut site = 0;
        let mut position = 0;
        let mut epoch = 0;
        loop {
            clients[site].pause_up_to(PAUSE_MS_MAX).await;
            if site != self.primary() {
                let Some(end) = end_of_epoch(&clients[1 - site], partition, epoch).await else { continue };
                position = end.min(position);
                site = 1 - site;
            }
            if let Some(fetched) = self.poll("own position", &clients[site], partition, position).await {
                position = fetched.next;
                epoch = fetched.epoch.unwrap_or(epoch);
            }
        }
    }

    /// Always continues at its committed offset, and knows no epochs.
    async fn consume_with_commits(self) {
        let clients = self.clients();
        let mut acknowledged = 0;
        loop {
            let site = self.primary();
            if let Some(offset) = self.poll_and_commit(&clients[site], acknowledged).await {
                acknowledged = offset;
                self.ledger().note_success("group", site, OFFSET_COMMITTED);
            }
            clients[site].pause_up_to(PAUSE_MS_MAX).await;
        }
    }

    async fn poll_and_commit(&self, client: &Client, acknowledged: i64) -> Option<i64> {
        let topic = (RECORDS, client.leader(RECORDS, 0).await?.1);
        let coordinator = client.node(committer::coordinator(client).await?)?;
        let position = committer::committed(&coordinator, topic, true).await?.max(0);
        let next = self.poll("group", client, 0, position).await?.next;
        committer::commit(client, topic, next).await.filter(|is_stored| *is_stored)?;
        let mut ledger = self.ledger();
        if position < acknowledged && !ledger.had_disaster {
            ledger.findings.report(LOST_OFFSET, format_args!("{position} instead of {acknowledged}"));
        }
        Some(next)
    }

    /// Counts exactly once: each transaction writes a count to all partitions, and commits the next as an offset.
    async fn count(self) {
        let mut site = 0;
        let mut attempt = 0;
        while !self.is_stopped() {
            Box::pin(self.count_until_failure(site, &mut attempt)).await;
            site = self.site_after_failure(site);
            self.endpoints[site].host.clock().sleep(SECOND / 10).await;
        }
    }

    async fn step<T>(&self, step: impl Future<Output = Result<T, ErrorCode>>) -> Option<T> {
        self.endpoints[0].host.clock().timeout(STEP_TIMEOUT, step).await.ok()?.ok()
    }

    async fn count_until_failure(&self, site: usize, attempt: &mut u64) -> Option<()> {
        let connections = self.connect(site);
        let client = &connections.client;
        let library = if client.below(2) == 0 { Library::Java } else { Library::Librdkafka };
        let mut producer =
            self.step(Producer::init(&self.endpoints[site], COUNTS, library, 5 * SECOND)).await?;
        let (_, topic_id) = client.leader(COUNTS, 0).await?;
        let route = Route::Group(COUNTS.into());
        let read = |node, _| consumer::offsets(node, COUNTS, topic_id, vec![0], true);
        let mut count = self.step(connections.retry(&route, STEP_TIMEOUT, read)).await?[&0]?.max(0);
        let group = GroupMetadata::without_member(COUNTS);
        while !self.is_stopped() {
            *attempt += 1;
            let name = format!("{count} {attempt}");
            let writes: Writes =
                (0..PARTITIONS).map(|index| (index, vec![format!("{name}/{index}")])).collect();
            self.step(producer.begin()).await?;
            let records = self.step(producer.send(COUNTS, &writes)).await?;
            let offsets = BTreeMap::from([(0, count + 1)]);
            self.step(producer.send_offsets(&group, (COUNTS, topic_id), &offsets)).await?;
            // Some transactions are too long for a switchover to wait for them.
            client.pause_up_to(if client.below(10) == 0 { 3000 } else { PAUSE_MS_MAX }).await;
            if client.below(6) == 0 {
                self.step(producer.end(false)).await?;
                continue;
            }
            self.ledger().committing.insert(name);
            self.step(producer.end(true)).await?;
            self.ledger().committed.extend(records);
            self.ledger().note_success("counter", site, COMMITTED);
            count += 1;
        }
        Some(())
    }
}

/// Pipelines batches, and returns their results up to the first missing response.
async fn send(
    client: &Client,
    partition: i32,
    batches: &VecDeque<(BatchOptions, String)>,
) -> Option<Vec<(ErrorCode, i64)>> {
    let (leader, topic_id) = client.leader(RECORDS, partition).await?;
    let requests: Vec<_> = batches
        .iter()
        .map(|(options, value)| {
            produce_request((RECORDS, topic_id), partition, client.batch(*options, value))
        })
        .collect();
    let session = leader.session().await.ok()?;
    let responses = join_all(requests.iter().map(|request| session.call(request))).await;
    Some(responses.iter().map_while(|response| produced(response.as_ref().ok()?)).collect())
}

async fn end_of_epoch(client: &Client, partition: i32, leader_epoch: i32) -> Option<i64> {
    let partitions = vec![OffsetForLeaderPartition { partition, leader_epoch, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopic { topic: RECORDS.into(), partitions, ..Default::default() }];
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() };
    let (leader, _) = client.leader(RECORDS, partition).await?;
    let result = leader.call(&request).await.ok()?.topics.pop()?.partitions.pop()?;
    (result.error_code == 0 && result.end_offset >= 0).then_some(result.end_offset)
}
