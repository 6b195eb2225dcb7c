//! DeleteTopics (20): deletes topics.

use std::sync::Arc;

use metadata::Image;
use metadata::ownership::firehose_of;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::{Str, Uuid};
use wire::{Context, Operation, Resource};

use crate::decide::{self, TopicAccess};
use crate::mutation_quotas::DELETE_TOPICS_REFUSES_FROM;
use crate::node::{Node, error_fields};

pub async fn handle(node: Arc<Node>, cx: Context, mut request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let named = |name: &Str| (Some(name.clone()), Uuid::ZERO);
    let by_name = request.topic_names.iter().map(named);
    let topics: Vec<(Option<Str>, Uuid)> =
        by_name.chain(request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id))).collect();
    let of_decision = Arc::clone(&node);
    let deleted = node.perform(move |context, _| {
        request.force |= is_from_old_firehose(context.image, &cx, &request);
        let well_formed = request.topics.iter().filter(|t| t.name.is_some() == t.topic_id.is_zero());
        let old = request.topic_names.iter().map(|name| (Some(name), Uuid::ZERO));
        if decide::has_single(old.chain(well_formed.map(|t| (t.name.as_ref(), t.topic_id)))) {
            decide::in_time(request.timeout_ms)?;
        }
        let may_delete_all = cx.allowed(Operation::Delete, Resource::CLUSTER);
        let may = |operation, name: &str| may_delete_all || cx.allowed(operation, Resource::topic(name));
        let access = TopicAccess {
            may_describe: &|name| may(Operation::Describe, name),
            may_delete: &|name| may(Operation::Delete, name),
        };
        of_decision.within_quota(&context.image.client_quotas, &cx, DELETE_TOPICS_REFUSES_FROM, |allowance| {
            decide::delete_topics(context, &request, &access, allowance)
        })
    });
    match deleted.await {
        Ok(response) => response,
        Err(error) => {
            let (error_code, error_message) = error_fields(&error);
            let refused = |(name, topic_id)| {
                let error_message = error_message.clone();
                DeletableTopicResult { name, topic_id, error_code, error_message }
            };
            DeleteTopicsResponse {
                responses: topics.into_iter().map(refused).collect(),
                ..Default::default()
            }
        }
    }
}

/// In release 0.2, DeleteDeliveryStream deletes the buffer before its owner, and does not know `Force`.
fn is_from_old_firehose(image: &Image, cx: &Context, request: &DeleteTopicsRequest) -> bool {
    let [topic] = &request.topics[..] else { return false };
    !image.features.has_weir_formats_3()
        && cx.client_id.as_deref() == Some(security::AWS_CLIENT_ID)
        && topic.name.as_ref().is_some_and(|name| firehose_of(image, name).is_some())
}
