//! Finds and ends the transactions of partitions that move to another cluster.
//!
//! Producer states are always read in this cluster, because sources before Kafka 2.8 cannot describe them. The
//! coordinators are at the source during a cutover, and in this cluster during a rollback.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ::client::ClientError;
use ::client::producer::{Producer, ProducerOptions, TransactionOptions};
use protocol::messages::ListTransactionsRequest;
use protocol::messages::describe_producers_response::ProducerState;
use protocol::messages::list_transactions_response::TransactionState;
use protocol::{ApiKey, ErrorCode, Str};
use wire::client::NamedPartition;

use crate::client::Client;
use crate::transactions::{coordinators, open};
use crate::wait_limit::Deadline;
use crate::{AdminError, ErrorKind};

/// Lower than `transaction.max.timeout.ms` of almost every cluster.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);
const NAMES_MAX: usize = 5;

/// The transactional producers that have written to some partitions, by producer id and partition.
#[derive(Debug, Default)]
pub struct Producers(pub BTreeMap<(i64, NamedPartition), ProducerState>);

impl Producers {
    /// Returns None if the user may not read the topics.
    pub async fn read(
        client: &Client,
        partitions: &[NamedPartition],
    ) -> Result<Option<Producers>, AdminError> {
        let (found, mut errors) = open::producers(client, partitions).await;
        let by_id = found.into_iter().map(|(partition, state)| ((state.producer_id, partition), state));
        match errors.pop() {
            None => Ok(Some(Producers(by_id.collect()))),
            Some(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(None),
            Some(error) => Err(error),
        }
    }

    /// The open transactions, once for each of their partitions.
    pub fn open(&self) -> impl Iterator<Item = (&NamedPartition, &ProducerState)> {
        let all = self.0.iter().map(|((_, partition), state)| (partition, state));
        all.filter(|(_, state)| state.current_txn_start_offset >= 0)
    }

    pub fn open_ids(&self) -> BTreeSet<i64> {
        self.open().map(|(_, state)| state.producer_id).collect()
    }

    /// The topics that have received a transactional batch or a marker since `before` was read.
    pub fn written_since(&self, before: &Producers) -> BTreeSet<&Str> {
        let changed = self.0.iter().filter(|(key, state)| before.0.get(*key) != Some(*state));
        changed.map(|((_, (topic, _)), _)| topic).collect()
    }

    /// Aborts the open transactions through their coordinators, which fences the producers. Returns notes for the user.
    pub async fn abort_open(&self, cluster: &Client) -> Result<Vec<String>, AdminError> {
        let (mut aborted, mut denied) = (Vec::new(), Vec::new());
        for listed in list(cluster, &self.open_ids()).await? {
            if listed.transaction_state == *"Ongoing" {
                match fence(cluster, &listed.transactional_id).await {
                    Ok(()) => aborted.push(listed.transactional_id),
                    Err(error) if error.code() == Some(ErrorCode::TransactionalIdAuthorizationFailed) => {
                        denied.push(listed.transactional_id);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        let notes = [
            ("open transactions were aborted, and their producers were fenced", aborted),
            ("cannot fence producers without the WRITE permission on their transactional ids", denied),
        ];
        let notes = notes.into_iter().filter(|(_, ids)| !ids.is_empty());
        Ok(notes.map(|(what, ids)| format!("{what}: {}", some_of(&ids))).collect())
    }

    /// Waits until the transactions that are ending now have all their markers, including those of group offsets.
    pub async fn await_markers(&self, cluster: &Client, deadline: &Deadline) -> Result<(), AdminError> {
        let mut ids = self.0.keys().map(|(id, _)| *id).collect();
        loop {
            let mut ending = list(cluster, &ids).await?;
            ending.retain(is_ending);
            let Some(first) = ending.first() else { return Ok(()) };
            if !deadline.pause(cluster.host.clock(), Duration::ZERO).await {
                return Err(unfinished(first));
            }
            ids = ending.iter().map(|listed| listed.producer_id).collect();
        }
    }

    /// Fails if the source may have committed an open transaction. Otherwise returns a name for each of them.
    pub async fn check_undecided(&self, source: &Client) -> Result<Vec<String>, AdminError> {
        let mut unknown = self.open_ids();
        let listed = list(source, &unknown).await?;
        if let Some(ending) = listed.iter().find(|listed| is_ending(listed)) {
            return Err(unfinished(ending));
        }
        for listed in &listed {
            unknown.remove(&listed.producer_id);
        }
        // ListTransactions omits the ids of an offline coordinator.
        if !unknown.is_empty()
            && let Ok(leaders) = coordinators::leaders(source).await
            && leaders.iter().any(|leader| leader.broker_id < 0)
        {
            let message = "transactions are open, and a partition of __transaction_state has no leader at the source: \
                           start its broker";
            return Err(AdminError::new(ErrorKind::Unavailable, message).about("topic __transaction_state"));
        }
        if !unknown.is_empty() && supports(source, ApiKey::ListTransactions).await? {
            check_unowned(source, &unknown).await?;
        }
        let names = listed.iter().map(|listed| listed.transactional_id.to_string());
        Ok(names
            .chain(unknown.iter().map(|id| format!("producer {id} (not listed by the source)")))
            .collect())
    }
}

/// Fails unless the source has no transactional id for these producers. ListTransactions also omits the ids that the
/// user may not describe.
async fn check_unowned(source: &Client, producer_ids: &BTreeSet<i64>) -> Result<(), AdminError> {
    let unchecked = |why: &str| {
        format!(
            "cannot check whether the source has committed the open transactions of producers {} ({why}): wait until \
             they have ended, or check that the user of the source has the DESCRIBE permission on all transactional \
             ids and on topic __transaction_state",
            some_of(producer_ids)
        )
    };
    let owners = coordinators::of_producers(source, producer_ids.clone()).await;
    if !owners.map_err(|error| error.context(unchecked))?.is_empty() {
        let message = "a transaction coordinator of the source has moved: run the command again";
        return Err(AdminError::new(ErrorKind::Unavailable, message));
    }
    Ok(())
}

fn is_ending(listed: &TransactionState) -> bool {
    listed.transaction_state.starts_with("Prepare")
}

fn unfinished(listed: &TransactionState) -> AdminError {
    let message = format!(
        "the transaction of {} is in state {} and does not have all its markers yet: check that its partitions are \
         online, and run the command again",
        listed.transactional_id, listed.transaction_state
    );
    AdminError::new(ErrorKind::TimedOut, message)
        .about(format!("transactional id {}", listed.transactional_id))
}

/// The transactional ids of these producers that the user may describe. Empty for a cluster before Kafka 3.0.
async fn list(cluster: &Client, producer_ids: &BTreeSet<i64>) -> Result<Vec<TransactionState>, AdminError> {
    let mut listed = Vec::new();
    if producer_ids.is_empty() || !supports(cluster, ApiKey::ListTransactions).await? {
        return Ok(listed);
    }
    let producer_id_filters = producer_ids.iter().copied().collect();
    let request = ListTransactionsRequest { producer_id_filters, ..Default::default() };
    for broker in cluster.metadata(Some(&[])).await?.brokers {
        listed.extend(coordinators::list(cluster, broker.node_id, &request).await?);
    }
    Ok(listed)
}

/// Whether all reachable brokers serve a request.
pub async fn supports(cluster: &Client, key: ApiKey) -> Result<bool, AdminError> {
    for broker in cluster.metadata(Some(&[])).await?.brokers {
        if cluster.broker(broker.node_id)?.session().await.is_ok_and(|session| session.version(key).is_err())
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Takes over a transactional id and waits until its open transaction is aborted.
async fn fence(cluster: &Client, id: &Str) -> Result<(), ClientError> {
    let transaction = TransactionOptions { transactional_id: id.clone(), timeout: TRANSACTION_TIMEOUT };
    let options = ProducerOptions { transaction: Some(transaction), ..ProducerOptions::default() };
    Producer::new(&cluster.host, &cluster.cluster, options).await.map(drop)
}

/// The first few names, for a message.
pub fn some_of(names: impl IntoIterator<Item = impl ToString>) -> String {
    crate::words::list_at_most(names, NAMES_MAX)
}
