//! The batches that a replica keeps in memory until the leader refers to them, and the limits of that memory.
//!
//! Queued and held batches each have half of the budget. Producers wait for the first half. Nothing waits for the second,
//! so full queues on two brokers cannot block each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::{Clock, Instant, Mutex};
use metrics::parcels::ParcelMetrics;
use prometheus::IntGauge;
use protocol::batch::Batch;
use protocol::messages::fetch_response::BatchReference;
use replica::replication::replica_fetchers::HeldBatches;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The structures that describe a batch. Without them, the budget would not limit tiny batches.
pub(super) const BATCH_OVERHEAD_BYTES: usize = 1024;
/// No reference arrives for a batch that the leader rejects.
const HOLD_MAX: Duration = Duration::from_secs(5);

pub(super) struct MemoryBudget {
    permits: Arc<Semaphore>,
    bytes_max: u32,
    used: IntGauge,
}

/// A part of a budget. It is released on drop.
pub(super) struct Reservation {
    permit: OwnedSemaphorePermit,
    used: IntGauge,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.used.sub(self.permit.num_permits() as i64);
    }
}

impl MemoryBudget {
    pub(super) fn half_of(memory_bytes: usize, metrics: &ParcelMetrics) -> MemoryBudget {
        let bytes_max = u32::try_from(memory_bytes / 2).unwrap_or(u32::MAX);
        MemoryBudget {
            permits: Arc::new(Semaphore::new(bytes_max as usize)),
            bytes_max,
            used: metrics.memory_bytes.clone(),
        }
    }

    /// A batch that is larger than the budget takes all of it.
    pub(super) async fn reserve(&self, bytes: usize) -> Reservation {
        let permit = Arc::clone(&self.permits).acquire_many_owned(bytes.min(self.bytes_max as usize) as u32);
        self.counted(permit.await.expect("the semaphore is never closed"))
    }

    pub(super) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(u32::try_from(bytes).ok()?);
        Some(self.counted(permit.ok()?))
    }

    fn counted(&self, permit: OwnedSemaphorePermit) -> Reservation {
        self.used.add(permit.num_permits() as i64);
        Reservation { permit, used: self.used.clone() }
    }
}

struct HeldBatch {
    batch: Batch,
    until: Instant,
    /// The batches of a download share one buffer.
    _memory: Arc<Reservation>,
}

pub struct Holding {
    clock: Clock,
    pub(super) budget: MemoryBudget,
    pub(super) metrics: Arc<ParcelMetrics>,
    /// By parcel and index.
    batches: Mutex<BTreeMap<(i64, i32), HeldBatch>>,
}

impl Holding {
    pub fn new(clock: &Clock, memory_bytes: usize, metrics: &Arc<ParcelMetrics>) -> Arc<Holding> {
        let budget = MemoryBudget::half_of(memory_bytes, metrics);
        Arc::new(Holding {
            clock: clock.clone(),
            budget,
            metrics: Arc::clone(metrics),
            batches: Mutex::default(),
        })
    }

    pub(super) fn hold(
        &self,
        parcel: i64,
        batches: impl IntoIterator<Item = (i32, Batch)>,
        memory: Reservation,
    ) {
        let until = self.clock.now() + HOLD_MAX;
        let memory = Arc::new(memory);
        let mut held = self.batches.lock();
        for (index, batch) in batches {
            held.insert((parcel, index), HeldBatch { batch, until, _memory: Arc::clone(&memory) });
        }
    }

    /// Returns false if the budget is exhausted.
    pub(super) fn hold_one(&self, parcel: i64, index: i32, batch: &Batch) -> bool {
        let Some(memory) = self.budget.try_reserve(batch.size_bytes() + BATCH_OVERHEAD_BYTES) else {
            return false;
        };
        self.hold(parcel, [(index, batch.clone())], memory);
        true
    }

    /// Returns whether a batch remains.
    pub(super) fn expire(&self, now: Instant) -> bool {
        let mut batches = self.batches.lock();
        batches.retain(|_, held| now < held.until);
        !batches.is_empty()
    }

    pub(super) fn remove(&self, parcel: i64, index: i32) -> Option<Batch> {
        self.batches.lock().remove(&(parcel, index)).map(|held| held.batch)
    }
}

impl HeldBatches for Holding {
    fn take(&self, reference: &BatchReference) -> Option<Batch> {
        self.remove(reference.parcel, reference.index)
    }

    fn count_miss(&self) {
        self.metrics.missed_references.inc();
    }
}
