//! A listener. It accepts connections within the limits, enforces their time-outs, and drains them at shutdown.
//!
//!     Server::bind -> Bound -- serve(service) --> ServerHandle
//!                                                   |-- accept task: quotas, then one task per connection
//!                                                   |-- watch task:  closes idle, stalled and half-sent ones
//!                                                   '-- stop(limit): no new requests, responses drained, then closed
//!
//! **Invariant:** an idle connection costs one task and a small shared state. Connections have no timers; one task
//! checks all of them periodically.

mod connection;
mod dispatch;
mod incomplete_access;
mod queue;
mod security;
mod shared;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Host, Listener, Mutex, Stream, Task};
use protocol::config::SecurityProtocol;
use protocol::{ApiKey, ErrorTally, Str, bounds};
use tokio::sync::Notify;

use crate::audit::Auditor;
use crate::budget::FrameBudget;
use crate::complaints::Complaints;
use crate::context::{AllowAll, Authorizer, ListenerInfo, Peer};
use crate::quotas::{Admitted, ConnectionQuotas};
use crate::request_time::RequestTimeQuotas;
use crate::table::Service;

#[cfg(fuzzing)]
pub use security::fuzzing;
pub use security::{
    Credentials, DelegationTokenSecret, ListenerSecurity, LiveSecurity, LogInMethods, NoCredentials, TlsEnds,
    TokenKeys, provider_access,
};
pub(crate) use shared::Shared;

/// The delay after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_ERROR_WAIT: Duration = Duration::from_millis(100);
/// How long to wait for killed connections to end before killing them again.
const KILL_WAIT: Duration = Duration::from_millis(100);
/// At a stop, a new connection gets this time for its first requests. If one of them has no response, franz-go concludes
/// that TLS or SASL is missing, and fails its records.
const NEW_CONNECTION_TIME: Duration = Duration::from_millis(250);
/// The watch task checks all connections this many times per idle time-out.
const WATCHES_PER_IDLE_TIME: u32 = 10;
const WATCH_PERIOD_MAX: Duration = Duration::from_secs(5);

/// Receives connection events. No method may block.
pub trait Observer: Send + Sync {
    fn opened(&self, _peer: &Peer) {}
    /// The connection has ended. This is its last event.
    fn closed(&self, _peer: &Peer) {}
    /// A response was written to the socket.
    fn responded(&self, _request: &CompletedRequest<'_>) {}
}

/// A completed request and its timing. The four durations add up to the total time.
#[derive(Clone, Copy, Debug)]
pub struct CompletedRequest<'a> {
    pub peer: &'a Peer,
    pub key: ApiKey,
    pub version: i16,
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// From the complete frame to the end of the handler's ordered part.
    pub local: Duration,
    /// The time spent in `Reply::Later`.
    pub remote: Duration,
    /// The time that the ready response waited for earlier responses or a blocked socket.
    pub queued: Duration,
    /// The time to write the batch of responses that included this one.
    pub sending: Duration,
    pub errors: &'a ErrorTally,
}

struct Blind;
impl Observer for Blind {}

/// The configuration of a listener. Most fields correspond to Kafka configs.
#[derive(Clone)]
pub struct ServerConfig {
    /// `PLAINTEXT`, `CONTROLLER`, ...: the name in `listeners`.
    pub listener_name: Str,
    pub protocol: SecurityProtocol,
    /// TLS and SASL. None for plaintext without authentication.
    pub security: Option<LiveSecurity>,
    /// `host:port`; port 0 takes any free one.
    pub address: String,
    /// `socket.request.max.bytes`
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`
    pub idle_time_max: Duration,
    /// `max.connections` and related limits. All listeners of a node share them.
    pub quotas: Arc<ConnectionQuotas>,
    /// Whether to accept connections beyond `max.connections`. Set for a separate inter-broker listener.
    pub is_protected: bool,
    /// `socket.listen.backlog.size`, `socket.send.buffer.bytes`, `socket.receive.buffer.bytes`, where they are set.
    pub socket: host::SocketOptions,
    /// The `request_percentage` quotas. None is unlimited.
    pub request_time_quotas: Option<Arc<dyn RequestTimeQuotas>>,
    /// The memory for in-flight frames. All listeners of a node share it.
    pub budget: Arc<FrameBudget>,
    pub authorizer: Arc<dyn Authorizer>,
    /// Whether the users and ACLs are still to be restored. None means never.
    pub awaits_access: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
    /// None if auditing is disabled.
    pub auditor: Option<Arc<dyn Auditor>>,
    pub observer: Arc<dyn Observer>,
    /// The limit of pending responses on one connection.
    pub pending_responses_max: usize,
    /// The memory limit for those responses.
    pub pending_response_bytes_max: usize,
}

impl ServerConfig {
    /// A plaintext listener with Kafka's defaults that allows every operation.
    pub fn new(listener_name: impl Into<Str>, address: impl Into<String>) -> ServerConfig {
        ServerConfig {
            listener_name: listener_name.into(),
            protocol: SecurityProtocol::Plaintext,
            security: None,
            address: address.into(),
            request_bytes_max: bounds::REQUEST_BYTES_MAX,
            idle_time_max: bounds::CONNECTION_IDLE_MAX,
            quotas: ConnectionQuotas::unlimited(),
            request_time_quotas: None,
            is_protected: false,
            socket: host::SocketOptions::default(),
            budget: FrameBudget::new(bounds::REQUEST_BYTES_IN_FLIGHT_MAX),
            authorizer: Arc::new(AllowAll),
            awaits_access: None,
            auditor: None,
            observer: Arc::new(Blind),
            pending_responses_max: bounds::PENDING_RESPONSES_MAX,
            pending_response_bytes_max: bounds::PENDING_RESPONSE_BYTES_MAX,
        }
    }
}

/// Counters of a listener since its start.
#[derive(Debug, Default)]
pub struct Traffic {
    pub accepted: AtomicU64,
    /// Connections rejected by `max.connections.per.ip` or `connection_creation_rate`.
    pub refused: AtomicU64,
    /// Successful authentications: by SASL, or by TLS if the listener does not use SASL.
    pub log_ins: AtomicU64,
    /// Failed authentications, including failed TLS handshakes.
    pub failed_log_ins: AtomicU64,
    /// Successful and failed re-authentications (KIP-368).
    pub reauthentications: AtomicU64,
    pub failed_reauthentications: AtomicU64,
    pub requests: AtomicU64,
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
}

/// Starts listeners.
#[derive(Debug)]
pub struct Server;

impl Server {
    /// Binds the address. Peers may already connect, but are not accepted yet.
    pub async fn bind(host: &Host, config: ServerConfig) -> io::Result<Bound> {
        let is_open = config.protocol == SecurityProtocol::Plaintext;
        assert!(
            is_open || config.security.is_some(),
            "{} uses TLS or SASL but has no security configuration",
            config.listener_name
        );
        let listener = host.net().listen_with(&config.address, config.socket).await?;
        Ok(Bound { host: host.clone(), config, listener })
    }

    /// Binds the address and starts serving.
    pub async fn start(host: &Host, config: ServerConfig, service: Arc<Service>) -> io::Result<ServerHandle> {
        Ok(Server::bind(host, config).await?.serve(service))
    }
}

/// A listener that is bound but not serving yet. The caller needs its port for the advertised address.
pub struct Bound {
    host: Host,
    config: ServerConfig,
    listener: Listener,
}

impl Bound {
    pub fn local_addr(&self) -> SocketAddr {
        self.listener.local_addr()
    }

    pub fn serve(self, service: Arc<Service>) -> ServerHandle {
        let info = ListenerInfo {
            name: self.config.listener_name.clone(),
            protocol: self.config.protocol,
            address: self.listener.local_addr(),
        };
        let inner = Arc::new(Inner {
            complaints: Complaints::new(self.host.clock()),
            host: self.host.clone(),
            config: self.config,
            info: Arc::new(info),
            service,
            connections: Mutex::default(),
            next_connection_id: AtomicU64::new(1),
            is_draining: AtomicBool::new(false),
            one_less: Notify::new(),
            follower_budget: FrameBudget::new(connection::FOLLOWER_FRAMES_BYTES_MAX),
            traffic: Traffic::default(),
        });
        let accept = self.host.spawn("wire accept", accept(Arc::clone(&inner), self.listener));
        let watch = self.host.spawn("wire watch", watch(Arc::clone(&inner)));
        ServerHandle { inner, tasks: Arc::new([accept, watch]) }
    }
}

/// The state that all connections of a listener share.
pub(crate) struct Inner {
    host: Host,
    config: ServerConfig,
    info: Arc<ListenerInfo>,
    service: Arc<Service>,
    complaints: Complaints,
    connections: Mutex<BTreeMap<u64, Arc<Shared>>>,
    next_connection_id: AtomicU64,
    is_draining: AtomicBool,
    /// Notified when a connection ends.
    one_less: Notify,
    /// Producers may hold all of the other budget while they wait for replication.
    follower_budget: Arc<FrameBudget>,
    traffic: Traffic,
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Shared>>> {
        self.connections.lock()
    }

    /// Starts the task of a connection. `admitted` is None for an in-memory stream, which has no quota or time-outs.
    fn serve(self: &Arc<Self>, stream: Stream, address: SocketAddr, admitted: Option<Admitted>) {
        let connection_id = self.next_connection_id.fetch_add(1, Ordering::Relaxed);
        let peer = Peer {
            connection_id,
            listener: Arc::clone(&self.info),
            address,
            software: std::sync::OnceLock::new(),
            is_follower: AtomicBool::new(false),
            is_broker: AtomicBool::new(false),
            represented: std::sync::OnceLock::new(),
            first_rejected: std::sync::OnceLock::new(),
            rejected_successors: Mutex::default(),
            quota_accounts: std::sync::OnceLock::new(),
            zone: Default::default(),
            queued_batches: Default::default(),
        };
        let shared = Arc::new(Shared::new(Arc::clone(self), peer, stream.abort_handle(), admitted));
        self.lock().insert(connection_id, Arc::clone(&shared));
        self.traffic.accepted.fetch_add(1, Ordering::Relaxed);
        self.config.observer.opened(&shared.peer);
        if self.is_draining.load(Ordering::SeqCst) {
            shared.drain();
        }
        // Boxed, because spawning a future uses twice its size.
        let task = self
            .host
            .spawn_isolated("wire connection", Box::pin(connection::run(Arc::clone(&shared), stream)));
        shared.started(task);
    }

    /// Called by a connection's task when it is dropped.
    fn ended(&self, shared: &Shared) {
        self.lock().remove(&shared.peer.connection_id);
        self.config.observer.closed(&shared.peer);
        self.one_less.notify_waiters();
    }
}

async fn accept(inner: Arc<Inner>, mut listener: Listener) {
    loop {
        let quotas = &inner.config.quotas;
        // At the limit, new connections wait in the kernel's backlog.
        let slot = quotas.slot(&inner.info.name, inner.config.is_protected).await;
        match listener.accept().await {
            Ok((stream, address)) => {
                match quotas.admit(address.ip(), slot) {
                    Some(admitted) => serve_in_turn(&inner, stream, address, admitted),
                    None => {
                        inner.traffic.refused.fetch_add(1, Ordering::Relaxed);
                        inner.complaints.warn(|| {
                            format!(
                                "closed a connection from {address}: too many connections from this address \
                             (max.connections.per.ip)"
                            )
                        });
                    }
                }
                let clock = inner.host.clock();
                let wait = quotas.pace(&inner.info.name, inner.config.is_protected, clock.now());
                if !wait.is_zero() {
                    clock.sleep(wait).await;
                }
            }
            Err(error) => {
                inner
                    .complaints
                    .warn(|| format!("cannot accept connections on {}: {error}", inner.info.name));
                inner.host.clock().sleep(ACCEPT_ERROR_WAIT).await;
            }
        }
    }
}

/// Serves a connection after the delay that the rate quota of its address requires.
fn serve_in_turn(inner: &Arc<Inner>, stream: Stream, address: SocketAddr, admitted: Admitted) {
    let Some(wait) = inner.config.quotas.pace_address(address.ip(), inner.host.clock().now()) else {
        inner.traffic.refused.fetch_add(1, Ordering::Relaxed);
        inner.complaints.warn(|| {
            format!(
                "closed a connection from {address}: the address exceeds its connection_creation_rate quota"
            )
        });
        return;
    };
    if wait.is_zero() {
        return inner.serve(stream, address, Some(admitted));
    }
    let of_task = Arc::clone(inner);
    inner.host.spawn_isolated("wire connection in turn", async move {
        of_task.host.clock().sleep(wait).await;
        if !of_task.is_draining.load(Ordering::SeqCst) {
            of_task.serve(stream, address, Some(admitted));
        }
    });
}

/// Closes connections that have timed out.
async fn watch(inner: Arc<Inner>) {
    let idle_max = inner.config.idle_time_max;
    let period = (idle_max / WATCHES_PER_IDLE_TIME).clamp(Duration::from_millis(1), WATCH_PERIOD_MAX);
    loop {
        inner.host.clock().sleep(period).await;
        let now_ms = shared::now_ms(&inner.host);
        let late: Vec<(Arc<Shared>, &'static str)> = {
            let connections = inner.lock();
            let late = connections.values().filter_map(|c| Some((c, c.is_late(now_ms, idle_max)?)));
            late.map(|(c, why)| (Arc::clone(c), why)).collect()
        };
        for (connection, why) in late {
            tracing::debug!("closing the connection from {}: {why}", connection.peer.address);
            connection.dismiss();
        }
    }
}

/// A running listener. Dropping the last clone does not stop it.
#[derive(Clone)]
pub struct ServerHandle {
    inner: Arc<Inner>,
    tasks: Arc<[Task<()>; 2]>,
}

impl ServerHandle {
    pub fn local_addr(&self) -> SocketAddr {
        self.inner.info.address
    }

    pub fn listener(&self) -> &Arc<ListenerInfo> {
        &self.inner.info
    }

    pub fn traffic(&self) -> &Traffic {
        &self.inner.traffic
    }

    pub fn connection_count(&self) -> usize {
        self.inner.lock().len()
    }

    /// Serves a stream as if it had been accepted.
    pub fn serve_stream(&self, stream: Stream) {
        let address = stream.peer_addr();
        self.inner.serve(stream, address, None);
    }

    /// A new connection to this server within the process.
    pub fn connect_in_memory(&self) -> Stream {
        let (near, far) = self.inner.host.net().pair();
        self.serve_stream(far);
        near
    }

    /// Closes the current connections after their pending responses.
    pub fn disconnect_all(&self) {
        for connection in self.all() {
            connection.drain();
        }
    }

    /// Stops accepting connections and reading requests. Waits up to `limit` for pending responses to be written, then
    /// closes the remaining connections.
    pub async fn stop(&self, limit: Duration) {
        for task in self.tasks.iter() {
            task.abort();
        }
        let clock = self.inner.host.clock();
        let accepted = self.all().into_iter().filter(|it| !it.is_within_process());
        if let Some(opened_at) = accepted.map(|it| it.opened_at).max() {
            clock.sleep_until(opened_at + NEW_CONNECTION_TIME).await;
        }
        self.inner.is_draining.store(true, Ordering::SeqCst);
        self.disconnect_all();
        if clock.timeout(limit, self.until_empty()).await.is_ok() {
            return;
        }
        let name = &self.inner.info.name;
        let rest = self.connection_count();
        tracing::warn!("listener {name}: closing {rest} connections with pending responses");
        loop {
            for connection in self.all() {
                connection.kill();
            }
            // Repeats, because a connection that was just starting may have been missed.
            if clock.timeout(KILL_WAIT, self.until_empty()).await.is_ok() {
                return;
            }
        }
    }

    fn all(&self) -> Vec<Arc<Shared>> {
        self.inner.lock().values().cloned().collect()
    }

    async fn until_empty(&self) {
        loop {
            let mut one_less = std::pin::pin!(self.inner.one_less.notified());
            one_less.as_mut().enable();
            if self.inner.lock().is_empty() {
                return;
            }
            one_less.await;
        }
    }
}

#[cfg(test)]
mod tests;
