//! CreateTopics (19): creates topics.

use std::sync::Arc;

use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Resource};

use crate::authorization::take_refused;
use crate::decide;
use crate::mutation_quotas::CREATE_TOPICS_REFUSES_FROM;
use crate::node::{Node, error_fields};

pub async fn handle(node: Arc<Node>, cx: Context, mut request: CreateTopicsRequest) -> CreateTopicsResponse {
    let may_create_all = cx.allowed(Operation::Create, Resource::CLUSTER);
    let may_create = |name: &str| may_create_all || cx.allowed(Operation::Create, Resource::topic(name));
    let unauthorized = take_refused(&mut request.topics, |topic| &topic.name, may_create);
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let of_decision = Arc::clone(&node);
    let created = node.perform(move |context, random| {
        let may_describe_configs = |name: &str| cx.allowed(Operation::DescribeConfigs, Resource::topic(name));
        if decide::has_single(request.topics.iter().map(|topic| &topic.name)) {
            decide::in_time(request.timeout_ms)?;
        }
        of_decision.within_quota(&context.image.client_quotas, &cx, CREATE_TOPICS_REFUSES_FROM, |allowance| {
            decide::create_topics(context, &request, &may_describe_configs, allowance, random)
        })
    });
    let mut response = match created.await {
        Ok(response) => response,
        Err(error) => {
            let (error_code, error_message) = error_fields(&error);
            let refused = |name| {
                let error_message = error_message.clone();
                CreatableTopicResult { name, error_code, error_message, ..Default::default() }
            };
            CreateTopicsResponse { topics: names.into_iter().map(refused).collect(), ..Default::default() }
        }
    };
    response.topics.extend(unauthorized.into_iter().map(|name| CreatableTopicResult {
        name,
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        error_message: Some(Str::from_static("Authorization failed.")),
        ..Default::default()
    }));
    response
}
