//! CreateTopics (19): creates topics.

use std::sync::Arc;

use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Resource};

use crate::authorization::{ONLY_FOR_OPERATORS, may_set_on_topic, take_refused};
use crate::decide;
use crate::mutation_quotas::CREATE_TOPICS_REFUSES_FROM;
use crate::node::{Node, error_fields};

pub async fn handle(node: Arc<Node>, cx: Context, mut request: CreateTopicsRequest) -> CreateTopicsResponse {
    let may_create_all = cx.allowed(Operation::Create, Resource::CLUSTER);
    let may_create = |name: &str| may_create_all || cx.allowed(Operation::Create, Resource::topic(name));
    let unauthorized = take_refused(&mut request.topics, |topic| &topic.name, may_create);
    let is_refused =
        |topic: &mut CreatableTopic| !topic.configs.iter().all(|it| may_set_on_topic(&cx, &it.name));
    let with_state = request.topics.extract_if(.., is_refused).map(|topic| (topic.name, ONLY_FOR_OPERATORS));
    let unauthorized: Vec<_> =
        unauthorized.into_iter().map(|name| (name, "Authorization failed.")).chain(with_state).collect();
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
    response.topics.extend(unauthorized.into_iter().map(|(name, why)| CreatableTopicResult {
        name,
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        error_message: Some(Str::from_static(why)),
        ..Default::default()
    }));
    response
}
