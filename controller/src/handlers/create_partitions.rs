//! CreatePartitions (37): adds partitions to topics.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use wire::{Context, Operation, Resource};

use crate::authorization::take_refused;
use crate::decide;
use crate::mutation_quotas::CREATE_PARTITIONS_REFUSES_FROM;
use crate::node::{Node, error_fields};

pub async fn handle(
    node: Arc<Node>,
    cx: Context,
    mut request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let may_alter = |name: &str| cx.allowed(Operation::Alter, Resource::topic(name));
    let unauthorized = take_refused(&mut request.topics, |topic| &topic.name, may_alter);
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let of_decision = Arc::clone(&node);
    let grown = node.perform(move |context, random| {
        if decide::has_single(request.topics.iter().map(|topic| &topic.name)) {
            decide::in_time(request.timeout_ms)?;
        }
        let quotas = &context.image.client_quotas;
        of_decision.within_quota(quotas, &cx, CREATE_PARTITIONS_REFUSES_FROM, |allowance| {
            Ok(decide::create_partitions(context, &request, allowance, random))
        })
    });
    let mut response = match grown.await {
        Ok(response) => response,
        Err(error) => {
            let (error_code, error_message) = error_fields(&error);
            let refused = |name| {
                let error_message = error_message.clone();
                CreatePartitionsTopicResult { name, error_code, error_message }
            };
            CreatePartitionsResponse {
                results: names.into_iter().map(refused).collect(),
                ..Default::default()
            }
        }
    };
    response.results.extend(unauthorized.into_iter().map(|name| CreatePartitionsTopicResult {
        name,
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        ..Default::default()
    }));
    response
}
