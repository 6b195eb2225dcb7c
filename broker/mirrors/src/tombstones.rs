//! Keeps compaction in a pair from removing tombstones that the other cluster lacks.
//!
//! A rejoin can save only the records that still exist. Without its tombstone, a deleted key would return in a fail-over.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use metadata::pair::{Pair, Phase};
use replica::partition::Partition;
use replica::replication::local_logs::LocalLogs;
use wire::client::LATEST;

use super::Mirrors;

/// The cleaner waits this long for the standby.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

impl Mirrors {
    /// Whether the partner of this cluster may lack records of the closed segments. False outside a pair.
    pub async fn needs_tombstones(&self, logs: &LocalLogs, partition: &Arc<Partition>) -> bool {
        let image = logs.metadata.current();
        let Some(own) = image.configs.pair().filter(|own| own.phase != Phase::Standby) else { return false };
        if own.parse_mirror(&image).is_ok_and(|mirror| !mirror.pairs_topic(&image, &partition.topic)) {
            return false;
        }
        let Ok(needed) = partition.query_log(|log| log.segment_start(log.log_end_offset())).await else {
            return true;
        };
        // Cancellation is safe: the requests change nothing.
        let copied =
            logs.host.clock().timeout(LOOKUP_TIMEOUT, self.end_of_copy(own, partition).boxed()).await;
        copied.ok().flatten().is_none_or(|end| end < needed.0)
    }

    async fn end_of_copy(&self, own: &Pair, partition: &Partition) -> Option<i64> {
        let other = self.partner().filter(|_| self.link_failure().is_none())?.pair;
        let follows = other.phase == Phase::Standby && other.promotion == own.promotion;
        let standby = self.partner_link().filter(|_| follows)?;
        let index = partition.id.partition;
        if standby.leader(&partition.topic, index, true).await.ok()?.topic_id != partition.id.topic_id {
            return None;
        }
        standby.offset_for(&partition.topic, index, LATEST).await.ok()
    }
}
