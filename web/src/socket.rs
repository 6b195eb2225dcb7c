//! Adapts a `host::Stream` to the polling traits that hyper and rustls use.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use host::{Chunk, DirectReader, ReadHalf, Stream, WriteHalf};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A buffer of this size exists only from the arrival of data until it is consumed.
const READ_BYTES_MAX: usize = 64 << 10;
/// The most that is accepted from the writer but not yet by the kernel.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// A connection with or without TLS.
pub(crate) trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

/// An operation that owns one half of the stream, and returns it with its result.
type Operation<Half, T> = Pin<Box<dyn Future<Output = (Half, io::Result<T>)> + Send>>;

pub(crate) struct Socket {
    /// The next read. It starts when it is polled.
    reading: Operation<ReadHalf, Bytes>,
    received: Bytes,
    /// If the stream has it, only `peek` uses `reading`.
    direct: Option<DirectReader>,
    /// None while `writing` has it.
    write: Option<WriteHalf>,
    writing: Option<Operation<WriteHalf, ()>>,
    is_shut_down: bool,
}

fn read(mut half: ReadHalf) -> Operation<ReadHalf, Bytes> {
    Box::pin(async move {
        let received = async {
            half.readable().await?;
            let mut buffer = BytesMut::with_capacity(READ_BYTES_MAX);
            half.read_into(&mut buffer).await?;
            Ok(buffer.freeze())
        };
        let received = received.await;
        (half, received)
    })
}

impl Socket {
    pub(crate) fn new(stream: Stream) -> Socket {
        let (read_half, write_half) = stream.split();
        Socket {
            direct: read_half.direct_reader(),
            reading: read(read_half),
            received: Bytes::new(),
            write: Some(write_half),
            writing: None,
            is_shut_down: false,
        }
    }

    /// The next byte, which stays unread. None at the end of the stream.
    pub(crate) async fn peek(&mut self) -> io::Result<Option<u8>> {
        std::future::poll_fn(|cx| self.poll_receive(cx)).await?;
        Ok(self.received.first().copied())
    }

    /// Leaves `received` empty only at the end of the stream.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.received.is_empty() {
            let Poll::Ready((half, received)) = self.reading.as_mut().poll(cx) else {
                return self.wait_for_input(cx);
            };
            self.reading = read(half);
            self.received = received?;
        }
        Poll::Ready(Ok(()))
    }

    /// Continues the running write, because hyper's tunnel waits for the response to a request that it has not flushed.
    fn wait_for_input(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_written(cx))?;
        Poll::Pending
    }

    fn poll_written(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(writing) = &mut self.writing else { return Poll::Ready(Ok(())) };
        let (half, result) = ready!(writing.as_mut().poll(cx));
        self.writing = None;
        self.write = Some(half);
        Poll::Ready(result)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(direct) = self.direct.as_ref().filter(|_| self.received.is_empty()) {
            return match direct.poll_read(cx, into) {
                Poll::Pending => self.wait_for_input(cx),
                read => read,
            };
        }
        ready!(self.poll_receive(cx))?;
        let length = self.received.len().min(into.remaining());
        into.put_slice(&self.received[..length]);
        self.received.advance(length);
        if self.received.is_empty() {
            // Frees the buffer.
            self.received = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// Accepts the bytes when the previous write has finished. The next write, flush or read completes this one.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_written(cx))?;
        let length = slices.iter().map(|slice| slice.len()).sum::<usize>().min(WRITE_BYTES_MAX);
        let mut copy = Vec::with_capacity(length);
        for slice in slices {
            copy.extend_from_slice(&slice[..slice.len().min(length - copy.len())]);
        }
        let mut half = self.write.take().expect("no write is running");
        self.writing = Some(Box::pin(async move {
            let result = half.write_chunks(&mut VecDeque::from([Chunk::Bytes(copy.into())])).await;
            (half, result)
        }));
        match self.poll_written(cx) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(length)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_written(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_written(cx))?;
        if !self.is_shut_down {
            self.is_shut_down = true;
            let mut half = self.write.take().expect("no write is running");
            self.writing = Some(Box::pin(async move {
                let result = half.shutdown().await;
                (half, result)
            }));
        }
        self.poll_written(cx)
    }
}
