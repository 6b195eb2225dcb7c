//! Finds open transactions at partition leaders and coordinators, and aborts them.

pub mod coordinators;
pub mod hanging;
pub mod open;

use protocol::messages::InitProducerIdRequest;
use protocol::messages::describe_transactions_response::TransactionState;

use crate::AdminError;
use crate::client::Client;
use crate::error::check_about;

pub const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
pub const IDLE_STATES: [&str; 3] = ["Empty", "CompleteCommit", "CompleteAbort"];

/// Takes over the id as a new producer would. The coordinator grants that after the open transaction has ended.
/// Returns the state before.
pub async fn fence(client: &Client, id: &str) -> Result<TransactionState, AdminError> {
    // InitProducerId would create an id that does not exist.
    let (_, before) = coordinators::describe(client, id).await?;
    if client.is_dry_run {
        return Ok(before);
    }
    let request = InitProducerIdRequest {
        transactional_id: Some(before.transactional_id.clone()),
        // The producer's own time-out may exceed a `transaction.max.timeout.ms` that was lowered since.
        transaction_timeout_ms: before.transaction_timeout_ms.min(client.timeout_ms()),
        ..Default::default()
    };
    let call =
        client.cluster.call_transaction_coordinator(&before.transactional_id, &request, |r| r.error_code);
    let (_, response) = call.await?;
    let resource = format!("transactional id {id:?}");
    check_about(&resource, &format!("cannot fence {resource}"), response.error_code, None)?;
    Ok(before)
}

/// The reason why `fence` has aborted nothing, given its result.
pub fn not_aborted(before: &TransactionState) -> Option<&'static str> {
    match before.transaction_state.as_str() {
        "PrepareCommit" => Some("the transaction was not aborted: its producer had already committed it"),
        state => IDLE_STATES.contains(&state).then_some("no transaction was open"),
    }
}

pub fn partition_names(state: &TransactionState) -> Vec<String> {
    let topics = state.topics.iter();
    let mut all: Vec<_> = topics.flat_map(|t| t.partitions.iter().map(|index| (&t.topic, *index))).collect();
    all.sort_unstable();
    all.iter().map(|(topic, index)| format!("{topic}-{index}")).collect()
}
