//! DeleteGroups (key 42, KIP-229): deletes empty groups and their offsets.

use std::sync::Arc;

use broker::Broker;
use broker::coordinators::response_of;
use coordinator::GroupOperation;
use protocol::ErrorCode;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use wire::{Context, Operation, Reply, Resource};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DeleteGroupsRequest,
) -> Reply<DeleteGroupsResponse> {
    let mut waiting = Vec::with_capacity(request.groups_names.len());
    for group in request.groups_names {
        let reply = match cx.allowed(Operation::Delete, Resource::group(&group)) {
            true => broker.groups.submit(&group, |ticket| GroupOperation::DeleteGroup(group.clone(), ticket)),
            false => Err(ErrorCode::GroupAuthorizationFailed),
        };
        waiting.push((group, reply));
    }
    Reply::later(async move {
        let mut response = DeleteGroupsResponse::default();
        for (group_id, reply) in waiting {
            let (Ok(error) | Err(error)) = response_of(reply).await;
            let error_code = error.code();
            response.results.push(DeletableGroupResult { group_id, error_code, ..Default::default() });
        }
        response
    })
}
