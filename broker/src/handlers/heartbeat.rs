//! Heartbeat (key 12): a member of a classic group renews its session and learns whether a rebalance has started.

use std::sync::Arc;

use coordinator::{GroupOperation, check_group_id};
use protocol::ErrorCode;
use protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

pub async fn handle(broker: Arc<Broker>, cx: Context, request: HeartbeatRequest) -> Reply<HeartbeatResponse> {
    let response = |error: ErrorCode| HeartbeatResponse { error_code: error.code(), ..Default::default() };
    if !cx.allowed(Operation::Read, Resource::group(&request.group_id)) {
        return Reply::Now(response(ErrorCode::GroupAuthorizationFailed));
    }
    if let Err(error) = check_group_id(&request.group_id).and_then(|()| broker.check_access(&cx)) {
        return Reply::Now(response(error));
    }
    let group = request.group_id.clone();
    let reply = match broker.groups.submit(&group, |ticket| GroupOperation::Heartbeat(request, ticket)) {
        Ok(reply) => reply,
        // The session time-out restarts after the load, so the member need not react. Kafka does the same.
        Err(ErrorCode::CoordinatorLoadInProgress) => return Reply::Now(response(ErrorCode::None)),
        Err(error) => return Reply::Now(response(error)),
    };
    Reply::later(async move {
        let (Ok(error) | Err(error)) = reply.await;
        response(error)
    })
}
