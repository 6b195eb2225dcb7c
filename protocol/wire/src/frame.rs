//! Reads frames (`[length i32][payload]`) from a stream without trusting the length.
//!
//!     socket --> read buffer (64 KiB, borrowed for one read) --copy--> own buffer --> payload
//!     socket --------------- after the first 64 KiB of a frame ------> own buffer, which grows as data arrives
//!
//! The copy costs less than the system calls and reallocations that it saves. It also ensures that small, long-lived
//! requests, such as a waiting fetch, hold only the memory they need.
//!
//! **Invariant:** a frame reader holds at most twice the bytes that have arrived of the current frame, and no memory
//! between frames. Memory above 4 KiB counts against the budget.

use std::io;
use std::pin::pin;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use host::ReadHalf;
use protocol::bounds::READ_BUFFER_BYTES;

use crate::budget::{FrameBudget, FrameHold};

/// Why no further frame can be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("invalid frame length {0}")]
    Negative(i32),
    #[error("a frame of {length} bytes exceeds the limit of {max}{}", hint(*.length))]
    TooLarge { length: usize, max: usize },
    #[error("the stream ended within a frame: received {received} of {length} bytes{}", hint(.length.saturating_sub(4)))]
    EndedWithin { received: usize, length: usize },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The protocol of a peer whose first four bytes were read as this frame length.
fn foreign_protocol(length: usize) -> Option<&'static str> {
    const HTTP: [&[u8; 4]; 9] =
        [b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"PRI ", b"HTTP"];
    match u32::try_from(length).ok()?.to_be_bytes() {
        // An alert or a handshake record.
        [0x15 | 0x16, 3, 0..=4, _] => Some("TLS"),
        start => HTTP.contains(&&start).then_some("HTTP"),
    }
}

fn hint(length: usize) -> &'static str {
    match foreign_protocol(length) {
        Some("TLS") => ": the peer uses TLS, but this side does not; check security.protocol",
        Some(_) => ": the peer uses HTTP, not the Kafka protocol; check the port",
        None => "",
    }
}

impl FrameError {
    /// Whether the peer speaks TLS or HTTP instead of sending frames.
    pub(crate) fn is_foreign_protocol(&self) -> bool {
        matches!(self, FrameError::TooLarge { length, .. } if foreign_protocol(*length).is_some())
    }
}

/// Receives the progress of a frame, for enforcing time-outs.
pub(crate) trait Progress {
    /// More bytes of the current frame have arrived. `frame_bytes` is the total so far.
    fn received(&self, frame_bytes: usize);
    /// The reader is waiting for memory. The delay must not count against the peer.
    fn waits_for_memory(&self);
}

/// Splits a stream into frames.
#[derive(Debug)]
pub(crate) struct FrameReader {
    read: ReadHalf,
    buffer: BytesMut,
    /// Whether the buffer shares its allocation with a frame that was split off.
    is_shared: bool,
    /// The buffer's share of the budget. It moves to the next frame.
    hold: FrameHold,
    bytes_max: usize,
}

/// A frame and its share of the budget, which is held until the ordered part of its handler is done.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) payload: Bytes,
    pub(crate) hold: FrameHold,
}

impl FrameReader {
    pub(crate) fn new(read: ReadHalf, bytes_max: usize) -> FrameReader {
        FrameReader { read, buffer: BytesMut::new(), is_shared: false, hold: FrameHold::default(), bytes_max }
    }

    /// Sets the size limit for the following frames.
    pub(crate) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    #[cfg(test)]
    pub(crate) fn buffer_capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// Reads the next frame. Returns None if the stream ends between two frames.
    ///
    /// Cancellation is safe. The reader loses only its position in the queue for memory.
    pub(crate) async fn next(
        &mut self,
        budget: &FrameBudget,
        progress: &impl Progress,
    ) -> Result<Option<Frame>, FrameError> {
        loop {
            if let Some(payload) = self.cut()? {
                return Ok(Some(Frame { payload, hold: std::mem::take(&mut self.hold) }));
            }
            if self.buffer.is_empty() {
                // Frees the buffer between frames.
                self.buffer = BytesMut::new();
            }
            let received = if self.buffer.len() < READ_BUFFER_BYTES {
                self.read_through(budget).await
            } else {
                if self.is_shared || self.buffer.len() == self.buffer.capacity() {
                    let capacity = self.next_capacity();
                    self.cover(budget, progress, capacity).await;
                    self.move_to(capacity);
                }
                self.read.read_into(&mut self.buffer).await
            };
            let received = match received {
                // Clients often omit TLS `close_notify`. That is safe, because the frame length reveals truncation.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
                received => received?,
            };
            if received == 0 {
                return self.ended();
            }
            progress.received(self.buffer.len());
            self.cover(budget, progress, self.buffer.len()).await;
        }
    }

    /// Reads the available bytes through the buffer of the thread, which is never held while waiting. A read may
    /// block even after `readable`, because the last one may have filled its buffer exactly.
    async fn read_through(&mut self, budget: &FrameBudget) -> io::Result<usize> {
        loop {
            self.read.readable().await?;
            let mut borrowed = budget.take_read_buffer();
            let read = {
                let mut reading = pin!(self.read.read_into(&mut borrowed));
                // Cancellation is safe, because a pending read has consumed no data.
                std::future::poll_fn(|cx| Poll::Ready(reading.as_mut().poll(cx))).await
            };
            if self.buffer.is_empty() && borrowed.len() == borrowed.capacity() {
                // A full buffer wastes no memory, so it need not be copied.
                (self.buffer, self.is_shared) = (borrowed, false);
            } else {
                self.append(&borrowed);
                budget.give_read_buffer(borrowed);
            }
            if let Poll::Ready(read) = read {
                return read;
            }
        }
    }

    fn append(&mut self, bytes: &[u8]) {
        if self.is_shared || self.buffer.is_empty() {
            // Allocates the exact size. `extend` would allocate the capacity of the previous frame again.
            self.move_to(self.buffer.len() + bytes.len());
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Twice the bytes that have arrived, but no more than the frame. The socket often has the whole frame, which then
    /// needs one allocation, and the next frame does not end up in the same buffer.
    fn next_capacity(&self) -> usize {
        let frame_bytes = 4 + self.announced().map_or(0, |length| length.max(0) as usize);
        let received = self.buffer.len();
        let queued = if 2 * received < frame_bytes { self.read.queued_bytes() } else { 0 };
        frame_bytes.min(2 * (received + queued))
    }

    fn move_to(&mut self, capacity: usize) {
        let mut own = BytesMut::with_capacity(capacity);
        own.extend_from_slice(&self.buffer);
        (self.buffer, self.is_shared) = (own, false);
    }

    async fn cover(&mut self, budget: &FrameBudget, progress: &impl Progress, capacity: usize) {
        if !self.hold.try_cover(budget, capacity) {
            progress.waits_for_memory();
            // Boxed, because this rare future would otherwise enlarge every idle connection.
            Box::pin(self.hold.wait_for(budget, capacity)).await;
        }
    }

    /// The length of the first frame, or None if it has not been received yet.
    fn announced(&self) -> Option<i32> {
        self.buffer.first_chunk::<4>().map(|length| i32::from_be_bytes(*length))
    }

    /// Takes a complete frame off the front.
    fn cut(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(length) = self.announced() else { return Ok(None) };
        let length = usize::try_from(length).map_err(|_| FrameError::Negative(length))?;
        if length > self.bytes_max {
            return Err(FrameError::TooLarge { length, max: self.bytes_max });
        }
        if self.buffer.len() < 4 + length {
            return Ok(None);
        }
        let mut frame = self.buffer.split_to(4 + length);
        self.is_shared = true;
        bytes::Buf::advance(&mut frame, 4);
        Ok(Some(frame.freeze()))
    }

    fn ended(&self) -> Result<Option<Frame>, FrameError> {
        if self.buffer.is_empty() {
            return Ok(None);
        }
        let length = self.announced().map_or(4, |length| 4 + length.max(0) as usize);
        Err(FrameError::EndedWithin { received: self.buffer.len(), length })
    }
}
