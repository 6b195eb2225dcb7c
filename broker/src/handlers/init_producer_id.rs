//! InitProducerId (key 22): assigns an id and an epoch to a producer.
//!
//! With a transactional id, it also fences the earlier producer and aborts its open transaction.

use std::sync::Arc;

use coordination::transactions::for_client;
use coordinator::{Producer, TransactionOperation};
use protocol::ErrorCode;
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use replica::errors::Coded;
use wire::{Context, Operation, Reply, Resource, ResourceType};

use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: InitProducerIdRequest,
) -> Reply<InitProducerIdResponse> {
    let version = cx.version;
    let refused = move |error| InitProducerIdResponse {
        error_code: for_client(error, version >= 4).code(),
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    if let Err(error) = check(&broker, &cx, &request) {
        return Reply::Now(refused(error));
    }
    Reply::later(async move {
        init(&broker, &request).await.map_or_else(refused, |producer| InitProducerIdResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..Default::default()
        })
    })
}

fn check(broker: &Broker, cx: &Context, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    if let Some(id) = &request.transactional_id
        && !cx.allowed(Operation::Write, Resource::transactional_id(id))
    {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    let may_write = || {
        cx.allowed(Operation::IdempotentWrite, Resource::CLUSTER)
            || cx.allowed_any(Operation::Write, ResourceType::Topic)
    };
    if request.transactional_id.is_none() && !may_write() {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    // Id and epoch must be both set or both unset.
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return Err(ErrorCode::InvalidRequest);
    }
    let timeout_ms_max = broker.config.server.int("transaction.max.timeout.ms");
    match request.transactional_id.as_deref() {
        Some("") => Err(ErrorCode::InvalidRequest),
        // Kafka returns these codes while two-phase commit (KIP-939) is disabled.
        Some(_) if request.enable2_pc => Err(ErrorCode::TransactionalIdAuthorizationFailed),
        Some(_) if request.keep_prepared_txn => Err(ErrorCode::UnsupportedVersion),
        Some(_) if !(1..=timeout_ms_max).contains(&request.transaction_timeout_ms) => {
            Err(ErrorCode::InvalidTransactionTimeout)
        }
        Some(_) => broker.check_access(cx),
        None => Ok(()),
    }
}

async fn init(broker: &Broker, request: &InitProducerIdRequest) -> Result<Producer, ErrorCode> {
    let Some(id) = &request.transactional_id else {
        let newest = broker.metadata.current().next_producer_id;
        let id = broker.producer_ids.next(newest).await.map_err(|error| error.code())?;
        return Ok(Producer { id: id.0, epoch: 0 });
    };
    let expected = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let init = |spare_id, ticket| TransactionOperation::Init {
        transactional_id: id.clone(),
        timeout_ms: request.transaction_timeout_ms,
        expected: (expected.id != -1).then_some(expected),
        spare_id,
        ticket,
    };
    broker.transactions.perform_with_ids(id, &broker.producer_ids, init).await
}
