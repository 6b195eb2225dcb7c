//! The connections to the active controller: registration, heartbeats, metadata and forwarded requests.
//!
//! ```text
//!   heartbeat  registration, heartbeats  (if it closes, the controller probes this broker)
//!   follow     Fetch, FetchSnapshot      (long polls; responses name the active controller)
//!   isr        AlterPartition            (commits wait for it)
//!   forward    Envelope
//!   own        AllocateProducerIds, AssignReplicasToDirs, copied topics
//! ```
//!
//! Each purpose has its own connection, because responses arrive in request order. All go to the controller that is
//! believed to be active. When one of them detects a change, all switch.
//!
//! **Invariant:** a lost connection causes a retry, not a failure. A request that may have been handled is resent only
//! if that is safe.

mod configs;
mod follower;
mod heartbeat;
mod registration;
pub mod retention_pause;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Instant, Mutex};
use metadata::{Broker, Image};
use protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest, AlterPartitionResponse,
    EnvelopeRequest,
};
use protocol::{CollectMap, ErrorCode, Request, bounds};
use tokio::sync::{Notify, watch};
use wire::client::{CallError, ClientSecurity, Node, NodeOptions, Target};

pub use follower::follow;
pub use heartbeat::{beat, leave};
pub use registration::Identity;

/// The ids and addresses of the configured controllers. The active controller may be another one, which the broker
/// discovers through them.
#[derive(Clone, Debug, Default)]
pub struct ControllerEndpoints {
    pub nodes: Vec<(i32, Target)>,
}

/// Controllers known only by address get ids that count down from this value, as in Kafka.
const FIRST_NAMELESS: i32 = -2;
/// A response may wait for the syncs of several earlier changes. A longer time-out does not delay a failover, because
/// late heartbeats also go to the other controllers.
const TIMEOUT_DOUBLINGS_MAX: u32 = 3;

impl ControllerEndpoints {
    /// Adds a controller that listens on `host:port`.
    pub fn address(mut self, node_id: i32, address: &str) -> ControllerEndpoints {
        self.nodes.push((node_id, Target::address(address)));
        self
    }

    /// Adds a controller from `controller.quorum.bootstrap.servers`, whose id is unknown.
    pub fn bootstrap(self, address: &str) -> ControllerEndpoints {
        let nameless = self.nodes.iter().filter(|(id, _)| *id < 0).count() as i32;
        self.address(FIRST_NAMELESS - nameless, address)
    }

    /// Adds a controller with a custom target, such as one in this process.
    pub fn through(mut self, node_id: i32, target: Target) -> ControllerEndpoints {
        self.nodes.push((node_id, target));
        self
    }
}

/// The connections to one controller.
struct Connections {
    heartbeat: Node,
    follow: Node,
    isr: Node,
    forward: Node,
    /// Separate from forwarded requests, which can take long at the controller.
    own: Node,
}

/// A controller and the connections to it.
struct KnownController {
    target: Target,
    /// The address comes from the configuration and is never replaced.
    is_given: bool,
    lines: Arc<Connections>,
}

impl KnownController {
    fn new(host: &Host, target: &Target, options: &NodeOptions, is_given: bool) -> KnownController {
        let node = || Node::new(host, target.clone(), options.clone());
        let lines =
            Connections { heartbeat: node(), follow: node(), isr: node(), forward: node(), own: node() };
        KnownController { target: target.clone(), is_given, lines: Arc::new(lines) }
    }
}

/// The broker's client for the controller quorum.
pub struct ControllerLink {
    host: Host,
    pub identity: Identity,
    options: NodeOptions,
    lines: Mutex<BTreeMap<i32, KnownController>>,
    /// The controller that is assumed to be active.
    active: watch::Sender<i32>,
    /// The last controller that accepted a heartbeat, which only the active one does.
    proven: watch::Sender<Option<i32>>,
    proven_at: Mutex<Instant>,
    /// The voters that the active controller missed at the last heartbeat.
    absent_voters: Mutex<Vec<i32>>,
    /// The epoch of the current registration; -1 before the first.
    broker_epoch: AtomicI64,
    /// This broker has the metadata of its own registration, and its partitions are open.
    caught_up: AtomicBool,
    /// Triggers an immediate heartbeat.
    beat_now: Notify,
    /// Another broker is registered with a log directory of this one.
    twin: Mutex<Option<i32>>,
    /// The reason why this broker can never join the cluster.
    refused: watch::Sender<Option<String>>,
}

impl std::fmt::Debug for ControllerLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ControllerLink(active {})", self.active())
    }
}

/// No controller could be reached in time.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("no active controller could be reached in time")]
    TimedOut,
    #[error(transparent)]
    Call(CallError),
}

impl ControllerLink {
    /// # Panics
    /// If no controller is configured. Parsing the configuration checks this.
    pub fn new(
        host: &Host,
        identity: Identity,
        endpoints: &ControllerEndpoints,
        security: Option<ClientSecurity>,
    ) -> ControllerLink {
        let options = NodeOptions {
            request_timeout: bounds::CONTROLLER_CALL_TIMEOUT,
            connect_timeout: bounds::CONTROLLER_CALL_TIMEOUT,
            timeout_doublings_max: TIMEOUT_DOUBLINGS_MAX,
            // The controller may take a closed connection for a sign of failure.
            overlaps_connections: true,
            reconnect_wait_min: bounds::CONTROLLER_RETRY_WAIT,
            reconnect_wait_max: bounds::CONTROLLER_RETRY_WAIT_MAX,
            ..security::broker_options(security)
        };
        let known = |target: &Target| KnownController::new(host, target, &options, true);
        let lines: BTreeMap<i32, KnownController> =
            endpoints.nodes.iter().map(|(id, t)| (*id, known(t))).collect_map();
        // Prefer controllers whose ids are known.
        let first = lines.keys().find(|id| **id >= 0).or(lines.keys().next_back());
        let first = *first.expect("a cluster has a controller");
        ControllerLink {
            host: host.clone(),
            identity,
            options,
            lines: Mutex::new(lines),
            active: watch::Sender::new(first),
            proven: watch::Sender::new(None),
            proven_at: Mutex::new(host.clock().now()),
            absent_voters: Mutex::default(),
            broker_epoch: AtomicI64::new(-1),
            caught_up: AtomicBool::new(false),
            beat_now: Notify::new(),
            twin: Mutex::default(),
            refused: watch::Sender::new(None),
        }
    }

    /// Applies `controller.quorum.request.timeout.ms`.
    pub fn with_request_timeout(mut self, timeout: Duration) -> ControllerLink {
        let timeout = timeout.max(bounds::HEARTBEAT_WAIT_LIMIT_MIN);
        self.options.request_timeout = timeout;
        self.options.connect_timeout = timeout.max(bounds::CONTROLLER_CALL_TIMEOUT);
        for known in self.lines.lock().values_mut() {
            *known = KnownController::new(&self.host, &known.target, &self.options, known.is_given);
        }
        self
    }

    /// Resolves with an error message if the first registration of this broker fails permanently.
    pub async fn refused(&self) -> String {
        let mut refused = self.refused.subscribe();
        let reason = refused.wait_for(Option::is_some).await.map(|why| why.clone());
        reason.ok().flatten().expect("self holds the sender")
    }

    /// Before registration, searches the metadata for another broker that has a log directory of this one.
    fn detect_duplicate_log_dir(&self, image: &Image) {
        let own = &self.identity;
        let is_twin = |other: &&Arc<Broker>| {
            other.id != own.node_id && other.log_dirs.iter().any(|dir| own.log_dirs.contains(dir))
        };
        let twin = image.cluster.brokers().find(is_twin).map(|twin| twin.id);
        *self.twin.lock() = twin;
    }

    fn twin(&self) -> Option<i32> {
        *self.twin.lock()
    }

    fn active(&self) -> i32 {
        *self.active.borrow()
    }

    fn lines(&self, id: i32) -> Arc<Connections> {
        let known = self.lines.lock();
        Arc::clone(&known.get(&id).expect("only known controllers are taken to be active").lines)
    }

    /// Records a controller address learned from another controller or the metadata log.
    fn learn(&self, id: i32, address: &str) {
        let mut known = self.lines.lock();
        match known.get(&id) {
            Some(known) if known.is_given || **known.target.name() == *address => {}
            _ => {
                logging::debug!(controller = id, address, "learned the address of a controller");
                let target = Target::address(address);
                known.insert(id, KnownController::new(&self.host, &target, &self.options, false));
            }
        }
    }

    /// Records that `id` is not active. Switches to `hint` if it is known, or else to the next controller.
    fn is_not_active(&self, id: i32, hint: Option<i32>) {
        let next = {
            let known = self.lines.lock();
            let after = || known.range(id + 1..).chain(known.iter()).map(|(id, _)| *id).next();
            let next = hint.filter(|hint| *hint != id && known.contains_key(hint)).or_else(after);
            next.expect("there is at least this one")
        };
        let is_another =
            self.active.send_if_modified(|active| *active == id && std::mem::replace(active, next) != next);
        if is_another {
            // An early heartbeat helps the new active controller determine which brokers are alive.
            self.beat_now.notify_one();
        }
    }

    /// `id` accepted a heartbeat, so it is active and calls to other controllers can be abandoned.
    fn is_proven(&self, id: i32) {
        self.active.send_replace(id);
        // Notify every time: a call may have started since the last notification.
        self.proven.send_replace(Some(id));
        *self.proven_at.lock() = self.host.clock().now();
    }

    /// Awaits a call, but fails it as soon as another controller proves to be active. A hung machine does not close its
    /// connections.
    async fn unless_replaced<T, E: From<CallError>>(
        &self,
        id: i32,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut proven = self.proven.subscribe();
        let another_is_proven = async {
            // The channel stays open, because `self` holds the sender.
            while proven.changed().await.is_ok() && *proven.borrow_and_update() == Some(id) {}
        };
        // Cancellation is safe: waiting consumes nothing, and an abandoned call counts as one without a response.
        tokio::select! {
            biased;
            ended = call => ended,
            () = another_is_proven => Err(replaced(id).into()),
        }
    }

    /// All controllers except `id`. Bootstrap servers have no ids and may be that controller, so they are included only
    /// while no other is known.
    fn others(&self, id: i32) -> Vec<i32> {
        let known: Vec<i32> = self.lines.lock().keys().copied().filter(|other| *other != id).collect();
        let named: Vec<i32> = known.iter().copied().filter(|other| *other >= 0).collect();
        if named.is_empty() { known } else { named }
    }

    /// When a controller last accepted a heartbeat.
    pub(crate) fn responded_at(&self) -> Instant {
        *self.proven_at.lock()
    }

    pub fn time_without_response(&self) -> Duration {
        let responded_at = self.responded_at();
        self.host.clock().now() - responded_at
    }

    pub fn absent_voters(&self) -> Vec<i32> {
        self.absent_voters.lock().clone()
    }

    /// Node id and epoch of this broker's registration.
    pub fn registration(&self) -> (i32, i64) {
        (self.identity.node_id, self.broker_epoch.load(Ordering::SeqCst))
    }

    pub fn broker_epoch(&self) -> i64 {
        self.broker_epoch.load(Ordering::SeqCst)
    }

    /// Whether the metadata up to `end_offset` contains this broker's registration.
    pub fn knows_registration(&self, end_offset: i64) -> bool {
        let epoch = self.broker_epoch();
        epoch >= 0 && end_offset > epoch
    }

    /// Records that the metadata up to `end_offset` was applied to the partitions.
    pub fn applied(&self, end_offset: i64) {
        if self.knows_registration(end_offset) && !self.caught_up.swap(true, Ordering::SeqCst) {
            self.beat_now.notify_one();
        }
    }

    /// Sends a heartbeat immediately, to report a change.
    pub fn beat_now(&self) {
        self.beat_now.notify_one();
    }

    /// Requests a block of producer ids. A retry after a lost response is safe: it only wastes a block.
    pub async fn call(
        &self,
        request: &AllocateProducerIdsRequest,
    ) -> Result<AllocateProducerIdsResponse, LinkError> {
        let deadline = self.host.clock().now() + self.options.request_timeout;
        loop {
            let id = self.active();
            let lines = self.lines(id);
            match self.unless_replaced(id, lines.own.call(request)).await {
                Ok(response) if response.error_code == ErrorCode::NotController.code() => {
                    self.is_not_active(id, None);
                }
                Ok(response) => return Ok(response),
                Err(error) if !error.is_retriable() => return Err(LinkError::Call(error)),
                Err(_) => {}
            }
            self.pause_before(deadline, bounds::CONTROLLER_RETRY_WAIT).await?;
        }
    }

    /// Sends ISR changes once. NOT_CONTROLLER is returned to the caller, and the next call tries another controller.
    pub async fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
    ) -> Result<AlterPartitionResponse, CallError> {
        let id = self.active();
        let lines = self.lines(id);
        let response = self.unless_replaced(id, lines.isr.call(request)).await?;
        if response.error_code == ErrorCode::NotController.code() {
            self.is_not_active(id, None);
        }
        Ok(response)
    }

    /// Sends a request once, as this broker. After NOT_CONTROLLER, the response is still returned, and the
    /// next call tries another controller.
    pub async fn call_once<R: Request>(&self, request: &R) -> Result<R::Response, CallError> {
        let id = self.active();
        let lines = self.lines(id);
        let response = self.unless_replaced(id, lines.own.call(request)).await?;
        // Encoding finds the error codes of any response.
        let mut encoded = protocol::Encoder::new();
        let _ = protocol::Message::encode(&response, &mut encoded, *R::VERSIONS.end());
        if encoded.take_errors().others.iter().any(|(code, _)| *code == ErrorCode::NotController.code()) {
            self.is_not_active(id, None);
        }
        Ok(response)
    }

    /// Forwards a client's request to the active controller and returns the response frame. Retries until a controller
    /// accepts it. A lost response is an error, because the request may have been handled.
    pub async fn forward(
        &self,
        envelope: &EnvelopeRequest,
        deadline: Instant,
    ) -> Result<Bytes, ForwardError> {
        loop {
            match self.host.clock().timeout_at(deadline, self.forward_once(envelope, deadline)).await {
                Ok(Ok(Some(response))) => return Ok(response),
                Ok(Ok(None)) => {}
                Ok(Err(error)) => return Err(error),
                Err(_) => return Err(ForwardError::TimedOut),
            }
            let paused = self.pause_before(deadline, bounds::CONTROLLER_RETRY_WAIT).await;
            paused.map_err(|_| ForwardError::TimedOut)?;
        }
    }

    /// Returns None if no controller accepted the request.
    async fn forward_once(
        &self,
        envelope: &EnvelopeRequest,
        deadline: Instant,
    ) -> Result<Option<Bytes>, ForwardError> {
        let id = self.active();
        let lines = self.lines(id);
        let Ok(session) = self.unless_replaced(id, lines.forward.session()).await else {
            return Ok(None);
        };
        let limit = deadline - self.host.clock().now();
        let called = self.unless_replaced(id, session.call_within(limit, envelope)).await;
        let response = called.map_err(|error| {
            logging::debug!(%error, "no response to a forwarded request");
            ForwardError::TimedOut
        })?;
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                response.response_data.map(Some).ok_or(ForwardError::Refused(ErrorCode::UnknownServerError))
            }
            ErrorCode::NotController => {
                self.is_not_active(id, None);
                Ok(None)
            }
            refused => Err(ForwardError::Refused(refused)),
        }
    }

    /// The wait is shorter just after the start, when the controller in this process is about to become active.
    fn retry_wait(&self) -> Duration {
        let wait = self.host.clock().now().since_start() / 16;
        wait.clamp(Duration::from_millis(1), bounds::CONTROLLER_RETRY_WAIT)
    }

    async fn pause_before(&self, deadline: Instant, wait: Duration) -> Result<(), LinkError> {
        let clock = self.host.clock();
        if clock.now() + wait >= deadline {
            return Err(LinkError::TimedOut);
        }
        clock.sleep(wait).await;
        Ok(())
    }
}

/// The error for a call to a controller that is no longer active.
fn replaced(id: i32) -> CallError {
    CallError::Closed {
        peer: format!("controller {id}").into(),
        reason: "another controller is active".into(),
    }
}

/// Why a forwarded request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    #[error("timed out waiting for a response from the active controller")]
    TimedOut,
    #[error("the controller rejected the Envelope request: {0}")]
    Refused(ErrorCode),
}
