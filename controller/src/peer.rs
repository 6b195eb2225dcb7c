//! A connection to another controller, for one private request at a time.
//!
//! ```text
//!   Envelope (58), version 0:  request_data = private request     response_data = private response
//! ```
//!
//! A connection attempt continues after its caller has timed out. It becomes a spare connection for the next caller.
//!
//! **Invariant:** any failure, including a time-out, closes the connection, so a late response cannot be matched to
//! another request.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Instant, Mutex};
use protocol::messages::EnvelopeRequest;
use protocol::{ErrorCode, Request, Str, bounds};
use tokio::sync::oneshot;
use wire::client::{ClientSecurity, Connection, ConnectionOptions, TimeoutGrowth};

use crate::activity::Activity;
use crate::raft::timing::{DOUBLINGS_MAX, Timing};

const VERSION: i16 = 0;
/// The time-out of a large request allows for this rate.
const BYTES_PER_SECOND_MIN: u64 = 256 * 1024;
/// Spare connections to one address, and how long they stay usable.
const SPARES_MAX: usize = 2;
const SPARE_AGE_MAX: Duration = Duration::from_secs(10);
/// The addresses for which spare connections and time-outs are remembered.
const ADDRESSES_MAX: usize = 4 * bounds::CONTROLLER_OBSERVERS_MAX;

/// What the connections to other controllers share.
#[derive(Clone, Debug)]
pub struct PeerAccess {
    pub host: Host,
    /// None: connections are not authenticated.
    pub security: Option<ClientSecurity>,
    pub activity: Arc<Activity>,
    pub timing: Arc<Timing>,
    remotes: Arc<Mutex<BTreeMap<String, Arc<Remote>>>>,
}

/// What the clients of one address share.
#[derive(Debug, Default)]
struct Remote {
    /// Unused connections, and since when.
    spares: Mutex<Vec<(Line, Instant)>>,
    growth: TimeoutGrowth,
}

/// A connection, and the times that follow from the lifetime of its authentication.
#[derive(Debug)]
struct Line {
    connection: Connection,
    /// When its successor is opened, so that a handshake does not interrupt the heartbeats.
    renew_at: Option<Instant>,
    ends: Option<Instant>,
}

/// A client for one address that connects on demand.
pub struct Peer {
    access: PeerAccess,
    address: String,
    remote: Arc<Remote>,
    connection: Option<Line>,
    response_time: Duration,
}

impl PeerAccess {
    pub fn new(
        host: &Host,
        security: Option<ClientSecurity>,
        activity: &Arc<Activity>,
        properties: &BTreeMap<Str, Str>,
    ) -> PeerAccess {
        let timing = Arc::new(Timing::new(host.clock(), properties));
        let activity = Arc::clone(activity);
        PeerAccess { host: host.clone(), security, activity, timing, remotes: Arc::default() }
    }

    fn remote(&self, address: &str) -> Arc<Remote> {
        let mut remotes = self.remotes.lock();
        if remotes.len() >= ADDRESSES_MAX {
            remotes.retain(|_, remote| Arc::strong_count(remote) > 1);
        }
        Arc::clone(remotes.entry(address.to_owned()).or_default())
    }

    async fn open(&self, address: &str) -> io::Result<Line> {
        let PeerAccess { host, security, timing, .. } = self;
        let options = ConnectionOptions {
            client_id: Some(Str::from_static("controller")),
            response_bytes_max: bounds::CONTROLLER_RAFT_FRAME_BYTES_MAX,
            ..ConnectionOptions::default()
        };
        // A handshake takes several round trips.
        let limit = bounds::CLIENT_CONNECT_TIMEOUT.max(4 * timing.request_timeout());
        let opened = host.clock().timeout(limit, Connection::open(host, address, options, security.as_ref()));
        let opened = opened.await.map_err(|_| timed_out("connection", limit))?;
        let (connection, lifetime) = opened.map_err(io::Error::other)?;
        // Like Kafka's clients, reauthenticate shortly before the session expires.
        let (now, usable) = (host.clock().now(), lifetime.map(|lifetime| lifetime.mul_f64(0.85)));
        let renew_at = usable.map(|usable| now + (usable - (usable / 3).min(SPARE_AGE_MAX / 2)));
        Ok(Line { connection, renew_at, ends: usable.map(|usable| now + usable) })
    }
}

impl Line {
    fn is_usable(&self, now: Instant) -> bool {
        !self.connection.is_closed() && self.ends.is_none_or(|ends| now < ends)
    }
}

impl Remote {
    fn spares(&self, now: Instant) -> MutexGuard<'_, Vec<(Line, Instant)>> {
        let mut spares = self.spares.lock();
        spares.retain(|(line, since)| line.is_usable(now) && now < *since + SPARE_AGE_MAX);
        spares
    }

    fn keep(&self, line: Line, now: Instant) {
        let mut spares = self.spares(now);
        if spares.len() == SPARES_MAX {
            spares.remove(0);
        }
        spares.push((line, now));
    }
}

fn timed_out(what: &str, limit: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("timed out: no {what} within {} ms", limit.as_millis()))
}

impl Peer {
    pub fn new(access: &PeerAccess, address: String) -> Peer {
        let remote = access.remote(&address);
        Peer { access: access.clone(), address, remote, connection: None, response_time: Duration::ZERO }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// How long the last response took, connecting not included.
    pub(crate) fn response_time(&self) -> Duration {
        self.response_time
    }

    fn now(&self) -> Instant {
        self.access.host.clock().now()
    }

    /// Leaves the connection to the next client of this address.
    pub(crate) fn release(&mut self) {
        if let Some(line) = self.connection.take() {
            self.remote.keep(line, self.now());
        }
    }

    /// Sends `request`, which must be safe to repeat. The time-out of the response is at least `limit_min`.
    pub async fn call(&mut self, request: Bytes, limit_min: Duration) -> io::Result<Bytes> {
        let now = self.now();
        if let Some(line) = self.connection.take().filter(|line| line.is_usable(now)) {
            return self.call_on(line, request, limit_min).await;
        }
        let spare = self.remote.spares(now).pop();
        if let Some((line, _)) = spare {
            match self.call_on(line, request.clone(), limit_min).await {
                // The other machine may have restarted while the connection was unused.
                Err(error) if error.kind() != io::ErrorKind::TimedOut => {}
                result => return result,
            }
        }
        let line = self.connect().await?;
        self.call_on(line, request, limit_min).await
    }

    /// The connection is put back only on success, so cancelling this future closes it.
    async fn call_on(&mut self, mut line: Line, request: Bytes, limit_min: Duration) -> io::Result<Bytes> {
        let began = self.now();
        if line.renew_at.take_if(|at| *at <= began).is_some() {
            drop(self.start_connecting());
        }
        self.access.activity.count_request(request.len());
        let transfer = Duration::from_secs(request.len() as u64 / BYTES_PER_SECOND_MIN);
        let envelope = EnvelopeRequest { request_data: request, ..EnvelopeRequest::default() };
        let response = self.exchange(&line, VERSION, &envelope, limit_min.max(transfer)).await?;
        match (ErrorCode::from_code(response.error_code), response.response_data) {
            (ErrorCode::None, Some(data)) => {
                self.access.activity.count_response(data.len());
                (self.connection, self.response_time) = (Some(line), self.now() - began);
                Ok(data)
            }
            (code, _) => Err(io::Error::other(format!("the other controller returned {code}"))),
        }
    }

    async fn exchange<R: Request>(
        &self,
        line: &Line,
        version: i16,
        request: &R,
        limit_min: Duration,
    ) -> io::Result<R::Response> {
        let limit = self.remote.growth.apply(limit_min.max(self.access.timing.request_timeout()), self.now());
        match self.access.host.clock().timeout(limit, line.connection.call(version, request)).await {
            Ok(response) => response.map_err(io::Error::other),
            Err(_) => {
                self.remote.growth.timed_out(DOUBLINGS_MAX, self.now());
                Err(timed_out("response", limit))
            }
        }
    }

    /// Opens a connection in the background. It becomes a spare one if the receiver is gone.
    fn start_connecting(&self) -> oneshot::Receiver<io::Result<Line>> {
        let (sender, receiver) = oneshot::channel();
        let (access, address, remote) = (self.access.clone(), self.address.clone(), Arc::clone(&self.remote));
        self.access.host.spawn("controller connect", async move {
            if let Err(Ok(line)) = sender.send(access.open(&address).await) {
                remote.keep(line, access.host.clock().now());
            }
        });
        receiver
    }

    /// The wait does not grow: after a network partition, a new attempt succeeds sooner than an old one.
    async fn connect(&self) -> io::Result<Line> {
        let limit = self.access.timing.request_timeout();
        match self.access.host.clock().timeout(limit, self.start_connecting()).await {
            Ok(opened) => opened.map_err(io::Error::other)?,
            Err(_) => Err(timed_out("connection", limit)),
        }
    }

    /// Sends a standard Kafka request on a connection of its own.
    pub async fn request<R: Request>(&self, request: &R, limit_min: Duration) -> io::Result<R::Response> {
        let line = self.access.open(&self.address).await?;
        self.exchange(&line, *R::VERSIONS.end(), request, limit_min).await
    }
}
