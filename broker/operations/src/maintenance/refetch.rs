//! Replaces a whole log whose damage no exact batches can repair, mostly because the replicas are compacted differently.
//!
//! ```text
//!   verify an in-sync replica --> stop fetching --> leave the ISR and the ELR --> set the log aside --> fetch
//! ```
//! **Invariant:** the log is emptied only in a leader epoch in which it has sent no fetch and is not eligible. So the
//! cluster does not count on its records.

use std::sync::Arc;
use std::time::Duration;

use metadata::Image;
use replica::cluster::controller_link::ControllerLink;
use replica::partition::Partition;
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::{CopyError, Peers};

/// Shorter than the pause of `Partition::begin_restoring`.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The first in-sync replica without damage, in the order of elections.
pub(super) async fn find_intact_replica(
    logs: &LocalLogs,
    peers: &Peers,
    partition: &Partition,
    damaged_offset: i64,
) -> Result<Option<i32>, CopyError> {
    for broker in logs.other_isr_members(&logs.metadata.current(), partition.id) {
        if is_intact(peers, broker, partition, damaged_offset).await? {
            return Ok(Some(broker));
        }
    }
    Ok(None)
}

/// Reads the committed records of another replica. It begins at `damaged_offset`, so that one with the same damage costs
/// only one request.
async fn is_intact(
    peers: &Peers,
    broker: i32,
    partition: &Partition,
    damaged_offset: i64,
) -> Result<bool, CopyError> {
    let start = partition.local_start().max(partition.offsets().log_start).0;
    for mut unread in [damaged_offset.max(start)..i64::MAX, start..damaged_offset] {
        while !unread.is_empty() {
            let range = peers.copy(broker, partition, unread.clone()).await?;
            // A copy begins after damage.
            if !range.offsets.contains(&unread.start) {
                return Ok(false);
            }
            unread = range.offsets.end..unread.end.min(range.committed_end);
            partition.continue_restoring();
        }
    }
    Ok(true)
}

/// Takes a replica out of the ISR and the ELR. Returns the new leader epoch, if `intact` leads in it.
pub(super) async fn withdraw(
    logs: &LocalLogs,
    link: &ControllerLink,
    partition: &Partition,
    intact: i32,
) -> Option<i32> {
    partition.begin_restoring();
    let registered =
        |image: &Image| image.topics.partition(partition.id.topic_id, partition.id.partition).cloned();
    let before = registered(&logs.metadata.current())?;
    replica::replication::isr_changes::request_withdrawal(link, partition, &before).await;
    let has_new_epoch =
        |image: &Arc<Image>| registered(image).is_none_or(|it| it.leader_epoch > before.leader_epoch);
    let clock = logs.host.clock();
    logs.metadata.wait_for(clock, clock.now() + WITHDRAWAL_TIMEOUT, has_new_epoch).await;
    let after = registered(&logs.metadata.applied())?;
    let is_eligible = after.isr.iter().chain(&after.elr).any(|id| *id == logs.config.node_id);
    (after.leader_epoch > before.leader_epoch && after.leader == intact && !is_eligible)
        .then_some(after.leader_epoch)
}
