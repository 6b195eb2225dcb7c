//! AddOffsetsToTxn (key 25): adds the partition of `__consumer_offsets` that stores a group to a transaction.

use std::sync::Arc;

use coordination::coordinators::locate;
use coordination::transactions::{Addition, for_client, may_hang};
use coordinator::Producer;
use protocol::coordinator_keys::partition_of;
use protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use protocol::{ErrorCode, InternalTopic, Str};
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: AddOffsetsToTxnRequest,
) -> Reply<AddOffsetsToTxnResponse> {
    let version = cx.version;
    let response = move |error| AddOffsetsToTxnResponse {
        error_code: for_client(error, version >= 2).code(),
        ..Default::default()
    };
    if !cx.allowed(Operation::Write, Resource::transactional_id(&request.transactional_id)) {
        return Reply::Now(response(ErrorCode::TransactionalIdAuthorizationFailed));
    }
    if !cx.allowed(Operation::Read, Resource::group(&request.group_id)) {
        return Reply::Now(response(ErrorCode::GroupAuthorizationFailed));
    }
    if let Err(error) = broker.check_access(&cx) {
        return Reply::Now(response(error));
    }
    let topic = InternalTopic::ConsumerOffsets;
    let index = match locate(&broker.metadata.current(), topic, &request.group_id) {
        Some(location) => location.partition,
        // The client's next request, FindCoordinator, creates the topic.
        None => partition_of(&request.group_id, broker.config.server.int(topic.partitions_setting())),
    };
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let partitions = vec![(Str::from_static(topic.name()), index)];
    let errors = broker.transactions.add_partitions(
        &request.transactional_id,
        producer,
        partitions,
        Addition::ByClient,
    );
    // Without verification, the coordinator does not learn whether the offsets arrive.
    let is_watched = cx.software().is_some_and(|it| may_hang(&it.name, &it.version))
        && broker.verifier.is_required(producer, false);
    Reply::later(async move {
        let error = errors.await[0];
        if is_watched && error == ErrorCode::None {
            broker.transactions.kind().offset_commits.watch(cx, &request.transactional_id, index);
        }
        response(error)
    })
}
