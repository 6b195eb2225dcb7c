//! An idempotent producer with a schedule and a limit of requests in flight. Each request has one batch of one record.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use host::{Host, Instant, Task};
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::ProducerId;
use protocol::messages::ProduceRequest;
use protocol::{ErrorCode, Records, Uuid};
use tests::sim::client::{Client, produce_request, produced};
use wire::client::Node;

#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) topic: &'static str,
    pub(super) partitions: i32,
    pub(super) batch_bytes: usize,
    pub(super) interval: Duration,
    pub(super) in_flight: usize,
    pub(super) timeout_ms: i32,
    pub(super) duration: Duration,
    /// A record has the time at which it was due, as with a client that buffers it.
    pub(super) buffers: bool,
}

pub(super) const LOAD: Load = Load {
    topic: "t",
    partitions: 3,
    batch_bytes: 1000,
    interval: Duration::from_millis(70),
    in_flight: 15,
    timeout_ms: 30_000,
    duration: Duration::from_secs(20),
    buffers: false,
};

pub(super) struct Written {
    id: i64,
    load: Load,
    /// By the number of the record.
    pub(super) offsets: BTreeMap<i32, i64>,
    pub(super) latencies: Vec<Duration>,
    /// When each failed request ended.
    pub(super) errors: Vec<Duration>,
}

impl Written {
    pub(super) fn check(&self, log: impl Fn(&'static str, i32) -> Vec<(i64, String)>) {
        assert!(!self.offsets.is_empty());
        let prefix = format!("{}-", self.id);
        for partition in 0..self.load.partitions {
            let own = |(offset, value): (i64, String)| {
                Some((value.strip_prefix(&prefix)?[..8].parse().unwrap(), offset))
            };
            let stored: Vec<(i32, i64)> =
                log(self.load.topic, partition).into_iter().filter_map(own).collect();
            let acknowledged =
                self.offsets.iter().filter(|(number, _)| **number % self.load.partitions == partition);
            assert_eq!(stored, acknowledged.map(|(number, offset)| (*number, *offset)).collect::<Vec<_>>());
        }
    }
}

pub(super) fn percentile(all: &[Written], percent: usize) -> Duration {
    let mut latencies: Vec<Duration> = all.iter().flat_map(|it| it.latencies.iter().copied()).collect();
    latencies.sort_unstable();
    latencies[(latencies.len() - 1) * percent / 100]
}

pub(super) const NO_ERRORS: [Duration; 0] = [];

pub(super) fn errors(all: &[Written]) -> Vec<Duration> {
    all.iter().flat_map(|it| it.errors.iter().copied()).collect()
}

pub(super) fn sequenced(producer: i64, base_sequence: i32) -> BatchOptions {
    BatchOptions { producer_id: ProducerId(producer), producer_epoch: 0, base_sequence, ..Default::default() }
}

/// The offset, unless the request has failed, and the time of the response.
type Sent = Task<(Option<i64>, Instant)>;

pub(super) struct Writer {
    host: Host,
    client: Client,
    entries: BTreeMap<i32, (Node, Uuid)>,
    written: Written,
    began_ms: i64,
}

impl Writer {
    pub(super) fn new(host: &Host, client: Client, load: Load) -> Writer {
        let (offsets, latencies, errors) = Default::default();
        let written = Written { id: client.below(1 << 40) as i64, load, offsets, latencies, errors };
        Writer { host: host.clone(), client, entries: BTreeMap::new(), written, began_ms: 0 }
    }

    pub(super) async fn run(mut self) -> Written {
        let (load, clock) = (self.written.load, self.host.clock().clone());
        for partition in 0..load.partitions {
            self.entry(partition).await;
        }
        self.began_ms = clock.wall_ms();
        let (began, mut next) = (clock.now(), 0);
        let mut in_flight: VecDeque<(i32, Instant, Sent)> = VecDeque::new();
        let mut failed = Vec::new();
        loop {
            let due = began + load.interval * next as u32;
            let may_send =
                failed.is_empty() && in_flight.len() < load.in_flight && clock.now() < began + load.duration;
            if let Some((number, sent_at, sent)) = in_flight.front_mut() {
                let ended = if may_send { clock.timeout_at(due, sent).await.ok() } else { Some(sent.await) };
                if let Some(ended) = ended {
                    failed.extend((!self.record(*number, *sent_at, ended.unwrap())).then_some(*number));
                    in_flight.pop_front();
                    continue;
                }
            } else if !failed.is_empty() {
                self.retry(std::mem::take(&mut failed)).await;
                continue;
            } else if !may_send {
                return self.written;
            }
            clock.sleep_until(due).await;
            in_flight.push_back((next, clock.now(), self.send(next).await));
            next += 1;
        }
    }

    fn record(&mut self, number: i32, sent_at: Instant, (offset, ended_at): (Option<i64>, Instant)) -> bool {
        if let Some(offset) = offset {
            self.written.offsets.insert(number, offset);
            self.written.latencies.push(ended_at - sent_at);
        } else {
            self.written.errors.push(ended_at.since_start());
            self.entries.clear();
        }
        offset.is_some()
    }

    async fn retry(&mut self, failed: Vec<i32>) {
        for number in failed {
            loop {
                assert!(self.written.errors.len() < 1000, "the record {number} fails for ever");
                let (sent_at, ended) = (self.host.clock().now(), self.send(number).await.await.unwrap());
                if self.record(number, sent_at, ended) {
                    break;
                }
                self.client.pause(Duration::from_millis(100)).await;
            }
        }
    }

    async fn entry(&mut self, partition: i32) -> (Node, Uuid) {
        while !self.entries.contains_key(&partition) {
            match self.client.leader(self.written.load.topic, partition).await {
                Some(entry) => drop(self.entries.insert(partition, entry)),
                None => self.client.pause(Duration::from_millis(100)).await,
            }
        }
        self.entries[&partition].clone()
    }

    async fn send(&mut self, number: i32) -> Sent {
        let Written { id, load, .. } = self.written;
        let (partition, clock) = (number % load.partitions, self.host.clock().clone());
        let (node, topic_id) = self.entry(partition).await;
        // The key repeats the value.
        let value = format!("{id}-{number:08}{}", ".".repeat(load.batch_bytes / 2));
        let due_ms = self.began_ms + (load.interval * number as u32).as_millis() as i64;
        let mut batch = BatchBuilder::new(sequenced(id, number / load.partitions));
        let bytes = Some(value.as_bytes());
        batch.append(if load.buffers { due_ms } else { clock.wall_ms() }, bytes, bytes, &[]);
        let batch = Records::from(batch.finish().to_bytes());
        let request = ProduceRequest {
            timeout_ms: load.timeout_ms,
            ..produce_request((load.topic, topic_id), partition, batch)
        };
        let limit = Duration::from_millis(load.timeout_ms as u64);
        let pending = async { node.session().await.ok()?.begin(limit, &request).await.ok() }.await;
        self.host.spawn("response", async move {
            let result = async { produced(&pending?.await.ok()?) }.await;
            (result.filter(|(error, _)| *error == ErrorCode::None).map(|(_, offset)| offset), clock.now())
        })
    }
}
