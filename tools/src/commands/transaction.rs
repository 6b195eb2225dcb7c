//! `weir transaction`: list, describe, abort, find hanging transactions.

use admin::client::{Client, in_words, told};
use admin::moment;
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::{InitProducerIdRequest, ListTransactionsRequest};
use protocol::{Str, calendar};

use crate::cli::{TransactionAbortArgs, TransactionCommand, TransactionListArgs};
use crate::output::Output;

pub(crate) mod coordinators;
mod hanging;
pub(crate) mod open;

const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
const IDLE_STATES: [&str; 3] = ["Empty", "CompleteCommit", "CompleteAbort"];

/// Runs the command and returns its output.
pub async fn run(client: Client, command: TransactionCommand) -> Result<Output, String> {
    match command {
        TransactionCommand::List(args) => list(&client, args).await,
        TransactionCommand::Describe { ids } => describe(&client, &ids).await,
        TransactionCommand::Abort(TransactionAbortArgs { id: Some(id), .. }) => fence(&client, &id).await,
        TransactionCommand::Abort(TransactionAbortArgs { topic, partition, start_offset, .. }) => {
            let place = topic.map(Str::from).zip(partition).zip(start_offset);
            let (partition, start_offset) = place.expect("clap requires all three without an id");
            hanging::abort(&client, partition, start_offset).await
        }
        TransactionCommand::FindHanging { topics, all } => hanging::find(&client, &topics, all).await,
    }
}

async fn list(client: &Client, args: TransactionListArgs) -> Result<Output, String> {
    let mut request = ListTransactionsRequest {
        state_filters: args.states.iter().map(|text| state_name(text)).collect::<Result<_, _>>()?,
        producer_id_filters: args.producer_ids,
        ..Default::default()
    };
    if let Some(duration) = &args.open_for {
        request.duration_filter = moment::duration_ms(duration)?;
        // The duration filter alone also matches transactions that have ended.
        request.state_filters = OPEN_STATES.map(Str::from_static).to_vec();
    }
    let mut output = Output::new(&["transactional_id", "state", "producer_id", "coordinator"]);
    let mut found = Vec::new();
    for broker in client.metadata(Some(&[])).await?.brokers {
        match coordinators::list(client, broker.node_id, &request).await {
            Ok(listed) => found.extend(listed.into_iter().map(|state| (state, broker.node_id))),
            Err(why) => output.failure(why),
        }
    }
    found.sort_by(|a, b| a.0.transactional_id.cmp(&b.0.transactional_id));
    for (state, coordinator) in found {
        output.row(vec![
            state.transactional_id.as_str().into(),
            state.transaction_state.as_str().into(),
            state.producer_id.into(),
            coordinator.into(),
        ]);
    }
    // The note is optional, because the user may lack the permission to describe the transaction log.
    if coordinators::leaders(client).await.is_ok_and(|all| all.iter().any(|leader| leader.broker_id < 0)) {
        output.note(format!("the list may be incomplete: {}", coordinators::OFFLINE));
    }
    Ok(output)
}

/// Brokers compare state names case-sensitively.
fn state_name(text: &str) -> Result<Str, String> {
    let states = [&OPEN_STATES[..], &IDLE_STATES].concat();
    let found = states.iter().copied().find(|state| state.eq_ignore_ascii_case(text.trim()));
    let unknown = || format!("{text:?} is not a transaction state; expected one of {}", states.join(", "));
    found.map(Str::from_static).ok_or_else(unknown)
}

async fn describe(client: &Client, ids: &[String]) -> Result<Output, String> {
    let mut output = Output::new(&[
        "transactional_id",
        "state",
        "producer_id",
        "producer_epoch",
        "coordinator",
        "timeout_ms",
        "open_since",
        "partitions",
    ]);
    for id in ids {
        match coordinators::describe(client, id).await {
            Ok((coordinator, state)) => {
                let is_open = OPEN_STATES.contains(&state.transaction_state.as_str());
                let since = Some(state.transaction_start_time_ms).filter(|ms| is_open && *ms >= 0);
                output.row(vec![
                    id.as_str().into(),
                    state.transaction_state.as_str().into(),
                    state.producer_id.into(),
                    state.producer_epoch.into(),
                    coordinator.into(),
                    state.transaction_timeout_ms.into(),
                    since.map(calendar::in_utc).into(),
                    partition_names(&state).into(),
                ]);
            }
            Err(why) => output.failure(why),
        }
    }
    Ok(output)
}

fn partition_names(state: &TransactionState) -> Vec<String> {
    let topics = state.topics.iter();
    let mut all: Vec<_> = topics.flat_map(|t| t.partitions.iter().map(|index| (&t.topic, *index))).collect();
    all.sort_unstable();
    all.iter().map(|(topic, index)| format!("{topic}-{index}")).collect()
}

/// Takes over the id as a new producer would. The coordinator grants that after the open transaction has ended.
async fn fence(client: &Client, id: &str) -> Result<Output, String> {
    // InitProducerId would create an id that does not exist.
    let (_, before) = coordinators::describe(client, id).await?;
    let request = InitProducerIdRequest {
        transactional_id: Some(before.transactional_id.clone()),
        // The producer's own time-out may exceed a `transaction.max.timeout.ms` that was lowered since.
        transaction_timeout_ms: before.transaction_timeout_ms.min(client.timeout_ms()),
        ..Default::default()
    };
    let call =
        client.cluster.call_transaction_coordinator(&before.transactional_id, &request, |r| r.error_code);
    let (_, response) = call.await.map_err(in_words)?;
    told(&format!("cannot fence transactional id {id:?}"), response.error_code, None)?;
    let mut output = Output::new(&["transactional_id", "producer_id", "state_before", "fenced"]);
    let state = before.transaction_state.as_str();
    output.row(vec![id.into(), before.producer_id.into(), state.into(), true.into()]);
    if state == "PrepareCommit" {
        output.note("the transaction was not aborted: its producer had already committed it");
    } else if IDLE_STATES.contains(&state) {
        output.note("no transaction was open");
    }
    Ok(output)
}
