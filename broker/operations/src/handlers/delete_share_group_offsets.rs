//! DeleteShareGroupOffsets (key 92, KIP-932): deletes the state of an empty share group for some topics.

use std::sync::Arc;

use broker::Broker;
use coordination::group_coordinator::{GroupError, accepted};
use coordinator::{ShareOperation, check_group_id};
use protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as ResponseTopic;
use protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use protocol::{ErrorCode, Uuid};
use wire::{Context, Operation, Reply, Resource};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DeleteShareGroupOffsetsRequest,
) -> Reply<DeleteShareGroupOffsetsResponse> {
    Reply::Now(match delete(&broker, &cx, &request).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(GroupError { error_code, error_message }) => {
            DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
        }
    })
}

async fn delete(
    broker: &Broker,
    cx: &Context,
    request: &DeleteShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, GroupError> {
    let group = &request.group_id;
    broker.groups.check_share_access(cx, Operation::Delete, group)?;
    broker.check_access(cx)?;
    check_group_id(group)?;
    let ids: Vec<_> = request.topics.iter().map(|topic| topic_id(broker, cx, &topic.topic_name)).collect();
    let valid = ids.iter().flatten().copied().collect();
    let operation = |ticket| ShareOperation::DeleteOffsets(group.clone(), valid, ticket);
    let deleted = accepted(broker.groups.submit_share(group, operation)).await?;
    let responses = request.topics.iter().zip(ids).map(|(topic, id)| {
        let (topic_id, error, error_message) = match id.map(|id| deleted.get_key_value(&id)) {
            Ok(Some((id, error))) => (*id, *error, None),
            Ok(None) => (
                Uuid::ZERO,
                ErrorCode::UnknownTopicOrPartition,
                Some("The group has no offsets for this topic.".into()),
            ),
            Err(error) => (Uuid::ZERO, error, None),
        };
        let topic_name = topic.topic_name.clone();
        ResponseTopic { topic_name, topic_id, error_code: error.code(), error_message, ..Default::default() }
    });
    Ok(responses.collect())
}

fn topic_id(broker: &Broker, cx: &Context, name: &str) -> Result<Uuid, ErrorCode> {
    if !cx.allowed(Operation::Read, Resource::topic(name)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    broker.metadata.current().topics.id(name).ok_or(ErrorCode::UnknownTopicOrPartition)
}
