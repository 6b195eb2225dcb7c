//! ConsumerGroupDescribe (key 69): consumer groups with their members, assignments and targets (KIP-848).

use std::sync::Arc;

use broker::Broker;
use coordination::coordinators::response_of;
use coordinator::{GroupOperation, check_group_id};
use protocol::messages::consumer_group_describe_response::DescribedGroup;
use protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource, ResourceType};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ConsumerGroupDescribeRequest,
) -> Reply<ConsumerGroupDescribeResponse> {
    let mut waiting = Vec::with_capacity(request.group_ids.len());
    for group in &request.group_ids {
        let reply = match cx.allowed(Operation::Describe, Resource::group(group)) {
            true => {
                broker.groups.check_serves_consumers().and_then(|()| check_group_id(group)).and_then(|()| {
                    broker
                        .groups
                        .submit(group, |ticket| GroupOperation::ConsumerDescribe(group.clone(), ticket))
                })
            }
            false => Err(ErrorCode::GroupAuthorizationFailed),
        };
        waiting.push((group.clone(), reply));
    }
    Reply::later(async move {
        let mut response = ConsumerGroupDescribeResponse::default();
        for (group, reply) in waiting {
            let mut described = match response_of(reply).await {
                Ok(described) => check_topics(&cx, described),
                Err(error) => {
                    DescribedGroup { group_id: group, error_code: error.code(), ..Default::default() }
                }
            };
            let is_success = described.error_code == ErrorCode::None.code();
            if is_success && request.include_authorized_operations {
                described.authorized_operations =
                    broker.authorized_operations(&cx, ResourceType::Group, &described.group_id);
            }
            response.groups.push(described);
        }
        response
    })
}

/// Hides a group whose assignments name a topic that the client may not describe.
fn check_topics(cx: &Context, group: DescribedGroup) -> DescribedGroup {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let may_describe = |name| cx.allowed(Operation::Describe, Resource::topic(name));
    if assignments.flat_map(|it| &it.topic_partitions).all(|topic| may_describe(&topic.topic_name)) {
        return group;
    }
    DescribedGroup {
        group_id: group.group_id.clone(),
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        error_message: Some(Str::from_static(
            "Describing the group requires the DESCRIBE permission on all its topics.",
        )),
        ..Default::default()
    }
}
