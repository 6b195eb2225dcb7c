//! The counters of tiered storage, in total and per topic. As in Kafka, a per-topic series appears once it is non-zero.

use std::sync::atomic::{AtomicU64, Ordering};

use tiered::Counters;

use crate::Metrics;
use crate::exposition::{Pages, ReaderGone};
use crate::names::{self, Name};

type Selector = fn(&Counters) -> &AtomicU64;

const COUNTERS: [(&Name, Selector); 10] = [
    (&names::REMOTE_COPY_BYTES, |counters| &counters.copy_bytes),
    (&names::REMOTE_COPY_REQUESTS, |counters| &counters.copy_requests),
    (&names::REMOTE_COPY_ERRORS, |counters| &counters.copy_errors),
    (&names::REMOTE_FETCH_BYTES, |counters| &counters.fetch_bytes),
    (&names::REMOTE_FETCH_REQUESTS, |counters| &counters.fetch_requests),
    (&names::REMOTE_FETCH_ERRORS, |counters| &counters.fetch_errors),
    (&names::REMOTE_DELETE_REQUESTS, |counters| &counters.delete_requests),
    (&names::REMOTE_DELETE_ERRORS, |counters| &counters.delete_errors),
    (&names::REMOTE_REBUILD_REQUESTS, |counters| &counters.rebuild_requests),
    (&names::REMOTE_REBUILD_ERRORS, |counters| &counters.rebuild_errors),
];

/// Keeps the counts of a removed topic in the totals.
pub(super) fn retire(topic: &Counters, retired: &Counters) {
    for (_, of) in COUNTERS {
        of(retired).fetch_add(of(topic).load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

pub async fn write(metrics: &Metrics, pages: &mut Pages) -> Result<(), ReaderGone> {
    let topics = metrics.topics();
    for (name, of) in COUNTERS {
        let count = |counters: &Counters| of(counters).load(Ordering::Relaxed);
        let live: u64 = topics.iter().map(|topic| count(&topic.remote)).sum();
        pages.total(name, (live + count(&metrics.shared.retired_remote)) as f64);
        for topic in topics.iter().filter(|topic| count(&topic.remote) > 0) {
            pages.sample(&[("topic", &topic.topic)], count(&topic.remote) as f64);
            pages.turn().await?;
        }
    }
    Ok(())
}
