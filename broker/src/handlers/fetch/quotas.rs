//! Applies client and topic quotas to the Fetch of a consumer.

use std::time::Duration;

use replica::fetch_sessions::PartitionRequest;
use replica::partition::Partition;
use replica::partition::read_set::{PartitionRead, ReadSet};
use security::{ClientQuotas, Rate};

use super::Fetch;
use crate::handlers::consumer_quotas;

impl Fetch {
    /// The size limit that the quotas of a consumer set for its response.
    pub(super) fn quota_bytes(&self, reads: &[PartitionRead<PartitionRequest>]) -> Option<u64> {
        if self.is_relayed {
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

    /// Records the bytes of the response in the metrics and the quotas. Returns the throttle time.
    pub(super) fn charge(&self, set: &ReadSet<Fetch>) -> Duration {
        for (partition, bytes) in set.bytes_by_partition() {
            partition.count_consumed(bytes);
            zones::count_consumed(
                &self.broker.config,
                &self.image,
                &self.cx,
                None,
                &partition.metrics,
                bytes,
            );
        }
        if self.is_relayed {
            return Duration::ZERO;
        }
        let by_topic = set.bytes_by_partition().map(|(partition, bytes)| (&partition.topic, bytes));
        consumer_quotas::charge(&self.broker, &self.cx, &self.image, set.bytes(), by_topic)
    }
}
