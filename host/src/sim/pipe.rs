//! In-memory streams. They connect simulated nodes, and components within one process.
//!
//!     Side a                                             Side b
//!     writer --> [ in flight ] --deliver--> [ arrived ] --> reader
//!     reader <-- [ arrived ] <--deliver-- [ in flight ] <-- writer
//!
//! A direct pipe delivers immediately. In the simulated network, written bytes stay in flight until the simulation
//! delivers them. The capacity covers both buffers, so a slow reader blocks the writer. End-of-stream and reset signals
//! travel like bytes, so a network partition delays them too.
//!
//! Closing works as in TCP. A side closes when both its halves are dropped, and sends a reset if it has unread bytes.
//! Bytes that reach a closed side also cause a reset. Bytes that arrived before a reset can still be read.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, MutexGuard, OnceLock, Weak};
use std::task::{Poll, Waker};

use bytes::{Buf, Bytes, BytesMut};

use super::executor::fingerprint;
use crate::{Chunk, Mutex};

/// The capacity of a pipe, which models the socket buffers.
const PIPE_BYTES_MAX: usize = 256 << 10;
/// A large chunk is written in steps of this size.
const STEP_BYTES: usize = 64 << 10;

#[derive(Default)]
struct State {
    flight: VecDeque<Item>,
    arrived: VecDeque<Bytes>,
    /// The bytes that are in flight, or delivered but unread.
    held_bytes: usize,
    /// The end of the stream has reached the reader.
    ended: bool,
    /// A reset has reached the reader.
    reset: bool,
    /// A reset has reached the writer.
    writer_reset: bool,
    /// The end, or a reset, has been sent.
    writer_closed: bool,
    /// The reading side is closed.
    reader_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[derive(Debug)]
enum Item {
    Bytes(Bytes),
    End,
    Reset,
}

/// Called whenever something is put in flight.
type OnFlight = Arc<dyn Fn() + Send + Sync>;

/// One direction of a stream.
#[derive(Default)]
pub(crate) struct Pipe {
    state: Mutex<State>,
    /// Unset for a direct pipe.
    on_flight: OnceLock<OnFlight>,
    reverse: OnceLock<Weak<Pipe>>,
}

impl Pipe {
    fn reverse(&self) -> Option<Arc<Pipe>> {
        self.reverse.get().and_then(Weak::upgrade)
    }

    /// Attaches the pipe to the network. Written data then stays in flight until `deliver`.
    pub(crate) fn delay_by(&self, on_flight: OnFlight) {
        assert!(self.on_flight.set(on_flight).is_ok(), "a pipe is put on the network once");
    }

    /// The size of the oldest item in flight.
    pub(crate) fn next_bytes(&self) -> u64 {
        match self.state.lock().flight.front() {
            Some(Item::Bytes(bytes)) => bytes.len() as u64,
            _ => 0,
        }
    }

    /// Delivers the oldest item in flight, if any, and returns its fingerprint.
    pub(crate) fn deliver(&self) -> Option<u64> {
        let mut state = self.state.lock();
        let item = state.flight.pop_front()?;
        let (print, sends_reset) = match item {
            Item::Bytes(bytes) => {
                // Only the simulation has a trace.
                let print = if self.on_flight.get().is_some() { fingerprint(&bytes) } else { 0 };
                if state.reader_closed {
                    state.held_bytes -= bytes.len();
                } else {
                    state.arrived.push_back(bytes);
                }
                (print, state.reader_closed)
            }
            Item::End => {
                state.ended = true;
                (u64::MAX, false)
            }
            Item::Reset => {
                state.reset = true;
                wake(&mut state.reader);
                drop(state);
                if let Some(reverse) = self.reverse() {
                    reverse.reset_writer();
                }
                return Some(u64::MAX - 1);
            }
        };
        wake(&mut state.reader);
        drop(state);
        if sends_reset && let Some(reverse) = self.reverse() {
            reverse.send_reset();
        }
        Some(print)
    }

    fn reset_writer(&self) {
        let mut state = self.state.lock();
        state.writer_reset = true;
        state.writer_closed = true;
        wake(&mut state.writer);
    }

    /// Sends a reset after the data in flight, even if the writer has already closed.
    fn send_reset(&self) {
        let mut state = self.state.lock();
        state.writer_reset = true;
        state.writer_closed = true;
        wake(&mut state.writer);
        self.put(state, Item::Reset);
    }

    /// Sends the end of the stream, unless an end or reset was already sent.
    fn send_end(&self) {
        let mut state = self.state.lock();
        if !state.writer_closed {
            state.writer_closed = true;
            self.put(state, Item::End);
        }
    }

    /// Makes both ends of this direction fail, and drops the data in flight.
    pub(crate) fn sever(&self) {
        let mut state = self.state.lock();
        let lost = std::mem::take(&mut state.flight);
        state.held_bytes -=
            lost.iter().map(|item| if let Item::Bytes(b) = item { b.len() } else { 0 }).sum::<usize>();
        state.reset = true;
        state.writer_reset = true;
        state.writer_closed = true;
        wake(&mut state.reader);
        wake(&mut state.writer);
    }

    /// Closes the reading side and discards unread data. Returns true if there was any.
    fn close_reader(&self) -> bool {
        let mut state = self.state.lock();
        state.reader_closed = true;
        let unread = std::mem::take(&mut state.arrived);
        state.held_bytes -= unread.iter().map(Bytes::len).sum::<usize>();
        state.reset = true;
        wake(&mut state.reader);
        wake(&mut state.writer);
        !unread.is_empty()
    }

    fn put(&self, mut state: MutexGuard<'_, State>, item: Item) {
        state.flight.push_back(item);
        drop(state);
        match self.on_flight.get() {
            Some(on_flight) => on_flight(),
            None => drop(self.deliver()),
        }
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

fn reset_error() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

/// One end of a stream, like a socket. It closes when both of its halves are dropped.
pub(crate) struct Side {
    incoming: Arc<Pipe>,
    outgoing: Arc<Pipe>,
}

impl Side {
    pub(crate) fn outgoing(&self) -> &Arc<Pipe> {
        &self.outgoing
    }

    /// Closes the socket as the kernel would. `rudely` forces a reset even if all data was read.
    pub(crate) fn close(&self, rudely: bool) {
        let unread = self.incoming.close_reader();
        if self.outgoing.state.lock().writer_reset {
            return; // The other side has sent or received a reset already.
        }
        if unread || rudely { self.outgoing.send_reset() } else { self.outgoing.send_end() }
    }

    /// Models a power loss: the peer is not notified, and data in flight is lost.
    pub(crate) fn fall_silent(&self) {
        self.incoming.close_reader();
        let mut state = self.outgoing.state.lock();
        state.writer_reset = true;
        state.writer_closed = true;
        wake(&mut state.writer);
        let lost = std::mem::take(&mut state.flight);
        state.held_bytes -=
            lost.iter().map(|item| if let Item::Bytes(b) = item { b.len() } else { 0 }).sum::<usize>();
    }

    fn is_closed(&self) -> bool {
        self.incoming.state.lock().reader_closed
    }
}

impl Drop for Side {
    fn drop(&mut self) {
        if !self.is_closed() {
            self.close(false);
        }
    }
}

/// Creates a stream and returns the reader and writer of each end.
pub(crate) fn pipe_pair() -> ((PipeReader, PipeWriter), (PipeReader, PipeWriter)) {
    let (a, b) = (Arc::new(Pipe::default()), Arc::new(Pipe::default()));
    let linked = a.reverse.set(Arc::downgrade(&b)).is_ok() && b.reverse.set(Arc::downgrade(&a)).is_ok();
    assert!(linked, "both are new");
    let end = |incoming: &Arc<Pipe>, outgoing: &Arc<Pipe>| {
        let side = Arc::new(Side { incoming: Arc::clone(incoming), outgoing: Arc::clone(outgoing) });
        (PipeReader { side: Arc::clone(&side) }, PipeWriter { side })
    };
    (end(&a, &b), end(&b, &a))
}

pub(crate) struct PipeReader {
    side: Arc<Side>,
}

impl PipeReader {
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        std::future::poll_fn(|cx| {
            let mut state = self.side.incoming.state.lock();
            if state.reset || !state.arrived.is_empty() || state.ended {
                return Poll::Ready(Ok(()));
            }
            state.reader = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    pub(crate) async fn read_into(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.readable().await?;
        let mut state = self.side.incoming.state.lock();
        if state.arrived.is_empty() {
            return if state.reset { Err(reset_error()) } else { Ok(0) };
        }
        let spare = buffer.capacity() - buffer.len();
        let mut read = 0;
        while read < spare {
            let Some(front) = state.arrived.front_mut() else { break };
            let n = front.len().min(spare - read);
            buffer.extend_from_slice(&front[..n]);
            front.advance(n);
            read += n;
            if front.is_empty() {
                state.arrived.pop_front();
            }
        }
        state.held_bytes -= read;
        wake(&mut state.writer);
        Ok(read)
    }
}

impl std::fmt::Debug for PipeReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PipeReader")
    }
}

pub(crate) struct PipeWriter {
    side: Arc<Side>,
}

impl PipeWriter {
    pub(crate) fn side(&self) -> &Arc<Side> {
        &self.side
    }

    pub(crate) async fn write_chunks(&mut self, chunks: &mut VecDeque<Chunk>) -> io::Result<()> {
        while let Some(front) = chunks.front_mut() {
            let bytes = match front {
                chunk if chunk.is_empty() => {
                    chunks.pop_front();
                    continue;
                }
                Chunk::Bytes(bytes) => bytes.split_to(bytes.len().min(STEP_BYTES)),
                Chunk::File(region) => {
                    let mut buffer = vec![0; region.length.min(STEP_BYTES as u64) as usize];
                    region.file.read_exact_at(&mut buffer, region.position)?;
                    region.position += buffer.len() as u64;
                    region.length -= buffer.len() as u64;
                    Bytes::from(buffer)
                }
            };
            self.write(bytes).await?;
        }
        Ok(())
    }

    async fn write(&mut self, bytes: Bytes) -> io::Result<()> {
        let pipe = &self.side.outgoing;
        std::future::poll_fn(|cx| {
            let mut state = pipe.state.lock();
            if state.writer_reset {
                return Poll::Ready(Err(reset_error()));
            }
            if state.writer_closed {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            if state.held_bytes >= PIPE_BYTES_MAX {
                state.writer = Some(cx.waker().clone());
                return Poll::Pending;
            }
            state.held_bytes += bytes.len();
            pipe.put(state, Item::Bytes(bytes.clone()));
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Closes the writer. The reader gets the end of the stream after the written data.
    pub(crate) fn close(&mut self) {
        self.side.outgoing.send_end();
    }
}

impl Drop for PipeWriter {
    fn drop(&mut self) {
        self.close();
    }
}

impl std::fmt::Debug for PipeWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PipeWriter")
    }
}
