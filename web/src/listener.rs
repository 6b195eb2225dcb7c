//! Accepts HTTP connections with TLS, without it, or both on one port. Each connection has its own task from before its
//! handshake, so a slow client does not delay others.

mod http2;
mod slots;

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::response::Response;
use host::{Abort, Host, Mutex, Stream};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Version};
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use tokio::sync::{Semaphore, watch};
use tokio_rustls::TlsAcceptor;
use tower_service::Service;

use crate::runtime::Runtime;
use crate::socket::{Io, Socket};
use slots::Slots;

/// The limit on concurrent handshakes. It does not delay connections without TLS.
const HANDSHAKES_MAX: usize = 64;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// A connection whose client stops reading is closed, which frees the memory of its response.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an HTTP/1 connection waits for the whole header of its next request. Load balancers expect to close first.
const HEADER_TIMEOUT: Duration = Duration::from_secs(900);
/// The wait after an error such as too many open files.
const ACCEPT_RETRY_WAIT: Duration = Duration::from_secs(1);
/// The first byte of a TLS connection. No HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 0x16;
/// Operators select these log lines by this name in `WEIR_LOG`.
const LOG_TARGET: &str = "broker::monitoring::http::listener";

#[derive(Default)]
pub struct ListenerOptions {
    pub tls: Option<Tls>,
    /// Also serves HTTP/2: by ALPN with TLS, and by prior knowledge without.
    pub has_http2: bool,
}

pub struct Tls {
    /// Called for each handshake, so that a renewed certificate applies to the next connection.
    pub config: Box<dyn Fn() -> Option<Arc<rustls::ServerConfig>> + Send + Sync>,
    /// The port also accepts connections without TLS.
    pub is_optional: bool,
}

/// An extension of a response: how long an HTTP/2 client may leave it unread before its connection is reset.
#[derive(Clone, Copy, Debug)]
pub struct StallLimit(pub Duration);

/// The client of a connection. Handlers get it as `axum::Extension<Peer>`.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: IpAddr,
    pub is_tls: bool,
    /// The client's certificate chain in DER, leaf first.
    pub certificates: Arc<[Vec<u8>]>,
}

/// The routes of a listener. A request that matches none gets status 404.
#[derive(Clone, Default)]
pub struct Mounts(Arc<Mutex<Router>>);

impl Mounts {
    /// Adds routes, also while the listener is serving.
    ///
    /// # Panics
    /// If a route is mounted twice, or if two routers have a fallback.
    pub fn mount(&self, router: Router) {
        let mut mounted = self.0.lock_anyway();
        // `with_state` prepares the handlers once instead of for each request.
        *mounted = mounted.clone().merge(router).with_state(());
    }

    fn current(&self) -> Router {
        self.0.lock_anyway().clone()
    }
}

/// A bound port. Clients wait until `serve` runs.
pub struct Listener {
    socket: host::Listener,
    server: Arc<Server>,
    /// Further connections from an address are closed.
    pub connections_per_address_max: usize,
    /// HTTP/1 responses have `Content-Type` instead of `content-type`, for clients that compare names exactly.
    pub capitalizes_headers: bool,
}

/// What the connections of a listener share.
struct Server {
    host: Host,
    options: ListenerOptions,
    mounts: Mounts,
    handshakes: Semaphore,
}

impl Listener {
    pub async fn bind(host: &Host, address: &str, options: ListenerOptions) -> io::Result<Listener> {
        let socket = host.net().listen_in_family(address).await?;
        let handshakes = Semaphore::new(HANDSHAKES_MAX);
        let server = Server { host: host.clone(), options, mounts: Mounts::default(), handshakes };
        Ok(Listener {
            socket,
            server: Arc::new(server),
            connections_per_address_max: slots::CONNECTIONS_PER_ADDRESS_MAX,
            capitalizes_headers: false,
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.socket.local_addr()
    }

    pub fn mounts(&self) -> &Mounts {
        &self.server.mounts
    }

    /// Serves until the future is dropped. Open connections then finish their requests and close.
    ///
    /// Without the box, each calling crate would compile its own HTTP server, at its own level of optimization.
    #[inline(never)]
    pub fn serve(self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.accept_all())
    }

    async fn accept_all(mut self) {
        let host = &self.server.host;
        let mut slots = Slots::default();
        let (_running, stopped) = watch::channel(());
        loop {
            let (stream, address) = match self.socket.accept().await {
                Ok(accepted) => accepted,
                Err(error) if is_of_one_connection(&error) => continue,
                Err(error) => {
                    tracing::error!(target: LOG_TARGET, %error, "cannot accept an HTTP connection; retrying");
                    host.clock().sleep(ACCEPT_RETRY_WAIT).await;
                    continue;
                }
            };
            let address = address.ip();
            let Some(slot) = slots.take(address, self.connections_per_address_max) else {
                tracing::debug!(
                    target: LOG_TARGET, %address, "closed an HTTP connection because its address has too many"
                );
                continue;
            };
            stream.set_stall_timeout(STALL_TIMEOUT);
            let server = Arc::clone(&self.server);
            let stopped = stopped.clone();
            let capitalizes_headers = self.capitalizes_headers;
            host.spawn_isolated("http connection", async move {
                let _slot = slot;
                server.serve_connection(stream, capitalizes_headers, stopped).await;
            });
        }
    }
}

fn is_of_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

impl Server {
    async fn serve_connection(
        self: Arc<Self>,
        stream: Stream,
        capitalizes_headers: bool,
        mut stopped: watch::Receiver<()>,
    ) {
        let abort = stream.abort_handle();
        let Some((io, peer)) = self.establish(stream).await else { return };
        let mut builder = auto::Builder::new(Runtime::new(&self.host));
        builder.http1().timer(Runtime::new(&self.host)).header_read_timeout(HEADER_TIMEOUT);
        builder.http1().title_case_headers(capitalizes_headers);
        if self.options.has_http2 {
            http2::set_limits(&mut builder, &self.host);
        } else {
            builder = builder.http1_only();
        }
        let has_request = AtomicBool::new(false);
        let service = service_fn(|request| {
            has_request.store(true, Ordering::Relaxed);
            Arc::clone(&self).respond(request, peer.clone(), abort.clone())
        });
        // hyper has no time-out until it knows the version of HTTP.
        let silence = async {
            self.host.clock().sleep(HEADER_TIMEOUT).await;
            if has_request.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
        };
        let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service));
        // Cancellation is safe: the connection keeps its state. Its errors concern only its client.
        tokio::select! {
            biased;
            _ = connection.as_mut() => return,
            () = silence => return,
            _ = stopped.changed() => {}
        }
        connection.as_mut().graceful_shutdown();
        let _ = connection.await;
    }

    /// None if the handshake fails.
    async fn establish(&self, stream: Stream) -> Option<(Box<dyn Io>, Peer)> {
        let address = stream.peer_addr().ip();
        let peer = Peer { address, is_tls: false, certificates: Arc::default() };
        let socket = Socket::new(stream);
        let Some(tls) = &self.options.tls else { return Some((Box::new(socket), peer)) };
        let handshake = Box::pin(self.shake_hands(tls, socket, peer));
        match self.host.clock().timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(connection)) => return Some(connection),
            Ok(Err(error)) => {
                tracing::debug!(target: LOG_TARGET, %address, %error, "TLS handshake for HTTP failed");
            }
            Err(_) => tracing::debug!(target: LOG_TARGET, %address, "TLS handshake for HTTP timed out"),
        }
        None
    }

    async fn shake_hands(
        &self,
        tls: &Tls,
        mut socket: Socket,
        peer: Peer,
    ) -> io::Result<(Box<dyn Io>, Peer)> {
        // A client that sends nothing must not hold a permit.
        let first = socket.peek().await?;
        if tls.is_optional && first != Some(TLS_HANDSHAKE) {
            return Ok((Box::new(socket), peer));
        }
        let _permit = self.handshakes.acquire().await.map_err(io::Error::other)?;
        let mut config = (tls.config)().ok_or(io::ErrorKind::Unsupported)?;
        if self.options.has_http2 {
            Arc::make_mut(&mut config).alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        let stream = TlsAcceptor::from(config).accept(socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificates = chain.iter().map(|certificate| certificate.to_vec()).collect();
        Ok((Box::new(stream), Peer { is_tls: true, certificates, ..peer }))
    }

    async fn respond(
        self: Arc<Self>,
        mut request: Request<Incoming>,
        peer: Peer,
        connection: Abort,
    ) -> Result<Response, Infallible> {
        request.extensions_mut().insert(peer);
        let mut router = self.mounts.current();
        if request.version() != Version::HTTP_2 {
            return router.call(request).await;
        }
        http2::restore_headers(&mut request);
        let response = router.call(request).await?;
        let limit = response.extensions().get().map_or(STALL_TIMEOUT, |StallLimit(limit)| *limit);
        Ok(response.map(|body| http2::abort_if_stalled(&self.host, body, connection, limit)))
    }
}
