//! Reads the state of transactional ids from their coordinators.
//!
//! ListTransactions silently omits ids whose coordinator is offline or moving, and ids that the user may not describe.
//! Their transactions would appear to be hanging, so `of_producers` fails in these cases.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::client::{Client, in_words, told};
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::list_transactions_response::TransactionState as Listed;
use protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
};
use protocol::{ErrorCode, InternalTopic, Str};

pub(super) const RETRY_WAIT: Duration = Duration::from_millis(100);
pub(super) const OFFLINE: &str = "a partition of __transaction_state has no leader; \
    `weir topic describe __transaction_state --unavailable` shows it";

/// The leader of a partition of `__transaction_state`.
#[derive(PartialEq, Eq)]
pub(crate) struct Leader {
    /// -1 if the partition is offline.
    pub(crate) broker_id: i32,
    epoch: i32,
}

/// The leaders in partition order. Empty if the cluster has never had a transactional producer.
pub(crate) async fn leaders(client: &Client) -> Result<Vec<Leader>, String> {
    let name = InternalTopic::TransactionState.name();
    let topics = client.metadata(Some(&[name.to_owned()])).await?.topics;
    let mut topic = topics.into_iter().next().ok_or_else(|| format!("the broker did not describe {name}"))?;
    if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
        told(&format!("topic {name}"), topic.error_code, None)?;
    }
    topic.partitions.sort_by_key(|p| p.partition_index);
    Ok(topic.partitions.iter().map(|p| Leader { broker_id: p.leader_id, epoch: p.leader_epoch }).collect())
}

/// The matching ids of one broker. Waits while it loads them.
pub(crate) async fn list(
    client: &Client,
    broker_id: i32,
    request: &ListTransactionsRequest,
) -> Result<Vec<Listed>, String> {
    let clock = client.host.clock();
    let deadline = clock.now() + client.timeout;
    loop {
        let response = client.call_broker(broker_id, request).await?;
        if !ErrorCode::from_code(response.error_code).is_retriable() || clock.now() >= deadline {
            told(&format!("cannot list the transactions of broker {broker_id}"), response.error_code, None)?;
            return Ok(response.transaction_states);
        }
        clock.sleep(RETRY_WAIT).await;
    }
}

/// The coordinator's broker id and the state of an id that must exist.
pub(crate) async fn describe(client: &Client, id: &str) -> Result<(i32, TransactionState), String> {
    if id.is_empty() {
        return Err("the transactional id is empty".to_owned());
    }
    let (key, what) = (Str::from(id), format!("transactional id {id:?}"));
    let request = DescribeTransactionsRequest { transactional_ids: vec![key.clone()], ..Default::default() };
    let code_of = |r: &DescribeTransactionsResponse| r.transaction_states.first().map_or(0, |s| s.error_code);
    let call = client.cluster.call_transaction_coordinator(&key, &request, code_of);
    let (broker_id, mut response) = call.await.map_err(in_words)?;
    let state =
        response.transaction_states.pop().ok_or_else(|| format!("the broker did not describe {what}"))?;
    told(&what, state.error_code, None)?;
    Ok((broker_id, state))
}

/// The transactional ids that use these producer ids, by producer id.
pub(crate) async fn of_producers(
    client: &Client,
    producer_ids: BTreeSet<i64>,
) -> Result<BTreeMap<i64, TransactionState>, String> {
    let before = leaders(client).await?;
    if before.iter().any(|leader| leader.broker_id < 0) {
        return Err(OFFLINE.to_owned());
    }
    let request = ListTransactionsRequest {
        producer_id_filters: producer_ids.into_iter().collect(),
        ..Default::default()
    };
    let mut found = BTreeMap::new();
    let broker_ids: Vec<i32> = before.iter().map(|leader| leader.broker_id).collect();
    for (broker_id, probes) in coordinator::probes_by_leader(&broker_ids) {
        // This fails unless the broker has loaded its partitions and the user may describe any id.
        describe_at(client, broker_id, probes).await?;
        let ids = list(client, broker_id, &request).await?.into_iter().map(|listed| listed.transactional_id);
        let states = describe_at(client, broker_id, ids.collect()).await?;
        found.extend(states.into_iter().map(|state| (state.producer_id, state)));
    }
    if leaders(client).await? != before {
        return Err("a transaction coordinator has moved; try again".to_owned());
    }
    Ok(found)
}

/// The states of those ids that exist. Waits while the broker loads them.
async fn describe_at(
    client: &Client,
    broker_id: i32,
    ids: Vec<Str>,
) -> Result<Vec<TransactionState>, String> {
    let request = DescribeTransactionsRequest { transactional_ids: ids, ..Default::default() };
    let clock = client.host.clock();
    let deadline = clock.now() + client.timeout;
    loop {
        let mut states = client.call_broker(broker_id, &request).await?.transaction_states;
        states.retain(|state| state.error_code != ErrorCode::TransactionalIdNotFound.code());
        let code = states.iter().map(|state| state.error_code).find(|code| *code != 0).unwrap_or(0);
        match ErrorCode::from_code(code) {
            ErrorCode::TransactionalIdAuthorizationFailed => {
                return Err("this requires the Describe permission on all transactional ids".to_owned());
            }
            error if error.is_retriable() && clock.now() < deadline => clock.sleep(RETRY_WAIT).await,
            _ => return told(&format!("the coordinator on broker {broker_id}"), code, None).map(|()| states),
        }
    }
}
