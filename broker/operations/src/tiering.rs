//! Tiered storage: copies closed segments to the bucket, and deletes them from the disk and later from the bucket.
//!
//! Each replica of a tiered topic runs rounds, one at a time. A round of the leader is in `leader.rs`, and one of a
//! follower in `follower.rs`. Reads do not depend on rounds; see `partition/remote_reads.rs`.
//!
//! **Invariant:** rounds run only after the broker has caught up with the metadata. An older image may show a tiered
//! topic as not tiered.

mod copy_back;
mod deadline;
mod follower;
mod leader;
mod load_backup;
mod mark;
mod other_replicas;
mod round;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use metadata::configs::ConfigResource;
use metadata::{Image, Topic};
use protocol::config::Value;
use protocol::{InternalTopic, Uuid};
use replica::cluster::controller_link::ControllerLink;
use replica::partition::Partition;
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use tiered::{CacheDir, TopicEntry, TransferLimits};
use wire::client::ClientSecurity;

use mark::Marking;

pub(crate) use mark::{check_store, store_id};
pub(crate) use other_replicas::OtherReplicas;

/// How often the caches are trimmed and the free space is checked, if the metadata does not change.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Limits the searches for new tiered partitions while the metadata changes often.
const SEARCH_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The size of the cache while a log dir is low on space.
const SMALL_CACHE_BYTES: u64 = 32 << 20;

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs, link: &Arc<ControllerLink>, security: Option<ClientSecurity>) {
    let Some(store) = &logs.replicas.remote else { return warn_without_store(logs) };
    for dir in logs.log_dirs.all().filter(|dir| dir.is_usable()) {
        let path = dir.files.path().to_owned();
        // The files are empty, so a failure does no harm.
        let _ = dir.disk.run_beside(move |fs| CacheDir::clean(fs, &path)).await;
    }
    let (marking, peers) = (Marking::default(), Peers::new(logs, security));
    let mut configs = Arc::clone(&logs.metadata.applied().configs);
    let (mut running, mut replicas) = (BTreeSet::new(), FuturesUnordered::new());
    let (mut searched, mut was_short) = (None, false);
    loop {
        let image = logs.metadata.applied();
        let is_short = logs.log_dirs.all().any(|dir| dir.is_usable() && dir.room.is_short());
        store.maintain(limits(logs, &image, is_short, store.cached_bytes()));
        let became_short = !std::mem::replace(&mut was_short, is_short) && is_short;
        if searched.replace(image.end_offset) != Some(image.end_offset) || became_short {
            let earlier = std::mem::replace(&mut configs, Arc::clone(&image.configs));
            let has_changed =
                |resource: &ConfigResource| earlier.values(resource) != configs.values(resource);
            let are_all_due = became_short || has_changed(&ConfigResource::cluster_default());
            let is_due = |partition: &Partition| {
                are_all_due
                    || (!Arc::ptr_eq(&earlier, &configs)
                        && has_changed(&ConfigResource::topic(&partition.topic)))
            };
            for partition in logs.replicas.all().into_iter().filter(|p| needs_rounds(logs, p, &image)) {
                if running.insert(partition.id) {
                    replicas.push(round::repeat(logs, link, store, (&marking, &peers), partition));
                } else if is_due(&partition) {
                    partition.request_tiering();
                }
            }
        }
        let mut changed = std::pin::pin!(next_change(logs, &image));
        loop {
            // Cancellation is safe: the rounds continue with the next poll of `replicas`.
            tokio::select! {
                biased;
                () = &mut changed => break,
                Some(id) = replicas.next() => {
                    running.remove(&id);
                    // The broker may have a new replica of the same partition.
                    searched = None;
                }
            }
        }
    }
}

async fn next_change(logs: &LocalLogs, image: &Image) {
    let clock = logs.host.clock();
    let deadline = clock.now() + CHECK_INTERVAL;
    clock.sleep(SEARCH_INTERVAL_MIN).await;
    logs.metadata.wait_for(clock, deadline, |next| next.end_offset != image.end_offset).await;
}

fn needs_rounds(logs: &LocalLogs, partition: &Partition, image: &Image) -> bool {
    let settings = logs.settings(partition, image);
    let is_tiered = settings.tiering.is_some() || settings.deletes_remote || partition.has_remote_records();
    (is_tiered || partition.awaits_manifest()) && !partition.is_retired()
}

fn limits(logs: &LocalLogs, image: &Image, is_short: bool, cached_bytes: u64) -> TransferLimits {
    let limit = |name| unsigned(logs, image, name);
    let usable = logs.log_dirs.all().filter(|dir| dir.is_usable());
    let affordable = usable.filter_map(|dir| dir.room.cache_bytes_max(cached_bytes));
    let cache_bytes = affordable.fold(limit("weir.remote.cache.bytes"), u64::min);
    TransferLimits {
        cache_bytes: if is_short { cache_bytes.min(SMALL_CACHE_BYTES) } else { cache_bytes },
        copy_bytes_per_second: limit("remote.log.manager.copy.max.bytes.per.second"),
        fetch_bytes_per_second: limit("remote.log.manager.fetch.max.bytes.per.second"),
    }
}

/// The value of a dynamic broker setting.
fn unsigned(logs: &LocalLogs, image: &Image, name: &str) -> u64 {
    match logs.configs(image).value(name) {
        Value::Long(value) => u64::try_from(value).unwrap_or(0),
        other => panic!("{name} is not a long: {other:?}"),
    }
}

fn warn_without_store(logs: &LocalLogs) {
    if let Some(partition) = logs.replicas.all().iter().find(|partition| partition.has_remote_records()) {
        let (topic, error) = (&partition.topic, tiered::RemoteError::NoStore);
        logging::error!( %topic, %error, "old records cannot be read");
    }
}

/// The topic id of `__consumer_offsets`; see `backups`.
pub(crate) fn lineage(image: &Image) -> Option<Uuid> {
    image.topics.id(InternalTopic::ConsumerOffsets.name())
}

/// The description of a live topic for the bucket.
pub(crate) fn topic_entry(image: &Image, topic: &Topic) -> TopicEntry {
    let own = image.configs.values(&ConfigResource::topic(&topic.name)).map(|values| values.iter());
    TopicEntry {
        name: topic.name.to_string(),
        partitions: topic.partitions.len() as i32,
        replication_factor: topic.partition(0).map_or(1, |first| first.replication_factor() as i16),
        configs: own
            .into_iter()
            .flatten()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect(),
        lineage: lineage(image).map(|id| id.to_string()),
        metadata_offset: image.end_offset,
        deleted_ms: None,
        backup_ended_ms: None,
    }
}
