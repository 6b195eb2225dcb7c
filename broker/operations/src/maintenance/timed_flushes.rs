//! Background flushes: for `flush.ms`, and for long unflushed tails that crash recovery would have to read.
//!
//! An append flushes the log if a flush is overdue. This task covers the last appends before a pause. Kafka checks
//! every `log.flush.scheduler.interval.ms`, by default never. Weir checks as often as the shortest `flush.ms` requires,
//! and skips the check if no topic sets it.

use std::sync::Arc;

use futures_util::future::join;
use futures_util::{StreamExt, stream};
use protocol::bounds;
use replica::partition::Partition;
use replica::replication::local_logs::LocalLogs;
use storage::CheckpointKind;

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs) {
    // Separate loops: syncing a long tail can take seconds, which may exceed `flush.ms`.
    join(flush_by_time(logs), flush_long_tails(logs)).await;
}

async fn flush_long_tails(logs: &LocalLogs) {
    loop {
        logs.host.clock().sleep(bounds::LONG_TAIL_FLUSH_INTERVAL).await;
        let mut long = logs.replicas.all();
        long.retain(|partition| partition.has_long_tail());
        if !long.is_empty() {
            flush(logs, long.into_iter()).await;
            // Recovery starts at the checkpointed recovery point.
            logs.replicas.write_checkpoints(&[CheckpointKind::RecoveryPoint]).await;
        }
    }
}

async fn flush_by_time(logs: &LocalLogs) {
    loop {
        let partitions = logs.replicas.all();
        let shortest = partitions.iter().filter_map(|partition| partition.flush_interval()).min();
        let Some(shortest) = shortest else {
            logs.replicas.timed_flush_due.notified().await;
            continue;
        };
        let pause = shortest.clamp(bounds::FLUSH_CHECK_INTERVAL_MIN, bounds::FLUSH_CHECK_INTERVAL_MAX);
        // Flush everything that is due before the next check, so that no flush is late.
        let until = logs.host.clock().now() + pause;
        let due =
            partitions.into_iter().filter(|partition| partition.flush_due().is_some_and(|due| due <= until));
        flush(logs, due).await;
        logs.host.clock().sleep_until(until).await;
    }
}

async fn flush(logs: &LocalLogs, due: impl Iterator<Item = Arc<Partition>>) {
    let flushes = stream::iter(due).for_each_concurrent(bounds::FLUSHES_MAX, |partition| async move {
        let end = partition.offsets().log_end;
        if let Some(Err(error)) = partition.unless_stalled(partition.flush_to(end, true)).await {
            partition.operation_failed(&logs.log_dirs, &error);
        }
    });
    flushes.await;
}
