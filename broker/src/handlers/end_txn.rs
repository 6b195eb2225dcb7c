//! EndTxn (key 26): commits or aborts a transaction.
//!
//! The response is sent when the decision is committed in `__transaction_state`. The markers follow.

use std::sync::Arc;

use coordination::transactions::for_client;
use coordinator::{Producer, TransactionOperation};
use protocol::ErrorCode;
use protocol::messages::{EndTxnRequest, EndTxnResponse};
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

/// From this version on, the client takes a new epoch from each response (transaction version 2).
const BUMPS_EPOCH_FROM: i16 = 5;

pub async fn handle(broker: Arc<Broker>, cx: Context, request: EndTxnRequest) -> Reply<EndTxnResponse> {
    // The connection reads no further request meanwhile, so a later request cannot overtake the decision.
    Reply::Now(match end(&broker, &cx, &request).await {
        Ok(next) => EndTxnResponse { producer_id: next.id, producer_epoch: next.epoch, ..Default::default() },
        Err(error) => {
            EndTxnResponse { error_code: for_client(error, cx.version >= 2).code(), ..Default::default() }
        }
    })
}

async fn end(broker: &Broker, cx: &Context, request: &EndTxnRequest) -> Result<Producer, ErrorCode> {
    let id = &request.transactional_id;
    if !cx.allowed(Operation::Write, Resource::transactional_id(id)) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    broker.check_access(cx)?;
    let end = |spare_id, ticket| TransactionOperation::End {
        transactional_id: id.clone(),
        producer: Producer { id: request.producer_id, epoch: request.producer_epoch },
        is_commit: request.committed,
        transaction_version: if cx.version >= BUMPS_EPOCH_FROM { 2 } else { 0 },
        spare_id,
        ticket,
    };
    broker.transactions.perform_with_ids(id, &broker.producer_ids, end).await
}
