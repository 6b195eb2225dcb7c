//! The counters of share groups at partition leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::share_partition::{AcknowledgeType, Acknowledgement};
use host::Mutex;
use prometheus::{IntCounter, Registry};
use protocol::Str;

use super::exposition::{Pages, ReaderGone};
use super::histogram::{Histogram, Window};
use super::names::{self, Name};

/// The counters by group restart when more groups than this have used them.
const GROUPS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, Default)]
struct DeadLetterCounts {
    records: u64,
    writes: u64,
    failed_writes: u64,
}

type Selector = fn(&DeadLetterCounts) -> u64;

const BY_GROUP: [(&Name, Selector); 3] = [
    (&names::DEAD_LETTER_RECORDS, |counts| counts.records),
    (&names::DEAD_LETTER_WRITES, |counts| counts.writes),
    (&names::DEAD_LETTER_FAILED_WRITES, |counts| counts.failed_writes),
];

#[derive(Debug)]
pub struct ShareMetrics {
    pub session_evictions: IntCounter,
    window: Arc<Window>,
    /// As in Kafka, gaps are not reported.
    acknowledged: [Option<IntCounter>; AcknowledgeType::ALL.len()],
    loads: IntCounter,
    load_times: Histogram,
    dead_letters: Mutex<BTreeMap<Str, DeadLetterCounts>>,
    lost: Mutex<BTreeMap<Str, u64>>,
}

impl ShareMetrics {
    pub(super) fn new(registry: &Registry, window: Arc<Window>) -> ShareMetrics {
        let of_type = |kind: &str| Some(names::SHARE_ACKNOWLEDGED.counter(registry, &[("ackType", kind)]));
        ShareMetrics {
            session_evictions: names::SHARE_SESSION_EVICTIONS.counter(registry, &[]),
            window,
            acknowledged: [None, of_type("Accept"), of_type("Release"), of_type("Reject"), of_type("Renew")],
            loads: names::SHARE_PARTITION_LOAD_TIME.count.counter(registry, &[]),
            load_times: Histogram::default(),
            dead_letters: Mutex::default(),
            lost: Mutex::default(),
        }
    }

    pub fn acknowledged(&self, acknowledgements: &[Acknowledgement]) {
        for Acknowledgement { offsets, kind, .. } in acknowledgements {
            if let Some(counter) = &self.acknowledged[*kind as usize] {
                counter.inc_by(offsets.end.abs_diff(offsets.start));
            }
        }
    }

    /// Records the load of a share-partition.
    pub fn loaded(&self, took: Duration) {
        self.loads.inc();
        // The histogram does not record zeros.
        self.load_times.record(self.window.open(), (took.as_micros() as u64).max(1));
    }

    /// Records a write to a dead-letter topic. `records` is None if it failed.
    pub fn wrote_dead_letters(&self, group_id: &Str, records: Option<u64>) {
        let mut by_group = self.dead_letters.lock();
        if by_group.len() > GROUPS_MAX {
            by_group.clear();
        }
        let counts = by_group.entry(group_id.clone()).or_default();
        counts.records += records.unwrap_or(0);
        counts.writes += 1;
        counts.failed_writes += u64::from(records.is_none());
    }

    /// Counts records that were deleted before the group had finished them.
    pub fn lost_records(&self, group_id: &Str, records: u64) {
        let mut by_group = self.lost.lock();
        if by_group.len() > GROUPS_MAX {
            by_group.clear();
        }
        let count = by_group.entry(group_id.detached()).or_default();
        *count = count.saturating_add(records);
    }

    pub(super) fn clear(&self, window: usize) {
        self.load_times.clear(window);
    }

    pub(super) async fn write(&self, pages: &mut Pages) -> Result<(), ReaderGone> {
        self.load_times.write_ms(&mut pages.fixed, &names::SHARE_PARTITION_LOAD_TIME);
        let lost = self.lost.lock().clone();
        pages.family(&names::SHARE_LOST_RECORDS);
        for (group_id, records) in &lost {
            pages.sample(&[("group", group_id)], *records as f64);
            pages.turn().await?;
        }
        let by_group = self.dead_letters.lock().clone();
        for (name, value) in BY_GROUP {
            pages.family(name);
            for (group_id, counts) in &by_group {
                pages.sample(&[("group", group_id)], value(counts) as f64);
                pages.turn().await?;
            }
        }
        Ok(())
    }
}
