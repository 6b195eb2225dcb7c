//! OffsetForLeaderEpoch (key 23, KIP-101, KIP-320): the end offset of a leader epoch. Followers and consumers use it to
//! detect truncation.

use std::sync::Arc;

use metadata::Image;
use protocol::ErrorCode;
use protocol::ids::PartitionId;
use protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use replica::errors::Coded;
use wire::{Context, Operation, Reply, Resource};

use super::relay;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: OffsetForLeaderEpochRequest,
) -> Reply<OffsetForLeaderEpochResponse> {
    relay::handle(broker, cx, request, handle_here).await
}

async fn handle_here(
    broker: Arc<Broker>,
    cx: Context,
    request: OffsetForLeaderEpochRequest,
) -> Reply<OffsetForLeaderEpochResponse> {
    let image = broker.metadata.current();
    let is_broker =
        relay::is_relayed(&broker, &cx) || cx.allowed(Operation::ClusterAction, Resource::CLUSTER);
    let mut response = OffsetForLeaderEpochResponse::default();
    for topic in &request.topics {
        let is_allowed = is_broker || cx.allowed(Operation::Describe, Resource::topic(&topic.topic));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let found = match is_allowed {
                true => find(&broker, &cx, &image, &topic.topic, requested).await,
                false => Err(ErrorCode::TopicAuthorizationFailed),
            };
            let refused = |error: ErrorCode| EpochEndOffset {
                error_code: error.code(),
                partition: requested.partition,
                ..Default::default()
            };
            partitions.push(found.unwrap_or_else(refused));
        }
        response.topics.push(OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions,
            ..Default::default()
        });
    }
    Reply::Now(response)
}

async fn find(
    broker: &Broker,
    cx: &Context,
    image: &Image,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<EpochEndOffset, ErrorCode> {
    broker.check_access(cx)?;
    let known = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    known.partition(requested.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let id = PartitionId { topic_id: known.id, partition: requested.partition };
    let partition = broker.replicas.find(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let end = partition.end_of_epoch(requested.leader_epoch, requested.current_leader_epoch).await;
    let mut response = EpochEndOffset { partition: requested.partition, ..Default::default() };
    // If the log never had the epoch, both values are -1 and there is no error.
    if let Some((leader_epoch, end_offset)) = end.map_err(|error| error.code())? {
        response.leader_epoch = leader_epoch;
        response.end_offset = end_offset.0;
    }
    Ok(response)
}
