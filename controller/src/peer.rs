//! A connection to another controller, for one private request at a time.
//!
//! ```text
//!   Envelope (58), version 0:  request_data = private request     response_data = private response
//! ```
//!
//! **Invariant:** any failure, including a time-out, closes the connection, so a late response cannot be matched to
//! another request.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Instant};
use protocol::messages::EnvelopeRequest;
use protocol::{ErrorCode, Request, Str, bounds};
use wire::client::{ClientSecurity, Connection, ConnectionOptions};

use crate::activity::Activity;

const VERSION: i16 = 0;

/// The host and security settings for connecting to other controllers.
#[derive(Clone, Debug)]
pub struct PeerAccess {
    pub host: Host,
    /// None: connections are not authenticated.
    pub security: Option<ClientSecurity>,
    pub activity: Arc<Activity>,
}

impl PeerAccess {
    pub fn new(host: &Host, security: Option<ClientSecurity>, activity: &Arc<Activity>) -> PeerAccess {
        PeerAccess { host: host.clone(), security, activity: Arc::clone(activity) }
    }
}

/// A client for one address that connects on demand.
pub struct Peer {
    access: PeerAccess,
    address: String,
    connection: Option<Line>,
}

/// A connection and the time at which its authentication expires.
struct Line {
    connection: Connection,
    ends: Option<Instant>,
}

impl Peer {
    pub fn new(access: &PeerAccess, address: String) -> Peer {
        Peer { access: access.clone(), address, connection: None }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sends `request` and waits up to `limit` for the response.
    pub async fn call(&mut self, request: Bytes, limit: Duration) -> io::Result<Bytes> {
        // The connection is put back only on success, so cancelling this future closes it.
        let clock = self.access.host.clock().clone();
        let is_usable =
            |line: &Line| !line.connection.is_closed() && line.ends.is_none_or(|ends| clock.now() < ends);
        let connection = self.connection.take().filter(is_usable);
        let called = clock.timeout(limit, self.call_on(connection, request)).await;
        let (connection, response) = called.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        self.connection = Some(connection);
        Ok(response)
    }

    async fn call_on(&self, line: Option<Line>, request: Bytes) -> io::Result<(Line, Bytes)> {
        let line = match line {
            Some(line) => line,
            None => self.connect().await?,
        };
        self.access.activity.count_request(request.len());
        let envelope = EnvelopeRequest { request_data: request, ..EnvelopeRequest::default() };
        let response = line.connection.call(VERSION, &envelope).await.map_err(io::Error::other)?;
        match (ErrorCode::from_code(response.error_code), response.response_data) {
            (ErrorCode::None, Some(data)) => {
                self.access.activity.count_response(data.len());
                Ok((line, data))
            }
            (code, _) => Err(io::Error::other(format!("the other controller returned {code}"))),
        }
    }

    async fn connect(&self) -> io::Result<Line> {
        let PeerAccess { host, security, .. } = &self.access;
        let options = ConnectionOptions {
            client_id: Some(Str::from_static("controller")),
            response_bytes_max: bounds::CONTROLLER_RAFT_FRAME_BYTES_MAX,
            ..ConnectionOptions::default()
        };
        let opened = Connection::open(host, &self.address, options, security.as_ref()).await;
        let (connection, lifetime) = opened.map_err(io::Error::other)?;
        // Like Kafka's clients, reauthenticate shortly before the session expires.
        let ends = lifetime.map(|lifetime| host.clock().now() + lifetime.mul_f64(0.85));
        Ok(Line { connection, ends })
    }

    /// Sends a standard Kafka request on a new connection.
    pub async fn request<R: Request>(&self, request: &R, limit: Duration) -> io::Result<R::Response> {
        let called = async {
            let line = self.connect().await?;
            line.connection.call(*R::VERSIONS.end(), request).await.map_err(io::Error::other)
        };
        self.access
            .host
            .clock()
            .timeout(limit, called)
            .await
            .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
    }
}
