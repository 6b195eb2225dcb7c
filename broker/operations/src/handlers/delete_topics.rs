//! DeleteTopics (key 20), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use metadata::Image;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::{Decoder, ErrorCode, Message, Str, Uuid};
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    if !broker.logs.configs(&broker.metadata.current()).is_on("delete.topic.enable")
        && !deletes_stream(&cx, &body)
    {
        let disabled = ErrorCode::TopicDeletionDisabled;
        let error = if cx.version < 3 { ErrorCode::InvalidRequest } else { disabled };
        return forwarding::refused(&cx, body, refuse, error);
    }
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible })
}

/// `delete.topic.enable` does not apply to the topics that the AWS listener has created for streams.
fn deletes_stream(cx: &Context, body: &Decoder) -> bool {
    cx.relayed_by().is_some()
        && cx.client_id.as_deref() == Some(security::AWS_CLIENT_ID)
        && DeleteTopicsRequest::decode(&mut body.clone(), cx.version).is_ok_and(|request| request.force)
}

fn refuse(request: &DeleteTopicsRequest, error: ErrorCode, version: i16) -> DeleteTopicsResponse {
    let result = |name: Option<Str>, topic_id: Uuid| DeletableTopicResult {
        name,
        topic_id,
        error_code: error.code(),
        ..Default::default()
    };
    let responses = match version {
        ..=5 => request.topic_names.iter().map(|name| result(Some(name.clone()), Uuid::ZERO)).collect(),
        _ => request.topics.iter().map(|topic| result(topic.name.clone(), topic.topic_id)).collect(),
    };
    DeleteTopicsResponse { responses, ..Default::default() }
}

fn is_visible(_: &DeleteTopicsRequest, response: &DeleteTopicsResponse, image: &Image) -> bool {
    let is_gone = |topic: &DeletableTopicResult| {
        topic.error_code != ErrorCode::None.code()
            || match (topic.topic_id, &topic.name) {
                // Versions below 6 return no id. A recreated topic looks the same, so the wait takes the full half
                // second.
                (id, Some(name)) if id.is_zero() => image.topics.by_name(name).is_none(),
                (id, _) => image.topics.by_id(id).is_none(),
            }
    };
    response.responses.iter().all(is_gone)
}
