//! A client for a whole cluster: it bootstraps, refreshes metadata, finds leaders and retries.
//!
//!     produce, fetch, offset_for -> leader of the partition (cached, refreshed when stale) -> Node -> response
//!                                        ^------------- retriable error: wait, refresh ---------------'
//!
//! **Invariant:** requests are not retried after `retry_max` or after a non-retriable error. Batches are opaque, so the
//! caller must set producer ids and sequence numbers to avoid duplicates from retries.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Backoff, Host, Instant, Mutex};
use protocol::bounds::{CLIENT_RETRY_MAX, CLIENT_RETRY_WAIT_MAX, CLIENT_RETRY_WAIT_MIN};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::{ErrorCode, Request, Str, Uuid};

use super::any_broker;
use super::connection::CallError;
use super::node::{Node, NodeOptions, Pool, Session};
use crate::BoxFuture;

/// The reason why a cluster operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClusterError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// A broker returned an error code. The message is empty if the response has none.
    #[error("{code} for {what}{}{message}", if message.is_empty() { "" } else { ": " })]
    Refused { what: String, code: ErrorCode, message: String },
    #[error("the response of {0} does not contain the requested item")]
    Incomplete(String),
    #[error("no bootstrap server was given")]
    NoBootstrap,
}

impl ClusterError {
    pub fn is_retriable(&self) -> bool {
        match self {
            ClusterError::Call(error) => error.is_retriable(),
            ClusterError::Refused { code, .. } => code.is_retriable(),
            ClusterError::Incomplete(_) | ClusterError::NoBootstrap => false,
        }
    }

    /// The error code, if a broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClusterError::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Converts an error code to a `Result`.
    pub fn check(
        what: impl FnOnce() -> String,
        code: i16,
        message: Option<&Str>,
    ) -> Result<(), ClusterError> {
        match ErrorCode::from_code(code) {
            ErrorCode::None => Ok(()),
            code => {
                let message = message.map_or(String::new(), |m| m.to_string());
                Err(ClusterError::Refused { what: what(), code, message })
            }
        }
    }
}

/// How long coordinators may refuse connections without `retry_unconnected`. Brokers can name a killed coordinator until
/// its session of 9 s has expired. A wrong advertised address is reported after this time.
const COORDINATOR_MOVE_WAIT: Duration = Duration::from_secs(12);

#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub node: NodeOptions,
    /// How long an operation is retried.
    pub retry_max: Duration,
    pub retry_wait_min: Duration,
    pub retry_wait_max: Duration,
    /// Whether a metadata request may create a missing topic, if the brokers allow that.
    pub allow_auto_topic_creation: bool,
    /// Whether to retry when no broker is reachable. Interactive commands should fail immediately. They still wait for
    /// a coordinator to move, and repeat an attempt to connect that has timed out.
    pub retry_unconnected: bool,
    /// Whether requests that any broker can handle go to the bootstrap servers first.
    pub prefers_bootstrap: bool,
    /// Whether Weir's brokers may name a replica in the client's zone as the leader. With None, they do that only if the
    /// client id names a zone.
    pub stays_in_zone: Option<bool>,
}

impl Default for ClusterOptions {
    fn default() -> ClusterOptions {
        ClusterOptions {
            node: NodeOptions::default(),
            retry_max: CLIENT_RETRY_MAX,
            retry_wait_min: CLIENT_RETRY_WAIT_MIN,
            retry_wait_max: CLIENT_RETRY_WAIT_MAX,
            allow_auto_topic_creation: false,
            retry_unconnected: true,
            prefers_bootstrap: false,
            stays_in_zone: None,
        }
    }
}

impl ClusterOptions {
    /// Whether this error permits a retry. The caller must also apply `retry_max`.
    pub fn may_retry(&self, error: &ClusterError) -> bool {
        let is_unconnected =
            matches!(error, ClusterError::Call(CallError::Connect { has_timed_out: false, .. }));
        error.is_retriable() && (self.retry_unconnected || !is_unconnected)
    }
}

/// A client of a cluster. Clones share connections and metadata.
#[derive(Clone)]
pub struct Cluster {
    inner: Arc<Inner>,
}

struct Inner {
    host: Host,
    bootstrap: Vec<String>,
    options: ClusterOptions,
    pool: Pool,
    view: Mutex<Arc<View>>,
    /// All calls share the wait, so a command for many groups waits only once.
    coordinator_refuses_since: Mutex<Option<Instant>>,
}

/// The cached cluster metadata.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub cluster_id: Option<Str>,
    /// `host:port` by broker id.
    pub brokers: BTreeMap<i32, String>,
    pub topics: BTreeMap<Str, TopicView>,
}

#[derive(Clone, Debug, Default)]
pub struct TopicView {
    pub id: Uuid,
    pub partitions: BTreeMap<i32, PartitionView>,
}

#[derive(Clone, Copy, Debug)]
pub struct PartitionView {
    pub error: ErrorCode,
    /// -1 if the partition has no leader.
    pub leader: i32,
    pub leader_epoch: i32,
}

/// The leader of a partition.
#[derive(Clone, Debug)]
pub struct Leader {
    pub node: Node,
    pub broker_id: i32,
    pub leader_epoch: i32,
    pub topic_id: Uuid,
}

impl Leader {
    /// The error for a response that omits a requested partition.
    pub(super) fn incomplete(&self) -> ClusterError {
        ClusterError::Incomplete(self.node.name().to_owned())
    }
}

impl Cluster {
    /// Creates a client with these bootstrap servers (`host:port`). It does not connect yet.
    pub fn new(host: &Host, bootstrap: impl IntoIterator<Item = String>, options: ClusterOptions) -> Cluster {
        let pool = Pool::new(host, options.node.clone());
        let bootstrap = bootstrap.into_iter().collect();
        let (view, coordinator_refuses_since) = Default::default();
        let inner = Inner { host: host.clone(), bootstrap, options, pool, view, coordinator_refuses_since };
        Cluster { inner: Arc::new(inner) }
    }

    /// A client that also retries refused connections. It shares the connections, and starts with the cached metadata.
    pub fn retrying_unconnected(&self) -> Cluster {
        let inner = Inner {
            host: self.inner.host.clone(),
            bootstrap: self.inner.bootstrap.clone(),
            options: ClusterOptions { retry_unconnected: true, ..self.inner.options.clone() },
            pool: self.inner.pool.clone(),
            view: Mutex::new(self.view()),
            coordinator_refuses_since: Mutex::default(),
        };
        Cluster { inner: Arc::new(inner) }
    }

    pub(super) fn coordinator_refuses_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.inner.coordinator_refuses_since.lock()
    }

    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.inner.view.lock())
    }

    /// Drops the cached metadata and keeps the connections.
    pub fn forget_metadata(&self) {
        *self.inner.view.lock() = Arc::default();
    }

    pub(super) fn clock(&self) -> &host::Clock {
        self.inner.host.clock()
    }

    pub fn options(&self) -> &ClusterOptions {
        &self.inner.options
    }

    /// Sends a request to any broker, which forwards it to the controller if necessary. Retries if the request was not
    /// sent. With `is_repeatable`, it also retries a request that may have been handled.
    pub async fn call_any<R: Request>(
        &self,
        request: &R,
        is_repeatable: bool,
    ) -> Result<R::Response, ClusterError> {
        let mut retry = self.retry();
        let mut untried = self.nodes();
        let (mut at, mut session) = self.connect_to_any(&mut untried, &mut retry, None).await?;
        loop {
            match session.call(request).await {
                Err(error) if is_repeatable && error.is_retriable() => {
                    untried.remove(at);
                    (at, session) = self.connect_to_any(&mut untried, &mut retry, Some(error)).await?;
                }
                result => return Ok(result?),
            }
        }
    }

    /// Connects to one of the `untried` nodes. If none connects, it tries all nodes again until the deadline.
    fn connect_to_any<'a>(
        &'a self,
        untried: &'a mut Vec<Node>,
        retry: &'a mut Retry<'_>,
        last_error: Option<CallError>,
    ) -> BoxFuture<'a, Result<(usize, Session), ClusterError>> {
        Box::pin(async move {
            let (clock, options) = (self.clock(), self.options());
            let mut connected = any_broker::connect(clock, options, untried, last_error).await;
            while let Err(error) = &connected
                && retry.wait(error).await
            {
                *untried = self.nodes();
                let attempt = any_broker::connect(clock, options, untried, None);
                connected = clock.timeout_at(retry.deadline, attempt).await.unwrap_or(connected);
            }
            connected
        })
    }

    /// The node of a broker in the cached metadata.
    pub fn broker(&self, id: i32) -> Option<Node> {
        self.view().brokers.get(&id).map(|address| self.inner.pool.node(address))
    }

    /// The node at an address that a broker returned.
    pub(super) fn node_at(&self, address: &str) -> Node {
        self.inner.pool.node(address)
    }

    /// Known brokers, beginning with a random one, and then the bootstrap servers.
    fn nodes(&self) -> Vec<Node> {
        let mut known: Vec<String> = self.view().brokers.values().cloned().collect();
        if !known.is_empty() {
            let first = self.inner.host.entropy().below(known.len() as u64) as usize;
            known.rotate_left(first);
        }
        for address in &self.inner.bootstrap {
            if !known.contains(address) {
                known.push(address.clone());
            }
        }
        if self.inner.options.prefers_bootstrap {
            known.sort_by_key(|address| {
                self.inner.bootstrap.iter().position(|it| it == address).unwrap_or(usize::MAX)
            });
        }
        known.iter().map(|address| self.node_at(address)).collect()
    }

    /// Fetches and caches the metadata of the brokers and of these topics. None selects all topics.
    pub async fn refresh(&self, topics: Option<&[Str]>) -> Result<MetadataResponse, ClusterError> {
        let wanted =
            |name: &Str| MetadataRequestTopic { name: Some(name.clone()), ..MetadataRequestTopic::default() };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(wanted).collect()),
            allow_auto_topic_creation: self.inner.options.allow_auto_topic_creation,
            steering: self.inner.options.stays_in_zone.map_or(0, |stays| if stays { 1 } else { -1 }),
            ..MetadataRequest::default()
        };
        let response = self.call_any(&request, true).await?;
        ClusterError::check(|| "the cluster".to_owned(), response.error_code, None)?;
        self.remember(&response, topics.is_none());
        Ok(response)
    }

    fn remember(&self, response: &MetadataResponse, all_topics: bool) {
        let mut slot = self.inner.view.lock();
        let mut view = if all_topics { View::default() } else { View::clone(&slot) };
        view.cluster_id = response.cluster_id.as_ref().map(Str::detached);
        let addresses = response.brokers.iter().map(|b| (b.node_id, format!("{}:{}", b.host, b.port)));
        view.brokers = addresses.collect();
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            if topic.error_code == ErrorCode::None.code() {
                view.topics.insert(name.detached(), topic_view(topic));
            } else {
                view.topics.remove(name);
            }
        }
        let view = Arc::new(view);
        *slot = Arc::clone(&view);
        drop(slot);
        let bootstrap = &self.inner.bootstrap;
        self.inner
            .pool
            .retain(|address| bootstrap.iter().chain(view.brokers.values()).any(|known| known == address));
    }

    /// Finds the leader of a partition. Refreshes the metadata if `fresh` is set or no leader is cached.
    pub async fn leader(&self, topic: &Str, partition: i32, fresh: bool) -> Result<Leader, ClusterError> {
        if !fresh && let Some(Ok(leader)) = self.known_leader(topic, partition) {
            return Ok(leader);
        }
        let response = self.refresh(Some(std::slice::from_ref(topic))).await?;
        if let Some(described) = response.topics.iter().find(|t| t.name.as_ref() == Some(topic)) {
            ClusterError::check(|| topic.to_string(), described.error_code, None)?;
        }
        let unknown = ErrorCode::UnknownTopicOrPartition;
        self.known_leader(topic, partition).unwrap_or_else(|| Err(refused(topic, partition, unknown)))
    }

    /// None if the partition is not known; an error if it is known to have no leader.
    fn known_leader(&self, topic: &Str, partition: i32) -> Option<Result<Leader, ClusterError>> {
        let view = self.view();
        let topic_view = view.topics.get(topic)?;
        let found = topic_view.partitions.get(&partition)?;
        let Some(address) = view.brokers.get(&found.leader) else {
            return Some(Err(refused(topic, partition, ErrorCode::LeaderNotAvailable)));
        };
        Some(Ok(Leader {
            node: self.inner.pool.node(address),
            broker_id: found.leader,
            leader_epoch: found.leader_epoch,
            topic_id: topic_view.id,
        }))
    }

    pub(super) fn retry(&self) -> Retry<'_> {
        self.retry_from(self.inner.options.retry_wait_min)
    }

    /// `wait_min` is the wait before the first retry.
    pub(super) fn retry_from(&self, wait_min: Duration) -> Retry<'_> {
        let options = &self.inner.options;
        Retry {
            cluster: self,
            deadline: self.clock().now() + options.retry_max,
            backoff: Backoff::new(self.inner.host.entropy(), wait_min, options.retry_wait_max),
            attempts: 0,
        }
    }
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Cluster({})", self.inner.bootstrap.join(","))
    }
}

fn topic_view(topic: &MetadataResponseTopic) -> TopicView {
    let partitions = topic.partitions.iter().map(|p| {
        let error = ErrorCode::from_code(p.error_code);
        (p.partition_index, PartitionView { error, leader: p.leader_id, leader_epoch: p.leader_epoch })
    });
    TopicView { id: topic.topic_id, partitions: partitions.collect() }
}

fn refused(topic: &Str, partition: i32, code: ErrorCode) -> ClusterError {
    ClusterError::Refused { what: format!("{topic}-{partition}"), code, message: String::new() }
}

/// The back-off and deadline of a retry loop.
pub(super) struct Retry<'a> {
    cluster: &'a Cluster,
    deadline: Instant,
    backoff: Backoff,
    attempts: u32,
}

impl Retry<'_> {
    /// Whether this is a retry, in which case the cached metadata may be stale.
    pub(super) fn is_again(&self) -> bool {
        self.attempts > 0
    }

    /// Waits for the back-off and returns true, or returns false if the caller must not retry.
    pub(super) async fn wait(&mut self, error: &ClusterError) -> bool {
        self.cluster.options().may_retry(error) && self.back_off().await
    }

    /// Like `wait`, for the error of a coordinator that a broker has just named.
    pub(super) async fn wait_for_coordinator(&mut self, error: &ClusterError) -> bool {
        let (cluster, now) = (self.cluster, self.cluster.clock().now());
        let may_move =
            || now < *cluster.coordinator_refuses_since().get_or_insert(now) + COORDINATOR_MOVE_WAIT;
        (cluster.options().may_retry(error) || error.is_retriable() && may_move()) && self.back_off().await
    }

    async fn back_off(&mut self) -> bool {
        let clock = self.cluster.clock();
        let wait = self.backoff.next_wait();
        if clock.now() + wait >= self.deadline {
            return false;
        }
        clock.sleep(wait).await;
        self.attempts += 1;
        true
    }
}
