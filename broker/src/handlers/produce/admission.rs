//! Decides whether a batch may be written.
//!
//! | step | runs on | checks |
//! |---|---|---|
//! | `target` | the broker that has the producer's connection | the permission, and that this broker has the partition |
//! | `admit` | the same broker, for all routes | the batch, its transaction and `acks` |
//! | `admit_to_log` | the leader, also for a batch from another broker | that the cluster and the disk accept writes |
//!
//! The append itself checks the role, the write policy and the ISR, because it holds the lock of the log.

use std::sync::Arc;

use protocol::batch::{self};
use protocol::ids::PartitionId;
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::{ErrorCode, Str};
use replica::disks::free_space::PendingWrite;
use replica::partition::{AppendRequest, Partition};
use settings::topic_settings::TopicSettings;
use settings::write_policy::WriteConditions;
use wire::{Context, Operation, Resource};

use super::response::{explained, invalid, refused};
use super::verification::{Refusal, Target};
use super::{NAMES_TOPICS_BY_ID_FROM, Produce, is_transactional, records};
use crate::broker::Broker;

/// The valid values: all in-sync replicas (-1), none (0), the leader (1).
const ACKS: std::ops::RangeInclusive<i16> = -1..=1;

/// The error that rejects the whole request, if any.
pub(super) fn refuse_all(cx: &Context, request: &ProduceRequest) -> Option<ErrorCode> {
    let has_transactional = || {
        let mut partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
        partitions.any(|data| records(data).is_some_and(|bytes| is_transactional(&bytes)))
    };
    let may_write = |id: &Str| cx.allowed(Operation::Write, Resource::transactional_id(id));
    let is_authorized = request.transactional_id.as_ref().is_some_and(may_write);
    (!is_authorized && has_transactional()).then_some(ErrorCode::TransactionalIdAuthorizationFailed)
}

impl Produce<'_> {
    /// Whether the request has null records for a partition that it could otherwise write to.
    pub(super) fn has_null_records(&self, request: &ProduceRequest) -> bool {
        request.topic_data.iter().any(|topic| {
            let mut partitions = topic.partition_data.iter();
            partitions.any(|data| data.records.is_none() && self.partition(topic, data.index).is_ok())
        })
    }

    pub(super) fn target(&self, topic: &TopicProduceData, index: i32) -> Result<Target, Refusal> {
        self.partition(topic, index).map(Target::new).map_err(|error| (error, None))
    }

    /// Authorizes the write and finds the local replica.
    pub(super) fn partition(
        &self,
        topic: &TopicProduceData,
        index: i32,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let by_id = self.cx.version >= NAMES_TOPICS_BY_ID_FROM;
        let found = self.broker.resolve(self.image, by_id, &topic.name, topic.topic_id);
        // A client without write permission must not learn whether the topic exists.
        let name = if by_id { found.as_ref().ok().map(|topic| &topic.name) } else { Some(&topic.name) };
        if name.is_some_and(|name| !self.cx.allowed(Operation::Write, Resource::topic(name))) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        let topic = found?;
        // Only coordinators write to internal topics.
        if replica::cluster::topic_view::is_internal(&topic.name) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let id = PartitionId { topic_id: topic.id, partition: index };
        match (self.broker.replicas.find(id), topic.partition(index)) {
            (Some(partition), Some(_))
                if self.is_stopped
                    && (self.settings(&partition).writes.phase.is_some() || self.broker.awaits_restore()) =>
            {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            (Some(partition), Some(_)) => Ok(partition),
            (None, Some(_)) => Err(ErrorCode::NotLeaderOrFollower),
            (_, None) => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Validates a batch. `skips_schemas` is set if another cluster checks them.
    pub(super) async fn admit(
        &self,
        target: &Target,
        data: &PartitionProduceData,
        settings: Arc<TopicSettings>,
        skips_schemas: bool,
    ) -> Result<AppendRequest, Box<PartitionProduceResponse>> {
        let Target { partition, origin, .. } = target;
        let index = data.index;
        let records = records(data).ok_or_else(|| refused(index, ErrorCode::InvalidRecord))?;
        zones::count_produced(
            &self.broker.config,
            self.image,
            self.cx,
            &partition.metrics,
            records.len() as u64,
        );
        let rules = settings.rules(self.cx.version, self.broker.host.clock().bounds());
        let validation = settings.validation.as_ref().filter(|_| !skips_schemas);
        let checked = match self.validate_now(validation, &records, &rules) {
            Some(checked) => checked,
            // The box keeps the future of other requests small.
            None => Box::pin(self.validate(partition, validation, &records, &rules))
                .await
                .map_err(|refusal| explained(index, refusal))?,
        };
        match (checked, origin) {
            (Err(error), _) if is_reported_first(&error) => Err(invalid(index, partition, &error).into()),
            (_, Err(refusal)) => Err(explained(index, refusal.clone()).into()),
            _ if !ACKS.contains(&self.acks) => Err(refused(index, ErrorCode::InvalidRequiredAcks).into()),
            (Err(error), _) => Err(invalid(index, partition, &error).into()),
            (Ok(batch), Ok(origin)) => Ok(AppendRequest {
                batch,
                origin: *origin,
                settings,
                now_ms: rules.now_ms,
                requires_min_isr: self.acks == -1,
                leader_epoch: None,
                conditions: WriteConditions::new(data.expected_offset, data.stream_shard),
                holders: None,
            }),
        }
    }
}

/// Whether the error of a batch takes precedence over a failed verification and an invalid `acks`.
fn is_reported_first(error: &batch::AppendError) -> bool {
    use batch::AppendError as E;
    matches!(error, E::BatchCount(_) | E::OldFormat(_) | E::ZstdBefore7(_))
}

pub(super) const STOPPED: &str =
    "this cluster of a pair does not accept writes now; `weir mirror list` shows its role";

/// The result reserves space on the disk. Keep it until the batch is written.
pub(super) fn admit_to_log<'a>(
    broker: &'a Broker,
    partition: &Partition,
    request: &AppendRequest,
) -> Result<Option<PendingWrite<'a>>, Refusal> {
    if request.settings.writes.phase.is_some() && !broker.metadata.write_switch.is_on() {
        return Err((ErrorCode::NotLeaderOrFollower, Some(Str::from_static(STOPPED))));
    }
    let space = broker.log_dirs.take_space(&partition.place().log_dir, request.batch.size_bytes() as u64);
    space.map_err(|why| (ErrorCode::KafkaStorageError, Some(why)))
}
