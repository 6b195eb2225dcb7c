//! The counters of transaction verification, of markers and of the transaction coordinator.

use std::sync::Arc;
use std::time::Duration;

use super::exposition::Pages;
use super::histogram::{Histogram, Window};
use super::recent_durations::RecentDurations;
use super::{Counter, Gauge, names};

#[derive(Debug, Default)]
pub struct TransactionMetrics {
    /// Transactions with a marker that waits for its partition to have a leader.
    pub markers_without_leader: Arc<Gauge>,
    window: Arc<Window>,
    verifications: Counter,
    verification_failures: Counter,
    verification_times: Histogram,
    loads: RecentDurations,
}

impl TransactionMetrics {
    pub(super) fn new(window: Arc<Window>) -> TransactionMetrics {
        TransactionMetrics { window, ..TransactionMetrics::default() }
    }

    /// Records one request to verify or add partitions.
    pub fn verified(&self, took: Duration, failed_partitions: usize) {
        self.verifications.inc();
        self.verification_failures.inc_by(failed_partitions as u64);
        // The histogram does not record zeros.
        self.verification_times.record(self.window.open(), (took.as_micros() as u64).max(1));
    }

    /// Records the load of a partition of `__transaction_state`.
    pub fn loaded(&self, took: Duration) {
        self.loads.record(self.window.open(), took);
    }

    pub(super) fn clear(&self, window: usize) {
        self.verification_times.clear(window);
        self.loads.clear(window);
    }

    pub(super) fn write(&self, pages: &mut Pages) {
        self.verification_times.write_ms(pages, &names::VERIFICATION_TIME, self.verifications.get());
        pages.single(&names::VERIFICATION_FAILURES, self.verification_failures.get() as f64);
        pages.single(&names::MARKERS_WITHOUT_LEADER, self.markers_without_leader.get() as f64);
        self.loads.write(pages, &names::TRANSACTION_LOAD_MAX, &names::TRANSACTION_LOAD_AVERAGE);
    }
}
