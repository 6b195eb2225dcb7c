//! JoinGroup (key 11): a client joins a classic group, or rejoins it for the next generation.

use std::sync::Arc;

use coordination::coordinators::response_of;
use coordination::group_coordinator::protection;
use coordinator::{GroupOperation, Join, check_join};
use protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use protocol::{ErrorCode, Str, Uuid};
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

pub async fn handle(broker: Arc<Broker>, cx: Context, request: JoinGroupRequest) -> Reply<JoinGroupResponse> {
    let version = cx.version;
    let member_id = request.member_id.detached();
    let refused = move |error: ErrorCode| {
        // Kafka returns the member id only if the request itself is invalid.
        let is_named = matches!(error, ErrorCode::InvalidGroupId | ErrorCode::InvalidSessionTimeout);
        let member_id = if is_named { member_id.clone() } else { Str::default() };
        for_version(
            JoinGroupResponse {
                error_code: error.code(),
                protocol_name: None,
                member_id,
                ..Default::default()
            },
            version,
        )
    };
    if !cx.allowed(Operation::Read, Resource::group(&request.group_id)) {
        return Reply::Now(refused(ErrorCode::GroupAuthorizationFailed));
    }
    if let Err(error) = broker.check_access(&cx) {
        return Reply::Now(refused(error));
    }
    let group = request.group_id.clone();
    let join = Join {
        request,
        version,
        client_id: cx.client_id.clone().unwrap_or_default(),
        client_host: Str::from(format!("/{}", cx.address().ip())),
        unique: Uuid::from_random(|| broker.host.entropy().u128()),
    };
    let joined = move |joined: Result<JoinGroupResponse, ErrorCode>| match joined {
        Ok(response) => for_version(response, version),
        Err(error) => refused(error),
    };
    let is_new = join.request.member_id.is_empty();
    let admission = is_new.then(|| broker.mirrors.admission(&group)).flatten();
    let submit = move || {
        check_join(&join.request, broker.groups.config())?;
        protection::check_use(&broker.metadata.current(), &group).map_err(|it| it.code)?;
        broker.groups.submit(&group, |ticket| GroupOperation::Join(join, ticket))
    };
    if let Some(admission) = admission {
        return Reply::later(async move {
            let pending = admission.await.and_then(|()| submit());
            joined(response_of(pending).await)
        });
    }
    match submit() {
        Ok(reply) => Reply::later(async move { joined(reply.await) }),
        Err(error) => Reply::Now(joined(Err(error))),
    }
}

/// Before version 7 the protocol name cannot be null.
fn for_version(mut response: JoinGroupResponse, version: i16) -> JoinGroupResponse {
    if version < 7 && response.protocol_name.is_none() {
        response.protocol_name = Some(Str::default());
    }
    response
}
