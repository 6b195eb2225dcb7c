//! Sends requests to the coordinator of a group or transactional id, and looks it up again when it moves.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use host::Mutex;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use protocol::messages::{FindCoordinatorRequest, OffsetFetchRequest};
use protocol::{ApiKey, ErrorCode, Request, Str};

use super::cluster::{Cluster, ClusterError};
use super::connection::CallError;
use super::node::Node;
use super::offsets::NamedPartition;

/// The kind of key that a coordinator serves, with its number in FindCoordinator.
#[derive(Clone, Copy)]
enum KeyType {
    Group = 0,
    Transaction = 1,
}

impl KeyType {
    fn describe(self, key: &str) -> String {
        match self {
            KeyType::Group => format!("group {key}"),
            KeyType::Transaction => format!("transactional id {key:?}"),
        }
    }
}

/// The first version of OffsetFetch that supports several groups.
const OFFSET_FETCH_OF_GROUPS_FROM: i16 = 8;
/// Up to this version, topics are identified by name.
const OFFSET_FETCH_BY_NAMES_TO: i16 = 9;
const GROUPS_PER_REQUEST_MAX: usize = 500;
const GROUPS_AT_ONCE: usize = 64;

/// A coordinator completes the previous transaction within milliseconds.
const TRANSACTION_RETRY_WAIT_MIN: Duration = Duration::from_millis(2);

/// The coordinator of one group or transactional id. It remembers the broker until a request fails.
pub struct Coordinator {
    cluster: Cluster,
    key_type: KeyType,
    key: Str,
    known: Mutex<Option<(i32, Node)>>,
}

impl Coordinator {
    pub fn of_group(cluster: &Cluster, group: &Str) -> Coordinator {
        Coordinator::new(cluster, KeyType::Group, group)
    }

    pub fn of_transaction(cluster: &Cluster, transactional_id: &Str) -> Coordinator {
        Coordinator::new(cluster, KeyType::Transaction, transactional_id)
    }

    fn new(cluster: &Cluster, key_type: KeyType, key: &Str) -> Coordinator {
        Coordinator { cluster: cluster.clone(), key_type, key: key.clone(), known: Mutex::default() }
    }

    /// Runs `attempt` with the coordinator's node, and again after a retriable error. Also returns the broker id.
    pub async fn with_retries<T, F>(&self, attempt: impl Fn(Node) -> F) -> Result<(i32, T), ClusterError>
    where
        F: Future<Output = Result<T, ClusterError>>,
    {
        let mut retry = match self.key_type {
            KeyType::Group => self.cluster.retry(),
            KeyType::Transaction => self.cluster.retry_from(TRANSACTION_RETRY_WAIT_MIN),
        };
        loop {
            let known = self.known.lock().clone();
            let (broker_id, node) = match known {
                Some(known) => known,
                None => self.cluster.find_coordinator(self.key_type, &self.key).await?,
            };
            *self.known.lock() = Some((broker_id, node.clone()));
            let error = match attempt(node).await {
                Ok(result) => {
                    *self.cluster.coordinator_refuses_since() = None;
                    return Ok((broker_id, result));
                }
                Err(error) => error,
            };
            if error.code() != Some(ErrorCode::ConcurrentTransactions) {
                *self.known.lock() = None;
            }
            if !retry.wait_for_coordinator(&error).await {
                return Err(error);
            }
        }
    }

    /// Returns the response unless its code shows that the coordinator has moved or is not ready.
    async fn call<R: Request>(
        &self,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<(i32, R::Response), ClusterError> {
        let code_of = &code_of;
        let attempt = move |node: Node| async move {
            let response = node.call(request).await?;
            let code = code_of(&response);
            if is_of_coordinator(ErrorCode::from_code(code)) {
                ClusterError::check(|| self.key_type.describe(&self.key), code, None)?;
            }
            Ok(response)
        };
        self.with_retries(attempt).await
    }
}

/// A group's committed position in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    pub metadata: Str,
}

impl CommittedOffset {
    /// For a copy that ends at `end`. A consumer with a later offset would skip new records or reset its position.
    pub fn limited_to(self, end: i64) -> CommittedOffset {
        if self.offset <= end { self } else { CommittedOffset { offset: end, leader_epoch: -1, ..self } }
    }
}

pub type GroupOffsets = BTreeMap<NamedPartition, CommittedOffset>;

impl Cluster {
    /// Every offset that a group has committed.
    pub async fn committed_offsets(&self, group: &Str) -> Result<GroupOffsets, ClusterError> {
        self.committed_offsets_with(group, false).await
    }

    /// Like `committed_offsets`, for many groups, each with the id of the broker that has listed it. Their number adds
    /// few round trips.
    pub async fn committed_offsets_of(
        &self,
        groups: &[(Str, i32)],
    ) -> BTreeMap<Str, Result<GroupOffsets, ClusterError>> {
        let mut by_broker: BTreeMap<i32, Vec<&Str>> = BTreeMap::new();
        groups.iter().for_each(|(group, broker)| by_broker.entry(*broker).or_default().push(group));
        let mut found = BTreeMap::new();
        for (broker, groups) in by_broker {
            for some in groups.chunks(GROUPS_PER_REQUEST_MAX) {
                let Some(read) = self.read_batch(broker, some).await else { break };
                found.extend(read.into_iter().map(|(group, offsets)| (group, Ok(offsets))));
            }
        }
        // The others have moved or failed, or their broker is older than Kafka 3.0.
        let others = groups.iter().filter(|(group, _)| !found.contains_key(group));
        let reads: Vec<_> = others.map(|(group, _)| Box::pin(self.named_offsets(group))).collect();
        found.extend(stream::iter(reads).buffer_unordered(GROUPS_AT_ONCE).collect::<Vec<_>>().await);
        found
    }

    async fn named_offsets(&self, group: &Str) -> (Str, Result<GroupOffsets, ClusterError>) {
        (group.clone(), self.committed_offsets(group).await)
    }

    /// Leaves out the groups that have an error.
    async fn read_batch(&self, broker: i32, groups: &[&Str]) -> Option<Vec<(Str, GroupOffsets)>> {
        let session = self.broker(broker)?.session().await.ok()?;
        session.version(ApiKey::OffsetFetch).ok().filter(|it| *it >= OFFSET_FETCH_OF_GROUPS_FROM)?;
        let wanted = |id: &&Str| OffsetFetchRequestGroup {
            group_id: (*id).clone(),
            topics: None,
            ..Default::default()
        };
        let request =
            OffsetFetchRequest { groups: groups.iter().map(wanted).collect(), ..Default::default() };
        let response = session.call_up_to(OFFSET_FETCH_BY_NAMES_TO, &request).await.ok()?;
        let read =
            response.groups.iter().filter_map(|it| Some((it.group_id.detached(), offsets_in(it).ok()?)));
        Some(read.collect())
    }

    /// Like `committed_offsets`, for a caller that acts on them. A coordinator of Weir proves that it was not replaced.
    pub async fn confirmed_offsets(&self, group: &Str) -> Result<GroupOffsets, ClusterError> {
        self.committed_offsets_with(group, true).await
    }

    async fn committed_offsets_with(
        &self,
        group: &Str,
        confirms: bool,
    ) -> Result<GroupOffsets, ClusterError> {
        let attempt = |node| Cluster::committed_offsets_once(node, group, confirms);
        Ok(Coordinator::of_group(self, group).with_retries(attempt).await?.1)
    }

    async fn committed_offsets_once(
        node: Node,
        group: &Str,
        confirms: bool,
    ) -> Result<GroupOffsets, ClusterError> {
        let session = node.session().await?;
        let request = if session.version(ApiKey::OffsetFetch)? < OFFSET_FETCH_OF_GROUPS_FROM {
            OffsetFetchRequest { group_id: group.clone(), topics: None, ..Default::default() }
        } else {
            let wanted =
                OffsetFetchRequestGroup { group_id: group.clone(), topics: None, ..Default::default() };
            if confirms {
                // With a list of topics, the request counts as that of a consumer.
                let groups = vec![OffsetFetchRequestGroup { topics: Some(Vec::new()), ..wanted.clone() }];
                let response = session.call(&OffsetFetchRequest { groups, ..Default::default() }).await?;
                let code = response.groups.first().map_or(0, |group| group.error_code);
                ClusterError::check(|| format!("group {group}"), code, None)?;
            }

            OffsetFetchRequest { groups: vec![wanted], ..Default::default() }
        };
        let response = session.call_up_to(OFFSET_FETCH_BY_NAMES_TO, &request).await?;
        if let Some(group) = response.groups.first() {
            return offsets_in(group);
        }
        let refused = |what: String, code| ClusterError::check(|| what, code, None);
        refused(format!("group {group}"), response.error_code)?;
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            for p in &topic.partitions {
                refused(format!("{}-{}", topic.name, p.partition_index), p.error_code)?;
                let committed = (p.committed_offset, p.committed_leader_epoch, p.metadata.as_ref());
                note(&mut found, &topic.name, p.partition_index, committed);
            }
        }
        Ok(found)
    }

    /// Finds the broker id and node of a group's coordinator. Retries while it is not available.
    pub async fn coordinator(&self, group: &Str) -> Result<(i32, Node), ClusterError> {
        self.find_coordinator(KeyType::Group, group).await
    }

    async fn find_coordinator(&self, key_type: KeyType, key: &Str) -> Result<(i32, Node), ClusterError> {
        let mut retry = self.retry();
        loop {
            match self.coordinator_once(key_type, key).await {
                Err(error) if retry.wait(&error).await => {}
                result => return result,
            }
        }
    }

    async fn coordinator_once(&self, key_type: KeyType, key: &Str) -> Result<(i32, Node), ClusterError> {
        let of_several = FindCoordinatorRequest {
            key_type: key_type as i8,
            coordinator_keys: vec![key.clone()],
            ..FindCoordinatorRequest::default()
        };
        let what = || format!("the coordinator of {}", key_type.describe(key));
        let (node_id, address) = match self.call_any(&of_several, true).await {
            // Before Kafka 3.0, the request supports only one key.
            Err(ClusterError::Call(CallError::Encode(_))) => {
                let of_one = FindCoordinatorRequest {
                    key: key.clone(),
                    key_type: key_type as i8,
                    ..FindCoordinatorRequest::default()
                };
                let found = self.call_any(&of_one, true).await?;
                ClusterError::check(what, found.error_code, found.error_message.as_ref())?;
                (found.node_id, format!("{}:{}", found.host, found.port))
            }
            response => {
                let found = response?.coordinators.into_iter().find(|c| c.key == *key);
                let found = found.ok_or_else(|| ClusterError::Incomplete("a broker".to_owned()))?;
                ClusterError::check(what, found.error_code, found.error_message.as_ref())?;
                (found.node_id, format!("{}:{}", found.host, found.port))
            }
        };
        Ok((node_id, self.node_at(&address)))
    }

    /// Sends a request to the coordinator of a group. `code_of` extracts the error code from the response. Retries if
    /// the coordinator has moved or is not ready; the caller must handle other codes. The request may be handled twice.
    pub async fn call_coordinator<R: Request>(
        &self,
        group: &Str,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClusterError> {
        Ok(Coordinator::of_group(self, group).call(request, code_of).await?.1)
    }

    /// Like `call_coordinator`, for a transactional id. Also retries while the previous transaction is ending. Returns
    /// the coordinator's broker id with the response.
    pub async fn call_transaction_coordinator<R: Request>(
        &self,
        transactional_id: &Str,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<(i32, R::Response), ClusterError> {
        Coordinator::of_transaction(self, transactional_id).call(request, code_of).await
    }
}

fn offsets_in(group: &OffsetFetchResponseGroup) -> Result<GroupOffsets, ClusterError> {
    ClusterError::check(|| format!("group {}", group.group_id), group.error_code, None)?;
    let mut found = BTreeMap::new();
    for topic in &group.topics {
        for p in &topic.partitions {
            ClusterError::check(|| format!("{}-{}", topic.name, p.partition_index), p.error_code, None)?;
            let committed = (p.committed_offset, p.committed_leader_epoch, p.metadata.as_ref());
            note(&mut found, &topic.name, p.partition_index, committed);
        }
    }
    Ok(found)
}

/// Adds an offset to `found`. A negative value means that no offset is committed.
fn note(
    found: &mut GroupOffsets,
    topic: &Str,
    partition: i32,
    (offset, leader_epoch, metadata): (i64, i32, Option<&Str>),
) {
    if offset >= 0 {
        let metadata = metadata.map(Str::detached).unwrap_or_default();
        found.insert((topic.detached(), partition), CommittedOffset { offset, leader_epoch, metadata });
    }
}

/// Whether the coordinator has moved, has not loaded its log yet, or is still ending a transaction.
fn is_of_coordinator(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::ConcurrentTransactions
    )
}
