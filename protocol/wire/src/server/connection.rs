//! One connection. A single task polls its reader and its writer in turn.
//!
//!     handshake:       TLS, if the listener uses it
//!     read_requests:   wait for room -> frame -> dispatch -> ordered part -> ResponseQueue
//!     write_responses: ResponseQueue -> collect ready responses -> socket
//!
//! The next request is dispatched when the ordered part of the previous one is done. The rest of a request waits in the
//! queue. If the peer does not read, responses fill the queue. The server then stops reading requests, and TCP flow
//! control slows the peer down.
//!
//! **Invariant:** each response is sent once, in request order. An idle connection owns no buffer.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use host::{Chunk, FileRegion, Instant, Stream, WriteHalf};
use protocol::ErrorTally;
use protocol::access::Principal;
use protocol::bounds::{LOG_IN_TIMEOUT, WRITE_BYTES_MAX};

use super::dispatch::{self, Session};
use super::queue::{Next, RequestInfo, ResponseQueue};
use super::security::handshake_error::HandshakeError;
use super::{CompletedRequest, Shared};
use crate::frame::{Frame, FrameError, FrameReader};

/// The bytes that a connection may receive or send in one poll of its task.
const TURN_BYTES: u64 = 2 << 20;
/// Tokio gives each poll a budget of 128 units.
const BUDGET_UNIT_BYTES: u64 = TURN_BYTES / 128;
pub(super) const FOLLOWER_FRAMES_BYTES_MAX: usize = 32 << 20;

/// An HTTP client shows this text. A TLS client reports that the server does not use TLS, instead of a lost connection.
const TO_FOREIGN_PEER: &[u8] = b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\n\
    This port serves the Kafka protocol, not HTTP.\n";

/// How a connection ended.
#[derive(Debug)]
enum End {
    /// The connection was reset, or the peer closed it in the middle of a frame.
    Lost(io::Error),
    /// The server closes it because of a request of the peer.
    Refused(String),
    /// The peer closed it, or the server is stopping. All responses that could be sent were sent.
    Drained,
}

/// Notifies the server that the connection has ended, even if the task is aborted.
struct Guard(Arc<Shared>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.ended();
    }
}

pub(super) async fn run(shared: Arc<Shared>, stream: Stream) {
    let _guard = Guard(Arc::clone(&shared));
    // Boxed, so that an idle connection does not keep the memory of the handshake.
    let Some((stream, session)) = Box::pin(handshake(&shared, stream)).await else { return };
    let config = &shared.server.config;
    let queue = ResponseQueue::new(config.pending_responses_max, config.pending_response_bytes_max);
    let (read, write) = stream.split();
    // Outlives `read_requests`, so that a peer that is still sending gets its responses instead of an error.
    let mut frames = FrameReader::new(read, config.request_bytes_max);
    let end = take_turns(&shared, session, &mut frames, write, &queue).await;
    let address = shared.peer.address;
    match end {
        End::Refused(why) => {
            shared.server.complaints.warn(|| format!("closed the connection of {address}: {why}"))
        }
        End::Lost(error) if is_disconnect(&error) => {
            tracing::debug!("the connection of {address} was lost: {error}")
        }
        End::Lost(error) => {
            shared.server.complaints.warn(|| format!("lost the connection of {address}: {error}"))
        }
        End::Drained => {}
    }
}

/// Performs the TLS handshake if the listener uses TLS. Returns None if the connection ended. Failures are logged.
async fn handshake(shared: &Shared, stream: Stream) -> Option<(Stream, Session)> {
    let server = &shared.server;
    if shared.is_within_process() {
        return Some((stream, Session::new(Principal::NODE, None)));
    }
    let Some(security) = server.config.security.as_ref().map(super::LiveSecurity::current) else {
        return Some((stream, Session::new(Principal::ANONYMOUS, None)));
    };
    let met = server.host.clock().timeout(LOG_IN_TIMEOUT, security.encrypt(stream)).await;
    match met.unwrap_or(Err(HandshakeError::TimedOut)) {
        Ok(None) => None,
        Ok(Some((stream, principal))) => {
            let log_in = security.log_in();
            if log_in.is_none() {
                server.traffic.log_ins.fetch_add(1, Ordering::Relaxed);
                shared.set_known();
            }
            Some((stream, Session::new(principal, log_in)))
        }
        Err(why) => {
            server.traffic.failed_log_ins.fetch_add(1, Ordering::Relaxed);
            shared.turn_away(&format!("no TLS: {why}"));
            None
        }
    }
}

/// Whether an error is a normal disconnect. Others, such as a truncated frame or an unreadable file, cause a warning.
fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, TimedOut};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected | TimedOut)
}

async fn take_turns(
    shared: &Arc<Shared>,
    session: Session,
    frames: &mut FrameReader,
    write: WriteHalf,
    queue: &ResponseQueue,
) -> End {
    let mut reader = pin!(read_requests(shared, session, frames, queue));
    let mut writer = pin!(write_responses(shared, write, queue));
    let mut is_reading = true;
    std::future::poll_fn(|cx| {
        loop {
            if is_reading && let Poll::Ready(end) = reader.as_mut().poll(cx) {
                match end {
                    Some(end) => return Poll::Ready(end),
                    None => is_reading = false,
                }
            }
            if let Poll::Ready(end) = writer.as_mut().poll(cx) {
                return Poll::Ready(end);
            }
            // The writer may have made the room that the reader waits for.
            if !(is_reading && queue.can_resume()) {
                shared.set_peers_turn(queue.is_peers_turn());
                return Poll::Pending;
            }
        }
    })
    .await
}

/// Reads and dispatches requests. Returns None if the writer must still send the pending responses.
async fn read_requests(
    shared: &Arc<Shared>,
    mut session: Session,
    frames: &mut FrameReader,
    queue: &ResponseQueue,
) -> Option<End> {
    loop {
        queue.room(shared.peer.queued_batches.load(Ordering::Relaxed)).await;
        frames.set_bytes_max(session.frame_bytes_max(shared.server.config.request_bytes_max));
        let frame = tokio::select! {
            biased;
            // Drops a partly received frame. It had no effect yet, and its sender sees the connection close.
            () = shared.until_draining() => {
                queue.close();
                return None;
            }
            frame = next_frame(shared, frames) => frame,
        };
        shared.frame_done();
        let frame = match frame {
            Ok(Some(frame)) => frame,
            Ok(None) => {
                queue.half_close();
                return None;
            }
            Err(FrameError::Io(error)) => return Some(End::Lost(error)),
            Err(error @ FrameError::EndedWithin { .. }) => return Some(End::Lost(io::Error::other(error))),
            Err(error) => {
                queue.set_foreign(error.is_foreign_protocol());
                queue.push_close(error.to_string());
                return None;
            }
        };
        let bytes = frame.payload.len() as u64;
        if !dispatch::handle(shared, &mut session, frame, queue).await {
            return None;
        }
        share_thread(bytes).await;
    }
}

/// Lets other tasks run after about 128 requests or 2 MiB without a wait. Otherwise a peer that keeps its socket busy
/// would hold the thread, and no other socket might be watched.
async fn share_thread(bytes: u64) {
    for _ in 0..=bytes.min(TURN_BYTES) / BUDGET_UNIT_BYTES {
        tokio::task::coop::consume_budget().await;
    }
}

/// The next frame, once the connection may be read.
async fn next_frame(shared: &Shared, frames: &mut FrameReader) -> Result<Option<Frame>, FrameError> {
    let clock = shared.server.host.clock();
    while let Some(mute) = shared.muted_for() {
        clock.sleep_until(clock.now() + mute).await;
    }
    let server = &shared.server;
    frames
        .next(if shared.peer.is_follower() { &server.follower_budget } else { &server.config.budget }, shared)
        .await
}

/// Writes responses until the connection ends.
async fn write_responses(shared: &Shared, mut write: WriteHalf, queue: &ResponseQueue) -> End {
    loop {
        let mut batch = std::future::poll_fn(|cx| gather(shared, queue, cx)).await;
        queue.set_writing(true);
        // Boxed, because this future is larger than all the rest of an idle connection.
        if let Err(error) = Box::pin(write_batch(shared, &mut write, &mut batch)).await {
            return End::Lost(error);
        }
        queue.set_writing(false);
        queue.written(batch.memory_bytes);
        batch.report(shared);
        if let Some(end) = batch.end {
            // Shuts down after the last response. If that fails, the peer has already disconnected.
            let _ = Box::pin(write.shutdown()).await;
            return end;
        }
    }
}

async fn write_batch(shared: &Shared, write: &mut WriteHalf, batch: &mut Batch) -> io::Result<()> {
    while let Some((mut piece, bytes)) = batch.next_piece() {
        write.write_chunks(&mut piece).await?;
        shared.touch();
        shared.server.traffic.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
        share_thread(bytes).await;
    }
    Ok(())
}

/// Responses that are written together.
struct Batch {
    chunks: VecDeque<Chunk>,
    bytes: u64,
    memory_bytes: usize,
    end: Option<End>,
    responses: Vec<ResponseStats>,
    /// The time when the responses were collected.
    at: Instant,
}

/// The data about one response that the observer needs.
struct ResponseStats {
    request: RequestInfo,
    ready_at: Instant,
    bytes: u64,
    errors: ErrorTally,
}

/// Collects the responses that are ready, up to about `WRITE_BYTES_MAX`.
fn gather(shared: &Shared, queue: &ResponseQueue, cx: &mut Context<'_>) -> Poll<Batch> {
    let clock = shared.server.host.clock();
    let mut batch = Batch::new();
    queue.poll_pending(cx, clock);
    while batch.bytes < WRITE_BYTES_MAX as u64 && batch.end.is_none() {
        match queue.next() {
            Some(Next::Write(request, ready_at, mut encoded)) => {
                let bytes: u64 = encoded.chunks.iter().map(Chunk::len).sum();
                let errors = std::mem::take(&mut encoded.errors);
                batch.responses.push(ResponseStats { request, ready_at, bytes, errors });
                batch.bytes += bytes;
                batch.memory_bytes += encoded.memory_bytes;
                if batch.chunks.is_empty() {
                    batch.chunks = encoded.chunks
                } else {
                    batch.chunks.append(&mut encoded.chunks)
                }
            }
            Some(Next::Close(reason)) => {
                if queue.is_foreign() {
                    batch.chunks.push_back(Chunk::Bytes(bytes::Bytes::from_static(TO_FOREIGN_PEER)));
                    batch.bytes += TO_FOREIGN_PEER.len() as u64;
                }
                batch.end = Some(End::Refused(reason));
            }
            Some(Next::Drained) => batch.end = Some(End::Drained),
            None if batch.bytes == 0 => {
                // acks=0 leaves nothing to write.
                if !batch.responses.is_empty() {
                    batch.at = clock.now();
                    batch.report(shared);
                }
                return Poll::Pending;
            }
            None => break,
        }
    }
    batch.at = clock.now();
    Poll::Ready(batch)
}

impl Batch {
    fn new() -> Batch {
        let at = Instant::from_start(Duration::ZERO);
        Batch { chunks: VecDeque::new(), bytes: 0, memory_bytes: 0, end: None, responses: Vec::new(), at }
    }

    /// Reports the written responses to the observer. Reads the clock once for all of them.
    fn report(&self, shared: &Shared) {
        let now = shared.server.host.clock().now();
        for ResponseStats { request, ready_at, bytes, errors } in &self.responses {
            shared.server.config.observer.responded(&CompletedRequest {
                peer: &shared.peer,
                key: request.key,
                version: request.version,
                request_bytes: request.bytes,
                response_bytes: *bytes,
                local: request.ordered_at - request.at,
                remote: *ready_at - request.ordered_at,
                queued: self.at - *ready_at,
                sending: now - self.at,
                errors,
            });
        }
    }

    /// The next chunks to write, and their length. Pieces are small, so that each completed one shows the peer is
    /// alive.
    fn next_piece(&mut self) -> Option<(VecDeque<Chunk>, u64)> {
        if self.bytes <= WRITE_BYTES_MAX as u64 {
            return (!self.chunks.is_empty()).then(|| (std::mem::take(&mut self.chunks), self.bytes));
        }
        let mut piece = VecDeque::new();
        let mut bytes = 0;
        while let Some(front) = self.chunks.front_mut() {
            let room = WRITE_BYTES_MAX as u64 - bytes;
            if front.len() > room {
                piece.push_back(split_front(front, room));
                bytes += room;
                break;
            }
            bytes += front.len();
            piece.extend(self.chunks.pop_front());
        }
        (!piece.is_empty()).then_some((piece, bytes))
    }
}

/// Takes `length` bytes off the front of a longer chunk.
fn split_front(chunk: &mut Chunk, length: u64) -> Chunk {
    match chunk {
        Chunk::Bytes(bytes) => Chunk::Bytes(bytes.split_to(length as usize)),
        Chunk::File(region) => {
            let front = FileRegion { file: region.file.clone(), position: region.position, length };
            region.position += length;
            region.length -= length;
            Chunk::File(front)
        }
    }
}
