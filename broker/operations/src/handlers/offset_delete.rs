//! OffsetDelete (key 47, KIP-496): deletes committed offsets of a group.

use std::sync::Arc;

use broker::Broker;
use coordination::coordinators::response_of;
use coordination::group_coordinator::protection;
use coordinator::{GroupOperation, TopicPartition, check_group_id};
use protocol::ErrorCode;
use protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use wire::{Context, Operation, Reply, Resource};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: OffsetDeleteRequest,
) -> Reply<OffsetDeleteResponse> {
    let failed = |error: ErrorCode| OffsetDeleteResponse { error_code: error.code(), ..Default::default() };
    if !cx.allowed(Operation::Delete, Resource::group(&request.group_id)) {
        return Reply::Now(failed(ErrorCode::GroupAuthorizationFailed));
    }
    if let Err(error) = broker.check_access(&cx) {
        return Reply::Now(failed(error));
    }
    let image = broker.metadata.current();
    if let Err(refusal) = protection::check_deletion(&image, &request.group_id) {
        return Reply::Now(failed(refusal.code));
    }
    let refusal = |topic: &OffsetDeleteRequestTopic, partition: i32| {
        if !cx.allowed(Operation::Read, Resource::topic(&topic.name)) {
            return Some(ErrorCode::TopicAuthorizationFailed);
        }
        let known = image.topics.by_name(&topic.name).and_then(|known| known.partition(partition));
        known.is_none().then_some(ErrorCode::UnknownTopicOrPartition)
    };
    let mut response = OffsetDeleteResponse::default();
    let mut places = Vec::new();
    let mut partitions: Vec<TopicPartition> = Vec::new();
    for topic in &request.topics {
        // Kafka omits a valid topic without partitions.
        if topic.partitions.is_empty() && refusal(topic, 0).is_none() {
            continue;
        }
        let at = response.topics.len();
        let mut results = Vec::with_capacity(topic.partitions.len());
        for (index, requested) in topic.partitions.iter().enumerate() {
            let error = refusal(topic, requested.partition_index);
            if error.is_none() {
                places.push((at, index));
                partitions.push((topic.name.clone(), requested.partition_index));
            }
            results.push(OffsetDeleteResponsePartition {
                partition_index: requested.partition_index,
                error_code: error.unwrap_or(ErrorCode::None).code(),
                ..Default::default()
            });
        }
        response.topics.push(OffsetDeleteResponseTopic {
            name: topic.name.clone(),
            partitions: results,
            ..Default::default()
        });
    }
    let group = request.group_id;
    let operation = |ticket| GroupOperation::DeleteOffsets { group: group.clone(), partitions, ticket };
    let pending = check_group_id(&group).and_then(|()| broker.groups.submit(&group, operation));
    Reply::later(async move {
        match response_of(pending).await.flatten() {
            Ok(codes) => {
                for ((at, index), code) in places.into_iter().zip(codes) {
                    response.topics[at].partitions[index].error_code = code.code();
                }
                response
            }
            Err(error) => failed(error),
        }
    })
}
