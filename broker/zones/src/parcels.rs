//! Replication through the bucket. The *entry*, an in-sync replica, collects the batches of its producers in a *parcel*.
//!
//! ```text
//!   producer -> entry: queue -> upload -> the other replicas download -> the leader appends -> followers get references
//! ```
//! A batch that the leader does not hold travels in the append call. A follower that does not hold it fetches its bytes.
//!
//! **Invariant:** no log depends on the store. The batches of one connection reach a partition in their order.

mod calls;
mod format;
mod holding;
mod policy;
mod queues;
mod routing;
mod run_order;
mod savings;
mod sweep;
mod transfer;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bucket::Bucket;
use bytes::Bytes;
use host::{Instant, Mutex};
use metrics::parcels::ParcelMetrics;
use protocol::batch::Batch;
use protocol::ids::PartitionId;
use protocol::messages::envelope_request::CarriedBatch;
use protocol::messages::envelope_response::AppendResult;
use protocol::{ErrorCode, Uuid};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use settings::parcels::ParcelSettings;
use tokio::sync::{Notify, oneshot};
use wire::Context;
use wire::client::ClientSecurity;

pub use self::calls::Appender;
pub use self::holding::Holding;
use self::holding::{BATCH_OVERHEAD_BYTES, MemoryBudget, Reservation};
use self::policy::{Policy, RateMeter};
pub use self::queues::Transaction;
use self::queues::{ConnectionKey, QueueKey, Queued, Queues, connection_key};
pub use self::queues::{after_failure, fails_later_batches, failure};
pub use self::routing::Transport;
use self::run_order::RunOrder;
use self::savings::Savings;
use self::transfer::Health;

/// A waiting request holds its share of the memory for frames, which other requests need.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(5);
const NO_MEMORY: &str = "the broker's queue is full: retry, or raise weir.replication.bucket.memory.bytes";
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Several parcels must fit into the queue, so that their uploads overlap.
const PARCELS_IN_BUDGET_MIN: usize = 8;
const STOP_WAIT_MAX: Duration = Duration::from_secs(2);

pub struct Parcels {
    logs: LocalLogs,
    bucket: Option<Bucket>,
    /// The directory of this cluster's parcels in the bucket.
    dir: String,
    holding: Arc<Holding>,
    queue_budget: MemoryBudget,
    metrics: Arc<ParcelMetrics>,
    /// Separate connections, because a response waits for the earlier ones.
    to_receivers: Peers,
    to_leaders: Peers,
    pub run_order: RunOrder,
    state: Mutex<EntryState>,
    savings: Mutex<BTreeMap<Uuid, Savings>>,
    changed: Notify,
    was_used: AtomicBool,
}

struct EntryState {
    settings: ParcelSettings,
    settings_offset: i64,
    queues: Queues,
    open: Option<Parcel>,
    closed: Vec<Parcel>,
    /// By connection, and by whether the mode is `bucket`.
    policies: BTreeMap<(ConnectionKey, bool), Policy>,
    /// The bytes that the bucket could keep from crossing zones.
    demand: RateMeter,
    uploads: Health,
    downloads: Health,
    /// The keys of objects that no replica needs any more.
    obsolete: VecDeque<String>,
    is_stopping: bool,
}

struct Parcel {
    closes_at: Instant,
    /// The batches, by the brokers that need them.
    sections: BTreeMap<Vec<i32>, Vec<Arc<BatchContents>>>,
    bytes: usize,
    memory_bytes: usize,
    saved_bytes: usize,
    /// It has a batch of a topic in the mode `bucket`.
    is_forced: bool,
}

/// What a queue and a parcel share of a batch.
struct BatchContents {
    queue: QueueKey,
    bytes: Bytes,
    batch: Batch,
    /// Set when the batch may be appended. Its value is None if no other broker holds the batch.
    delivered: OnceLock<Option<Carried>>,
    _memory: Reservation,
}

/// The place of a batch in a parcel, and the brokers that hold that parcel.
struct Carried {
    parcel: i64,
    index: i32,
    holders: Arc<[i32]>,
}

/// A validated batch of a producer.
pub struct Submission {
    pub partition: PartitionId,
    pub batch: Batch,
    pub transport: Transport,
    /// The conditions that the leader checks.
    pub conditions: CarriedBatch,
    pub transaction: Option<Transaction>,
    pub disconnects_on_error: bool,
}

impl Parcels {
    pub fn new(logs: &LocalLogs, holding: Arc<Holding>, security: &Option<ClientSecurity>) -> Arc<Parcels> {
        let config = &logs.config;
        let metrics = Arc::clone(&holding.metrics);
        let settings = ParcelSettings::of(&logs.metadata.current(), &config.server, config.node_id);
        Arc::new(Parcels {
            logs: logs.clone(),
            bucket: config.parcel_bucket.clone().or_else(|| config.bucket.clone()),
            dir: format!("{}/parcels", tiered::Layout::new(logs.log_dirs.cluster_id.as_str()).root()),
            holding,
            queue_budget: MemoryBudget::half_of(settings.memory_bytes, &metrics),
            metrics,
            to_receivers: Peers::for_relays(logs, security.clone()),
            to_leaders: Peers::for_relays(logs, security.clone()),
            run_order: RunOrder::default(),
            state: Mutex::new(EntryState {
                settings,
                settings_offset: -1,
                queues: Queues::new(config.broken),
                open: None,
                closed: Vec::new(),
                policies: BTreeMap::new(),
                demand: RateMeter::default(),
                uploads: Health::default(),
                downloads: Health::default(),
                obsolete: VecDeque::new(),
                is_stopping: false,
            }),
            savings: Mutex::default(),
            changed: Notify::new(),
            was_used: AtomicBool::new(false),
        })
    }

    /// Whether a connection has batches that are not appended yet. Takes no lock.
    #[inline]
    pub fn are_queued(cx: &Context) -> bool {
        cx.peer().queued_batches.load(Ordering::Acquire) > 0
    }

    /// Whether this broker has ever queued a batch. Takes no lock.
    #[inline]
    pub fn was_used(&self) -> bool {
        self.was_used.load(Ordering::Relaxed)
    }

    /// Queues a batch behind the earlier ones of its connection. It is appended even if the producer disconnects.
    ///
    /// Cancellation is safe: nothing changes before the wait for memory ends.
    pub async fn submit(&self, cx: &Context, submission: Submission) -> oneshot::Receiver<AppendResult> {
        let Submission { partition, batch, transport, conditions, transaction, disconnects_on_error } =
            submission;
        let clock = self.logs.host.clock();
        let queue = (connection_key(cx), partition);
        self.was_used.store(true, Ordering::Relaxed);
        let (producer, result) = queues::Producer::new(cx, disconnects_on_error);
        let reserve = self.queue_budget.reserve(batch.size_bytes() + BATCH_OVERHEAD_BYTES);
        let Ok(memory) = clock.timeout(MEMORY_WAIT_MAX, reserve).await else {
            self.state.lock().queues.note_failure(queue, &batch.header, clock.now());
            producer.respond(failure(ErrorCode::NotEnoughReplicas, NO_MEMORY));
            return result;
        };
        // A slice would keep the whole frame in memory.
        let bytes = batch.to_bytes();
        let batch = Batch::read(&bytes).expect("the batch is validated");
        let contents =
            Arc::new(BatchContents { queue, bytes, batch, delivered: OnceLock::new(), _memory: memory });
        let queued =
            Queued { contents: Arc::clone(&contents), conditions, transaction, producer, is_resent: false };
        let mut state = self.state.lock();
        if state.queues.push(queued) && state.pack(contents, transport, clock.now()) {
            self.changed.notify_one();
        }
        result
    }

    /// Closes parcels, and starts their uploads and the append calls. It has no timer while the feature is unused.
    pub async fn run(self: Arc<Self>, appender: Appender) {
        let host = &self.logs.host;
        let clock = self.logs.host.clock();
        let mut expiry_at: Option<Instant> = None;
        let mut closes_at: Option<Instant> = None;
        loop {
            match expiry_at.into_iter().chain(closes_at).min() {
                Some(deadline) => _ = clock.timeout_at(deadline, self.changed.notified()).await,
                None => self.changed.notified().await,
            }
            let now = clock.now();
            let (closed, ready) = {
                let state = &mut *self.state.lock();
                state.closed.extend(state.open.take_if(|open| open.closes_at <= now || state.is_stopping));
                closes_at = state.open.as_ref().map(|open| open.closes_at);
                (std::mem::take(&mut state.closed), state.queues.take_ready(host.entropy()))
            };
            for parcel in closed {
                drop(host.spawn("parcel upload", Arc::clone(&self).deliver(parcel)));
            }
            for call in calls::combine(&self.logs.metadata.current(), ready) {
                drop(host.spawn("parcel append", Arc::clone(&self).append(call, Arc::clone(&appender))));
            }
            if expiry_at.is_none_or(|at| at <= now) {
                expiry_at = self.expire(now).then_some(now + EXPIRY_INTERVAL);
            }
        }
    }

    /// Removes outdated state. Returns whether any state remains.
    fn expire(&self, now: Instant) -> bool {
        let holds_batches = self.holding.expire(now);
        let mut state = self.state.lock();
        let has_queues = state.queues.expire(now);
        state.policies.retain(|_, policy| !policy.is_idle(now));
        state.uploads.expire(now);
        state.downloads.expire(now);
        let is_bypassed = state.uploads.is_bypassed() || state.downloads.is_bypassed();
        self.metrics.store_bypassed.set(i64::from(is_bypassed));
        holds_batches || has_queues || is_bypassed || !state.policies.is_empty()
    }

    /// Sends all further batches directly, and waits for a limited time until the queued ones are appended.
    pub async fn drain(&self) {
        self.state.lock().is_stopping = true;
        self.changed.notify_one();
        _ = self.logs.host.clock().timeout(STOP_WAIT_MAX, self.queue_budget.reserve(usize::MAX)).await;
    }

    /// Call this after the listeners have closed.
    pub async fn stop(&self) {
        self.drain().await;
        _ = self.logs.host.clock().timeout(STOP_WAIT_MAX, self.delete_obsolete()).await;
    }
}

impl EntryState {
    /// Adds a queued batch to the open parcel, unless it is direct. Returns whether `Parcels::run` has new work.
    fn pack(&mut self, contents: Arc<BatchContents>, transport: Transport, now: Instant) -> bool {
        let Transport::Bucket { receivers, saved_bytes, is_forced } = transport else {
            self.queues.release(&contents, None);
            return true;
        };
        let settings = self.settings;
        let is_first = self.open.is_none();
        let open = self.open.get_or_insert_with(|| Parcel {
            closes_at: now + settings.window,
            sections: BTreeMap::new(),
            bytes: 0,
            memory_bytes: 0,
            saved_bytes: 0,
            is_forced: false,
        });
        open.bytes += contents.bytes.len();
        open.memory_bytes += contents.bytes.len() + BATCH_OVERHEAD_BYTES;
        open.saved_bytes += saved_bytes;
        open.is_forced |= is_forced;
        open.sections.entry(receivers).or_default().push(contents);
        let is_full = open.bytes >= settings.parcel_bytes_max
            || open.memory_bytes >= settings.memory_bytes / PARCELS_IN_BUDGET_MIN;
        if is_full {
            self.closed.extend(self.open.take());
        }
        is_first || is_full
    }
}
