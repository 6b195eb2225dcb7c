//! The broker's counters and histograms, and their text format for `/metrics`.
//!
//! Hot paths hold references to their counters, so an update is one addition without a lookup. `monitoring/collect.rs`
//! reads partitions, groups and metadata during a scrape.
//!
//! Metrics with a fixed number of series use the `prometheus` crate (`text.rs`). The others, and those of requests, are
//! streamed (`exposition.rs`).
//!
//! **Invariant:** `names.rs` defines all names. Streamed series are not registered, so they disappear with the
//! object that they describe. The counts of a deleted topic remain in the totals over all topics.

mod counters;
pub mod exposition;
mod histogram;
pub mod names;
pub mod parcels;
mod recent_durations;
pub mod remote;
mod requests;
mod share_state;
mod shares;
pub mod telemetry;
mod text;
pub mod topics;
mod totals;
mod transactions;
pub mod zones;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::{Clock, Host, Instant, Mutex};
use prometheus::{IntCounter, IntGauge, Registry};
use protocol::batch::{AppendError, RecordFault};
use protocol::{Str, bounds};
use wire::{CompletedRequest, Observer, Peer};

use crate::telemetry::Telemetry;
pub use counters::{Counter, Held};
use histogram::{Histogram, Window};
pub use parcels::ParcelMetrics;
use requests::Requests;
pub use share_state::ShareStateMetrics;
pub use shares::ShareMetrics;
pub use text::MetricsText;
pub use transactions::TransactionMetrics;
use zones::{ZoneConnections, ZoneCounters};

/// The counters of one topic.
#[derive(Debug, Default)]
pub struct TopicCounters {
    pub messages_in: Counter,
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    pub bytes_rejected: Counter,
    pub produce_requests: Counter,
    pub failed_produce_requests: Counter,
    pub fetch_requests: Counter,
    pub failed_fetch_requests: Counter,
    pub share_fetches: Counter,
    pub failed_share_fetches: Counter,
    pub share_acknowledgements: Counter,
    pub failed_share_acknowledgements: Counter,
    pub invalid_magic: Counter,
    pub invalid_crc: Counter,
    pub invalid_sequence: Counter,
    pub no_key: Counter,
    pub invalid_schema: Counter,
    pub postponed_validations: Counter,
    /// Reported only as a total over all topics, like the next field.
    pub replication_bytes_in: Counter,
    pub replication_bytes_out: Counter,
}

impl TopicCounters {
    fn all(&self) -> [&Counter; 20] {
        [
            &self.messages_in,
            &self.bytes_in,
            &self.bytes_out,
            &self.bytes_rejected,
            &self.produce_requests,
            &self.failed_produce_requests,
            &self.fetch_requests,
            &self.failed_fetch_requests,
            &self.share_fetches,
            &self.failed_share_fetches,
            &self.share_acknowledgements,
            &self.failed_share_acknowledgements,
            &self.invalid_magic,
            &self.invalid_crc,
            &self.invalid_sequence,
            &self.no_key,
            &self.invalid_schema,
            &self.postponed_validations,
            &self.replication_bytes_in,
            &self.replication_bytes_out,
        ]
    }

    /// Counts a batch that failed the topic's validation.
    pub fn refused(&self, error: &AppendError) {
        use AppendError as E;
        match error {
            E::TooLarge { size, .. } => self.bytes_rejected.inc_by(*size as u64),
            E::OldFormat(_) => self.invalid_magic.inc(),
            E::Corrupt(_) | E::Malformed(_) => self.invalid_crc.inc(),
            E::BaseOffset(_) | E::Counts { .. } | E::Sequence(_) => self.invalid_sequence.inc(),
            E::Records(faults) => match faults.first().map(|record| &record.fault) {
                Some(RecordFault::NoKey) => self.no_key.inc(),
                Some(RecordFault::Schema(_)) => self.invalid_schema.inc(),
                Some(RecordFault::OffsetDelta { .. }) => self.invalid_sequence.inc(),
                _ => {}
            },
            E::BatchCount(_) | E::ZstdBefore7(_) | E::UnknownCompression(_) | E::Control => {}
        }
    }
}

/// The counters of one topic, shared by its partitions on this broker.
#[derive(Debug)]
pub struct TopicMetrics {
    pub topic: Str,
    counters: TopicCounters,
    pub remote: Arc<tiered::Counters>,
    pub zones: ZoneCounters,
    shared: Arc<AllTopics>,
}

impl Deref for TopicMetrics {
    type Target = TopicCounters;

    fn deref(&self) -> &TopicCounters {
        &self.counters
    }
}

impl TopicMetrics {
    /// Records the duration of a flush, including the wait for the disk.
    pub fn flushed(&self, since: Instant) {
        self.shared.flush_count.inc();
        let took = (self.shared.clock.now() - since).as_micros() as u64;
        // The histogram does not record zeros, so they would be missing from its count.
        self.shared.flushes.record(self.shared.window.open(), took.max(1));
    }

    /// Counts an ISR shrink or expansion on the leader, given the old and new ISR sizes.
    pub fn isr_changed(&self, before: usize, after: usize) {
        match after.cmp(&before) {
            std::cmp::Ordering::Less => self.shared.replication.isr_shrinks.inc(),
            std::cmp::Ordering::Greater => self.shared.replication.isr_expands.inc(),
            std::cmp::Ordering::Equal => {}
        }
    }

    /// The clock by which flushes are timed.
    pub fn now(&self) -> Instant {
        self.shared.clock.now()
    }
}

impl Drop for TopicMetrics {
    fn drop(&mut self) {
        for (retired, own) in self.shared.retired.all().into_iter().zip(self.counters.all()) {
            retired.inc_by(own.get());
        }
        remote::retire(&self.remote, &self.shared.retired_remote);
    }
}

/// Metrics state shared by all topics.
#[derive(Debug)]
struct AllTopics {
    clock: Clock,
    window: Arc<Window>,
    /// The counts of topics that were removed.
    retired: TopicCounters,
    retired_remote: tiered::Counters,
    flushes: Histogram,
    flush_count: IntCounter,
    replication: Arc<Replication>,
}

/// Delayed requests, by Kafka's name of the operation.
#[derive(Debug)]
pub struct DelayedRequests {
    pub fetch: IntGauge,
    pub share_fetch: IntGauge,
    pub produce: IntGauge,
    pub produce_expires: IntCounter,
}

/// ISR changes of the partitions that this broker leads.
#[derive(Debug)]
pub struct Replication {
    pub isr_shrinks: IntCounter,
    pub isr_expands: IntCounter,
    pub failed_isr_updates: IntCounter,
}

/// The busy time of the node's threads at the last window rotation.
#[derive(Clone, Copy, Debug)]
struct BusySample {
    at: Instant,
    time: Duration,
}

#[derive(Debug)]
pub struct Metrics {
    host: Host,
    /// Each node has its own, because several nodes may share a process.
    pub registry: Registry,
    shared: Arc<AllTopics>,
    topics: Mutex<BTreeMap<Str, Weak<TopicMetrics>>>,
    requests: Requests,
    pub waiting: DelayedRequests,
    pub replication: Arc<Replication>,
    pub transactions: Arc<TransactionMetrics>,
    pub share_state: Arc<ShareStateMetrics>,
    pub shares: Arc<ShareMetrics>,
    pub parcels: Arc<ParcelMetrics>,
    zone_connections: ZoneConnections,
    busy: Mutex<BusySample>,
}

impl Metrics {
    pub fn new(host: &Host) -> Metrics {
        let registry = Registry::new();
        let replication = Arc::new(Replication {
            isr_shrinks: names::ISR_SHRINKS.counter(&registry, &[]),
            isr_expands: names::ISR_EXPANDS.counter(&registry, &[]),
            failed_isr_updates: names::FAILED_ISR_UPDATES.counter(&registry, &[]),
        });
        let delayed =
            |operation: &str| names::PURGATORY_SIZE.gauge(&registry, &[("delayedOperation", operation)]);
        let waiting = DelayedRequests {
            fetch: delayed("Fetch"),
            share_fetch: delayed("ShareFetch"),
            produce: delayed("Produce"),
            produce_expires: names::PRODUCE_EXPIRES.counter(&registry, &[]),
        };
        let window = Arc::new(Window::default());
        let clock = host.clock().clone();
        let busy = BusySample { at: clock.now(), time: host.busy().map_or(Duration::ZERO, |busy| busy.time) };
        let shared = AllTopics {
            clock,
            window: Arc::clone(&window),
            retired: TopicCounters::default(),
            retired_remote: tiered::Counters::default(),
            flushes: Histogram::default(),
            flush_count: names::LOG_FLUSH.count.counter(&registry, &[]),
            replication: Arc::clone(&replication),
        };
        Metrics {
            host: host.clone(),
            shared: Arc::new(shared),
            topics: Mutex::default(),
            share_state: Arc::new(ShareStateMetrics::new(&registry, Arc::clone(&window))),
            shares: Arc::new(ShareMetrics::new(&registry, Arc::clone(&window))),
            transactions: Arc::new(TransactionMetrics::new(&registry, Arc::clone(&window))),
            parcels: Arc::new(ParcelMetrics::new(&registry)),
            zone_connections: ZoneConnections::new(&registry),
            requests: Requests::new(window),
            waiting,
            replication,
            busy: Mutex::new(busy),
            registry,
        }
    }

    /// The counters of a topic: the same for all of its partitions.
    pub fn topic(&self, topic: &str) -> Arc<TopicMetrics> {
        let mut topics = self.topics.lock();
        if let Some(known) = topics.get(topic).and_then(Weak::upgrade) {
            return known;
        }
        topics.retain(|_, known| known.strong_count() > 0);
        let metrics = Arc::new(TopicMetrics {
            topic: Str::from(topic),
            counters: TopicCounters::default(),
            remote: Arc::default(),
            zones: ZoneCounters::default(),
            shared: Arc::clone(&self.shared),
        });
        topics.insert(metrics.topic.clone(), Arc::downgrade(&metrics));
        metrics
    }

    /// The topics of this broker, in the order of their names.
    pub fn topics(&self) -> Vec<Arc<TopicMetrics>> {
        let topics = self.topics.lock();
        topics.values().filter_map(Weak::upgrade).collect()
    }

    /// The median and the 99th percentile of the time of recent produce requests. None if there were none.
    pub fn produce_latency_ms(&self) -> Option<(f64, f64)> {
        self.requests.latency_ms(protocol::ApiKey::Produce)
    }

    /// Rotates the histogram window periodically.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.shared.clock.sleep(bounds::METRICS_WINDOW).await;
            self.shared.window.turn(|window| {
                self.requests.clear(window);
                self.transactions.clear(window);
                self.shares.clear(window);
                self.share_state.clear(window);
                self.shared.flushes.clear(window);
            });
            if let Some(busy) = self.host.busy() {
                let now = BusySample { at: self.shared.clock.now(), time: busy.time };
                *self.busy.lock() = now;
            }
        }
    }

    /// The fraction of time that the node's threads were idle since the last window rotation.
    pub fn idle_ratio(&self) -> Option<f64> {
        let now = self.host.busy()?;
        let then = *self.busy.lock();
        let passed = (self.shared.clock.now() - then.at).max(Duration::from_millis(1));
        let of_threads = passed.as_secs_f64() * now.threads.max(1) as f64;
        Some((1.0 - now.time.saturating_sub(then.time).as_secs_f64() / of_threads).clamp(0.0, 1.0))
    }
}

/// Receives the events of the broker's connections.
pub struct Watcher {
    pub metrics: Arc<Metrics>,
    pub telemetry: Arc<Telemetry>,
}

impl Observer for Watcher {
    fn closed(&self, peer: &Peer) {
        self.telemetry.disconnected(peer);
    }

    fn responded(&self, request: &CompletedRequest<'_>) {
        self.metrics.requests.record(request);
        self.metrics.zone_connections.record(request);
    }
}
