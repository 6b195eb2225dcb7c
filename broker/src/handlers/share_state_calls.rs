//! What the five requests of the share coordinator have in common: each partition is one call to its shard.

use coordination::share_state::StateRequest;
use coordinator::share_state::{CallKind, StateCall};
use protocol::ErrorCode;
use security::is_from_broker;
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

pub(super) fn perform<R: StateRequest>(broker: &Broker, cx: &Context, request: &R) -> Reply<R::Response> {
    let calls = request.calls();
    if is_from_broker(cx) {
        // Exempts the connection from request quotas. It carries the requests of all share groups.
        cx.mark_as_follower();
    } else if !cx.allowed(Operation::ClusterAction, Resource::CLUSTER) {
        let deny = |call: StateCall| (call.key, Err(ErrorCode::ClusterAuthorizationFailed));
        return Reply::Now(R::response(&calls.into_iter().map(deny).collect::<Vec<_>>()));
    }
    // Kafka responds to an incomplete request without results.
    let is_complete = calls.first().is_some_and(|call| {
        !call.key.group_id.is_empty()
            && (call.kind == CallKind::Initialize || !request.has_topic_without_partitions())
    });
    if !is_complete {
        return Reply::Now(R::response(&[]));
    }
    let coordinator = &broker.share_state.coordinator;
    let submit = |call: StateCall| (call.key.clone(), coordinator.call(&call.key.to_string(), call));
    let pending: Vec<_> = calls.into_iter().map(submit).collect();
    Reply::later(async move {
        let mut results = Vec::with_capacity(pending.len());
        for (key, result) in pending {
            results.push((key, result.await));
        }
        R::response(&results)
    })
}
