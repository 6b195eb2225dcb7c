//! Uploads the bundles of this broker, and cleans them up. `tiered::bundles` describes the objects.
//!
//! Each broker cleans up its own bundles. The leader of partition 0 of `__consumer_offsets` also takes those of
//! brokers that are not running.
//!
//! **Invariant:** a log counts as removed only if the bucket has no other object of its topic or its generation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use host::Backoff;
use metadata::Image;
use protocol::Uuid;
use tiered::bundles::{Bundle, Contents, Floor, Floors, Origin, plan_rewrites};
use tiered::{Document, Manifest, PartitionKeys, RemoteError};
use tokio::sync::Notify;

use super::{BackupContext, PAUSE_MIN, Warning};
use crate::tiering::{check_store, lineage};

/// The time between two clean-ups, in backup intervals.
const CLEANING_INTERVALS: u32 = 5;
/// After this many intervals, a clean-up also reads the manifests of the logs that this broker does not lead.
const THOROUGH_INTERVALS: u32 = 60;
/// This many uploads start a clean-up before its time.
const UPLOADS_PER_CLEANING: u64 = 32;
const RETRY_WAIT_MIN: Duration = Duration::from_millis(100);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);
const READS_AT_ONCE: usize = 16;

pub(super) async fn run(context: &BackupContext<'_>) {
    let has_many = Notify::new();
    tokio::join!(upload(context, &has_many), clean_regularly(context, &has_many));
}

fn origin(context: &BackupContext<'_>, image: &Image) -> Option<Origin> {
    Some(Origin { lineage: lineage(image)?.to_string(), node_id: context.logs.config.node_id })
}

async fn upload(context: &BackupContext<'_>, has_many: &Notify) {
    let (logs, store) = (context.logs, context.store);
    let (mut warning, mut uploads) = (Warning::new("cannot upload a bundle of new records"), 0u64);
    let mut backoff = None;
    loop {
        store.bundle_due().await;
        let image = logs.metadata.applied();
        let Some(origin) = origin(context, &image) else {
            logs.host.clock().sleep(PAUSE_MIN).await;
            continue;
        };
        let attempt = async {
            check_store(logs, &image).await?;
            store.upload_bundles(&origin).await
        };
        let result = attempt.await;
        store.set_bundle_error(result.clone().err());
        warning.report(result.clone());
        if result.is_ok() {
            (backoff, uploads) = (None, uploads + 1);
            context.copied.has_changed.notify_one();
            if uploads.is_multiple_of(UPLOADS_PER_CLEANING) {
                has_many.notify_one();
            }
        } else {
            let new = || Backoff::new(logs.host.entropy(), RETRY_WAIT_MIN, RETRY_WAIT_MAX);
            let wait = backoff.get_or_insert_with(new).next_wait();
            logs.host.clock().sleep(wait).await;
        }
    }
}

async fn clean_regularly(context: &BackupContext<'_>, has_many: &Notify) {
    let (clock, catalog) = (context.logs.host.clock(), &context.store.bundles);
    let (mut warning, mut replaced) = (Warning::new("cannot merge or delete bundles"), Vec::new());
    let mut thorough_at = clock.now();
    loop {
        // Cancellation is safe: it only waits.
        let _ =
            clock.timeout(context.interval().saturating_mul(CLEANING_INTERVALS), has_many.notified()).await;
        let (image, is_thorough) = (context.logs.metadata.applied(), clock.now() >= thorough_at);
        // Bundles may remain from before the start, or from brokers that are gone.
        let searches = is_thorough && (!catalog.is_loaded() || context.term(&image, 0).is_some());
        if (catalog.bundle_count() > 0 || searches && image.features.has_weir_formats_3())
            && let Some(origin) = origin(context, &image)
        {
            let result = Box::pin(clean(context, (&image, &origin), is_thorough, &mut replaced)).await;
            if is_thorough && result.is_ok() {
                thorough_at = clock.now() + context.interval().saturating_mul(THOROUGH_INTERVALS);
            }
            warning.report(result);
        }
    }
}

/// `replaced` are the bundles that must be deleted first. A store that refuses that must not get more and more copies.
async fn clean(
    context: &BackupContext<'_>,
    (image, origin): (&Image, &Origin),
    is_thorough: bool,
    replaced: &mut Vec<String>,
) -> Result<(), RemoteError> {
    let catalog = &context.store.bundles;
    check_store(context.logs, image).await?;
    catalog.refresh().await?;
    catalog.delete(replaced).await?;
    replaced.clear();
    let takes_others = context.term(image, 0).is_some();
    let (mut all, mut floors) = catalog.take_inventory(|bundle: &Bundle| {
        let node_id = bundle.origin.node_id;
        node_id == origin.node_id || takes_others && !image.cluster.is_active(node_id)
    });
    all.retain(|contents| may_change(context, (image, origin), contents));
    let logs: BTreeSet<String> = all.iter().flat_map(Contents::logs).map(str::to_owned).collect();
    let found = find_floors(context, image, (&logs, is_thorough), &mut floors).await;
    // In a store that was unmounted meanwhile, every log would look removed.
    check_store(context.logs, image).await?;
    for group in plan_rewrites(all, &floors, context.logs.host.clock().wall_ms()) {
        *replaced = context.store.rewrite_bundles(&group, &floors, origin).await?;
        catalog.delete(replaced).await?;
        replaced.clear();
    }
    found
}

/// A bundle without a readable piece stays for the grace period, so that an operator can examine it.
fn may_change(context: &BackupContext<'_>, (image, origin): (&Image, &Origin), contents: &Contents) -> bool {
    // This cluster had another lineage if `__consumer_offsets` was deleted.
    let is_live = |log: &str| topic_of(log).is_some_and(|id| image.topics.by_id(id).is_some());
    let is_own = contents.bundle.origin.lineage == origin.lineage || contents.logs().any(is_live);
    is_own
        && (contents.logs().next().is_some() || contents.bundle.written_ms <= context.oldest_kept_ms(image))
}

/// The topic of a log's directory. None for `__consumer_offsets`.
fn topic_of(log: &str) -> Option<Uuid> {
    log.split_once("/topics/")?.1.split('/').next()?.parse().ok()
}

async fn find_floors(
    context: &BackupContext<'_>,
    image: &Image,
    (logs, is_thorough): (&BTreeSet<String>, bool),
    floors: &mut Floors,
) -> Result<(), RemoteError> {
    let (mut purged, mut reads) = (BTreeMap::new(), Vec::new());
    for log in logs {
        let deleted = topic_of(log).filter(|id| image.topics.by_id(*id).is_none());
        if let Some(id) = deleted {
            let is_purged = match purged.get(&id) {
                Some(is_purged) => *is_purged,
                None => is_purged(context, id).await?,
            };
            purged.insert(id, is_purged);
            floors.extend(is_purged.then(|| (log.clone(), Floor::REMOVED)));
        }
        if is_thorough && !floors.contains_key(log) {
            reads.push(read_floor(context, log.clone()));
        }
    }
    let read: Vec<(String, Floor)> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
    floors.extend(read);
    Ok(())
}

/// The entry of a topic precedes its first piece, and is the last object that a purge deletes.
async fn is_purged(context: &BackupContext<'_>, id: Uuid) -> Result<bool, RemoteError> {
    let BackupContext { bucket, layout, .. } = context;
    Ok(bucket.get(&layout.topic_entry(id)).await?.is_none()
        && bucket.list(&layout.topic_dir(id)).await?.is_empty())
}

async fn read_floor(context: &BackupContext<'_>, log: String) -> Result<(String, Floor), RemoteError> {
    let keys = PartitionKeys { dir: log };
    // The directory of a tiered partition is its number. It needs no manifest before its first segment.
    let is_generation = keys.dir.rsplit('/').next().is_some_and(|name| name.parse::<i32>().is_err());
    let floor = match Manifest::read(context.bucket, &keys.manifest()).await {
        Ok(Some((manifest, _))) => Floor::of(&manifest),
        Ok(None) if is_generation && context.bucket.list(&keys.dir).await?.is_empty() => Floor::REMOVED,
        Ok(None) | Err(RemoteError::Damaged { .. }) => Floor::default(),
        Err(error) => return Err(error),
    };
    Ok((keys.dir, floor))
}
