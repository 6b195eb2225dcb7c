//! ListTransactions (key 66): lists the transactional ids that this broker coordinates.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker::Broker;
use coordinator::{TransactionOperation, is_transaction_state};
use protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use protocol::pattern::from_re2j;
use protocol::{ErrorCode, Str};
use regex::{Regex, RegexBuilder};
use wire::{Context, Operation, Reply, Resource};

const COMPILED_PATTERN_BYTES_MAX: usize = 1024 * 1024;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ListTransactionsRequest,
) -> Reply<ListTransactionsResponse> {
    let failed =
        |error: ErrorCode| ListTransactionsResponse { error_code: error.code(), ..Default::default() };
    Reply::later(async move { list(&broker, &cx, request).await.unwrap_or_else(failed) })
}

async fn list(
    broker: &Broker,
    cx: &Context,
    request: ListTransactionsRequest,
) -> Result<ListTransactionsResponse, ErrorCode> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(compile).transpose()?;
    let mut seen = BTreeSet::new();
    let distinct = request.state_filters.into_iter().filter(|name| seen.insert(name.clone()));
    let (states, unknown_state_filters): (Vec<Str>, Vec<Str>) =
        distinct.partition(|name| is_transaction_state(name));
    let mut response = ListTransactionsResponse { unknown_state_filters, ..Default::default() };
    if states.is_empty() && !response.unknown_state_filters.is_empty() {
        return Ok(response);
    }
    let producer_ids = Arc::new(BTreeSet::from_iter(request.producer_id_filters));
    let shards = broker.transactions.submit_to_all(|ticket| TransactionOperation::List {
        states: states.clone(),
        producer_ids: Arc::clone(&producer_ids),
        duration_ms: request.duration_filter,
        ticket,
    })?;
    for pending in shards {
        // Clients do not retry NOT_COORDINATOR here, because they sent the request to every broker.
        let mut listed = pending.await.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        listed.retain(|state| {
            pattern.as_ref().is_none_or(|pattern| pattern.is_match(&state.transactional_id))
                && cx.allowed(Operation::Describe, Resource::transactional_id(&state.transactional_id))
        });
        response.transaction_states.append(&mut listed);
    }
    Ok(response)
}

/// The whole id must match, as in Kafka, which reads expressions with RE2/J.
fn compile(pattern: &str) -> Result<Regex, ErrorCode> {
    let translated = from_re2j(pattern).map_err(|_| ErrorCode::InvalidRegularExpression)?;
    RegexBuilder::new(&format!("^(?:{translated})$"))
        .size_limit(COMPILED_PATTERN_BYTES_MAX)
        .build()
        .map_err(|_| ErrorCode::InvalidRegularExpression)
}
