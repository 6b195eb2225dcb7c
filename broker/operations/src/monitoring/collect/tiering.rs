//! Metrics of tiered storage: what is in the store, what is behind or fails, and the requests to the store.

use std::collections::BTreeMap;

use bucket::Operation;
use metrics::exposition::{Pages, ReaderGone};
use metrics::names::{self, Name};
use metrics::{MetricsText, remote};
use protocol::Str;
use replica::partition::{RemoteStatus, Role};
use tiered::RemoteStore;

use super::BrokerSources;

type Value = fn(&RemoteStatus) -> u64;

/// Only leaders know the current manifest.
const OF_LEADERS: [(&Name, Value); 6] = [
    (&names::REMOTE_SIZE, |status| status.remote_bytes),
    (&names::REMOTE_SEGMENTS, |status| status.remote_segments as u64),
    (&names::REMOTE_COPY_LAG_BYTES, |status| status.uncopied_closed_bytes),
    (&names::REMOTE_COPY_LAG_SEGMENTS, |status| status.uncopied_segments as u64),
    (&names::REMOTE_DELETE_LAG_BYTES, |status| status.undeleted_bytes),
    (&names::REMOTE_DELETE_LAG_SEGMENTS, |status| status.undeleted_segments as u64),
];

pub(super) async fn write(sources: &BrokerSources, pages: &mut Pages) -> Result<(), ReaderGone> {
    let Some(store) = &sources.logs.replicas.remote else { return Ok(()) };
    write_store(store, &mut pages.fixed);
    pages.fixed.family(&names::REMOTE_BACKUP_AGE);
    for (part, at) in store.last_backups.all() {
        pages.fixed.sample(&[("part", part)], (sources.logs.host.clock().now() - at).as_secs_f64());
    }
    remote::write(&sources.metrics, pages).await?;
    let (mut led, mut failing) = (BTreeMap::<Str, Vec<RemoteStatus>>::new(), BTreeMap::<Str, u64>::new());
    let mut set_aside = BTreeMap::<Str, u64>::new();
    for (at, partition) in sources.logs.replicas.all().into_iter().enumerate() {
        if let Some(status) = partition.remote_status() {
            *failing.entry(partition.topic.clone()).or_default() += u64::from(status.error.is_some());
            if partition.role() == Role::Leader {
                *set_aside.entry(partition.topic.clone()).or_default() += status.set_aside_bytes;
                led.entry(partition.topic.clone()).or_default().push(status);
            }
        } else if let bytes @ 1.. = partition.backup_set_aside_bytes() {
            *set_aside.entry(partition.topic.clone()).or_default() += bytes;
        }
        if at % 256 == 255 {
            pages.pause().await;
        }
    }
    write_family(pages, &names::REMOTE_SET_ASIDE, set_aside).await?;
    for (name, value) in OF_LEADERS {
        let known = led.iter().filter(|(_, all)| all.iter().all(|status| status.is_known));
        let sums = known.map(|(topic, all)| (topic.clone(), all.iter().map(value).sum())).collect();
        write_family(pages, name, sums).await?;
    }
    write_ages(pages, &led, sources.logs.host.clock().wall_ms()).await?;
    write_family(pages, &names::REMOTE_FAILING, failing).await
}

/// The sample without a label is the maximum of all topics.
async fn write_ages(
    pages: &mut Pages,
    led: &BTreeMap<Str, Vec<RemoteStatus>>,
    now_ms: i64,
) -> Result<(), ReaderGone> {
    let age = |all: &Vec<RemoteStatus>| {
        let since_ms = all.iter().filter_map(|status| status.uncopied_since_ms).min();
        since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms).max(0)) as f64 / 1000.0
    };
    pages.total(&names::REMOTE_UNCOPIED_AGE, led.values().map(age).fold(0.0, f64::max));
    for (topic, all) in led {
        pages.sample(&[("topic", topic)], age(all));
        pages.turn().await?;
    }
    pages.family(&names::REMOTE_UNCOPIED_AGE_LIMIT);
    for (topic, all) in led {
        if let Some(limit_ms) = all.iter().find_map(|status| status.copy_delay_ms_max) {
            pages.sample(&[("topic", topic)], limit_ms as f64 / 1000.0);
            pages.turn().await?;
        }
    }
    Ok(())
}

async fn write_family(pages: &mut Pages, name: &Name, topics: BTreeMap<Str, u64>) -> Result<(), ReaderGone> {
    pages.total(name, topics.values().sum::<u64>() as f64);
    for (topic, value) in topics {
        pages.sample(&[("topic", &topic)], value as f64);
        pages.turn().await?;
    }
    Ok(())
}

fn write_store(store: &RemoteStore, text: &mut MetricsText) {
    let counts = Operation::ALL.map(|operation| (operation.name(), store.bucket.requests(operation)));
    text.family(&names::REMOTE_REQUESTS);
    for (operation, count) in counts {
        text.sample(&[("operation", operation)], count.sent as f64);
    }
    text.family(&names::REMOTE_REQUEST_FAILURES);
    for (operation, count) in counts {
        text.sample(&[("operation", operation)], count.failed as f64);
    }
    text.single(&names::REMOTE_CACHE_BYTES, store.cached_bytes() as f64);
    text.single(&names::REMOTE_PENDING_DOWNLOADS, store.pending_downloads() as f64);
}
