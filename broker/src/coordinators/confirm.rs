//! Proves that no other broker has taken over a shard, so that an earlier read of it was current.
//!
//! A replaced leader cannot commit an entry. This one bypasses the shard's task: it changes no state, and other reads
//! must not wait for it.

use std::time::Duration;

use coordinator::Entry;
use protocol::ErrorCode;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::LeaderEpoch;
use storage::Origin;

use super::runtime::{CoordinatorContext, Kind, Shard};
use crate::partition::waiters::Commit;
use crate::partition::{AppendError, AppendRequest};

const METADATA_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Cancellation is safe: the entry has no effect.
pub(super) async fn confirm<K: Kind>(
    context: &CoordinatorContext<K>,
    shard: &Shard<K>,
    no_change: Entry,
) -> Result<(), ErrorCode> {
    let (partition, config) = (&shard.partition, &context.config);
    if !partition.has_other_replicas() {
        return Ok(());
    }
    let now_ms = context.host.clock().latest_ms();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(now_ms, Some(&no_change.key), no_change.value.as_deref(), &[]);
    let request = AppendRequest {
        batch: batch.finish(),
        origin: Origin::Coordinator,
        settings: partition.settings(&context.metadata.current(), &config.server, config.node_id),
        now_ms,
        requires_min_isr: true,
        leader_epoch: Some(LeaderEpoch(shard.leader_epoch)),
        expected_offset: None,
        stream_shard: None,
    };
    let is_leader = match partition.append_as_leader(request).await {
        Ok((appended, epoch)) => {
            partition.committed(appended.last_offset, epoch).wait().await == Commit::Reached
        }
        Err(AppendError::NotEnoughReplicas { .. }) => {
            wait_for_current_metadata(context).await;
            !shard.queue.is_closed()
        }
        Err(error) => {
            if error.is_failure() {
                partition.log_failed(&context.log_dirs, &error.to_string());
            }
            false
        }
    };
    if is_leader { Ok(()) } else { Err(ErrorCode::NotCoordinator) }
}

/// Waits for two metadata fetches, because the first may have begun before this call.
async fn wait_for_current_metadata<K>(context: &CoordinatorContext<K>) {
    for _ in 0..2 {
        let before_ms = context.metadata.confirmed_ms();
        while context.metadata.confirmed_ms() == before_ms {
            context.host.clock().sleep(METADATA_CHECK_INTERVAL).await;
        }
    }
}
