//! Runs the backup of each compacted log that this broker leads. A long or failing copy does not delay the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use host::{Clock, Instant};
use metadata::Image;
use protocol::ids::{Offset, PartitionId};
use replica::partition::{Partition, Role};
use settings::tiering::LogBackup;
use tiered::backup::SCHEMAS_TOPIC;

use super::compacted_log::LogCopy;
use super::{BackupContext, PAUSE_MIN};

/// The wait after a failure, unless the interval is shorter.
const RETRY_WAIT: Duration = Duration::from_secs(10);

pub(super) async fn run(context: &BackupContext<'_>) {
    let (clock, metadata) = (context.logs.host.clock(), &context.logs.metadata);
    let (mut running, mut copies) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        let image = metadata.applied();
        for partition in context.logs.replicas.all() {
            if settings(context, &partition, &image).is_some() && running.insert(partition.id) {
                copies.push(repeat(context, partition));
            }
        }
        let mut changed = std::pin::pin!(async {
            let deadline = clock.now() + context.interval();
            clock.sleep(PAUSE_MIN.min(context.interval())).await;
            metadata.wait_for(clock, deadline, |next| next.end_offset != image.end_offset).await;
        });
        loop {
            // Cancellation is safe: the copies continue with the next poll.
            tokio::select! {
                biased;
                () = &mut changed => break,
                Some(id) = copies.next() => drop(running.remove(&id)),
            }
        }
    }
}

/// None unless this broker must copy the log now.
fn settings(context: &BackupContext<'_>, partition: &Partition, image: &Image) -> Option<LogBackup> {
    let leads = partition.role() == Role::Leader && !partition.is_retired() && !partition.awaits_manifest();
    let backup = (leads && image.features.has_weir_formats_2())
        .then(|| context.logs.settings(partition, image).backup);
    backup.flatten().filter(|backup| !backup.is_restored)
}

/// Copies one log until the leader epoch ends or the backup is turned off.
async fn repeat(context: &BackupContext<'_>, partition: Arc<Partition>) -> PartitionId {
    let (id, role) = (partition.id, partition.role_and_epoch());
    context.copied.state.lock().logs.insert(id, (None, context.logs.host.clock().now()));
    // Cancellation is safe: the next leader deletes an unfinished generation.
    tokio::select! {
        biased;
        () = partition.leaves(role) => {}
        () = Box::pin(copy_regularly(context, &partition, role.1)) => {}
    }
    context.copied.state.lock().logs.remove(&id);
    partition.set_backup_set_aside_bytes(0);
    id
}

async fn copy_regularly(context: &BackupContext<'_>, partition: &Arc<Partition>, leader_epoch: i32) {
    let (clock, metadata) = (context.logs.host.clock(), &context.logs.metadata);
    let (topic, index) = (&partition.topic, partition.id.partition);
    let (mut memory, mut is_failing) = (None, false);
    loop {
        let image = metadata.applied();
        let Some(LogBackup { interval, has_copy_delay, .. }) = settings(context, partition, &image) else {
            return;
        };
        let mut wait = LogBackup::until_next(interval, clock.now());
        // A schema must not wait for other logs.
        let has_bundles = super::has_bundles(&image, has_copy_delay) && *topic != *SCHEMAS_TOPIC;
        let gathering = (has_bundles && crate::tiering::lineage(&image).is_some())
            .then(|| LogBackup::gathering(interval));
        let (next, end) = (clock.now() + wait, partition.offsets().last_stable);
        match LogCopy::round(context, (partition, leader_epoch), &image, gathering, memory.take()).await {
            Ok((copy, coverage)) => {
                let current_at = instant_of(clock, coverage.complete_ms);
                context.copied.state.lock().logs.insert(partition.id, (Some(coverage), current_at));
                context.copied.has_changed.notify_one();
                if std::mem::take(&mut is_failing) {
                    logging::info!( %topic, partition = index, "the backup of a compacted log works again");
                }
                (memory, wait) = (Some(copy), next.saturating_since(clock.now()));
            }
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    logging::warn!( %topic, partition = index, %error, "cannot back up a compacted log; retrying");
                }
                wait = interval.min(RETRY_WAIT);
            }
        }
        let deadline = clock.now() + wait;
        let has_changed = |next: &Arc<Image>| {
            !Arc::ptr_eq(&next.configs, &image.configs)
                && settings(context, partition, next).is_none_or(|backup| backup.interval != interval)
        };
        let mut damage = partition.backup_damage().subscribe();
        // Cancellation is safe: all only wait.
        tokio::select! {
            biased;
            _ = metadata.wait_for(clock, deadline, has_changed) => {}
            _ = damage.wait_for(|is_damaged| *is_damaged), if !is_failing => {}
            () = new_schemas(context, partition, end), if *topic == *SCHEMAS_TOPIC => {}
        }
    }
}

/// A past time on the monotonic clock, or the start of the broker if that is later.
fn instant_of(clock: &Clock, wall_ms: i64) -> Instant {
    let age = Duration::from_millis(clock.wall_ms().saturating_sub(wall_ms).max(0).unsigned_abs());
    Instant::from_start(clock.now().since_start().saturating_sub(age))
}

/// Returns when the log has records after `end`. A schema should reach the bucket before the records that use it.
async fn new_schemas(context: &BackupContext<'_>, partition: &Partition, end: Offset) {
    loop {
        context.logs.host.clock().sleep(PAUSE_MIN).await;
        if partition.offsets().last_stable > end {
            return;
        }
    }
}
