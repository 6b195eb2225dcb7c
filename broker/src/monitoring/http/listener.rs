//! Accepts HTTP connections with TLS, without it, or both on one port. Each handshake runs in its own task, so a slow
//! client does not delay others.
#![allow(clippy::disallowed_types)] // axum serves tokio's listener.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use host::Host;
use protocol::bounds::LOG_IN_TIMEOUT;
use security::console::HttpPeer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio_rustls::TlsAcceptor;
use wire::LiveSecurity;

/// The limit on concurrent handshakes. It does not delay connections without TLS.
const HANDSHAKES_MAX: usize = 64;
/// The first byte of a TLS connection. No HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 0x16;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

type Connection = (Box<dyn Stream>, HttpPeer);

pub(super) struct HttpListener {
    host: Host,
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    established: mpsc::Receiver<Connection>,
}

struct Tls {
    /// Each connection uses the certificate that is current when it is accepted.
    security: LiveSecurity,
    is_optional: bool,
    handshakes: Semaphore,
    done: mpsc::Sender<Connection>,
}

impl HttpListener {
    pub(super) fn new(
        host: Host,
        listener: TcpListener,
        tls: Option<LiveSecurity>,
        is_optional: bool,
    ) -> Self {
        let (done, established) = mpsc::channel(HANDSHAKES_MAX);
        let handshakes = Semaphore::new(HANDSHAKES_MAX);
        let tls = tls.map(|security| Arc::new(Tls { security, is_optional, handshakes, done }));
        HttpListener { host, listener, tls, established }
    }
}

impl Tls {
    async fn establish(self: Arc<Self>, host: Host, stream: TcpStream, address: IpAddr) {
        match host.clock().timeout(LOG_IN_TIMEOUT, Box::pin(self.shake_hands(stream, address))).await {
            // An error means that the server has stopped.
            Ok(Ok(connection)) => drop(self.done.send(connection).await),
            Ok(Err(error)) => tracing::debug!(%address, %error, "TLS handshake for HTTP failed"),
            Err(_) => tracing::debug!(%address, "TLS handshake for HTTP timed out"),
        }
    }

    async fn shake_hands(&self, stream: TcpStream, address: IpAddr) -> io::Result<Connection> {
        let mut first = [0];
        stream.peek(&mut first).await?;
        if self.is_optional && first != [TLS_HANDSHAKE] {
            return Ok((Box::new(stream), plaintext_peer(address)));
        }
        let _permit = self.handshakes.acquire().await.map_err(io::Error::other)?;
        let config = self.security.tls().ok_or(io::ErrorKind::Unsupported)?;
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificates = chain.iter().map(|certificate| certificate.to_vec()).collect();
        Ok((Box::new(stream), HttpPeer { address, tls: Some(self.security.clone()), certificates }))
    }
}

/// Errors are ignored, because the connection also works without these options.
fn set_options(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    {
        /// The kernel closes a connection whose client stops reading, which frees the memory of its response.
        const STALL_MS_MAX: u32 = 60_000;
        let _ = rustix::net::sockopt::set_tcp_user_timeout(stream, STALL_MS_MAX);
    }
}

fn plaintext_peer(address: IpAddr) -> HttpPeer {
    HttpPeer { address, tls: None, certificates: Vec::new() }
}

impl Listener for HttpListener {
    type Io = Box<dyn Stream>;
    type Addr = HttpPeer;

    async fn accept(&mut self) -> Connection {
        loop {
            // Cancellation is safe: an accepted connection is passed on before the next wait.
            let (stream, address) = tokio::select! {
                biased;
                Some(connection) = self.established.recv() => return connection,
                accepted = Listener::accept(&mut self.listener) => accepted,
            };
            set_options(&stream);
            let address = address.ip().to_canonical();
            let Some(tls) = self.tls.clone() else { return (Box::new(stream), plaintext_peer(address)) };
            self.host.spawn_isolated("http handshake", tls.establish(self.host.clone(), stream, address));
        }
    }

    fn local_addr(&self) -> io::Result<HttpPeer> {
        self.listener.local_addr().map(|address| plaintext_peer(address.ip()))
    }
}

/// Gives handlers the peer of their connection.
#[derive(Clone)]
pub(super) struct Peer(pub(super) HttpPeer);

impl Connected<IncomingStream<'_, HttpListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> Peer {
        Peer(stream.remote_addr().clone())
    }
}
