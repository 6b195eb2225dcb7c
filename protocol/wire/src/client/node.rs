//! The connection to one address. It connects on demand, reconnects, and uses the newest common API versions.
//!
//!     call -> session -> connected?  yes: use it
//!                                    no:  wait for the back-off, connect, ApiVersions, authenticate, use it
//!
//! **Invariant:** at most one connection attempt runs at a time, and it continues if its caller stops waiting. A request
//! that times out closes its connection, so a late response is never delivered.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::{Backoff, Host, Instant, Stream, Task};
use protocol::bounds::{
    CLIENT_CONNECT_TIMEOUT, CLIENT_RECONNECT_WAIT_MAX, CLIENT_RECONNECT_WAIT_MIN, CLIENT_REQUEST_TIMEOUT,
};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, ErrorCode, Request, Str};
use tokio::sync::Mutex;

use super::connection::{CallError, Connection, ConnectionOptions, decode_body, encode_body};
use super::relay::{HUNG, Relay, until_hung};
use super::security::ClientSecurity;
use super::timeout_growth::TimeoutGrowth;
use crate::reply::Body;
use crate::{BoxFuture, ServerHandle};

/// Opens a stream.
pub type Connect = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Stream>> + Send + Sync>;

/// The destination of a connection.
#[derive(Clone)]
pub enum Target {
    /// `host:port`
    Address(Arc<str>),
    /// A custom source of streams, such as an in-process server. The name is for error messages.
    Through(Arc<str>, Connect),
}

impl Target {
    /// Ignores a prefix such as `SASL_SSL://`, as Kafka's clients do.
    pub fn address(address: &str) -> Target {
        Target::Address(Arc::from(address.split_once("://").map_or(address, |(_, rest)| rest)))
    }

    /// Connects to a server in this process through an in-memory stream.
    pub fn in_memory(server: &ServerHandle) -> Target {
        let server = server.clone();
        let name = Arc::from(format!("{} in memory", server.listener().name));
        let connect: Connect = Arc::new(move || {
            let stream = server.connect_in_memory();
            Box::pin(async move { Ok(stream) })
        });
        Target::Through(name, connect)
    }

    pub fn name(&self) -> &Arc<str> {
        match self {
            Target::Address(name) | Target::Through(name, _) => name,
        }
    }
}

impl std::fmt::Debug for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, Debug)]
pub struct NodeOptions {
    pub connection: ConnectionOptions,
    /// `request.timeout.ms`: the time limit of a call, excluding connection setup.
    pub request_timeout: Duration,
    /// How long connecting may take, ApiVersions included.
    pub connect_timeout: Duration,
    /// How often both time-outs may double after they have expired.
    pub timeout_doublings_max: u32,
    /// Closes a connection whose SASL session expires only when its successor is ready. Do not use this if the server
    /// ties state to the connection, such as a share session: the next request could arrive before the close.
    pub overlaps_connections: bool,
    /// `reconnect.backoff.ms` and `reconnect.backoff.max.ms`
    pub reconnect_wait_min: Duration,
    pub reconnect_wait_max: Duration,
    /// None for plaintext without authentication.
    pub security: Option<ClientSecurity>,
    pub relay: Option<Arc<dyn Relay>>,
}

impl Default for NodeOptions {
    fn default() -> NodeOptions {
        NodeOptions {
            connection: ConnectionOptions::default(),
            request_timeout: CLIENT_REQUEST_TIMEOUT,
            connect_timeout: CLIENT_CONNECT_TIMEOUT,
            timeout_doublings_max: 0,
            overlaps_connections: false,
            reconnect_wait_min: CLIENT_RECONNECT_WAIT_MIN,
            reconnect_wait_max: CLIENT_RECONNECT_WAIT_MAX,
            security: None,
            relay: None,
        }
    }
}

/// A client's handle to one server. Clones share the connection.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    connector: Arc<Connector>,
    /// The total number of failed connection attempts.
    failed: AtomicU64,
    state: Mutex<State>,
}

/// What the attempts and the sessions of a node share.
#[derive(Debug)]
struct Connector {
    host: Host,
    target: Target,
    options: NodeOptions,
    growth: TimeoutGrowth,
}

struct State {
    session: Option<Session>,
    attempt: Option<Attempt>,
    backoff: Backoff,
    not_before: Instant,
    last_error: Option<CallError>,
}

/// A connection attempt. It returns its result, and the time at which it ended.
struct Attempt(Task<(Result<Session, CallError>, Instant)>);

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A connection and the API versions that the server supports.
#[derive(Clone, Debug)]
pub struct Session {
    connection: Connection,
    connector: Arc<Connector>,
    /// When the SASL session expires. The server accepts no requests after that.
    ends: Option<Instant>,
    served: Arc<BTreeMap<i16, RangeInclusive<i16>>>,
    api_versions: Arc<ApiVersionsResponse>,
}

impl Node {
    pub fn new(host: &Host, target: Target, options: NodeOptions) -> Node {
        let target = match options.relay.as_ref().and_then(|relay| relay.local(target.name())) {
            Some(connect) => Target::Through(Arc::clone(target.name()), connect),
            None => target,
        };
        let backoff = Backoff::new(host.entropy(), options.reconnect_wait_min, options.reconnect_wait_max);
        let not_before = Instant::default();
        let state = Mutex::new(State { session: None, attempt: None, backoff, not_before, last_error: None });
        let connector = Connector { host: host.clone(), target, options, growth: TimeoutGrowth::default() };
        let inner = Inner { connector: Arc::new(connector), failed: AtomicU64::new(0), state };
        Node { inner: Arc::new(inner) }
    }

    pub fn name(&self) -> &str {
        self.inner.connector.target.name()
    }

    /// Sends a request in the newest common version and waits for the response.
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, CallError> {
        self.session().await?.call(request).await
    }

    /// Sends an encoded body in the given version and returns the response body.
    pub async fn call_raw(&self, key: ApiKey, version: i16, body: Body) -> Result<Bytes, CallError> {
        self.session().await?.call_raw(key, version, body).await
    }

    /// Returns the current session, or connects. After a failure, it first waits with exponential back-off.
    ///
    /// Cancellation is safe: the attempt continues, and the next caller gets its connection.
    pub async fn session(&self) -> Result<Session, CallError> {
        let inner = &*self.inner;
        let failed_before = inner.failed.load(Ordering::SeqCst);
        let mut state = inner.state.lock().await;
        if let Some(session) = state.session.as_ref().filter(|session| session.is_usable()) {
            return Ok(session.clone());
        }
        inner.reconnect(&mut state, failed_before).await
    }

    /// Completes when the current connection has ended, or immediately if there is none.
    pub async fn until_disconnected(&self) {
        let closed = self.inner.state.lock().await.session.as_ref().map(|it| it.connection.closed());
        if let Some(closed) = closed {
            closed.await;
        }
    }

    /// Closes the connection, if there is one. The next call reconnects.
    pub async fn disconnect(&self) {
        if let Some(session) = self.inner.state.lock().await.session.take() {
            session.connection.close("disconnected");
        }
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.name())
    }
}

impl Inner {
    /// The future is boxed here, so it is compiled once and does not enlarge the future of every call.
    fn reconnect<'a>(
        &'a self,
        state: &'a mut State,
        failed_before: u64,
    ) -> BoxFuture<'a, Result<Session, CallError>> {
        Box::pin(async move {
            if !self.connector.options.overlaps_connections {
                state.session = None;
            }
            if let Some(error) = &state.last_error
                && self.failed.load(Ordering::SeqCst) != failed_before
            {
                // Another caller's attempt failed while this one waited. All waiting callers share that error.
                return Err(error.clone());
            }
            let called_at = self.connector.host.clock().now();
            loop {
                let (connected, ended_at) = self.finish_attempt(state).await;
                // The result of an attempt that ended before this call may be outdated.
                if ended_at >= called_at || connected.as_ref().is_ok_and(Session::is_usable) {
                    return connected;
                }
            }
        })
    }

    /// Waits for the running attempt or a new one, and stores its result.
    async fn finish_attempt(&self, state: &mut State) -> (Result<Session, CallError>, Instant) {
        let (connector, not_before) = (&self.connector, state.not_before);
        let attempt = state.attempt.get_or_insert_with(|| {
            let attempt = Box::pin(Arc::clone(connector).attempt(not_before));
            Attempt(connector.host.spawn_isolated("wire connect", attempt))
        });
        let (connected, ended_at) = (&mut attempt.0).await.unwrap_or_else(|ended| {
            (Err(connector.connect_error(ended.to_string())), connector.host.clock().now())
        });
        state.attempt = None;
        state.session = connected.as_ref().ok().cloned();
        match &connected {
            Ok(_) => {
                // The back-off also applies if a peer accepts and immediately closes the connection.
                state.not_before = ended_at + connector.options.reconnect_wait_min;
                state.backoff.reset();
            }
            Err(error) => {
                state.not_before = ended_at + state.backoff.next_wait();
                state.last_error = Some(error.clone());
                self.failed.fetch_add(1, Ordering::SeqCst);
            }
        }
        (connected, ended_at)
    }
}

impl Connector {
    fn connect_error(&self, reason: impl Into<Arc<str>>) -> CallError {
        CallError::unreachable(Arc::clone(self.target.name()), reason)
    }

    fn timed_out(&self) {
        self.growth.timed_out(self.options.timeout_doublings_max, self.host.clock().now());
    }

    /// A failed handshake counts as a failed connection attempt.
    async fn attempt(self: Arc<Self>, not_before: Instant) -> (Result<Session, CallError>, Instant) {
        let clock = self.host.clock();
        if clock.now() < not_before {
            clock.sleep_until(not_before).await;
        }
        let limit = self.growth.apply(self.options.connect_timeout, clock.now());
        let connected = clock.timeout(limit, Box::pin(self.connect())).await.unwrap_or_else(|_| {
            self.timed_out();
            let peer = Arc::clone(self.target.name());
            Err(CallError::Connect { peer, reason: "time-out".into(), has_timed_out: true })
        });
        (connected, clock.now())
    }

    async fn connect(self: &Arc<Self>) -> Result<Session, CallError> {
        // Cancellation is safe: it closes the new connection.
        tokio::select! {
            biased;
            () = until_hung(self.options.relay.as_deref(), self.target.name()) => Err(self.connect_error(HUNG)),
            session = self.open_session() => session,
        }
    }

    async fn open_session(self: &Arc<Self>) -> Result<Session, CallError> {
        let stream = match &self.target {
            Target::Address(address) => self.host.net().connect(address).await,
            Target::Through(_, connect) => connect().await,
        };
        let stream = stream.map_err(|error| self.connect_error(error.to_string()))?;
        // In-process connections cannot be intercepted.
        let is_remote = matches!(self.target, Target::Address(_));
        let security = self.options.security.as_ref().filter(|_| is_remote);
        let stream = match security {
            Some(security) => security.encrypt(stream, self.target.name()).await?,
            None => stream,
        };
        let connection =
            Connection::start(&self.host, stream, self.target.name(), self.options.connection.clone());
        let api_versions = self.negotiate(&connection).await?;
        let lifetime = match security {
            Some(security) => security.log_in(&self.host, &connection).await?,
            None => None,
        };
        if let Some(envelope) = self.options.relay.as_ref().and_then(|relay| relay.envelope())
            && !connection.call(0, envelope).await.is_ok_and(|response| response.error_code == 0)
        {
            return Err(
                self.connect_error("the broker does not accept requests on behalf of users from this node")
            );
        }
        let range = |k: &protocol::messages::api_versions_response::ApiVersion| {
            (k.api_key, k.min_version..=k.max_version)
        };
        Ok(Session {
            connection,
            connector: Arc::clone(self),
            // Like Kafka's clients, authenticates again shortly before the session expires.
            ends: lifetime.map(|lifetime| self.host.clock().now() + lifetime.mul_f64(0.85)),
            served: Arc::new(api_versions.api_keys.iter().map(range).collect()),
            api_versions: Arc::new(api_versions),
        })
    }

    /// Sends ApiVersions in the client's newest version, and falls back to the server's newest if that is unsupported.
    async fn negotiate(&self, connection: &Connection) -> Result<ApiVersionsResponse, CallError> {
        let request = ApiVersionsRequest {
            client_software_name: Str::from_static("weir"),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..Default::default()
        };
        let mut version = *ApiKey::ApiVersions.stable_versions().end();
        loop {
            let body = connection.submit(version, &request).await?.await?;
            let (response, newest) = read_api_versions(version, body)?;
            match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => return Ok(response),
                ErrorCode::UnsupportedVersion if newest < version => version = newest,
                error => return Err(self.connect_error(format!("ApiVersions: {error}"))),
            }
        }
    }
}

/// Decodes an ApiVersions response, which has version 0 if the requested version is unsupported. Also returns the
/// server's newest version of ApiVersions.
fn read_api_versions(version: i16, body: Bytes) -> Result<(ApiVersionsResponse, i16), CallError> {
    // The error code comes first in every version.
    let unknown = body.get(..2) == Some(&ErrorCode::UnsupportedVersion.code().to_be_bytes());
    let response = decode_body::<ApiVersionsRequest>(if unknown { 0 } else { version }, body)?;
    let own = response.api_keys.iter().find(|k| k.api_key == ApiKey::ApiVersions.code());
    let newest = own.map_or(0, |k| k.max_version);
    Ok((response, newest.max(0)))
}

impl Session {
    /// False once the connection has ended or its SASL session has expired.
    pub fn is_usable(&self) -> bool {
        !self.connection.is_closed() && self.ends.is_none_or(|ends| self.connector.host.clock().now() < ends)
    }

    /// The current time limit of a call.
    pub(super) fn request_timeout(&self) -> Duration {
        let Connector { host, options, growth, .. } = &*self.connector;
        match options.timeout_doublings_max {
            0 => options.request_timeout,
            _ => growth.apply(options.request_timeout, host.clock().now()),
        }
    }

    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// The versions and features that the server reported.
    pub fn api_versions(&self) -> &ApiVersionsResponse {
        &self.api_versions
    }

    /// The newest version that both sides know.
    pub fn version(&self, key: ApiKey) -> Result<i16, CallError> {
        let ours = key.stable_versions();
        let none = || CallError::NoVersion { peer: Arc::from(self.connection.peer()), key };
        let theirs = self.served.get(&key.code()).ok_or_else(none)?;
        let newest = *ours.end().min(theirs.end());
        if newest >= *ours.start().max(theirs.start()) { Ok(newest) } else { Err(none()) }
    }

    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, CallError> {
        self.call_in(self.version(R::KEY)?, self.request_timeout(), request).await
    }

    /// Like `call`, but with a maximum version, for requests whose newer versions need other fields.
    pub async fn call_up_to<R: Request>(&self, version: i16, request: &R) -> Result<R::Response, CallError> {
        self.call_in(self.version(R::KEY)?.min(version), self.request_timeout(), request).await
    }

    /// Like `call`, for an API that the server does not list in ApiVersions.
    pub async fn call_unadvertised<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, CallError> {
        self.call_in(version, self.request_timeout(), request).await
    }

    /// Queues a request. Requests are sent in call order. The returned future waits up to `limit` for the response.
    pub async fn begin<R: Request>(
        &self,
        limit: Duration,
        request: &R,
    ) -> Result<impl Future<Output = Result<R::Response, CallError>> + Send + use<R>, CallError> {
        let version = self.version(R::KEY)?;
        let (session, pending) = (self.clone(), self.connection.submit(version, request).await?);
        Ok(async move { decode_body::<R>(version, session.in_time(R::KEY, limit, pending).await?) })
    }

    /// Like `call`, but with a custom time-out, for long polls.
    pub async fn call_within<R: Request>(
        &self,
        limit: Duration,
        request: &R,
    ) -> Result<R::Response, CallError> {
        self.call_in(self.version(R::KEY)?, limit, request).await
    }

    pub async fn call_raw(&self, key: ApiKey, version: i16, body: Body) -> Result<Bytes, CallError> {
        self.exchange((key, version), self.request_timeout(), body).await
    }

    async fn call_in<R: Request>(
        &self,
        version: i16,
        limit: Duration,
        request: &R,
    ) -> Result<R::Response, CallError> {
        let response = self.exchange((R::KEY, version), limit, encode_body(version, request)?);
        decode_body::<R>(version, response.await?)
    }

    /// The future is boxed here, so it is compiled once for all types of requests.
    fn exchange(
        &self,
        (key, version): (ApiKey, i16),
        limit: Duration,
        body: Body,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(self.in_time(key, limit, self.connection.call_raw(key, version, body)))
    }

    async fn in_time(
        &self,
        key: ApiKey,
        limit: Duration,
        response: impl Future<Output = Result<Bytes, CallError>>,
    ) -> Result<Bytes, CallError> {
        let peer = self.connection.peer();
        // Cancellation is safe: the connection is closed, so the response is never delivered.
        let error = tokio::select! {
            biased;
            response = self.connector.host.clock().timeout(limit, response) => match response {
                Ok(response) => return response,
                Err(_) => {
                    self.connector.timed_out();
                    CallError::TimedOut { peer: Arc::from(peer), key }
                }
            },
            () = until_hung(self.connector.options.relay.as_deref(), peer) => {
                CallError::Closed { peer: Arc::from(peer), reason: Arc::from(HUNG) }
            }
        };
        self.connection.close("a request timed out");
        Err(error)
    }
}

/// Nodes by address, so that all callers in a process share connections.
#[derive(Clone, Debug)]
pub struct Pool {
    host: Host,
    options: NodeOptions,
    nodes: Arc<host::Mutex<BTreeMap<String, Node>>>,
}

impl Pool {
    pub fn new(host: &Host, options: NodeOptions) -> Pool {
        Pool { host: host.clone(), options, nodes: Arc::default() }
    }

    /// The node at `host:port`. Nothing is connected yet.
    pub fn node(&self, address: &str) -> Node {
        let mut nodes = self.nodes.lock();
        if let Some(node) = nodes.get(address) {
            return node.clone();
        }
        let node = Node::new(&self.host, Target::address(address), self.options.clone());
        nodes.insert(address.to_owned(), node.clone());
        node
    }

    /// Removes the nodes whose address `keep` rejects. Their connections close when they are no longer in use.
    pub fn retain(&self, mut keep: impl FnMut(&str) -> bool) {
        self.nodes.lock().retain(|address, _| keep(address));
    }
}
