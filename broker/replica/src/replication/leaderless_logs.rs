//! The logs of replicas whose partition has no leader. Heartbeats carry them to the controller, which compares them
//! if no replica is known to be complete.

use std::sync::Arc;

use metadata::Image;
use protocol::ids::PartitionId;
use protocol::messages::broker_heartbeat_request::ReplicaLog;

use super::replicas::Replicas;

/// Finds these replicas. It searches the metadata only after a change.
pub struct LeaderlessLogs {
    replicas: Arc<Replicas>,
    /// The end offset of the image that `ids` come from.
    image_end_offset: i64,
    ids: Vec<PartitionId>,
}

impl LeaderlessLogs {
    pub fn new(replicas: Arc<Replicas>) -> LeaderlessLogs {
        LeaderlessLogs { replicas, image_end_offset: 0, ids: Vec::new() }
    }

    /// `image` is the applied image.
    pub fn report(&mut self, image: &Image) -> Vec<ReplicaLog> {
        if self.image_end_offset != image.end_offset {
            self.image_end_offset = image.end_offset;
            self.ids.clear();
            for topic in image.topics.iter() {
                let leaderless =
                    topic.partitions.iter().filter(|(_, p)| !p.has_leader() && p.replicas.len() > 1);
                self.ids.extend(
                    leaderless.map(|(index, _)| PartitionId { topic_id: topic.id, partition: *index }),
                );
            }
        }
        self.ids.iter().filter_map(|id| self.replicas.find(*id)?.leaderless_log()).collect()
    }
}
