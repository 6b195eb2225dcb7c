//! SyncGroup (key 14): the leader of a classic group sends the assignment, and each member receives its part.

use std::sync::Arc;

use coordinator::{GroupOperation, check_group_id};
use protocol::ErrorCode;
use protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

pub async fn handle(broker: Arc<Broker>, cx: Context, request: SyncGroupRequest) -> Reply<SyncGroupResponse> {
    let refused = |error: ErrorCode| SyncGroupResponse { error_code: error.code(), ..Default::default() };
    // From version 5 on, a member must send the protocol type and name that it expects (KIP-559).
    if cx.version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return Reply::Now(refused(ErrorCode::InconsistentGroupProtocol));
    }
    if !cx.allowed(Operation::Read, Resource::group(&request.group_id)) {
        return Reply::Now(refused(ErrorCode::GroupAuthorizationFailed));
    }
    if let Err(error) = check_group_id(&request.group_id).and_then(|()| broker.check_access(&cx)) {
        return Reply::Now(refused(error));
    }
    let group = request.group_id.clone();
    let response = match broker.groups.submit(&group, |ticket| GroupOperation::Sync(request, ticket)) {
        Ok(response) => response,
        Err(error) => return Reply::Now(refused(error)),
    };
    Reply::later(async move { response.await.unwrap_or_else(refused) })
}
