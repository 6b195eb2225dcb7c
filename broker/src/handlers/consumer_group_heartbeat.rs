//! ConsumerGroupHeartbeat (key 68, KIP-848): a consumer joins or leaves a group, or renews its session and gets its
//! assignment.

use std::sync::Arc;

use coordination::group_coordinator::{GroupError, accepted, protection};
use coordinator::{ClientRights, ConsumerHeartbeat, GroupOperation, check_consumer_heartbeat};
use metadata::features::GROUP_VERSION;
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use protocol::{ErrorCode, Str, Uuid};
use wire::{Context, Operation, Reply, Resource};

use super::access::Access;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ConsumerGroupHeartbeatRequest,
) -> Reply<ConsumerGroupHeartbeatResponse> {
    let group = request.group_id.clone();
    if let Err(error) = broker.groups.check_serves_consumers() {
        return Reply::Now(refused(broker.groups.explain_refusal(GROUP_VERSION, error)));
    }
    if !cx.allowed(Operation::Read, Resource::group(&group)) {
        return Reply::Now(refused(ErrorCode::GroupAuthorizationFailed));
    }
    let names = request.subscribed_topic_names.iter().flatten();
    if names.into_iter().any(|name| !cx.allowed(Operation::Describe, Resource::topic(name))) {
        return Reply::Now(refused(ErrorCode::TopicAuthorizationFailed));
    }
    if let Err(refusal) = protection::check_use(&broker.metadata.current(), &group) {
        return Reply::Now(refused(refusal));
    }
    if let Err(error) = broker.check_access_as(&cx, Access::of_member_epoch(request.member_epoch)) {
        return Reply::Now(refused(error));
    }
    // A member joins with epoch 0.
    let is_new = request.member_epoch == 0;
    let beat = ConsumerHeartbeat {
        request,
        version: cx.version,
        client_id: cx.client_id.clone().unwrap_or_default(),
        client_host: Str::from(format!("/{}", cx.address().ip())),
        unique: Uuid::from_random(|| broker.host.entropy().u128()),
        rights: broker.metadata.authorizer().map(|authorizer| ClientRights {
            authorizer: Arc::clone(authorizer),
            principal: Arc::clone(&cx.principal),
            address: cx.client_ip(),
        }),
    };
    if let Err(refusal) = check_consumer_heartbeat(&beat, broker.groups.config()) {
        return Reply::Now(refused(refusal));
    }
    let operation = |ticket| GroupOperation::ConsumerHeartbeat(beat, ticket);
    if let Some(admission) = is_new.then(|| broker.mirrors.admission(&group)).flatten() {
        return Reply::later(async move {
            let pending = admission.await.and_then(|()| broker.groups.submit(&group, operation));
            accepted(pending).await.unwrap_or_else(refused)
        });
    }
    let pending = broker.groups.submit(&group, operation);
    Reply::later(async move { accepted(pending).await.unwrap_or_else(refused) })
}

fn refused(error: impl Into<GroupError>) -> ConsumerGroupHeartbeatResponse {
    let GroupError { error_code, error_message } = error.into();
    ConsumerGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
}
