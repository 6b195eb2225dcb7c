//! AlterShareGroupOffsets (key 91, KIP-932): sets the start offsets of an empty share group, and discards the state of
//! its records in flight.

use std::sync::Arc;

use broker::Broker;
use coordination::group_coordinator::{GroupError, accepted, protection};
use coordinator::{ShareOperation, ShareStateChange, StartOffsets, check_group_id};
use metadata::Topics;
use protocol::ErrorCode;
use protocol::ids::PartitionId;
use protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as RequestTopic;
use protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as ResponsePartition,
    AlterShareGroupOffsetsResponseTopic as ResponseTopic,
};
use protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use wire::{Context, Operation, Reply, Resource};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: AlterShareGroupOffsetsRequest,
) -> Reply<AlterShareGroupOffsetsResponse> {
    Reply::Now(match alter(&broker, &cx, &request).await {
        Ok(responses) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(GroupError { error_code, error_message }) => {
            AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
        }
    })
}

async fn alter(
    broker: &Broker,
    cx: &Context,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, GroupError> {
    let group = &request.group_id;
    broker.groups.check_share_access(cx, Operation::Read, group)?;
    check_group_id(group)?;
    broker.check_access(cx)?;
    protection::check_use(&broker.metadata.current(), group)?;
    let (image, mut offsets) = (broker.metadata.current(), StartOffsets::new());
    let mut topics: Vec<_> =
        request.topics.iter().map(|topic| check_topic(cx, &image.topics, topic, &mut offsets)).collect();
    let operation = |ticket| ShareOperation::AlterOffsets(group.clone(), offsets, ticket);
    let errors = accepted(broker.groups.submit_share(group, operation)).await?;
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            let id = PartitionId { topic_id: topic.topic_id, partition: partition.partition_index };
            if let Some(error) = errors.get(&id) {
                partition.error_code = error.code();
            }
        }
    }
    Ok(topics)
}

/// Adds the valid partitions to `offsets`. The result has the errors of the others.
fn check_topic(
    cx: &Context,
    topics: &Topics,
    topic: &RequestTopic,
    offsets: &mut StartOffsets,
) -> ResponseTopic {
    let is_allowed = cx.allowed(Operation::Read, Resource::topic(&topic.topic_name));
    let topic_id = topics.id(&topic.topic_name).filter(|_| is_allowed).unwrap_or_default();
    let partitions = topic.partitions.iter().map(|requested| {
        let partition = requested.partition_index;
        let error = match topics.partition(topic_id, partition) {
            _ if !is_allowed => ErrorCode::TopicAuthorizationFailed,
            None => ErrorCode::UnknownTopicOrPartition,
            Some(_) => {
                let start_offset = requested.start_offset.max(ShareStateChange::NO_OFFSET);
                offsets.insert(PartitionId { topic_id, partition }, start_offset);
                ErrorCode::None
            }
        };
        ResponsePartition { partition_index: partition, error_code: error.code(), ..Default::default() }
    });
    ResponseTopic {
        topic_name: topic.topic_name.clone(),
        topic_id,
        partitions: partitions.collect(),
        ..Default::default()
    }
}
