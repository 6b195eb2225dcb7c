//! Deletes the obsolete records of `__share_group_state`, which has neither compaction nor retention.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator::share_state::StateOperation;
use protocol::coordinator_keys::probes_by_leader;
use protocol::{InternalTopic, Str};
use replica::replication::local_logs::LocalLogs;

use super::ShareCoordinator;
use crate::coordinators::response_of;

/// Prunes the logs of this broker's shards at intervals. Runs until the broker stops.
pub async fn run(coordinator: &ShareCoordinator) {
    let logs = &coordinator.kind().logs;
    let interval_ms = logs.config.server.int("share.coordinator.state.topic.prune.interval.ms");
    loop {
        logs.host.clock().sleep(Duration::from_millis(interval_ms.unsigned_abs().into())).await;
        let mut log_starts = BTreeMap::new();
        for key in key_of_each_shard(logs) {
            log_starts.extend(prune(coordinator, &key).await);
        }
        coordinator.kind().metrics.pruned(log_starts);
    }
}

fn key_of_each_shard(logs: &LocalLogs) -> Vec<Str> {
    let image = logs.metadata.applied();
    let Some(topic) = image.topics.by_name(InternalTopic::ShareGroupState.name()) else { return Vec::new() };
    let leaders: Vec<i32> = topic.partitions.iter().map(|(_, partition)| partition.leader).collect();
    probes_by_leader(&leaders).remove(&logs.config.node_id).unwrap_or_default()
}

/// Returns the partition and its log start offset, or None if the shard is not available.
async fn prune(coordinator: &ShareCoordinator, key: &str) -> Option<(i32, i64)> {
    let replica = coordinator.partition(key).ok()?;
    let partition = replica.id.partition;
    let high_watermark = replica.offsets().high_watermark.0;
    let clean_up = |ticket| StateOperation::CleanUp { high_watermark, ticket };
    let needed_from = response_of(coordinator.submit(key, clean_up)).await.ok()?;
    if needed_from > replica.offsets().log_start.0 {
        let delete = async {
            // A power loss must not take the new snapshots after the old ones were deleted.
            replica.flush_to(replica.offsets().log_end, true).await?;
            replica.delete_records(needed_from).await
        };
        if let Err(error) = delete.await {
            logging::warn!(partition, %error, "share coordinator failed to prune a partition");
        }
    }
    Some((partition, replica.offsets().log_start.0))
}
