//! LeaveGroup (key 13): members leave a classic group. A request has one member up to version 2, and a list after that
//! (KIP-345).

use std::sync::Arc;

use coordinator::{GroupOperation, check_group_id};
use protocol::ErrorCode;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    mut request: LeaveGroupRequest,
) -> Reply<LeaveGroupResponse> {
    let refused = |error: ErrorCode| LeaveGroupResponse { error_code: error.code(), ..Default::default() };
    if !cx.allowed(Operation::Read, Resource::group(&request.group_id)) {
        return Reply::Now(refused(ErrorCode::GroupAuthorizationFailed));
    }
    let version = cx.version;
    if version <= 2 {
        let member_id = request.member_id.clone();
        request.members = vec![MemberIdentity { member_id, ..Default::default() }];
    }
    if let Err(error) = check_group_id(&request.group_id).and_then(|()| broker.check_access(&cx)) {
        return Reply::Now(refused(error));
    }
    let group = request.group_id.clone();
    let reply = match broker.groups.submit(&group, |ticket| GroupOperation::Leave(request, ticket)) {
        Ok(reply) => reply,
        Err(error) => return Reply::Now(refused(error)),
    };
    Reply::later(async move {
        match reply.await {
            Ok(response) => for_version(response, version),
            Err(error) => refused(error),
        }
    })
}

/// Up to version 2, the error of the single member is the error of the response.
fn for_version(mut response: LeaveGroupResponse, version: i16) -> LeaveGroupResponse {
    if version <= 2 {
        let of_member = response.members.pop().map(|member| member.error_code);
        response.error_code = of_member.unwrap_or(response.error_code);
        response.members.clear();
    }
    response
}
