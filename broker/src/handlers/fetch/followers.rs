//! Updates the leader's view of a follower from its Fetch request. This advances the high watermark and grows the ISR.

use std::sync::Arc;

use protocol::ids::Offset;
use replica::fetch_sessions::PartitionRequest;
use replica::partition::{FollowerFetch, Partition};

use super::Fetch;

impl Fetch {
    /// Whether the follower's broker epoch was replaced by a newer registration (KIP-903).
    pub(super) fn is_stale_incarnation(&self, (id, broker_epoch): (i32, i64)) -> bool {
        let registered = self.image.cluster.broker(id).filter(|broker| !broker.fenced);
        broker_epoch != -1 && registered.is_some_and(|broker| broker.epoch > broker_epoch)
    }

    /// Records that the follower's log matches the leader's up to the fetch offset.
    pub(super) async fn update_follower(
        &self,
        partition: &Arc<Partition>,
        requested: &PartitionRequest,
        (id, broker_epoch): (i32, i64),
    ) {
        let registered = self.image.cluster.broker(id);
        if broker_epoch != -1 && registered.is_none_or(|broker| broker_epoch > broker.epoch) {
            // Either the metadata does not have this incarnation yet, and its fetches count once it does. Or the epoch
            // is false, and recording it would lock out the real follower.
            if partition.is_newly_unknown(id) {
                let topic = &partition.topic;
                let index = partition.id.partition;
                logging::warn!(%topic, index, follower = id, broker_epoch, "follower fetched with an unknown broker epoch");
            }
            return;
        }
        let in_metadata = self.image.topics.partition(partition.id.topic_id, partition.id.partition);
        let is_eligible = registered.zip(in_metadata).is_some_and(|(broker, partition)| {
            (broker_epoch == -1 || broker_epoch == broker.epoch) && partition.may_be_in_sync(broker)
        });
        let offset = Offset(requested.fetch_offset);
        let log_start = Offset(requested.log_start_offset.max(0));
        let has_records_in_flight = requested.unsent_offset() != Some(offset.0);
        let fetch = FollowerFetch { id, broker_epoch, offset, log_start, is_eligible, has_records_in_flight };
        let submit = |change| self.broker.isr_changes.submit(partition, change);
        // If the disk is stalled, a later fetch advances the high watermark.
        let _ = partition.follower_fetched(fetch, requested.current_leader_epoch, submit).await;
    }
}
