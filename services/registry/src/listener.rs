//! Serves the REST API on `weir.registry.address`: authenticates the user, and limits the memory of bodies.

mod source;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::request::Parts;
use axum::response::Response;
use axum::{Extension, Router};
use futures_util::stream;
use prometheus::IntCounterVec;
use security::HttpUsers;
use web::{BodyError, Budget, Listener, ListenerOptions, Peer, Tls};
use wire::{LiveSecurity, Principal};

use crate::api::{self, Body, Reply};
use crate::permissions::Permissions;
use crate::{Registry, RegistryError, metrics};

const BODIES_BYTES_MAX: usize = 64 << 20;
/// JSON's escapes make a request larger than its schema.
const REQUEST_BYTES_MAX: usize = 8 << 20;

pub struct ListenerConfig {
    pub address: String,
    pub tls: Option<LiveSecurity>,
    /// `weir.registry.hosts`
    pub hosts: Vec<String>,
    pub users: HttpUsers,
    pub metrics: prometheus::Registry,
}

struct Site {
    registry: Arc<Registry>,
    config: ListenerConfig,
    is_on_loopback: bool,
    budget: Budget,
    responses: IntCounterVec,
}

/// Opens the port, starts to read the topic, and returns the bound address.
pub async fn serve(registry: &Arc<Registry>, config: ListenerConfig) -> io::Result<SocketAddr> {
    let tls = config.tls.clone().map(|security| Tls {
        config: Box::new(move || security.tls()),
        is_optional: config.users.stays_open(),
    });
    let listener =
        Listener::bind(&registry.host, &config.address, ListenerOptions { tls, has_http2: false }).await?;
    Ok(start(registry, config, listener))
}

/// It is not async, so that this crate compiles the handlers. The calling crate is optimized for size.
#[inline(never)]
fn start(registry: &Arc<Registry>, config: ListenerConfig, listener: Listener) -> SocketAddr {
    let address = listener.local_addr();
    let site = Arc::new(Site {
        registry: Arc::clone(registry),
        responses: metrics::register(&config.metrics, &registry.state),
        is_on_loopback: address.ip().is_loopback(),
        budget: Budget::new(BODIES_BYTES_MAX),
        config,
    });
    let respond =
        move |Extension(peer): Extension<Peer>, request: Request| Arc::clone(&site).respond(peer, request);
    listener.mounts().mount(Router::new().fallback(respond));
    registry.follower.start();
    registry.host.spawn("schema registry listener", listener.serve());
    address
}

impl Site {
    async fn respond(self: Arc<Self>, peer: Peer, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let reply = self.reply(&peer, &head, body).await.unwrap_or_else(Reply::from);
        let response = reply.into_response(&head.headers).map(|body| match body {
            Body::Whole(bytes) => bytes.into(),
            Body::Chunks(chunks) => {
                axum::body::Body::from_stream(stream::iter(chunks.map(Ok::<_, Infallible>)))
            }
        });
        self.responses.with_label_values(&[response.status().as_str()]).inc();
        response
    }

    async fn reply(&self, peer: &Peer, head: &Parts, body: axum::body::Body) -> Result<Reply, RegistryError> {
        source::check_origin(head)?;
        let secret = source::secret(&head.headers);
        let user = self.config.users.authenticate(secret, &peer.certificates, peer.address).await;
        let user = user.or(self.config.users.stays_open().then_some(Principal::ANONYMOUS));
        let user = user.ok_or_else(|| RegistryError::new(401, "Unauthorized"))?;
        if user == Principal::ANONYMOUS && self.is_on_loopback {
            source::check_host(&head.headers, &self.config.hosts)?;
        }
        let body = self.budget.receive(self.registry.host.clock(), body, REQUEST_BYTES_MAX).await?;
        let permissions = Permissions::new(&self.registry.context, user, peer.address);
        let mut reply = api::respond(&self.registry, permissions, head, body).await;
        if let Body::Whole(bytes) = reply.body {
            reply.body = Body::Whole(self.budget.hold(self.registry.host.clock(), bytes).await?);
        }
        Ok(reply)
    }
}

impl From<BodyError> for RegistryError {
    fn from(error: BodyError) -> RegistryError {
        match error {
            BodyError::TooLarge => {
                RegistryError::too_large(format!("the request has more than {REQUEST_BYTES_MAX} bytes"))
            }
            BodyError::Busy => {
                RegistryError::new(503, "The registry of this node has too many large requests; try again")
            }
            BodyError::TimedOut => RegistryError::new(408, "The request's body did not arrive in time"),
            BodyError::Incomplete => RegistryError::bad_request("The request's body is incomplete"),
        }
    }
}
