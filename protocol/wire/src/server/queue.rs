//! The response queue of one connection, in request order.
//!
//!     reader: push ->  [ ready | waiting | ready | waiting ]  -> writer: takes ready ones off the front
//!                                  ^-- completed by its `Later` future, in any order
//!
//! Reader and writer are two futures of one task, so the lock is never contended and no wake-ups are needed: the task
//! polls the writer after the reader, and the reader again when there is room.
//!
//! **Invariant:** `slots.len() <= responses_max + EXTRA_RESPONSES_MAX`, and no request is read while queued responses
//! use `bytes_max` of memory.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use futures_util::stream::{FuturesUnordered, StreamExt};
use host::{Clock, Instant, Mutex};
use protocol::ApiKey;

use crate::BoxFuture;
use crate::reply::{Encoded, EncodedReply};

/// Clients usually have at most five requests in flight.
const POLLED_MAX: usize = 8;
const EXTRA_RESPONSES_MAX: usize = 8192;

/// The data about a request that is kept until its response is sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestInfo {
    pub(super) key: ApiKey,
    pub(super) version: i16,
    pub(super) bytes: u64,
    /// When its frame was complete.
    pub(super) at: Instant,
    /// When the ordered part of its handler was done.
    pub(super) ordered_at: Instant,
}

enum Slot {
    Waiting,
    /// Includes the time when the response became ready.
    Ready(RequestInfo, Instant, Encoded),
    Close(String),
}

pub(super) struct ResponseQueue {
    state: Mutex<State>,
    responses_max: usize,
    bytes_max: usize,
}

struct State {
    slots: VecDeque<Slot>,
    /// The number of the slot at the front.
    first: u64,
    /// Pending responses that are polled on every turn.
    few: Vec<(u64, RequestInfo, BoxFuture<'static, EncodedReply>)>,
    /// Those beyond `POLLED_MAX`. This set polls only what was woken, but it wakes its own task after each insertion.
    /// That costs another turn and wakes an idle thread.
    many: FuturesUnordered<BoxFuture<'static, (u64, RequestInfo, EncodedReply)>>,
    /// The memory of ready responses that are not written yet.
    memory_bytes: usize,
    extra_responses: usize,
    reader_waits: bool,
    /// The ordered part of a request is running.
    is_handling: bool,
    /// Responses are being written.
    is_writing: bool,
    /// Nothing more will be pushed.
    is_closed: bool,
    /// The peer has closed its side. Responses that are not ready are dropped.
    is_half_closed: bool,
    /// The peer speaks another protocol.
    is_foreign: bool,
}

/// The writer's next action.
pub(super) enum Next {
    Write(RequestInfo, Instant, Encoded),
    /// Close the connection with this reason, after all earlier responses.
    Close(String),
    /// There are no more responses to send.
    Drained,
}

impl ResponseQueue {
    pub(super) fn new(responses_max: usize, bytes_max: usize) -> ResponseQueue {
        let state = State {
            slots: VecDeque::new(),
            first: 0,
            few: Vec::new(),
            many: FuturesUnordered::new(),
            memory_bytes: 0,
            extra_responses: 0,
            reader_waits: false,
            is_handling: false,
            is_writing: false,
            is_closed: false,
            is_half_closed: false,
            is_foreign: false,
        };
        ResponseQueue { state: Mutex::new(state), responses_max, bytes_max }
    }

    /// Queues the response to the newest request. The caller must have waited for `room`.
    pub(super) fn push(&self, request: RequestInfo, reply: EncodedReply) {
        let mut state = self.state.lock();
        let number = state.first + state.slots.len() as u64;
        state.slots.push_back(Slot::Waiting);
        state.settle(number, request, request.ordered_at, reply);
    }

    /// Closes the connection after all earlier responses are written.
    pub(super) fn push_close(&self, reason: String) {
        self.state.lock().slots.push_back(Slot::Close(reason));
    }

    pub(super) fn set_foreign(&self, is_foreign: bool) {
        self.state.lock().is_foreign = is_foreign;
    }

    /// Whether the connection is closed because the peer speaks another protocol.
    pub(super) fn is_foreign(&self) -> bool {
        self.state.lock().is_foreign
    }

    /// Marks the end of the queue. The writer stops after the last response.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
    }

    /// The peer has closed its side. As in Kafka, it gets the responses that are ready. Pending ones are dropped,
    /// because the peer may be gone.
    pub(super) fn half_close(&self) {
        self.state.lock().is_half_closed = true;
    }

    /// Waits until another request may be dispatched. See `Peer::queued_batches` for `extra_responses`.
    pub(super) async fn room(&self, extra_responses: usize) {
        std::future::poll_fn(|_| {
            let mut state = self.state.lock();
            state.extra_responses = extra_responses.min(EXTRA_RESPONSES_MAX);
            state.reader_waits = !self.has_room(&state);
            if state.reader_waits { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    fn has_room(&self, state: &State) -> bool {
        state.slots.len() < self.responses_max + state.extra_responses && state.memory_bytes < self.bytes_max
    }

    /// Whether the reader is waiting and the queue has room again.
    pub(super) fn can_resume(&self) -> bool {
        let state = self.state.lock();
        state.reader_waits && self.has_room(&state)
    }

    pub(super) fn set_handling(&self, is_handling: bool) {
        self.state.lock().is_handling = is_handling;
    }

    pub(super) fn set_writing(&self, is_writing: bool) {
        self.state.lock().is_writing = is_writing;
    }

    /// Whether the connection is waiting for the peer to read or send.
    pub(super) fn is_peers_turn(&self) -> bool {
        let state = self.state.lock();
        state.is_writing || (!state.is_handling && state.slots.is_empty())
    }

    /// Polls the pending responses.
    pub(super) fn poll_pending(&self, cx: &mut Context<'_>, clock: &Clock) {
        let mut state = self.state.lock();
        // A completed future may add another one, so the search starts again.
        while let Some((number, request, reply)) = state.next_completed(cx) {
            state.settle(number, request, clock.now(), reply);
        }
    }

    /// The writer's next action, or None if it must wait.
    pub(super) fn next(&self) -> Option<Next> {
        let mut state = self.state.lock();
        if matches!(state.slots.front(), None | Some(Slot::Waiting)) {
            let is_done = state.is_half_closed || (state.is_closed && state.slots.is_empty());
            return is_done.then_some(Next::Drained);
        }
        let slot = state.slots.pop_front()?;
        state.first += 1;
        if state.slots.is_empty() {
            // Frees the queue's memory while the connection is idle.
            (state.slots, state.few) = (VecDeque::new(), Vec::new());
        }
        match slot {
            Slot::Ready(request, ready_at, encoded) => Some(Next::Write(request, ready_at, encoded)),
            Slot::Close(reason) => Some(Next::Close(reason)),
            Slot::Waiting => unreachable!("the slot was checked above"),
        }
    }

    /// Subtracts written responses from the memory count.
    pub(super) fn written(&self, memory_bytes: usize) {
        self.state.lock().memory_bytes -= memory_bytes;
    }
}

impl State {
    fn next_completed(&mut self, cx: &mut Context<'_>) -> Option<(u64, RequestInfo, EncodedReply)> {
        for at in 0..self.few.len() {
            if let Poll::Ready(reply) = self.few[at].2.as_mut().poll(cx) {
                let (number, request, _) = self.few.remove(at);
                return Some((number, request, reply));
            }
        }
        if self.many.is_empty() {
            return None;
        }
        let Poll::Ready(completed) = self.many.poll_next_unpin(cx) else { return None };
        completed
    }

    fn settle(&mut self, number: u64, request: RequestInfo, now: Instant, reply: EncodedReply) {
        let at = (number - self.first) as usize;
        self.slots[at] = match reply {
            EncodedReply::Now(encoded) => {
                self.memory_bytes += encoded.memory_bytes;
                Slot::Ready(request, now, encoded)
            }
            EncodedReply::Nothing => Slot::Ready(request, now, Encoded::default()),
            EncodedReply::Close(reason) => Slot::Close(format!("{}: {reason}", request.key)),
            EncodedReply::Later(later) if self.few.len() < POLLED_MAX => {
                return self.few.push((number, request, later));
            }
            EncodedReply::Later(later) => {
                return self.many.push(Box::pin(async move { (number, request, later.await) }));
            }
        };
    }
}
