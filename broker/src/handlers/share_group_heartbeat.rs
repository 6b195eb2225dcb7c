//! ShareGroupHeartbeat (key 76, KIP-932): a consumer joins or leaves a share group, or renews its session and gets its
//! assignment.

use std::sync::Arc;

use coordination::group_coordinator::{GroupError, accepted, protection};
use coordinator::{ShareHeartbeat, ShareOperation, check_share_heartbeat};
use metadata::features::SHARE_VERSION;
use mirrors::OffsetKind;
use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

use super::access::Access;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ShareGroupHeartbeatRequest,
) -> Reply<ShareGroupHeartbeatResponse> {
    if let Err(error) = check(&broker, &cx, &request) {
        return Reply::Now(refused(error));
    }
    let group = request.group_id.clone();
    let is_joining = request.member_epoch == 0;
    let admission = is_joining.then(|| broker.mirrors.admission_for(&group, OffsetKind::Share)).flatten();
    let beat = ShareHeartbeat {
        request,
        client_id: cx.client_id.clone().unwrap_or_default(),
        client_host: Str::from(format!("/{}", cx.address().ip())),
    };
    let submit = move || broker.groups.submit_share(&group, |ticket| ShareOperation::Heartbeat(beat, ticket));
    if let Some(admission) = admission {
        return Reply::later(async move {
            accepted(admission.await.and_then(|()| submit())).await.unwrap_or_else(refused)
        });
    }
    let pending = submit();
    Reply::later(async move { accepted(pending).await.unwrap_or_else(refused) })
}

fn check(broker: &Broker, cx: &Context, request: &ShareGroupHeartbeatRequest) -> Result<(), GroupError> {
    let access = broker.groups.check_share_access(cx, Operation::Read, &request.group_id);
    access.map_err(|code| broker.groups.explain_refusal(SHARE_VERSION, code))?;
    let mut topics = request.subscribed_topic_names.iter().flatten();
    if topics.any(|name| !cx.allowed(Operation::Describe, Resource::topic(name))) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    protection::check_use(&broker.metadata.current(), &request.group_id)?;
    broker.check_access_as(cx, Access::of_member_epoch(request.member_epoch))?;
    Ok(check_share_heartbeat(request)?)
}

fn refused(GroupError { error_code, error_message }: GroupError) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
}
