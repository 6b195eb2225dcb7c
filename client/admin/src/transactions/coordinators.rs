//! Reads the state of transactional ids from their coordinators.
//!
//! ListTransactions silently omits ids whose coordinator is offline or moving, and ids that the user may not describe.
//! Their transactions would appear to be hanging, so `of_producers` fails in these cases.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::list_transactions_response::TransactionState as Listed;
use protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
};
use protocol::{ErrorCode, InternalTopic, Str};

use super::OPEN_STATES;
use crate::client::Client;
use crate::error::{check_about, check_resource};
use crate::wait_limit::retried;
use crate::{AdminError, ErrorKind, each_broker};

/// The error for a coordinator that is offline.
pub fn offline() -> AdminError {
    AdminError::new(ErrorKind::Unavailable, "a partition of __transaction_state has no leader")
        .about("topic __transaction_state")
        .with_advice("; `weir topic describe __transaction_state --unavailable` shows it")
}

/// The leader of a partition of `__transaction_state`.
#[derive(PartialEq, Eq)]
pub struct Leader {
    /// -1 if the partition is offline.
    pub broker_id: i32,
    epoch: i32,
}

/// The leaders in partition order. Empty if the cluster has never had a transactional producer.
pub async fn leaders(client: &Client) -> Result<Vec<Leader>, AdminError> {
    let name = InternalTopic::TransactionState.name();
    let topics = client.metadata(Some(&[name.to_owned()])).await?.topics;
    let mut topic = topics.into_iter().next().ok_or_else(|| {
        AdminError::new(ErrorKind::Corrupt, format!("the broker did not describe {name}"))
            .about(format!("topic {name}"))
    })?;
    if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
        check_resource(&format!("topic {name}"), topic.error_code, None)?;
    }
    topic.partitions.sort_by_key(|p| p.partition_index);
    Ok(topic.partitions.iter().map(|p| Leader { broker_id: p.leader_id, epoch: p.leader_epoch }).collect())
}

/// The matching ids of one broker. Waits while it loads them.
pub async fn list(
    client: &Client,
    broker_id: i32,
    request: &ListTransactionsRequest,
) -> Result<Vec<Listed>, AdminError> {
    let call = || client.call_broker(broker_id, request);
    let response = retried(client, call, |r| r.as_ref().is_ok_and(|r| is_retriable(r.error_code))).await?;
    check_list(broker_id, response.error_code)?;
    Ok(response.transaction_states)
}

fn check_list(broker_id: i32, code: i16) -> Result<(), AdminError> {
    let broker = format!("broker {broker_id}");
    check_about(&broker, &format!("cannot list the transactions of {broker}"), code, None)
}

fn is_retriable(code: i16) -> bool {
    ErrorCode::from_code(code).is_retriable()
}

/// The coordinator's broker id and the state of an id that must exist.
pub async fn describe(client: &Client, id: &str) -> Result<(i32, TransactionState), AdminError> {
    if id.is_empty() {
        return Err(AdminError::new(ErrorKind::Invalid, "the transactional id is empty"));
    }
    let (key, what) = (Str::from(id), format!("transactional id {id:?}"));
    let request = DescribeTransactionsRequest { transactional_ids: vec![key.clone()], ..Default::default() };
    let code_of = |r: &DescribeTransactionsResponse| r.transaction_states.first().map_or(0, |s| s.error_code);
    let call = client.cluster.call_transaction_coordinator(&key, &request, code_of);
    let (broker_id, mut response) = call.await?;
    let state = response.transaction_states.pop().ok_or_else(|| {
        AdminError::new(ErrorKind::Corrupt, format!("the broker did not describe {what}")).about(&what)
    })?;
    check_resource(&what, state.error_code, None)?;
    Ok((broker_id, state))
}

/// The open transactions, oldest first. Adds an error to `failures` for each broker whose transactions are missing.
pub async fn open(
    client: &Client,
    failures: &mut Vec<AdminError>,
) -> Result<Vec<TransactionState>, AdminError> {
    let request = ListTransactionsRequest {
        state_filters: OPEN_STATES.map(Str::from_static).to_vec(),
        ..Default::default()
    };
    let responses = each_broker(client, &request).await?;
    failures.extend(responses.silent);
    let mut found = Vec::new();
    for (broker_id, response) in responses.received {
        failures.extend(check_list(broker_id, response.error_code).err());
        let ids = response.transaction_states.into_iter().map(|listed| listed.transactional_id).collect();
        match describe_at(client, broker_id, ids).await {
            Ok(states) => found.extend(states),
            Err(why) => failures.push(why),
        }
    }
    found.retain(|state| OPEN_STATES.contains(&state.transaction_state.as_str()));
    found.sort_by_key(|state| state.transaction_start_time_ms);
    Ok(found)
}

/// The transactional ids that use these producer ids, by producer id.
pub async fn of_producers(
    client: &Client,
    producer_ids: BTreeSet<i64>,
) -> Result<BTreeMap<i64, TransactionState>, AdminError> {
    let before = leaders(client).await?;
    if before.iter().any(|leader| leader.broker_id < 0) {
        return Err(offline());
    }
    let request = ListTransactionsRequest {
        producer_id_filters: producer_ids.into_iter().collect(),
        ..Default::default()
    };
    let mut found = BTreeMap::new();
    let broker_ids: Vec<i32> = before.iter().map(|leader| leader.broker_id).collect();
    for (broker_id, probes) in protocol::coordinator_keys::probes_by_leader(&broker_ids) {
        // This fails unless the broker has loaded its partitions and the user may describe any id.
        describe_at(client, broker_id, probes).await?;
        let ids = list(client, broker_id, &request).await?.into_iter().map(|listed| listed.transactional_id);
        let states = describe_at(client, broker_id, ids.collect()).await?;
        found.extend(states.into_iter().map(|state| (state.producer_id, state)));
    }
    if leaders(client).await? != before {
        return Err(AdminError::new(
            ErrorKind::Unavailable,
            "a transaction coordinator has moved; try again",
        ));
    }
    Ok(found)
}

/// The states of those ids that exist. Waits while the broker loads them.
async fn describe_at(
    client: &Client,
    broker_id: i32,
    ids: Vec<Str>,
) -> Result<Vec<TransactionState>, AdminError> {
    let request = DescribeTransactionsRequest { transactional_ids: ids, ..Default::default() };
    let call = || client.call_broker(broker_id, &request);
    let response = retried(client, call, |r| r.as_ref().is_ok_and(|r| is_retriable(first_error(r)))).await?;
    let code = first_error(&response);
    if code == ErrorCode::TransactionalIdAuthorizationFailed.code() {
        return Err(AdminError::new(
            ErrorKind::Forbidden,
            "this requires the Describe permission on all transactional ids",
        )
        .with_code(ErrorCode::TransactionalIdAuthorizationFailed));
    }
    let broker = format!("broker {broker_id}");
    check_about(&broker, &format!("the coordinator on {broker}"), code, None)?;
    Ok(response.transaction_states.into_iter().filter(|state| state.error_code == 0).collect())
}

/// An id that does not exist is no error.
fn first_error(response: &DescribeTransactionsResponse) -> i16 {
    let mut codes = response.transaction_states.iter().map(|state| state.error_code);
    codes.find(|code| ![0, ErrorCode::TransactionalIdNotFound.code()].contains(code)).unwrap_or(0)
}
