//! An object store in memory, with faults that a seed determines. All nodes of a test share one.
//!
//!     caller --- delay ---> the request takes effect --- delay ---> response
//!
//! The store has no task and no clock. A write waits in a queue, and the first caller whose clock has passed its time
//! applies it. It therefore takes effect even if its own caller gave up, is paused or crashed.

mod objects;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Entropy, Host, Mutex};
use tokio::sync::broadcast;

use crate::bucket::{Bucket, Operation};
use objects::Objects;
use view::View;

const STEPS_MAX: usize = 256;

/// What can happen to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// It takes up to `Faults::stall_max` longer.
    Stalled,
    /// It fails and has no effect.
    Rejected,
    /// A write takes effect and reports a failure.
    FailedAfterSuccess,
    /// It takes effect and gets no response.
    LostResponse,
    /// A write fails, and takes effect up to `Faults::late_max` later.
    Late,
    /// A write succeeds, and a duplicate arrives up to `Faults::late_max` later.
    Repeated,
    /// A conditional write takes effect and reports `Changed`, as after a retry by the client library.
    FalseConflict,
    /// A read returns only the start of its bytes. A deletion removes only some objects and fails.
    Partial,
}

impl Fault {
    pub const ALL: [Fault; 8] = [
        Fault::Stalled,
        Fault::Rejected,
        Fault::FailedAfterSuccess,
        Fault::LostResponse,
        Fault::Late,
        Fault::Repeated,
        Fault::FalseConflict,
        Fault::Partial,
    ];

    pub fn description(self) -> &'static str {
        match self {
            Fault::Stalled => "the store was slow",
            Fault::Rejected => "the store rejected a request",
            Fault::FailedAfterSuccess => "a write to the store failed after it took effect",
            Fault::LostResponse => "a response of the store was lost",
            Fault::Late => "a failed write to the store took effect later",
            Fault::Repeated => "the store received a write twice",
            Fault::FalseConflict => "a successful conditional write reported a conflict",
            Fault::Partial => "the store served a request partially",
        }
    }
}

/// The behaviour of the store. The default has short delays and no faults.
#[derive(Clone, Debug)]
pub struct Faults {
    /// A request and its response each take between these two durations.
    pub delay_min: Duration,
    pub delay_max: Duration,
    /// Writes and reads of objects also take a log-normal time, as in S3.
    pub has_s3_delays: bool,
    pub stall_max: Duration,
    pub late_max: Duration,
    /// A request without a response fails after this time, as if its connection was reset. None: it never ends.
    pub reset_after: Option<Duration>,
    /// The rate of each fault among the requests that it can strike. A request has at most one fault.
    pub per_million: BTreeMap<Fault, u64>,
    /// Faults strike only keys that end with this text.
    pub key_suffix: &'static str,
}

impl Default for Faults {
    fn default() -> Faults {
        Faults {
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_millis(2),
            has_s3_delays: false,
            stall_max: Duration::from_secs(2),
            late_max: Duration::from_secs(10),
            reset_after: None,
            per_million: BTreeMap::new(),
            key_suffix: "",
        }
    }
}

impl Faults {
    /// Every fault at the same rate.
    pub fn all(per_million: u64) -> Faults {
        Faults { per_million: Fault::ALL.map(|fault| (fault, per_million)).into(), ..Faults::default() }
    }

    /// One fault in every request that it can strike.
    pub fn always(fault: Fault) -> Faults {
        Faults { per_million: [(fault, 1_000_000)].into(), ..Faults::default() }
    }
}

/// How an unavailable store treats new requests. They have no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    Rejecting,
    Silent,
}

/// A request that a node is sending. Tests aim crashes at these.
#[derive(Clone, Debug)]
pub struct Step {
    pub node: i32,
    pub operation: Operation,
    pub key: String,
}

/// See the module. Clones refer to the same store.
#[derive(Clone)]
pub struct SimStore(Arc<Mutex<State>>);

struct State {
    /// The store has its own sequence, so that it works on the real host too.
    entropy: Entropy,
    refused: Option<(Operation, &'static str)>,
    objects: Objects,
    faults: Faults,
    outage: Option<Outage>,
    outages_of_nodes: BTreeMap<i32, Outage>,
    /// False except in the test of this property of real stores.
    detects_stalls: bool,
    counts: BTreeMap<Fault, usize>,
    steps: broadcast::Sender<Step>,
}

impl SimStore {
    pub fn new(seed: u64) -> SimStore {
        SimStore(Arc::new(Mutex::new(State {
            entropy: Entropy::seeded(seed),
            refused: None,
            objects: Objects::default(),
            faults: Faults::default(),
            outage: None,
            outages_of_nodes: BTreeMap::new(),
            detects_stalls: false,
            counts: Fault::ALL.map(|fault| (fault, 0)).into(),
            steps: broadcast::Sender::new(STEPS_MAX),
        })))
    }

    /// The store as a host sees it. Its node id is 0.
    pub fn bucket(&self, host: &Host) -> Bucket {
        self.bucket_of(0, host)
    }

    /// The store as one node sees it. Outages and steps name the node.
    pub fn bucket_of(&self, node: i32, host: &Host) -> Bucket {
        let clock = host.clock().clone();
        Bucket::new(Arc::new(View { store: self.clone(), node, clock: clock.clone() }), clock)
    }

    pub fn set_faults(&self, faults: Faults) {
        self.0.lock_anyway().faults = faults;
    }

    /// Begins or ends an outage for all nodes.
    pub fn set_outage(&self, outage: Option<Outage>) {
        self.0.lock_anyway().outage = outage;
    }

    /// Makes the store unavailable to one node until `end_outages`.
    pub fn cut_off(&self, node: i32, outage: Outage) {
        self.0.lock_anyway().outages_of_nodes.insert(node, outage);
    }

    /// Rejects one operation for the keys that end with a text, as if its permission was missing.
    pub fn refuse(&self, requests: Option<(Operation, &'static str)>) {
        self.0.lock_anyway().refused = requests;
    }

    pub fn end_outages(&self) {
        let mut state = self.0.lock_anyway();
        state.outage = None;
        state.outages_of_nodes.clear();
    }

    /// How often each fault has struck.
    pub fn fault_counts(&self) -> BTreeMap<Fault, usize> {
        self.0.lock_anyway().counts.clone()
    }

    /// The requests from now on, each when it is sent.
    pub fn steps(&self) -> broadcast::Receiver<Step> {
        self.0.lock_anyway().steps.subscribe()
    }

    /// Applies all writes that are on their way, including late ones.
    pub fn apply_pending_writes(&self) {
        self.0.lock_anyway().objects.apply_all();
    }

    /// The keys of all objects, in order.
    pub fn keys(&self) -> Vec<String> {
        self.0.lock_anyway().objects.below("").map(|(key, _)| key.clone()).collect()
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.lock_anyway().objects.below("").map(|(key, bytes)| (key.clone(), bytes.clone())).collect()
    }

    pub fn object(&self, key: &str) -> Option<Bytes> {
        self.0.lock_anyway().objects.stored.get(key).cloned()
    }

    /// Creates or replaces an object by hand.
    pub fn insert(&self, key: &str, bytes: impl Into<Bytes>) {
        self.0.lock_anyway().objects.stored.insert(key.to_owned(), bytes.into());
    }

    /// Deletes an object by hand, and returns it.
    pub fn remove(&self, key: &str) -> Option<Bytes> {
        self.0.lock_anyway().objects.stored.remove(key)
    }
}

impl State {
    fn up_to(&mut self, limit: Duration) -> Duration {
        Duration::from_micros(self.entropy.below(limit.as_micros() as u64 + 1))
    }

    fn delay(&mut self) -> Duration {
        self.faults.delay_min + self.up_to(self.faults.delay_max.saturating_sub(self.faults.delay_min))
    }

    /// A log-normal delay with `Faults::has_s3_delays`.
    fn s3_delay(&mut self, median_ms: f64, sigma: f64) -> Duration {
        if !self.faults.has_s3_delays {
            return Duration::ZERO;
        }
        // The sum of twelve uniform numbers is almost normal.
        let normal = (0..12).map(|_| self.entropy.below(1001)).sum::<u64>() as f64 / 1000.0 - 6.0;
        Duration::from_millis((median_ms * (sigma * normal).exp()) as u64)
    }

    /// Selects and counts the fault of a request. `special` are the possible faults that not every request can have.
    fn draw_fault(&mut self, key: &str, special: &[Fault]) -> Option<Fault> {
        let mut dice = self.entropy.below(1_000_000);
        let possible = [Fault::Stalled, Fault::Rejected, Fault::LostResponse].iter().chain(special);
        for fault in possible.filter(|_| key.ends_with(self.faults.key_suffix)) {
            let rate = self.faults.per_million.get(fault).copied().unwrap_or(0);
            if dice < rate {
                *self.counts.entry(*fault).or_default() += 1;
                return Some(*fault);
            }
            dice -= rate;
        }
        None
    }
}

#[cfg(test)]
mod tests;
