//! The writers of a journal: idempotent producers that repeat their batches, and pipelines with transactions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::future::join_all;
use protocol::batch::BatchOptions;
use protocol::{ErrorCode, Uuid};

use super::{ACKNOWLEDGED, COMMITTED, Journal, PARTITIONS, PAUSE_MS_MAX};
use crate::sim::client::{Client, produce_request, produced};
use crate::sim::connections::Route;
use crate::sim::life::model::Record;
use crate::sim::producer;
use crate::sim::transactions::consumer::{self, BYTES_MAX};
use crate::sim::transactions::producer::{GroupMetadata, Library, Producer, Writes};

const IN_FLIGHT_MAX: u64 = 3;
const STEP_TIMEOUT: Duration = Duration::from_millis(1500);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The batches of a producer that are not acknowledged. Each has one value.
type Pending = VecDeque<(BatchOptions, String)>;

/// A value is its own key.
fn record(value: &str) -> Record {
    Record { key: value.to_owned(), value: Some(value.to_owned()) }
}

impl Journal {
    fn id(&self) -> Uuid {
        self.topic.model.lock().id.expect("a journal is created first")
    }

    /// Keeps its id and epoch, as librdkafka does.
    pub(super) async fn produce(self, index: i32) {
        let Some((producer_id, producer_epoch)) = producer::producer_id(self.topic.client()).await else {
            return;
        };
        let (name, mut pending, mut sequences) = (format!("producer-{index}"), Pending::new(), 0..);
        let mut site = self.topic.site();
        while !self.topic.client().is_stopped() {
            // The other producer stays with an isolated primary.
            if index == 0 && self.notes.lock().lost == Some(site) {
                site = self.site_after_failure(site);
            }
            let client = self.client_at(site);
            if pending.is_empty() {
                // A leader accepts any first sequence, so no batch may overtake the first one.
                let count = if sequences.start == 0 { 1 } else { 1 + client.below(IN_FLIGHT_MAX) };
                for base_sequence in sequences.by_ref().take(count as usize) {
                    let (id, value) = (self.id(), self.topic.unique_value());
                    self.topic.model.lock().partition(id, index).doubtful.push(record(&value));
                    let options =
                        BatchOptions { producer_id, producer_epoch, base_sequence, ..Default::default() };
                    pending.push_back((options, value));
                }
            }
            for (code, offset) in self.send(client, index, &pending).await.unwrap_or_default() {
                if code != ErrorCode::None {
                    // A clock that is wrong rejects a batch, which gets a new timestamp.
                    if !code.is_retriable() && code != ErrorCode::InvalidTimestamp {
                        let details = format_args!("{:?}: {code:?} at site {site}", pending[0]);
                        self.notes.lock().findings.report("a producer got a fatal error", details);
                    }
                    break;
                }
                let (id, (_, value)) = (self.id(), pending.pop_front().expect("it was sent"));
                self.topic.model.lock().acknowledge(site, (id, index), [(offset, record(&value))]);
                self.note_success(&name, site, ACKNOWLEDGED);
            }
            if !pending.is_empty() {
                site = self.site_after_failure(site);
            }
            client.pause_up_to(PAUSE_MS_MAX).await;
        }
    }

    /// Pipelines batches, and returns their results up to the first missing response.
    async fn send(&self, client: &Client, index: i32, batches: &Pending) -> Option<Vec<(ErrorCode, i64)>> {
        let (leader, id) = client.leader(self.topic.name, index).await?;
        let request = |(options, value): &(BatchOptions, String)| {
            produce_request((self.topic.name, id), index, client.batch(*options, value))
        };
        let requests: Vec<_> = batches.iter().map(request).collect();
        let session = leader.session().await.ok()?;
        let responses = join_all(requests.iter().map(|request| session.call(request))).await;
        Some(responses.iter().map_while(|response| produced(response.as_ref().ok()?)).collect())
    }

    /// See `transactions`.
    pub(super) async fn run_pipeline(self, name: &'static str) {
        let mut site = self.topic.site();
        while !self.topic.client().is_stopped() {
            Box::pin(self.transact_until_failure(name, site)).await;
            site = self.site_after_failure(site);
            self.topic.client().pause(Duration::from_millis(100)).await;
        }
    }

    async fn step<T>(&self, step: impl Future<Output = Result<T, ErrorCode>>) -> Option<T> {
        self.topic.endpoints().host.clock().timeout(STEP_TIMEOUT, step).await.ok()?.ok()
    }

    async fn transact_until_failure(&self, name: &'static str, site: usize) -> Option<()> {
        let (endpoints, topic, id) = (&self.topic.sites[site].endpoints, self.topic.name, self.id());
        let connections = endpoints.connect();
        let client = &connections.client;
        let library = if client.below(2) == 0 { Library::Java } else { Library::Librdkafka };
        let mut producer = self.step(Producer::init(endpoints, name, library, TRANSACTION_TIMEOUT)).await?;
        let (route, group) = (Route::Group(name.into()), GroupMetadata::without_member(name));
        let read = |node, _| consumer::offsets(node, name, id, vec![0], true);
        let mut from = self.step(connections.retry(&route, STEP_TIMEOUT, read)).await?[&0]?.max(0);
        while !self.topic.client().is_stopped() {
            let (leader, _) = client.leader(topic, 0).await?;
            let to = self.step(consumer::fetch(&leader, id, (0, from), BYTES_MAX, 0)).await?.next;
            let value = format!("{name} {from} {to} {}", self.topic.unique_value());
            let writes: Writes = (0..PARTITIONS).map(|index| (index, vec![value.clone()])).collect();
            self.step(producer.begin()).await?;
            let written = self.step(producer.send(topic, &writes)).await?;
            self.step(producer.send_offsets(&group, (topic, id), &BTreeMap::from([(0, to)]))).await?;
            // Some transactions are too long for a switchover to wait for them.
            client.pause_up_to(if client.below(10) == 0 { 3000 } else { PAUSE_MS_MAX }).await;
            if client.below(6) == 0 {
                self.step(producer.end(false)).await?;
                continue;
            }
            self.topic.model.lock().committable.insert(value.clone());
            self.step(producer.end(true)).await?;
            for one in written {
                self.topic.model.lock().acknowledge(
                    site,
                    (id, one.partition),
                    [(one.offset, record(&value))],
                );
            }
            self.note_success(name, site, COMMITTED);
            from = to;
        }
        Some(())
    }
}
