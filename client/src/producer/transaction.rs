//! Transactions. One begins with the first record or offset after the previous one has ended.
//!
//! The producer speaks the first version of the transaction protocol, which every broker supports. There, a request
//! that was lost may arrive during a later transaction. The producer therefore gets a new epoch after such a loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host::Mutex;
use protocol::ids::ProducerId;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};
use protocol::{ErrorCode, Request, Str};
use wire::client::{Cluster, ClusterError, CommittedOffset, Coordinator, NamedPartition, Node};

use super::Producer;
use super::partition::Identity;
use crate::{ClientError, ErrorKind};

/// The newest version of all requests in the first version of the protocol, except InitProducerId.
const VERSION_MAX: i16 = 3;

#[derive(Clone, Debug)]
pub struct TransactionOptions {
    pub transactional_id: Str,
    /// The coordinator aborts a transaction that is open for longer.
    pub timeout: Duration,
}

/// The group whose offsets a transaction commits. The coordinator rejects a member of an earlier generation.
#[derive(Clone, Debug)]
pub struct OffsetCommitter {
    pub group_id: Str,
    /// Empty, with generation -1, for a consumer that has not joined the group.
    pub member_id: Str,
    pub generation: i32,
}

pub(super) struct Transaction {
    cluster: Cluster,
    coordinator: Coordinator,
    options: TransactionOptions,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    partitions: BTreeSet<NamedPartition>,
    /// Whether the coordinator may know of the transaction.
    is_open: bool,
    /// Whether EndTxn was sent to commit (true) or to abort. The decision cannot change after that.
    decision: Option<bool>,
    /// Requests that have no response. They may still arrive.
    pending_requests: usize,
}

impl Producer {
    /// Adds partitions to the transaction in one request. `send` does this for each new partition.
    pub async fn add_to_transaction(&self, partitions: &[NamedPartition]) -> Result<(), ClientError> {
        if partitions.is_empty() {
            return Ok(());
        }
        let (transaction, identity) = self.open_transaction()?;
        self.or_fail(transaction.add_partitions(identity, partitions).await)
    }

    /// Commits the offsets of a group if, and only if, the transaction commits.
    pub async fn send_offsets(
        &self,
        committer: &OffsetCommitter,
        offsets: &BTreeMap<NamedPartition, CommittedOffset>,
    ) -> Result<(), ClientError> {
        let (transaction, identity) = self.open_transaction()?;
        self.or_fail(transaction.add_offsets(identity, committer, offsets).await)
    }

    /// Writes the queued records and commits. After a retriable error, call `commit` again to learn the result. If a
    /// record has failed, the transaction can only be aborted.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let (transaction, identity) = self.transaction_and_identity()?;
        self.flush().await?;
        transaction.end(identity, true).await?;
        // The commit has succeeded. If the next transaction cannot begin, its first call reports that.
        if self.or_fail(self.begin_next(false).await).is_err() {
            transaction.progress.lock().decision = None;
        }
        Ok(())
    }

    /// Aborts the transaction, also after a failure. If this fails with `ErrorKind::Fenced`, create a new producer.
    pub async fn abort(&mut self) -> Result<(), ClientError> {
        let (transaction, identity) = self.transaction_and_identity()?;
        if transaction.progress.lock().decision == Some(true) {
            return Err(transaction.error(ErrorKind::Conflict, "the transaction may already be committed"));
        }
        let has_failed = self.flush().await.is_err();
        // A new epoch also aborts the transaction, and starts the sequences again.
        let needs_epoch = has_failed || transaction.end(identity, false).await.is_err();
        self.begin_next(needs_epoch).await
    }

    async fn begin_next(&self, needs_epoch: bool) -> Result<(), ClientError> {
        let (transaction, identity) = self.transaction_and_identity()?;
        if needs_epoch || transaction.progress.lock().pending_requests > 0 {
            let next = transaction.init(Some(identity)).await?;
            self.shared.state.lock().restart(next);
        }
        *transaction.progress.lock() = Progress::default();
        Ok(())
    }

    fn transaction_and_identity(&self) -> Result<(&Transaction, Identity), ClientError> {
        let missing = || ClientError::local(ErrorKind::Invalid, "the producer", "it has no transactional id");
        self.transaction.as_ref().zip(self.shared.state.lock().identity()).ok_or_else(missing)
    }

    fn open_transaction(&self) -> Result<(&Transaction, Identity), ClientError> {
        let (transaction, identity) = self.transaction_and_identity()?;
        self.shared.state.lock().check()?;
        let mut progress = transaction.progress.lock();
        if progress.decision.is_some() {
            return Err(transaction.error(ErrorKind::Conflict, "the previous transaction has not ended"));
        }
        progress.is_open = true;
        Ok((transaction, identity))
    }

    /// A transaction that lacks a part must not commit.
    fn or_fail(&self, result: Result<(), ClientError>) -> Result<(), ClientError> {
        result.inspect_err(|error| {
            self.shared.state.lock().fail(error.clone());
            self.shared.has_results.notify_waiters();
        })
    }
}

impl Transaction {
    pub(super) fn new(cluster: &Cluster, options: &TransactionOptions) -> Transaction {
        Transaction {
            cluster: cluster.clone(),
            coordinator: Coordinator::of_transaction(cluster, &options.transactional_id),
            options: options.clone(),
            progress: Mutex::default(),
        }
    }

    fn name(&self) -> String {
        format!("transactional id {}", self.options.transactional_id)
    }

    pub(super) fn error(&self, kind: ErrorKind, message: &str) -> ClientError {
        ClientError::local(kind, self.name(), message)
    }

    /// Gets the next epoch. With `current`, it fails if another producer has taken over.
    pub(super) async fn init(&self, current: Option<Identity>) -> Result<Identity, ClientError> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.options.transactional_id.clone()),
            transaction_timeout_ms: i32::try_from(self.options.timeout.as_millis()).unwrap_or(i32::MAX),
            producer_id: current.map_or(-1, |identity| identity.id.0),
            producer_epoch: current.map_or(-1, |identity| identity.epoch),
            ..Default::default()
        };
        let response = self.call(None, i16::MAX, &request, |response| response.error_code).await?;
        // The new epoch fences all earlier requests.
        self.progress.lock().pending_requests = 0;
        Ok(Identity { id: ProducerId(response.producer_id), epoch: response.producer_epoch })
    }

    async fn add_partitions(&self, identity: Identity, wanted: &[NamedPartition]) -> Result<(), ClientError> {
        let mut missing: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
        for (topic, index) in wanted.iter().filter(|key| !self.progress.lock().partitions.contains(key)) {
            missing.entry(topic.clone()).or_default().push(*index);
        }
        if missing.is_empty() {
            return Ok(());
        }
        let topic = |(name, partitions)| AddPartitionsToTxnTopic { name, partitions, ..Default::default() };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.options.transactional_id.clone(),
            v3_and_below_producer_id: identity.id.0,
            v3_and_below_producer_epoch: identity.epoch,
            v3_and_below_topics: missing.into_iter().map(topic).collect(),
            ..Default::default()
        };
        self.call(None, VERSION_MAX, &request, |response| {
            let results = response.results_by_topic_v3_and_below.iter().flat_map(|t| &t.results_by_partition);
            first_error(results.map(|result| result.partition_error_code))
        })
        .await?;
        self.progress.lock().partitions.extend(wanted.iter().cloned());
        Ok(())
    }

    async fn add_offsets(
        &self,
        identity: Identity,
        committer: &OffsetCommitter,
        offsets: &BTreeMap<NamedPartition, CommittedOffset>,
    ) -> Result<(), ClientError> {
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.options.transactional_id.clone(),
            producer_id: identity.id.0,
            producer_epoch: identity.epoch,
            group_id: committer.group_id.clone(),
            ..Default::default()
        };
        self.call(None, VERSION_MAX, &request, |response| response.error_code).await?;
        let mut topics: BTreeMap<Str, Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, index), committed) in offsets {
            topics.entry(topic.clone()).or_default().push(TxnOffsetCommitRequestPartition {
                partition_index: *index,
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                committed_metadata: Some(committed.metadata.clone()),
                ..Default::default()
            });
        }
        let topic =
            |(name, partitions)| TxnOffsetCommitRequestTopic { name, partitions, ..Default::default() };
        let request = TxnOffsetCommitRequest {
            transactional_id: request.transactional_id,
            group_id: request.group_id,
            producer_id: identity.id.0,
            producer_epoch: identity.epoch,
            generation_id_or_member_epoch: committer.generation,
            member_id: committer.member_id.clone(),
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let committed = self.call(Some(&committer.group_id), VERSION_MAX, &request, |response| {
            first_error(response.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code))
        });
        committed.await.map(drop)
    }

    async fn end(&self, identity: Identity, commits: bool) -> Result<(), ClientError> {
        {
            let mut progress = self.progress.lock();
            if progress.decision == Some(!commits) {
                return Err(self.error(ErrorKind::Conflict, "the transaction is already being aborted"));
            }
            if !progress.is_open {
                return Ok(());
            }
            progress.decision = Some(commits);
        }
        let request = EndTxnRequest {
            transactional_id: self.options.transactional_id.clone(),
            producer_id: identity.id.0,
            producer_epoch: identity.epoch,
            committed: commits,
            ..Default::default()
        };
        self.call(None, VERSION_MAX, &request, |response| response.error_code).await?;
        self.progress.lock().is_open = false;
        Ok(())
    }

    /// Calls the coordinator of `group`, or else that of the transaction, and retries.
    async fn call<R: Request>(
        &self,
        group: Option<&Str>,
        version_max: i16,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let code_of = &code_of;
        let attempt = move |node: Node| async move {
            let session = node.session().await?;
            // Cancellation is safe: the request stays counted.
            self.progress.lock().pending_requests += 1;
            let response = session.call_up_to(version_max, request).await?;
            self.progress.lock().pending_requests -= 1;
            let name = || group.map_or_else(|| self.name(), |group| format!("group {group}"));
            ClusterError::check(name, code_of(&response), None).map(|()| response)
        };
        let of_group = group.map(|group| Coordinator::of_group(&self.cluster, group));
        let (_, response) = of_group.as_ref().unwrap_or(&self.coordinator).with_retries(attempt).await?;
        Ok(response)
    }
}

/// Skips the code of the partitions that failed only because another one did.
fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0 && *code != ErrorCode::OperationNotAttempted.code()).unwrap_or(0)
}
