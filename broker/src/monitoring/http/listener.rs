//! Accepts HTTP connections with TLS, without it, or both on one port. Each handshake runs in its own task, so a slow
//! client does not delay others.
#![allow(clippy::disallowed_types)] // axum serves tokio's listener.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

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
/// Keeps one client from using up the node's file descriptors. A limit for all addresses would let it block the probes.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 256;
/// The first byte of a TLS connection. No HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 0x16;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

type Connection = (Box<dyn Stream>, Peer);

/// Counts the open connections of each address. Each connection holds one strong reference.
#[derive(Default)]
struct Slots(BTreeMap<IpAddr, Weak<()>>);

/// A connection's share of the limit for its address.
#[derive(Debug, Default)]
struct Slot {
    _count: Arc<()>,
}

impl Slots {
    fn take(&mut self, address: IpAddr) -> Option<Arc<Slot>> {
        self.0.retain(|_, count| count.strong_count() > 0);
        let count = self.0.get(&address).and_then(Weak::upgrade).unwrap_or_default();
        self.0.insert(address, Arc::downgrade(&count));
        (Arc::strong_count(&count) <= CONNECTIONS_PER_ADDRESS_MAX).then(|| Arc::new(Slot { _count: count }))
    }
}

pub(super) struct HttpListener {
    host: Host,
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    established: mpsc::Receiver<Connection>,
    slots: Slots,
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
        HttpListener { host, listener, tls, established, slots: Slots::default() }
    }
}

impl Tls {
    async fn establish(self: Arc<Self>, host: Host, stream: TcpStream, peer: Peer) {
        let address = peer.http.address;
        match host.clock().timeout(LOG_IN_TIMEOUT, Box::pin(self.shake_hands(stream, peer))).await {
            // An error means that the server has stopped.
            Ok(Ok(connection)) => drop(self.done.send(connection).await),
            Ok(Err(error)) => tracing::debug!(%address, %error, "TLS handshake for HTTP failed"),
            Err(_) => tracing::debug!(%address, "TLS handshake for HTTP timed out"),
        }
    }

    async fn shake_hands(&self, stream: TcpStream, mut peer: Peer) -> io::Result<Connection> {
        let mut first = [0];
        stream.peek(&mut first).await?;
        if self.is_optional && first != [TLS_HANDSHAKE] {
            return Ok((Box::new(stream), peer));
        }
        let _permit = self.handshakes.acquire().await.map_err(io::Error::other)?;
        let config = self.security.tls().ok_or(io::ErrorKind::Unsupported)?;
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        peer.http.certificates = chain.iter().map(|certificate| certificate.to_vec()).collect();
        peer.http.tls = Some(self.security.clone());
        Ok((Box::new(stream), peer))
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
        // Frees the slot of a client that has disappeared.
        let _ = rustix::net::sockopt::set_socket_keepalive(stream, true);
    }
}

fn plaintext_peer(address: IpAddr, slot: Arc<Slot>) -> Peer {
    Peer { http: HttpPeer { address, tls: None, certificates: Vec::new() }, _slot: slot }
}

impl Listener for HttpListener {
    type Io = Box<dyn Stream>;
    type Addr = Peer;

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
            let Some(slot) = self.slots.take(address) else {
                tracing::debug!(%address, "closed an HTTP connection because its address has too many");
                continue;
            };
            let peer = plaintext_peer(address, slot);
            let Some(tls) = self.tls.clone() else { return (Box::new(stream), peer) };
            self.host.spawn_isolated("http handshake", tls.establish(self.host.clone(), stream, peer));
        }
    }

    fn local_addr(&self) -> io::Result<Peer> {
        self.listener.local_addr().map(|address| plaintext_peer(address.ip(), Arc::default()))
    }
}

/// Gives handlers the peer of their connection. axum keeps it until the connection closes.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) http: HttpPeer,
    _slot: Arc<Slot>,
}

impl Connected<IncomingStream<'_, HttpListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> Peer {
        stream.remote_addr().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_limit_of_connections() {
        let (mut slots, one) = (Slots::default(), IpAddr::from([192, 0, 2, 1]));
        let mut open: Vec<_> = (0..=CONNECTIONS_PER_ADDRESS_MAX).filter_map(|_| slots.take(one)).collect();
        assert_eq!(open.len(), CONNECTIONS_PER_ADDRESS_MAX);
        assert!(slots.take(IpAddr::from([192, 0, 2, 2])).is_some());
        open.pop();
        assert!(slots.take(one).is_some());
    }
}
