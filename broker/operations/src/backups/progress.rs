//! Writes how far the logs that this broker leads are in the bucket. A restore to a point in time needs that.

use std::sync::Arc;
use std::time::Duration;

use bucket::Condition;
use futures_util::{FutureExt, StreamExt, stream};
use metadata::Image;
use protocol::Uuid;
use protocol::ids::{Offset, PartitionId};
use replica::partition::{Partition, Role};
use settings::tiering::LogBackup;
use tiered::backup::{Coverage, Progress, read_for_update};
use tiered::{Document, RemoteError};

use super::{BackupContext, COMPACTED, PAUSE_MIN, PROGRESS, Warning, cluster_state};
use crate::tiering::{check_store, lineage};

const LOGS_AT_ONCE: usize = 32;
/// A stalled disk must not delay the coverage of the logs on other disks.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn run(context: &BackupContext<'_>) {
    let (clock, metadata) = (context.logs.host.clock(), &context.logs.metadata);
    let (mut memory, mut saving) = (None, Warning::new("cannot record the progress of the backup"));
    loop {
        let oldest_copy = context.copied.state.lock().logs.values().map(|(_, current_at)| *current_at).min();
        context.store.last_backups.set(COMPACTED, oldest_copy.unwrap_or(clock.now()));
        let image = metadata.applied();
        let mut interval = context.interval();
        match lineage(&image).filter(|_| image.features.has_weir_formats_2()) {
            Some(lineage) => {
                let saved = save(context, lineage, &mut memory, &mut interval).await;
                saving.report(saved.inspect(|()| context.succeeded(PROGRESS)));
            }
            None => context.succeeded(PROGRESS),
        }
        let has_changed = |next: &Arc<Image>| !cluster_state::is_same(next, &image);
        // Cancellation is safe: the next round reads the current state.
        tokio::select! {
            biased;
            () = context.copied.has_changed.notified() => {}
            _ = metadata.wait_for(clock, clock.now() + interval, has_changed) => {}
        }
        // The logs that are copied together share one write. Some stores allow only one write per second.
        clock.sleep(PAUSE_MIN.min(interval)).await;
        let _ = context.copied.has_changed.notified().now_or_never();
    }
}

/// Also lowers `interval` to what the limits of the tiered topics need.
async fn save(
    context: &BackupContext<'_>,
    lineage: Uuid,
    memory: &mut Option<(Uuid, Progress)>,
    interval: &mut Duration,
) -> Result<(), RemoteError> {
    let (logs, bucket) = (context.logs, context.bucket);
    let key = context.keys(lineage).progress(logs.config.node_id);
    check_store(logs, &logs.metadata.applied()).await?;
    // The coverage of the logs that this broker led earlier counts until their new leaders have written theirs.
    let mut progress = match memory.take().filter(|(earlier, _)| *earlier == lineage) {
        Some((_, progress)) => progress,
        None => read_for_update::<Progress>(bucket, &key).await?.0.unwrap_or_default(),
    };
    // This time is read first, so that the image and the roles are at least as new.
    let confirmed_ms = logs.metadata.confirmed_ms();
    let image = logs.metadata.applied();
    progress.forget_before(context.oldest_kept_ms(&image));
    progress.offset_shards = image.topics.by_id(lineage).map_or(0, |topic| topic.partitions.len() as i32);
    let compacted: Vec<(PartitionId, Coverage)> = {
        let copied = context.copied.state.lock();
        if copied.image.as_ref().is_some_and(|saved| cluster_state::is_same(saved, &image)) {
            progress.history_complete_ms = confirmed_ms;
        }
        copied.logs.iter().filter_map(|(id, (coverage, _))| Some((*id, (*coverage)?))).collect()
    };
    let mut reads = Vec::new();
    for partition in logs.replicas.all().into_iter().filter(|partition| partition.role() == Role::Leader) {
        if let Some(tiering) = logs.settings(&partition, &image).tiering {
            *interval = LogBackup::interval(*interval, tiering.copy_delay_ms_max);
            let has_bundles =
                tiering.copies && tiering.copy_delay_ms_max.is_some() && image.features.has_weir_formats_3();
            if !has_bundles || context.store.bundles.is_loaded() {
                reads.push(tiered_coverage(context, partition, confirmed_ms));
            }
        }
    }
    let tiered = stream::iter(reads).buffered(LOGS_AT_ONCE).collect::<Vec<_>>().await;
    for (coverages, is_compacted) in [(compacted, true), (tiered.into_iter().flatten().collect(), false)] {
        for (id, coverage) in coverages {
            let topic_id = id.topic_id.to_string();
            if image.features.has_weir_formats_3() {
                progress.note_kind(&topic_id, is_compacted);
            }
            progress.coverages.entry(topic_id).or_default().insert(id.partition, coverage);
        }
    }
    let written = progress.write(bucket, &key, Condition::Always).await;
    *memory = Some((lineage, progress));
    written.map(drop)
}

/// None if the leader does not know what the bucket has.
async fn tiered_coverage(
    context: &BackupContext<'_>,
    partition: Arc<Partition>,
    confirmed_ms: i64,
) -> Option<(PartitionId, Coverage)> {
    let end_offset = partition.remote()?.saved_end();
    let offsets = partition.offsets();
    let is_elsewhere = partition.local_start() > offsets.log_start.max(Offset(end_offset));
    if is_elsewhere || partition.awaits_manifest() || partition.is_retired() || offsets.log_end.0 < end_offset
    {
        return None;
    }
    let next_ms = match offsets.log_end.0 > end_offset {
        true => {
            let read = partition.earliest_appended_ms(Offset(end_offset));
            context.logs.host.clock().timeout(READ_TIMEOUT, read).await.ok()?.ok()?
        }
        false => None,
    };
    Some((partition.id, Coverage { end_offset, complete_ms: next_ms.unwrap_or(i64::MAX).min(confirmed_ms) }))
}
