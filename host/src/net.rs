//! Connections: streams of bytes that can also carry regions of files.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::File;
use crate::real::net::{DirectReader, RealListener, RealRead, RealWrite};
use crate::sim::{PipeReader, PipeWriter, SimListener, pipe_pair};

/// A file region to send to a socket. It keeps the file open.
#[derive(Clone, Debug)]
pub struct FileRegion {
    pub file: File,
    pub position: u64,
    pub length: u64,
}

/// A unit of data to write to a stream.
#[derive(Clone, Debug)]
pub enum Chunk {
    Bytes(Bytes),
    File(FileRegion),
}

impl Chunk {
    pub fn len(&self) -> u64 {
        match self {
            Chunk::Bytes(bytes) => bytes.len() as u64,
            Chunk::File(region) => region.length,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Socket options for a listener. None keeps the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketOptions {
    /// Connections that may wait to be accepted.
    pub backlog: Option<u32>,
    pub send_buffer_bytes: Option<u32>,
    pub receive_buffer_bytes: Option<u32>,
}

/// Socket options for an outgoing connection. None keeps the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectOptions {
    /// It starts when the name is resolved, because a resolver may wait seconds before it asks its second server.
    pub timeout: Option<Duration>,
    /// Limits what the kernel takes before it can send it, so that the writer sees the progress on a slow link.
    pub unsent_bytes_max: Option<u32>,
}

pub(crate) trait NetSource: Send + Sync {
    fn listen(&self, address: String, options: SocketOptions) -> BoxFuture<'_, io::Result<Listener>>;
    fn connect(&self, address: String) -> BoxFuture<'_, io::Result<Stream>>;

    fn listen_in_family(&self, address: String) -> BoxFuture<'_, io::Result<Listener>> {
        self.listen(address, SocketOptions::default())
    }

    fn connect_with(&self, address: String, _: ConnectOptions) -> BoxFuture<'_, io::Result<Stream>> {
        self.connect(address)
    }
}

/// The host's network.
#[derive(Clone)]
pub struct Net {
    source: Arc<dyn NetSource>,
}

impl Net {
    pub(crate) fn new(source: Arc<dyn NetSource>) -> Net {
        Net { source }
    }

    /// Listens on `host:port`; port 0 takes any free one.
    pub async fn listen(&self, address: &str) -> io::Result<Listener> {
        self.listen_with(address, SocketOptions::default()).await
    }

    /// Like `listen`, with socket options. Simulations ignore the options.
    pub async fn listen_with(&self, address: &str, options: SocketOptions) -> io::Result<Listener> {
        self.source.listen(address.to_owned(), options).await
    }

    /// Like `listen`, but `0.0.0.0` accepts only IPv4.
    pub async fn listen_in_family(&self, address: &str) -> io::Result<Listener> {
        self.source.listen_in_family(address.to_owned()).await
    }

    /// Connects to `host:port`. The caller must apply a time-out.
    pub async fn connect(&self, address: &str) -> io::Result<Stream> {
        self.source.connect(address.to_owned()).await
    }

    /// Like `connect`, with socket options. Simulations ignore the options.
    pub async fn connect_with(&self, address: &str, options: ConnectOptions) -> io::Result<Stream> {
        self.source.connect_with(address.to_owned(), options).await
    }

    /// Two ends of one stream in memory.
    pub fn pair(&self) -> (Stream, Stream) {
        let local = SocketAddr::from(([127, 0, 0, 1], 0));
        let ((near_read, near_write), (far_read, far_write)) = pipe_pair();
        let stream = |read, write| Stream {
            read: ReadHalf(ReadKind::Pipe(read)),
            write: WriteHalf(WriteKind::Pipe(write)),
            peer: local,
            local,
            peer_certificates: Vec::new(),
        };
        (stream(near_read, near_write), stream(far_read, far_write))
    }
}

impl std::fmt::Debug for Net {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Net")
    }
}

/// Accepts connections.
#[derive(Debug)]
pub struct Listener(pub(crate) ListenerKind);

#[derive(Debug)]
pub(crate) enum ListenerKind {
    Real(RealListener),
    Sim(SimListener),
}

impl Listener {
    /// The next connection and its peer address. Cancelling loses no connection. Errors concern the listener, such as
    /// too many open files: retry after a short delay.
    pub async fn accept(&mut self) -> io::Result<(Stream, SocketAddr)> {
        match &mut self.0 {
            ListenerKind::Real(listener) => listener.accept().await,
            ListenerKind::Sim(listener) => listener.accept().await,
        }
    }

    pub fn local_addr(&self) -> SocketAddr {
        match &self.0 {
            ListenerKind::Real(listener) => listener.local_addr(),
            ListenerKind::Sim(listener) => listener.local_addr(),
        }
    }
}

/// A connection.
#[derive(Debug)]
pub struct Stream {
    pub(crate) read: ReadHalf,
    pub(crate) write: WriteHalf,
    pub(crate) peer: SocketAddr,
    pub(crate) local: SocketAddr,
    /// The TLS peer's certificate chain in DER, leaf first.
    pub(crate) peer_certificates: Vec<rustls::pki_types::CertificateDer<'static>>,
}

impl Stream {
    pub fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// The TLS peer's certificate chain, leaf first. Empty without TLS or if no certificate was requested.
    pub fn peer_certificates(&self) -> &[rustls::pki_types::CertificateDer<'static>] {
        &self.peer_certificates
    }

    /// Makes the kernel close the connection if the peer takes no data for this long. Simulations ignore it.
    pub fn set_stall_timeout(&self, timeout: Duration) {
        if let WriteKind::Real(write) = &self.write.0 {
            write.set_stall_timeout(timeout);
        }
    }

    /// Splits the stream for use by two tasks. Dropping the write half ends the stream; dropping both closes the
    /// connection.
    pub fn split(self) -> (ReadHalf, WriteHalf) {
        (self.read, self.write)
    }

    /// A handle that resets the connection from elsewhere.
    pub fn abort_handle(&self) -> Abort {
        match &self.write.0 {
            WriteKind::Real(write) => write.abort_handle(),
            WriteKind::Pipe(pipe) => {
                // Weak: an abort handle that is kept must not keep the connection open.
                let side = Arc::downgrade(pipe.side());
                Abort(Arc::new(move || {
                    if let Some(side) = side.upgrade() {
                        side.close(true);
                    }
                }))
            }
        }
    }
}

/// Resets a connection: both sides get an error, and unsent data is lost. The handle does not keep the connection open,
/// and has no effect once it is closed.
#[derive(Clone)]
pub struct Abort(pub(crate) Arc<dyn Fn() + Send + Sync>);

impl Abort {
    pub fn abort(&self) {
        (self.0)();
    }
}

impl std::fmt::Debug for Abort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Abort")
    }
}

/// The receiving half of a stream.
#[derive(Debug)]
pub struct ReadHalf(pub(crate) ReadKind);

#[derive(Debug)]
pub(crate) enum ReadKind {
    Real(RealRead),
    Pipe(PipeReader),
}

impl ReadHalf {
    /// Waits until bytes, the end or an error can be read. An idle connection waits here and owns no buffer.
    pub async fn readable(&mut self) -> io::Result<()> {
        match &mut self.0 {
            ReadKind::Real(read) => read.readable().await,
            ReadKind::Pipe(pipe) => pipe.readable().await,
        }
    }

    /// None for streams with TLS or in memory.
    pub fn direct_reader(&self) -> Option<DirectReader> {
        match &self.0 {
            ReadKind::Real(RealRead::Plain(tcp)) => Some(DirectReader(Arc::clone(tcp))),
            ReadKind::Real(_) | ReadKind::Pipe(_) => None,
        }
    }

    /// The bytes that have arrived and wait for a read, or 0 if that is not known. It costs a system call.
    pub fn queued_bytes(&self) -> usize {
        match &self.0 {
            ReadKind::Real(read) => read.queued_bytes(),
            ReadKind::Pipe(_) => 0,
        }
    }

    /// Appends available data to `buffer`, up to its spare capacity, which must not be zero. Returns the number of
    /// bytes, or 0 at the end of the stream. Cancellation loses no data.
    pub async fn read_into(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        assert!(buffer.capacity() > buffer.len(), "the caller must reserve space in the buffer");
        match &mut self.0 {
            ReadKind::Real(read) => read.read_into(buffer).await,
            ReadKind::Pipe(pipe) => pipe.read_into(buffer).await,
        }
    }
}

/// The sending half of a stream.
#[derive(Debug)]
pub struct WriteHalf(pub(crate) WriteKind);

#[derive(Debug)]
pub(crate) enum WriteKind {
    Real(RealWrite),
    Pipe(PipeWriter),
}

impl WriteHalf {
    /// Writes all chunks and removes them from the queue. After cancellation or an error the stream is unusable,
    /// because a chunk may be partly sent.
    pub async fn write_chunks(&mut self, chunks: &mut VecDeque<Chunk>) -> io::Result<()> {
        match &mut self.0 {
            WriteKind::Real(write) => write.write_chunks(chunks).await,
            WriteKind::Pipe(pipe) => pipe.write_chunks(chunks).await,
        }
    }

    /// Signals the end of the stream to the peer.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        match &mut self.0 {
            WriteKind::Real(write) => write.shutdown().await,
            WriteKind::Pipe(pipe) => {
                pipe.close();
                Ok(())
            }
        }
    }
}
