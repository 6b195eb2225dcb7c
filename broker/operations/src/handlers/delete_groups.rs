//! DeleteGroups (key 42, KIP-229): deletes empty groups and their offsets.

use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use coordination::coordinators::PendingResponse;
use coordination::group_coordinator::GroupError;
use coordination::group_coordinator::protection::check_deletion;
use coordinator::GroupOperation;
use host::Instant;
use metadata::Image;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

/// A client deletes a delivery and then its groups. This broker may not know of the first step yet.
const METADATA_WAIT: Duration = Duration::from_secs(1);

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DeleteGroupsRequest,
) -> Reply<DeleteGroupsResponse> {
    let deadline = broker.host.clock().now() + METADATA_WAIT;
    let mut waiting = Vec::with_capacity(request.groups_names.len());
    for group in request.groups_names {
        let submitted = submit(&broker, &cx, &group, deadline).await;
        waiting.push((group, submitted));
    }
    Reply::later(async move {
        let mut response = DeleteGroupsResponse::default();
        for (group_id, submitted) in waiting {
            let GroupError { error_code, error_message } = match submitted {
                Ok(pending) => pending.await.unwrap_or_else(|error| error).into(),
                Err(error) => error,
            };
            response.results.push(DeletableGroupResult { group_id, error_code, error_message });
        }
        response
    })
}

async fn submit(
    broker: &Broker,
    cx: &Context,
    group: &Str,
    deadline: Instant,
) -> Result<PendingResponse<ErrorCode>, GroupError> {
    if !cx.allowed(Operation::Delete, Resource::group(group)) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    broker.check_access(cx)?;
    let known = broker.metadata.current();
    if let Err(refusal) = check_deletion(&known, group) {
        let is_free =
            |image: &Arc<Image>| image.end_offset > known.end_offset && check_deletion(image, group).is_ok();
        if !broker.metadata.wait_for(broker.host.clock(), deadline, is_free).await {
            return Err(refusal.into());
        }
    }
    Ok(broker.groups.submit(group, |ticket| GroupOperation::DeleteGroup(group.clone(), ticket))?)
}
