//! TLS over TCP on the real host.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::region::{self, Buffers};
use super::{RealRead, RealWrite, RealWriteKind, advance, gather, kernel_tls, shutdown_write};
use crate::net::{ReadKind, WriteKind};
use crate::{Chunk, ReadHalf, Stream, WriteHalf};

type TlsStream = tokio_rustls::TlsStream<SharedTcp>;

/// Performs the TLS server handshake on an accepted stream. The caller must apply a time-out. With
/// `enable_secret_extraction`, kernel TLS is used if available.
pub async fn accept_tls(stream: Stream, config: Arc<rustls::ServerConfig>) -> io::Result<Stream> {
    let below = Below::take(stream)?;
    if config.enable_secret_extraction && kernel_tls::is_offered(&below.socket) {
        let certificates = kernel_tls::accept(&below.socket, config).await?;
        let read = RealRead::KernelTls(Arc::clone(&below.socket));
        return Ok(below.above(read, RealWriteKind::KernelTls, certificates));
    }
    let tcp = below.tcp();
    let tls = tokio_rustls::TlsAcceptor::from(config).accept(tcp).await?;
    Ok(below.encrypted(tls.into()))
}

/// Performs the TLS client handshake on a connected stream. The caller must apply a time-out.
pub async fn connect_tls(
    stream: Stream,
    config: Arc<rustls::ClientConfig>,
    name: rustls::pki_types::ServerName<'static>,
) -> io::Result<Stream> {
    let below = Below::take(stream)?;
    let tcp = below.tcp();
    let tls = tokio_rustls::TlsConnector::from(config).connect(name, tcp).await?;
    Ok(below.encrypted(tls.into()))
}

/// The transport under a TLS stream.
struct Below {
    socket: Arc<TcpStream>,
    buffers: Arc<Buffers>,
    peer: std::net::SocketAddr,
    local: std::net::SocketAddr,
}

impl Below {
    fn take(stream: Stream) -> io::Result<Below> {
        match stream.write.0 {
            WriteKind::Real(mut write) if matches!(write.kind, RealWriteKind::Plain) => {
                write.ends_stream = false;
                let (socket, buffers) = (Arc::clone(&write.socket), Arc::clone(&write.buffers));
                Ok(Below { socket, buffers, peer: stream.peer, local: stream.local })
            }
            _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "TLS requires a plaintext TCP stream")),
        }
    }

    fn tcp(&self) -> SharedTcp {
        SharedTcp { socket: Arc::clone(&self.socket), buffers: Arc::clone(&self.buffers), ahead: None }
    }

    fn encrypted(self, tls: TlsStream) -> Stream {
        let certificates = tls.get_ref().1.peer_certificates().map(<[_]>::to_vec);
        let (read, write) = tokio::io::split(tls);
        let read = RealRead::Tls(Box::new(TlsRead { read, ahead: None, failed: None }));
        self.above(read, RealWriteKind::Tls(Box::new(TlsWrite { write })), certificates.unwrap_or_default())
    }

    fn above(
        self,
        read: RealRead,
        kind: RealWriteKind,
        peer_certificates: Vec<CertificateDer<'static>>,
    ) -> Stream {
        let write = RealWrite { kind, socket: self.socket, buffers: self.buffers, ends_stream: true };
        Stream {
            read: ReadHalf(ReadKind::Real(read)),
            write: WriteHalf(WriteKind::Real(write)),
            peer: self.peer,
            local: self.local,
            peer_certificates,
        }
    }
}

/// A TCP stream that several owners can use: tokio's readiness works through a shared reference.
///
/// rustls reads only 4 KiB at a time, so the socket is read ahead into a pooled buffer. The buffer returns to the pool
/// once it is empty, so an idle connection holds none.
#[derive(Debug)]
struct SharedTcp {
    socket: Arc<TcpStream>,
    buffers: Arc<Buffers>,
    ahead: Option<Ahead>,
}

/// Bytes that were read ahead and not yet consumed.
#[derive(Debug)]
struct Ahead {
    buffer: Vec<u8>,
    from: usize,
    to: usize,
}

impl SharedTcp {
    /// Copies read-ahead data to `wanted`. Returns false if there is none.
    fn hand_on(&mut self, wanted: &mut tokio::io::ReadBuf<'_>) -> bool {
        let Some(mut ahead) = self.ahead.take() else { return false };
        let length = wanted.remaining().min(ahead.to - ahead.from);
        wanted.put_slice(&ahead.buffer[ahead.from..][..length]);
        ahead.from += length;
        if ahead.from == ahead.to {
            self.buffers.give_back(ahead.buffer);
        } else {
            self.ahead = Some(ahead);
        }
        true
    }
}

impl tokio::io::AsyncRead for SharedTcp {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        wanted: &mut tokio::io::ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.hand_on(wanted) {
            ready!(self.socket.poll_read_ready(cx))?;
            let mut buffer = self.buffers.take();
            match self.socket.try_read(&mut buffer) {
                // An empty read is passed on as the end of the stream.
                Ok(to) => self.ahead = Some(Ahead { buffer, from: 0, to }),
                Err(error) => {
                    self.buffers.give_back(buffer);
                    if error.kind() != io::ErrorKind::WouldBlock {
                        return Poll::Ready(Err(error));
                    }
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl tokio::io::AsyncWrite for SharedTcp {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket.poll_write_ready(cx))?;
            match self.socket.try_write_vectored(slices) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(shutdown_write(&self.socket))
    }
}

#[derive(Debug)]
pub(crate) struct TlsRead {
    read: tokio::io::ReadHalf<TlsStream>,
    /// The byte that `readable` decrypted to detect data.
    ahead: Option<u8>,
    /// An error that occurred right after that byte.
    failed: Option<io::Error>,
}

impl TlsRead {
    pub(super) async fn readable(&mut self) -> io::Result<()> {
        if self.ahead.is_none() && self.failed.is_none() {
            // Read one byte to detect data. At the end of the stream, the next read reports the end again.
            let mut one = [0u8; 1];
            if self.read.read(&mut one).await? == 1 {
                self.ahead = Some(one[0]);
            }
        }
        Ok(())
    }

    pub(super) async fn read_into(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        let Some(ahead) = self.ahead.take() else {
            return match self.failed.take() {
                Some(error) => Err(error),
                None => self.read.read_buf(buffer).await,
            };
        };
        buffer.extend_from_slice(&[ahead]);
        if buffer.capacity() == buffer.len() {
            return Ok(1);
        }
        // Add any other available data without waiting.
        let mut more = pin!(self.read.read_buf(buffer));
        let more = std::future::poll_fn(|cx| Poll::Ready(more.as_mut().poll(cx))).await;
        match more {
            Poll::Pending => Ok(1),
            Poll::Ready(Ok(n)) => Ok(1 + n),
            Poll::Ready(Err(error)) => {
                self.failed = Some(error);
                Ok(1)
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct TlsWrite {
    write: tokio::io::WriteHalf<TlsStream>,
}

impl TlsWrite {
    pub(super) async fn shutdown(&mut self) -> io::Result<()> {
        self.write.shutdown().await
    }

    pub(super) async fn write_chunks(
        &mut self,
        chunks: &mut VecDeque<Chunk>,
        buffers: &Buffers,
    ) -> io::Result<()> {
        let mut buffer = Vec::new();
        while let Some(front) = chunks.front_mut() {
            match front {
                chunk if chunk.is_empty() => drop(chunks.pop_front()),
                Chunk::Bytes(_) => {
                    let written = {
                        let (slices, count, _) = gather(chunks);
                        self.write.write_vectored(&slices[..count]).await?
                    };
                    advance(chunks, written)?;
                }
                Chunk::File(region) => {
                    if buffer.is_empty() {
                        buffer = buffers.take();
                    }
                    let n = region::read(region, &mut buffer).await?;
                    self.write.write_all(&buffer[..n]).await?;
                }
            }
        }
        buffers.give_back(buffer);
        self.write.flush().await
    }
}
