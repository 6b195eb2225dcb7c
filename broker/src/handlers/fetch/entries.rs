//! Serves consumers at a follower.
//!
//! **Invariant:** only the leader decides that an offset is out of range, or that a consumer's log diverges. A follower
//! may lag, and its retention may be ahead.

use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, Records};
use replica::partition::waiters::Isolation;
use replica::partition::{Fetched, Partition, ReadRequest, Role};
use zones::steering;

use super::{Availability, Fetch};

/// The first version with which a consumer can choose a follower (KIP-392).
const FOLLOWER_READS_FROM: i16 = 11;
/// For all partitions of a request.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

impl Fetch {
    /// Whether a follower must refuse this consumer. A former entry does, because its consumers would lag with it.
    /// So does a broker that stops: KafkaJS hangs for good after records from a broker that Metadata no longer lists.
    pub(super) fn needs_leader(&self, partition: &Partition) -> bool {
        if self.broker.lifecycle.is_stopping() {
            return true;
        }
        let config = &self.broker.config;
        let is_old = self.cx.version < FOLLOWER_READS_FROM;
        if self.is_relayed || !metadata::steering::is_used(&self.image, config.via) {
            return self.is_relayed || is_old;
        }
        let registered = self.image.topics.partition(partition.id.topic_id, partition.id.partition);
        let is_in_sync = registered.is_some_and(|it| it.isr.contains(&config.node_id));
        let is_steered = || metadata::steering::is_steered(&self.image, &partition.topic, config.via);
        if is_in_sync { is_old && !is_steered() } else { is_old || is_steered() }
    }

    /// The leader's result for an offset that this follower lacks.
    pub(super) async fn read_at_leader(
        &self,
        partition: &Partition,
        request: &ReadRequest,
    ) -> Result<(PartitionData, Availability), ErrorCode> {
        let here = Availability::of(&Fetched::nothing(partition.offsets()));
        let error = match self.call_leader(partition, request).await {
            Some(mut data)
                if data.error_code == ErrorCode::None.code() && self.relays_records(partition, request) =>
            {
                let bytes = data.records.as_ref().map_or(0, Records::len);
                if bytes > request.bytes_max && !request.at_least_one {
                    data.records = Some(Records::default());
                }
                return Ok((data, Availability { is_final: bytes > 0, ..here }));
            }
            Some(data) if data.error_code == ErrorCode::OffsetOutOfRange.code() => {
                ErrorCode::OffsetOutOfRange
            }
            _ => ErrorCode::NotLeaderOrFollower,
        };
        partition.metrics.failed_fetch_requests.inc();
        Err(error)
    }

    /// A consumer that has chosen a follower returns to the leader by itself, unless its offset has expired.
    fn relays_records(&self, partition: &Partition, request: &ReadRequest) -> bool {
        let config = &self.broker.config;
        let index = partition.id.partition;
        request.offset < partition.offsets().log_start
            || steering::represented_leader(config, &self.image, &partition.topic, index).is_some()
    }

    async fn call_leader(&self, partition: &Partition, request: &ReadRequest) -> Option<PartitionData> {
        let clock = self.broker.host.clock();
        let (role, leader_epoch) = partition.role_and_epoch();
        let registered = self.image.topics.partition(partition.id.topic_id, partition.id.partition);
        let leader = registered.filter(|_| role == Role::Follower)?.leader;
        let deadline = *self.relay_deadline.get_or_init(|| clock.now() + LEADER_WAIT_MAX);
        // After a wait, the partition may have an epoch in which the consumer must validate its position.
        if clock.now() >= deadline || ![-1, leader_epoch].contains(&request.leader_epoch) {
            return None;
        }
        let bytes_max = if self.relays_records(partition, request) { request.bytes_max } else { 0 };
        let max_bytes = i32::try_from(bytes_max).unwrap_or(i32::MAX);
        let partitions = vec![FetchPartition {
            partition: partition.id.partition,
            current_leader_epoch: leader_epoch,
            fetch_offset: request.offset.0,
            last_fetched_epoch: request.last_fetched_epoch,
            partition_max_bytes: max_bytes,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic_id: partition.id.topic_id, partitions, ..Default::default() }];
        let isolation_level = i8::from(request.isolation == Isolation::ReadCommitted);
        let fetch = FetchRequest { max_bytes, isolation_level, topics, ..Default::default() };
        // Cancellation is safe: the request changes nothing.
        let mut response =
            clock.timeout_at(deadline, self.broker.relays.call(leader, &fetch)).await.ok()?.ok()?;
        response.responses.pop()?.partitions.pop()
    }
}
