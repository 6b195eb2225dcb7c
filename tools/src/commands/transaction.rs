//! `weir transaction`: list, describe, abort, find hanging transactions.

use admin::client::Client;
use admin::transactions::hanging::{self, Finding, Status};
use admin::transactions::{self, IDLE_STATES, OPEN_STATES, coordinators, partition_names};
use admin::{AdminError, across_coordinators};
use protocol::messages::ListTransactionsRequest;
use protocol::messages::list_transactions_response::TransactionState;
use protocol::{Str, calendar};
use wire::client::NamedPartition;

use crate::cli::{TransactionAbortArgs, TransactionCommand, TransactionListArgs};
use crate::output::Output;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: TransactionCommand) -> Result<Output, String> {
    match command {
        TransactionCommand::List(args) => list(&client, args).await,
        TransactionCommand::Describe { ids } => describe(&client, &ids).await,
        TransactionCommand::Abort(TransactionAbortArgs { id: Some(id), .. }) => fence(&client, &id).await,
        TransactionCommand::Abort(TransactionAbortArgs { topic, partition, start_offset, .. }) => {
            let place = topic.map(Str::from).zip(partition).zip(start_offset);
            let (partition, start_offset) = place.expect("clap requires all three without an id");
            abort_hanging(&client, partition, start_offset).await
        }
        TransactionCommand::FindHanging { topics, all } => find_hanging(&client, &topics, all).await,
    }
}

async fn list(client: &Client, args: TransactionListArgs) -> Result<Output, String> {
    let mut request = ListTransactionsRequest {
        state_filters: args.states.iter().map(|text| state_name(text)).collect::<Result<_, _>>()?,
        producer_id_filters: args.producer_ids,
        ..Default::default()
    };
    if let Some(ms) = args.open_for {
        request.duration_filter = ms;
        // The duration filter alone also matches transactions that have ended.
        request.state_filters = OPEN_STATES.map(Str::from_static).to_vec();
    }
    let mut output = Output::new(&["transactional_id", "state", "producer_id", "coordinator"]);
    let (mut found, missing) = across_coordinators(client, || list_of_brokers(client, &request)).await?;
    missing.into_iter().for_each(|why| output.failure(why));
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
        output.note(format!("the list may be incomplete: {}", coordinators::offline().full_message()));
    }
    Ok(output)
}

/// Each id with its coordinator, and the errors of the other brokers.
async fn list_of_brokers(
    client: &Client,
    request: &ListTransactionsRequest,
) -> Result<(Vec<(TransactionState, i32)>, Vec<AdminError>), AdminError> {
    let mut found = Vec::new();
    let mut missing = Vec::new();
    for broker in client.metadata(Some(&[])).await?.brokers {
        match coordinators::list(client, broker.node_id, request).await {
            Ok(listed) => found.extend(listed.into_iter().map(|state| (state, broker.node_id))),
            Err(why) => missing.push(why),
        }
    }
    Ok((found, missing))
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

async fn fence(client: &Client, id: &str) -> Result<Output, String> {
    let before = transactions::fence(client, id).await?;
    let mut output = Output::new(&["transactional_id", "producer_id", "state_before", "fenced"]);
    let state = before.transaction_state.as_str();
    output.row(vec![id.into(), before.producer_id.into(), state.into(), true.into()]);
    transactions::not_aborted(&before).into_iter().for_each(|why| output.note(why));
    Ok(output)
}

async fn find_hanging(client: &Client, topics: &[String], all: bool) -> Result<Output, String> {
    let mut failures = Vec::new();
    let findings = hanging::find(client, topics, &mut failures).await?;
    let mut output = Output::new(&[
        "topic",
        "partition",
        "start_offset",
        "producer_id",
        "producer_epoch",
        "last_timestamp",
        "status",
        "transactional_id",
    ]);
    for finding in findings.iter().filter(|finding| all || finding.status == Status::Hanging) {
        let Finding { partition: (topic, index), producer, status, owner } = finding;
        output.row(vec![
            topic.as_str().into(),
            (*index).into(),
            producer.current_txn_start_offset.into(),
            producer.producer_id.into(),
            producer.producer_epoch.into(),
            (producer.last_timestamp >= 0).then(|| calendar::in_utc(producer.last_timestamp)).into(),
            status.name().into(),
            owner.as_ref().map(|(id, _)| id.as_str()).into(),
        ]);
    }
    if findings.iter().any(|finding| finding.status == Status::Hanging) {
        output.note(
            "`weir transaction abort --topic TOPIC --partition N --start-offset OFFSET` aborts a hanging transaction",
        );
    } else if failures.is_empty() {
        let has_more = !all && !findings.is_empty();
        output.note(format!(
            "no transaction is hanging{}",
            if has_more { "; --all shows the open ones" } else { "" }
        ));
    }
    failures.into_iter().for_each(|why| output.failure(why));
    Ok(output)
}

async fn abort_hanging(
    client: &Client,
    (topic, index): NamedPartition,
    start_offset: i64,
) -> Result<Output, String> {
    let producer_id = hanging::abort(client, (topic.clone(), index), start_offset).await?;
    Ok(Output::single(&[
        ("topic", topic.as_str().into()),
        ("partition", index.into()),
        ("start_offset", start_offset.into()),
        ("producer_id", producer_id.into()),
        ("aborted", true.into()),
    ]))
}
