//! Applies quotas to a Fetch request: client and topic quotas to consumers, the replication throttle to followers.

use std::time::Duration;

use protocol::Records;
use replica::fetch_sessions::PartitionRequest;
use replica::partition::Partition;
use replica::partition::read_set::{PartitionRead, ReadSet};
use security::{ClientQuotas, Rate};

use super::Fetch;
use crate::handlers::consumer_quotas;

impl Fetch {
    /// The size limit that the quotas of a consumer set for its response.
    pub(super) fn quota_bytes(&self, reads: &[PartitionRead<PartitionRequest>]) -> Option<u64> {
        if self.follower.is_some() || self.is_relayed {
            return None;
        }
        let topics = reads.iter().filter_map(|wanted| Some(&wanted.partition.as_ref().ok()?.topic));
        consumer_quotas::bytes_max(&self.broker, &self.cx, &self.image, topics)
    }

    /// Whether `quota_bytes` depends on this partition, so that every fetch must list it.
    pub(super) fn has_topic_quota(&self, partition: &Partition) -> bool {
        self.has_quota
            && ClientQuotas::topic_limit(&self.image.client_quotas, &partition.topic, Rate::ConsumerBytes)
                .is_some()
    }

    /// Whether replication of this partition counts against the leader's throttle.
    fn is_throttled(&self, partition: &Partition) -> bool {
        let broker = &self.broker;
        let index = partition.id.partition;
        let settings = || partition.settings(&self.image, &broker.config.server, broker.config.node_id);
        broker.replication_quotas.leader.is_limited() && settings().leader_throttled.contains(index)
    }

    /// Whether a follower gets no records for now, because the throttle is exceeded and no commit waits for it.
    pub(super) fn is_held_back(&self, partition: &Partition) -> bool {
        let Some((follower, _)) = self.follower else { return false };
        // Usually no throttle is set. Checking that first avoids all locks.
        self.is_throttled(partition)
            && self.broker.replication_quotas.leader.is_exceeded()
            && !partition.is_commit_waiting_for(follower)
    }

    /// Records the bytes of the response in the metrics and the quotas. Returns the throttle time.
    pub(super) fn charge(&self, set: &ReadSet<Fetch>) -> Duration {
        for (partition, outcome) in set.outcomes() {
            let bytes = outcome.bytes;
            let config = &self.broker.config;
            let metrics = &partition.metrics;
            let Some((follower, _)) = self.follower else {
                partition.count_consumed(bytes);
                zones::count_consumed(config, &self.image, &self.cx, None, metrics, bytes);
                continue;
            };
            let sent = outcome.response.0.records.as_ref().map_or(0, Records::len);
            zones::count_replicated(config, &self.image, &self.cx, follower, metrics, sent);
            partition.metrics.replication_bytes_out.inc_by(bytes);
            if self.is_throttled(partition) {
                self.broker.replication_quotas.leader.record(bytes);
            }
        }
        if self.is_relayed {
            return Duration::ZERO;
        }
        let bytes = if self.follower.is_none() { set.bytes() } else { 0 };
        let partitions = set.bytes_by_partition().filter(|_| self.follower.is_none());
        let by_topic = partitions.map(|(partition, bytes)| (&partition.topic, bytes));
        consumer_quotas::charge(&self.broker, &self.cx, &self.image, bytes, by_topic)
    }
}
