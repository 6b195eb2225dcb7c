//! FindCoordinator (key 10): returns the broker that coordinates a group, a transactional id or a share-partition.
//!
//! The first request starts the creation of the internal topic and gets a retriable error.

use std::sync::Arc;

use coordination::coordinators::{Location, locate};
use coordinator::share_state::ShareKey;
use metadata::Image;
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse, MetadataResponse};
use protocol::{ErrorCode, InternalTopic, Str};
use replica::cluster::auto_creation::Requester;
use security::denial;
use wire::{Context, Operation, Reply, Resource};

use super::{referral, standby};
use crate::broker::Broker;

/// Kafka's `CoordinatorType`.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: FindCoordinatorRequest,
) -> Reply<FindCoordinatorResponse> {
    let image = broker.metadata.current();
    let partner = match standby::is_referred(&broker, &cx, &image) {
        true => Some(Box::pin(referral::coordinators(&broker, &cx)).await),
        false => None,
    };
    let find = |key: &Str| {
        let found = find(&broker, &cx, &image, partner.as_ref(), request.key_type, key);
        let (error, (node_id, host, port)) = match found {
            Ok(node) => (ErrorCode::None, node),
            Err(error) => (error, (-1, Str::default(), -1)),
        };
        let words = match request.key_type {
            SHARE if cx.version < 4 => "share coordinators need version 6 of FindCoordinator",
            GROUP | TRANSACTION | SHARE => "",
            _ => "unknown coordinator type",
        };
        let key = key.clone();
        let error_code = error.code();
        let error_message = Some(Str::from_static(words));
        Coordinator { key, node_id, host, port, error_code, error_message, ..Default::default() }
    };
    if cx.version >= 4 {
        let coordinators = request.coordinator_keys.iter().map(find).collect();
        return Reply::Now(FindCoordinatorResponse { coordinators, ..Default::default() });
    }
    let found = find(&request.key);
    let is_found = found.error_code == ErrorCode::None.code();
    Reply::Now(FindCoordinatorResponse {
        error_code: found.error_code,
        // Kafka's message for success is "NONE".
        error_message: match is_found {
            true => Some(Str::from_static("NONE")),
            false => denial(ErrorCode::from_code(found.error_code)).or(found.error_message),
        },
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..Default::default()
    })
}

fn find(
    broker: &Arc<Broker>,
    cx: &Context,
    image: &Image,
    partner: Option<&MetadataResponse>,
    kind: i8,
    key: &str,
) -> Result<(i32, Str, i32), ErrorCode> {
    let may_describe = |resource| cx.allowed(Operation::Describe, resource);
    let topic = match kind {
        GROUP if may_describe(Resource::group(key)) => InternalTopic::ConsumerOffsets,
        GROUP => return Err(ErrorCode::GroupAuthorizationFailed),
        TRANSACTION if may_describe(Resource::transactional_id(key)) => InternalTopic::TransactionState,
        TRANSACTION => return Err(ErrorCode::TransactionalIdAuthorizationFailed),
        SHARE if cx.version < 6 => return Err(ErrorCode::InvalidRequest),
        SHARE if cx.allowed(Operation::ClusterAction, Resource::CLUSTER) => InternalTopic::ShareGroupState,
        SHARE => return Err(ErrorCode::ClusterAuthorizationFailed),
        _ => return Err(ErrorCode::InvalidRequest),
    };
    if let Some(partner) = partner {
        let found = referral::coordinator(partner, topic, key).ok_or(ErrorCode::CoordinatorNotAvailable);
        let (id, host, port) = found.inspect_err(|_| cx.disconnect())?;
        return Ok((referral::coordinator_id(broker, cx, id), host, port));
    }
    let key = match kind {
        SHARE => &ShareKey::parse(key).ok_or(ErrorCode::InvalidRequest)?.to_string(),
        _ => key,
    };
    let Some(Location { leader, .. }) = locate(image, topic, key) else {
        broker.auto_creation.start(&Requester::Broker, vec![Str::from_static(topic.name())]);
        return Err(ErrorCode::CoordinatorNotAvailable);
    };
    let endpoint = broker.endpoint(image, leader, &cx.listener().name);
    let (endpoint, _) = endpoint.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    Ok((leader, endpoint.host, i32::from(endpoint.port)))
}
