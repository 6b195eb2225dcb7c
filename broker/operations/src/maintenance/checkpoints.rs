//! Writes the checkpoints that crash recovery starts from: recovery points, log start offsets and high watermarks, each
//! at its own interval. Also writes cleaner offsets; a log without one is compacted from its beginning.
//!
//! Closed segments are flushed before the recovery points are written, because recovery reads only what follows them.
//! Log start offsets are also written as soon as one changes, because DeleteRecords waits for that.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use host::Instant;
use protocol::bounds;
use protocol::ids::PartitionId;
use replica::replication::local_logs::LocalLogs;
use storage::CheckpointKind;

/// The offset of each log in one kind of checkpoint file.
type Offsets = Vec<(PartitionId, i64)>;

fn interval_config(kind: CheckpointKind) -> &'static str {
    match kind {
        CheckpointKind::RecoveryPoint | CheckpointKind::Cleaned => "log.flush.offset.checkpoint.interval.ms",
        CheckpointKind::LogStart => "log.flush.start.offset.checkpoint.interval.ms",
        CheckpointKind::HighWatermark => "replica.high.watermark.checkpoint.interval.ms",
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs) {
    let interval = |kind: CheckpointKind| {
        let millis = u64::try_from(logs.config.server.long(interval_config(kind))).unwrap_or(0);
        Duration::from_millis(millis).max(bounds::CHECKPOINT_INTERVAL_MIN)
    };
    let now = logs.host.clock().now();
    let mut due: Vec<(Instant, CheckpointKind)> =
        CheckpointKind::ALL.iter().map(|kind| (now + interval(*kind), *kind)).collect();
    let mut last = BTreeMap::new();
    loop {
        let next = due.iter().map(|(at, _)| *at).min().expect("there are kinds");
        let clock = logs.host.clock();
        // Cancellation is safe: a notification without a waiter is stored.
        let has_moved = clock.timeout_at(next, logs.replicas.log_start_due.notified()).await.is_ok();
        let now = clock.now();
        let is_due = |at: Instant, kind| at <= now || has_moved && kind == CheckpointKind::LogStart;
        for (at, kind) in due.iter_mut().filter(|(at, kind)| is_due(*at, *kind)) {
            write(logs, *kind, &mut last).await;
            *at = now + interval(*kind);
        }
        if has_moved {
            // Retention advances many logs in a row; one write covers them all.
            clock.sleep(bounds::CHECKPOINT_INTERVAL_MIN).await;
        }
    }
}

/// Writes the checkpoint files of one kind if their offsets have changed.
async fn write(logs: &LocalLogs, kind: CheckpointKind, last: &mut BTreeMap<CheckpointKind, Offsets>) {
    if kind == CheckpointKind::RecoveryPoint {
        let finished = stream::iter(logs.replicas.all());
        let flushes = finished.for_each_concurrent(bounds::FLUSHES_MAX, |partition| async move {
            if let Some(Err(error)) = partition.unless_stalled(partition.flush_finished()).await {
                partition.operation_failed(&logs.log_dirs, &error);
            }
        });
        flushes.await;
    }
    let offsets: Offsets = logs.replicas.all().iter().map(|p| (p.id, kind.of(&p.checkpoint()))).collect();
    if last.get(&kind) != Some(&offsets) && logs.replicas.write_checkpoints(&[kind]).await {
        last.insert(kind, offsets);
    }
}
