//! The metrics of the share coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::Mutex;
use prometheus::{IntCounter, Registry};
use protocol::InternalTopic;

use super::exposition::Pages;
use super::histogram::Window;
use super::names;
use super::recent_durations::RecentDurations;

#[derive(Debug)]
pub struct ShareStateMetrics {
    window: Arc<Window>,
    writes: IntCounter,
    write_times: RecentDurations,
    loads: RecentDurations,
    log_starts: Mutex<BTreeMap<i32, i64>>,
}

impl ShareStateMetrics {
    pub(super) fn new(registry: &Registry, window: Arc<Window>) -> ShareStateMetrics {
        ShareStateMetrics {
            window,
            writes: names::SHARE_STATE_WRITES.counter(registry, &[]),
            write_times: RecentDurations::default(),
            loads: RecentDurations::default(),
            log_starts: Mutex::default(),
        }
    }

    /// Records one write of one share-partition, including its commit.
    pub fn written(&self, took: Duration) {
        self.writes.inc();
        self.write_times.record(self.window.open(), took);
    }

    /// Records the load of a partition of `__share_group_state`.
    pub fn loaded(&self, took: Duration) {
        self.loads.record(self.window.open(), took);
    }

    /// Replaces the log start offsets of the partitions that this broker prunes.
    pub fn pruned(&self, log_starts: BTreeMap<i32, i64>) {
        *self.log_starts.lock() = log_starts;
    }

    pub(super) fn clear(&self, window: usize) {
        self.write_times.clear(window);
        self.loads.clear(window);
    }

    pub(super) fn write(&self, pages: &mut Pages) {
        let fixed = &mut pages.fixed;
        self.write_times.write(fixed, &names::SHARE_STATE_WRITE_MAX, &names::SHARE_STATE_WRITE_AVERAGE);
        self.loads.write(fixed, &names::SHARE_STATE_LOAD_MAX, &names::SHARE_STATE_LOAD_AVERAGE);
        pages.family(&names::SHARE_STATE_PRUNED_OFFSET);
        let topic = InternalTopic::ShareGroupState.name();
        for (partition, offset) in self.log_starts.lock().iter() {
            pages.sample(&[("partition", &partition.to_string()), ("topic", topic)], *offset as f64);
        }
    }
}
