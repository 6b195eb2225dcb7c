//! StreamsGroupHeartbeat (key 88, KIP-1071): a thread of a Kafka Streams application joins or leaves its group, or
//! renews its session and gets its tasks.

use std::sync::Arc;
use std::time::Duration;

use coordination::group_coordinator::{GroupError, accepted, protection};
use coordinator::{StreamsHeartbeat, StreamsOperation, StreamsResponse, check_streams_topics};
use metadata::features::STREAMS_VERSION;
use protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

use super::access::Access;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: StreamsGroupHeartbeatRequest,
) -> Reply<StreamsGroupHeartbeatResponse> {
    let group = request.group_id.clone();
    let beat = match check(&broker, &cx, request) {
        Ok(beat) => Box::new(beat),
        Err(error) => return Reply::Now(refused(error)),
    };
    let admission = beat.is_joining().then(|| broker.mirrors.admission(&group)).flatten();
    let operation = |ticket| StreamsOperation::Heartbeat(beat, ticket);
    if let Some(admission) = admission {
        return Reply::later(async move {
            let pending = admission.await.and_then(|()| broker.groups.submit_streams(&group, operation));
            accepted(pending).await.map_or_else(refused, |result| create_topics(&broker, &cx, result))
        });
    }
    let pending = broker.groups.submit_streams(&group, operation);
    Reply::later(async move {
        accepted(pending).await.map_or_else(refused, |result| create_topics(&broker, &cx, result))
    })
}

fn check(
    broker: &Broker,
    cx: &Context,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsHeartbeat, GroupError> {
    let access = broker.groups.check_streams_access(cx, Operation::Read, &request.group_id);
    access.map_err(|code| broker.groups.explain_refusal(STREAMS_VERSION, code))?;
    protection::check_use(&broker.metadata.current(), &request.group_id)?;
    broker.check_access_as(cx, Access::of_member_epoch(request.member_epoch))?;
    if check_streams_topics(&request)?
        .iter()
        .any(|name| !cx.allowed(Operation::Describe, Resource::topic(name)))
    {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    let client_host = Str::from(format!("/{}", cx.address().ip()));
    Ok(StreamsHeartbeat::new(request, cx.version, cx.client_id.clone().unwrap_or_default(), client_host)?)
}

/// Starts to create the missing internal topics as the client. The status of the response reports what prevents that.
fn create_topics(
    broker: &Broker,
    cx: &Context,
    mut result: StreamsResponse,
) -> StreamsGroupHeartbeatResponse {
    let topics = std::mem::take(&mut result.missing_topics);
    if topics.is_empty() {
        return result.response;
    }
    let may_create_all = cx.allowed(Operation::Create, Resource::CLUSTER);
    let is_denied = |name: &&Str| !may_create_all && !cx.allowed(Operation::Create, Resource::topic(name));
    let denied: Vec<&Str> = topics.iter().map(|topic| &topic.name).filter(is_denied).collect();
    if denied.is_empty() {
        let retry_after = Duration::from_millis(2 * result.response.heartbeat_interval_ms as u64);
        let failures = broker.auto_creation.start_for_streams(cx, &topics, retry_after);
        result.explain_missing_topics("Creation failed", &failures);
    } else {
        result.explain_missing_topics("The client needs the CREATE permission on", &denied);
    }
    result.response
}

fn refused(GroupError { error_code, error_message }: GroupError) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
}
