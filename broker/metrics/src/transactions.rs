//! The counters of transaction verification, of markers and of the transaction coordinator.

use std::sync::Arc;
use std::time::Duration;

use prometheus::{IntCounter, IntGauge, Registry};

use super::histogram::{Histogram, Window};
use super::recent_durations::RecentDurations;
use super::{MetricsText, names};

#[derive(Debug)]
pub struct TransactionMetrics {
    /// Transactions with a marker that waits for its partition to have a leader.
    pub markers_without_leader: IntGauge,
    window: Arc<Window>,
    verifications: IntCounter,
    verification_failures: IntCounter,
    verification_times: Histogram,
    loads: RecentDurations,
}

impl TransactionMetrics {
    pub(super) fn new(registry: &Registry, window: Arc<Window>) -> TransactionMetrics {
        TransactionMetrics {
            markers_without_leader: names::MARKERS_WITHOUT_LEADER.gauge(registry, &[]),
            window,
            verifications: names::VERIFICATION_TIME.count.counter(registry, &[]),
            verification_failures: names::VERIFICATION_FAILURES.counter(registry, &[]),
            verification_times: Histogram::default(),
            loads: RecentDurations::default(),
        }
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

    pub(super) fn write(&self, text: &mut MetricsText) {
        self.verification_times.write_ms(text, &names::VERIFICATION_TIME);
        self.loads.write(text, &names::TRANSACTION_LOAD_MAX, &names::TRANSACTION_LOAD_AVERAGE);
    }
}
