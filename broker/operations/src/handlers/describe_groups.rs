//! DescribeGroups (key 15): classic groups with their members and assignments.

use std::sync::Arc;

use broker::Broker;
use coordination::coordinators::response_of;
use coordinator::GroupOperation;
use protocol::ErrorCode;
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use wire::{Context, Operation, Reply, Resource, ResourceType};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeGroupsRequest,
) -> Reply<DescribeGroupsResponse> {
    let mut waiting = Vec::with_capacity(request.groups.len());
    for group in &request.groups {
        let reply = match cx.allowed(Operation::Describe, Resource::group(group)) {
            true => broker.groups.submit(group, |ticket| GroupOperation::Describe(group.clone(), ticket)),
            false => Err(ErrorCode::GroupAuthorizationFailed),
        };
        waiting.push((group.clone(), reply));
    }
    Reply::later(async move {
        let mut response = DescribeGroupsResponse::default();
        for (group, reply) in waiting {
            let mut described = match response_of(reply).await {
                Ok(described) => described,
                Err(error) => {
                    DescribedGroup { group_id: group, error_code: error.code(), ..Default::default() }
                }
            };
            // Before version 6 (KIP-1043), a missing group has the state Dead and no error.
            if cx.version < 6 && described.error_code == ErrorCode::GroupIdNotFound.code() {
                (described.error_code, described.error_message) = (ErrorCode::None.code(), None);
            }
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
