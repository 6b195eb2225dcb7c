//! Networking on the real host: TCP with `writev` and `sendfile`, and TLS in this process or in the kernel.
//!
//! A `Stream` has a `ReadHalf` and a `WriteHalf` on one socket, which closes when both are dropped. Dropping the
//! `WriteHalf` ends the stream (FIN). Any task can reset it (RST) with `Abort`.
//!
//! An idle connection waits in `readable` and owns no buffer.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // This is where the seam is.

mod kernel_tls;
mod region;
mod tls;

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags};
use tokio::io::{Interest, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use self::region::Buffers;
use self::tls::{TlsRead, TlsWrite};
use super::wake_chain::break_chain;
use crate::net::{BoxFuture, ListenerKind, NetSource, ReadKind, WriteKind};
use crate::{Abort, Chunk, ConnectOptions, Listener, ReadHalf, SocketOptions, Stream, WriteHalf};

pub use tls::{accept_tls, connect_tls};

/// The default accept backlog, the same as tokio's.
const BACKLOG: u32 = 1024;
/// The delay before a name's next address is tried in parallel, as recommended by RFC 8305.
const NEXT_ADDRESS_WAIT: Duration = Duration::from_millis(250);
/// Slices handed to one system call.
const SLICES_MAX: usize = 64;
/// Receiving or sending this much takes longer than waking a thread for other tasks.
const LARGE_BYTES: u64 = 64 << 10;

#[derive(Default)]
pub(crate) struct RealNet {
    buffers: Arc<Buffers>,
}

impl RealNet {
    fn listener(&self, listener: TcpListener) -> io::Result<Listener> {
        let local = listener.local_addr()?;
        let buffers = Arc::clone(&self.buffers);
        Ok(Listener(ListenerKind::Real(RealListener { listener, local, buffers })))
    }
}

impl NetSource for RealNet {
    fn listen(&self, address: String, options: SocketOptions) -> BoxFuture<'_, io::Result<Listener>> {
        Box::pin(async move { self.listener(bind(&address, options).await?) })
    }

    fn listen_in_family(&self, address: String) -> BoxFuture<'_, io::Result<Listener>> {
        Box::pin(async move { self.listener(TcpListener::bind(&address).await?) })
    }

    fn connect(&self, address: String) -> BoxFuture<'_, io::Result<Stream>> {
        self.connect_with(address, ConnectOptions::default())
    }

    fn connect_with(&self, address: String, options: ConnectOptions) -> BoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move {
            let connecting = connect_to_any(tokio::net::lookup_host(&address).await?.collect());
            let connected = tokio::time::timeout(options.timeout.unwrap_or(Duration::MAX), connecting).await;
            let tcp = connected.map_err(|elapsed| io::Error::new(io::ErrorKind::TimedOut, elapsed))??;
            #[cfg(target_os = "linux")]
            if let Some(bytes) = options.unsent_bytes_max {
                // The connection also works without the option.
                let _ = socket2::SockRef::from(&tcp).set_tcp_notsent_lowat(bytes);
            }
            let peer = tcp.peer_addr()?;
            plain(tcp, peer, &self.buffers)
        })
    }
}

/// Connects to the first address that responds. Attempts overlap, so that an unresponsive address does not use up the
/// caller's time-out. Cancellation is safe: the sockets close.
async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut addresses = addresses.into_iter();
    let mut attempts = tokio::task::JoinSet::new();
    let mut failure = io::Error::new(io::ErrorKind::InvalidInput, "the host name resolves to no address");
    loop {
        if let Some(next) = addresses.next() {
            attempts.spawn(TcpStream::connect(next));
        }
        let wait = if addresses.len() > 0 { NEXT_ADDRESS_WAIT } else { Duration::MAX };
        match tokio::time::timeout(wait, attempts.join_next()).await {
            Ok(Some(Ok(Ok(tcp)))) => return Ok(tcp),
            Ok(Some(Ok(Err(error)))) => failure = error,
            Ok(Some(Err(error))) => failure = error.into(),
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

/// Binds to the first resolved address that works.
async fn bind(address: &str, options: SocketOptions) -> io::Result<TcpListener> {
    let mut failure = io::Error::new(io::ErrorKind::InvalidInput, "the host name resolves to no address");
    for resolved in tokio::net::lookup_host(address).await? {
        match bind_one(resolved, options) {
            Ok(listener) => return Ok(listener),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// An IPv4 or IPv6 wildcard address accepts both families, as in Java.
fn bind_one(address: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    if !address.ip().is_unspecified() {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        return listen(socket_with(socket, options)?, address, options);
    }
    let both = TcpSocket::new_v6().and_then(|socket| {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
        listen(socket_with(socket, options)?, (Ipv6Addr::UNSPECIFIED, address.port()).into(), options)
    });
    match both {
        Err(error) if has_no_ipv6(&error) => {
            let socket = socket_with(TcpSocket::new_v4()?, options)?;
            listen(socket, (Ipv4Addr::UNSPECIFIED, address.port()).into(), options)
        }
        listener => listener,
    }
}

/// The kernel was built or started without IPv6.
fn has_no_ipv6(error: &io::Error) -> bool {
    let code = Errno::from_io_error(error);
    matches!(code, Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL | Errno::PROTONOSUPPORT))
}

fn socket_with(socket: TcpSocket, options: SocketOptions) -> io::Result<TcpSocket> {
    socket.set_reuseaddr(true)?;
    // Accepted sockets inherit the sizes; that of the receive buffer must be known before the handshake.
    if let Some(bytes) = options.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    if let Some(bytes) = options.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    Ok(socket)
}

fn listen(socket: TcpSocket, address: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    socket.bind(address)?;
    socket.listen(options.backlog.unwrap_or(BACKLOG))
}

#[derive(Debug)]
pub(crate) struct RealListener {
    listener: TcpListener,
    local: SocketAddr,
    buffers: Arc<Buffers>,
}

impl RealListener {
    pub(crate) async fn accept(&mut self) -> io::Result<(Stream, SocketAddr)> {
        loop {
            let (tcp, peer) = self.listener.accept().await?;
            // A dual-stack listener reports IPv4-mapped addresses. Quotas, ACLs and logs use plain IPv4.
            let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
            // Skip a client that has already disconnected: its error would look like a listener error.
            if let Ok(stream) = plain(tcp, peer, &self.buffers) {
                return Ok((stream, peer));
            }
        }
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.local
    }
}

fn plain(tcp: TcpStream, peer: SocketAddr, buffers: &Arc<Buffers>) -> io::Result<Stream> {
    tcp.set_nodelay(true)?;
    rustix::net::sockopt::set_socket_keepalive(&tcp, true)?;
    let local = tcp.local_addr()?;
    let socket = Arc::new(tcp);
    let read = RealRead::Plain(Arc::clone(&socket));
    let buffers = Arc::clone(buffers);
    let write = RealWrite { kind: RealWriteKind::Plain, socket, buffers, ends_stream: true };
    Ok(Stream {
        read: ReadHalf(ReadKind::Real(read)),
        write: WriteHalf(WriteKind::Real(write)),
        peer,
        local,
        peer_certificates: Vec::new(),
    })
}

fn shutdown_write(tcp: &TcpStream) -> io::Result<()> {
    match rustix::net::shutdown(tcp, rustix::net::Shutdown::Write) {
        Err(Errno::NOTCONN) | Ok(()) => Ok(()),
        Err(e) => Err(e.into()),
    }
}

#[derive(Debug)]
pub(crate) enum RealRead {
    Plain(Arc<TcpStream>),
    KernelTls(Arc<TcpStream>),
    Tls(Box<TlsRead>),
}

impl RealRead {
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        match self {
            // Unlike `readable`, this needs no list of waiters.
            RealRead::Plain(tcp) | RealRead::KernelTls(tcp) => {
                std::future::poll_fn(|cx| tcp.poll_read_ready(cx)).await
            }
            RealRead::Tls(tls) => tls.readable().await,
        }
    }

    pub(crate) async fn read_into(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        if buffer.len() as u64 >= LARGE_BYTES {
            break_chain();
        }
        match self {
            RealRead::Plain(tcp) => loop {
                match try_read(tcp, buffer.capacity() - buffer.len(), buffer) {
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => tcp.readable().await?,
                    result => return result,
                }
            },
            RealRead::KernelTls(tcp) => kernel_tls::read_into(tcp, buffer).await,
            RealRead::Tls(tls) => tls.read_into(buffer).await,
        }
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        match self {
            RealRead::Plain(tcp) => rustix::io::ioctl_fionread(&**tcp).map_or(0, |bytes| bytes as usize),
            RealRead::KernelTls(_) | RealRead::Tls(_) => 0,
        }
    }
}

/// The receiving half of a real connection without TLS. It reads straight into the buffer of a caller that polls.
#[derive(Debug)]
pub struct DirectReader(pub(crate) Arc<TcpStream>);

impl DirectReader {
    /// Like tokio's `AsyncRead::poll_read`.
    pub fn poll_read(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.0.poll_read_ready(cx))?;
            match try_read(&self.0, buffer.remaining(), buffer) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result.map(drop)),
            }
        }
    }
}

/// A read that does not fill the buffer has emptied the socket. Clearing the readiness then saves a system call that
/// would find nothing. Data that arrives meanwhile raises a new event.
fn try_read(tcp: &TcpStream, room: usize, buffer: &mut impl BufMut) -> io::Result<usize> {
    let mut short = None;
    let result = tcp.try_io(Interest::READABLE, || {
        let count = tcp.try_read_buf(buffer)?;
        short = Some(count).filter(|count| (1..room).contains(count));
        if short.is_some() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(count) }
    });
    short.map_or(result, Ok)
}

#[derive(Debug)]
pub(crate) struct RealWrite {
    kind: RealWriteKind,
    socket: Arc<TcpStream>,
    buffers: Arc<Buffers>,
    /// False once a TLS stream has taken the socket over.
    ends_stream: bool,
}

#[derive(Debug)]
enum RealWriteKind {
    Plain,
    KernelTls,
    Tls(Box<TlsWrite>),
}

impl Drop for RealWrite {
    fn drop(&mut self) {
        if self.ends_stream {
            // Notify the peer even if the read half stays open. An error means that the peer already knows.
            let _ = shutdown_write(&self.socket);
        }
    }
}

impl RealWrite {
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
    pub(crate) fn set_stall_timeout(&self, timeout: Duration) {
        // The connection also works without the option.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&*self.socket).set_tcp_user_timeout(Some(timeout));
    }

    pub(crate) fn abort_handle(&self) -> Abort {
        // Weak: an abort handle that is kept must not keep the socket open.
        let socket = Arc::downgrade(&self.socket);
        Abort(Arc::new(move || {
            let Some(socket) = socket.upgrade() else { return };
            // Dissolving the association sends a reset immediately. The peer must not see an orderly close, because
            // announced data is missing. The fallback is for kernels that reject the call.
            if rustix::net::connect_unspec(&*socket).is_err() {
                let _ = rustix::net::sockopt::set_socket_linger(&*socket, Some(Duration::ZERO));
                let _ = rustix::net::shutdown(&*socket, rustix::net::Shutdown::Both);
            }
        }))
    }

    pub(crate) async fn shutdown(&mut self) -> io::Result<()> {
        match &mut self.kind {
            RealWriteKind::Plain => shutdown_write(&self.socket),
            RealWriteKind::KernelTls => {
                kernel_tls::say_goodbye(&self.socket).await?;
                shutdown_write(&self.socket)
            }
            RealWriteKind::Tls(tls) => tls.shutdown().await,
        }
    }

    pub(crate) async fn write_chunks(&mut self, chunks: &mut VecDeque<Chunk>) -> io::Result<()> {
        if chunks.iter().map(Chunk::len).sum::<u64>() >= LARGE_BYTES {
            break_chain();
        }
        if let RealWriteKind::Tls(tls) = &mut self.kind {
            // These boxes keep the future of a small response within the sizes that malloc caches.
            return Box::pin(tls.write_chunks(chunks, &self.buffers)).await;
        }
        loop {
            region::copy_small(chunks, SLICES_MAX);
            let Some(front) = chunks.front_mut() else { return Ok(()) };
            match front {
                chunk if chunk.is_empty() => drop(chunks.pop_front()),
                Chunk::Bytes(_) => write_bytes(&self.socket, chunks).await?,
                Chunk::File(region) => Box::pin(region::send(&self.socket, region)).await?,
            }
        }
    }
}

/// Writes the byte chunks at the front of the queue, several per system call.
async fn write_bytes(tcp: &TcpStream, chunks: &mut VecDeque<Chunk>) -> io::Result<()> {
    let send = || loop {
        match send_front(tcp, chunks) {
            Err(Errno::INTR) => {}
            result => return Ok(result?),
        }
    };
    let written = tcp.async_io(Interest::WRITABLE, send).await?;
    advance(chunks, written)
}

fn send_front(tcp: &TcpStream, chunks: &VecDeque<Chunk>) -> Result<usize, Errno> {
    if let ([Chunk::Bytes(only)], []) = chunks.as_slices() {
        return rustix::net::send(tcp, only, SendFlags::NOSIGNAL);
    }
    let (slices, count, more) = gather(chunks);
    // Send a header together with the file region that follows it, instead of in a separate packet.
    let flags = if more { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL };
    rustix::net::sendmsg(tcp, &slices[..count], &mut SendAncillaryBuffer::default(), flags)
}

/// Returns the byte slices at the front of the queue, their count, and whether more chunks follow.
fn gather(chunks: &VecDeque<Chunk>) -> ([IoSlice<'_>; SLICES_MAX], usize, bool) {
    let mut slices = [IoSlice::new(&[]); SLICES_MAX];
    let mut count = 0;
    for chunk in chunks {
        match chunk {
            chunk if chunk.is_empty() => {}
            Chunk::Bytes(bytes) if count < SLICES_MAX => {
                slices[count] = IoSlice::new(bytes);
                count += 1;
            }
            _ => return (slices, count, true),
        }
    }
    (slices, count, false)
}

/// Removes written bytes from the front of the queue.
fn advance(chunks: &mut VecDeque<Chunk>, written: usize) -> io::Result<()> {
    if written == 0 {
        return Err(io::ErrorKind::WriteZero.into());
    }
    let mut left = written;
    while left > 0 {
        match chunks.front_mut() {
            Some(Chunk::Bytes(bytes)) => {
                let n = left.min(bytes.len());
                bytes.advance(n);
                left -= n;
            }
            Some(Chunk::File(region)) if region.length == 0 => {}
            _ => unreachable!("only bytes were written"),
        }
        chunks.pop_front_if(|front| front.is_empty());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
