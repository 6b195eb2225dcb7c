//! DescribeTransactions (key 65): returns the producer, state and partitions of transactional ids.

use std::sync::Arc;

use broker::Broker;
use coordination::coordinators::response_of;
use coordinator::TransactionOperation;
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

/// How many ids of one request wait in the queues of the shards at the same time.
const QUEUED_IDS_MAX: usize = 100;
/// Limits the memory of a request that repeats the id of a large transaction. Further ids get INVALID_REQUEST.
const PARTITIONS_MAX: usize = 2_000_000;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeTransactionsRequest,
) -> Reply<DescribeTransactionsResponse> {
    Reply::later(async move {
        let may_see = |resource: Resource<'_>| cx.allowed(Operation::Describe, resource);
        let submit = |id: &Str, partitions: usize| {
            if !may_see(Resource::transactional_id(id)) {
                return Err(ErrorCode::TransactionalIdAuthorizationFailed);
            }
            if id.is_empty() || partitions > PARTITIONS_MAX {
                return Err(ErrorCode::InvalidRequest);
            }
            broker.transactions.submit(id, |ticket| TransactionOperation::Describe(id.clone(), ticket))
        };
        let mut response = DescribeTransactionsResponse::default();
        let mut partitions = 0;
        for ids in request.transactional_ids.chunks(QUEUED_IDS_MAX) {
            let pending: Vec<_> = ids.iter().map(|id| submit(id, partitions)).collect();
            for (id, pending) in ids.iter().zip(pending) {
                let mut state = response_of(pending).await.unwrap_or_else(|error| TransactionState {
                    error_code: error.code(),
                    transactional_id: id.clone(),
                    ..Default::default()
                });
                partitions += state.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
                state.topics.retain(|topic| may_see(Resource::topic(&topic.topic)));
                response.transaction_states.push(state);
            }
        }
        response
    })
}
