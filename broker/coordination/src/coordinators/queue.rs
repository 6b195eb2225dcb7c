//! The queue of a shard: operations that wait for its task, and callers that wait for responses.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use coordinator::{Machine, Producer, Response, Ticket};
use host::Mutex;
use protocol::{ErrorCode, bounds};
use storage::VerificationGuard;
use tokio::sync::{Notify, oneshot};

use super::Marker;

/// The future response of a queued operation. Dropping it does not cancel the operation.
#[derive(Debug)]
pub struct PendingResponse<R> {
    ticket: Ticket<R>,
    receiver: oneshot::Receiver<Result<Response, ErrorCode>>,
}

impl<R: 'static> Future for PendingResponse<R> {
    type Output = Result<R, ErrorCode>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The channel closes without a response if the shard is dropped.
        let response =
            ready!(Pin::new(&mut self.receiver).poll(cx)).unwrap_or(Err(ErrorCode::NotCoordinator));
        Poll::Ready(response.map(|response| response.into_value(self.ticket)))
    }
}

/// Waits for the response of a submitted operation.
///
/// # Errors
/// If the operation was not queued, or if the shard failed to commit its entries.
pub async fn response_of<R: 'static>(pending: Result<PendingResponse<R>, ErrorCode>) -> Result<R, ErrorCode> {
    pending?.await
}

/// One element of the queue.
pub(super) enum Work<M: Machine> {
    Operation(M::Operation),
    /// An operation whose entries belong to a producer's transaction.
    Transactional {
        operation: M::Operation,
        producer: Producer,
        guard: Option<VerificationGuard>,
        ticket_id: u64,
    },
    /// Markers pass through the queue, so that the machine and the log see them at the same position.
    Marker(Marker, Ticket<()>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Loading,
    Serving,
    Closed,
}

struct QueuedWork<M: Machine> {
    status: Status,
    operations: VecDeque<Work<M>>,
    /// By ticket id.
    callers: BTreeMap<u64, oneshot::Sender<Result<Response, ErrorCode>>>,
    last_ticket_id: u64,
}

pub(super) struct ShardQueue<M: Machine> {
    state: Mutex<QueuedWork<M>>,
    changed: Notify,
}

impl<M: Machine> ShardQueue<M> {
    pub(super) fn new() -> ShardQueue<M> {
        let state = QueuedWork {
            status: Status::Loading,
            operations: VecDeque::new(),
            callers: BTreeMap::new(),
            last_ticket_id: 0,
        };
        ShardQueue { state: Mutex::new(state), changed: Notify::new() }
    }

    /// Issues a ticket and queues the operation. `operation` runs under the lock, so it must only build the value.
    pub(super) fn push<R>(
        &self,
        operation: impl FnOnce(Ticket<R>) -> M::Operation,
    ) -> Result<PendingResponse<R>, ErrorCode> {
        self.push_work(|ticket| Work::Operation(operation(ticket)))
    }

    pub(super) fn push_work<R>(
        &self,
        work: impl FnOnce(Ticket<R>) -> Work<M>,
    ) -> Result<PendingResponse<R>, ErrorCode> {
        let mut state = self.state.lock();
        match state.status {
            Status::Loading => return Err(ErrorCode::CoordinatorLoadInProgress),
            Status::Closed => return Err(ErrorCode::NotCoordinator),
            Status::Serving => {}
        }
        state.last_ticket_id += 1;
        let ticket = Ticket::new(state.last_ticket_id);
        let work = work(ticket);
        // Operations that wait inside the state machine use memory, too. They count only against other operations
        // that may wait, so that many joins do not block the heartbeats and commits of other groups.
        let may_wait = matches!(&work, Work::Operation(operation) if M::may_wait(operation));
        let count = if may_wait { state.callers.len() } else { state.operations.len() };
        if count >= bounds::GROUP_SHARD_OPERATIONS_MAX {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let (sender, receiver) = oneshot::channel();
        state.callers.insert(ticket.id(), sender);
        state.operations.push_back(work);
        drop(state);
        self.changed.notify_one();
        Ok(PendingResponse { ticket, receiver })
    }

    /// Queues the result of an action, unless `operation` returns None. It runs under the lock, so that no reset comes
    /// between its decision and the push. The limit does not apply, because the machine waits for the result.
    pub(super) fn push_result(&self, operation: impl FnOnce(Ticket<()>) -> Option<M::Operation>) {
        let mut state = self.state.lock();
        state.last_ticket_id += 1;
        let operation = operation(Ticket::new(state.last_ticket_id));
        state.operations.extend(operation.map(Work::Operation));
        drop(state);
        self.changed.notify_one();
    }

    pub(super) fn pop(&self) -> Option<Work<M>> {
        self.state.lock().operations.pop_front()
    }

    /// Returns when an operation was queued, or the queue was closed, since the last call.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Makes the next call of `changed` return immediately.
    pub(super) fn notify(&self) {
        self.changed.notify_one();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().status == Status::Closed
    }

    /// Starts to accept operations after the shard has loaded.
    pub(super) fn open(&self) {
        let mut state = self.state.lock();
        if state.status == Status::Loading {
            state.status = Status::Serving;
        }
    }

    /// Fails all waiting callers, and rejects operations until the shard has loaded again.
    pub(super) fn reset(&self, error: ErrorCode) {
        self.fail_all(Status::Loading, error);
    }

    /// Fails all waiting callers and ends the task, because this broker no longer runs the shard.
    pub(super) fn close(&self) {
        self.fail_all(Status::Closed, ErrorCode::NotCoordinator);
        self.changed.notify_one();
    }

    fn fail_all(&self, status: Status, error: ErrorCode) {
        let mut state = self.state.lock();
        if state.status != Status::Closed {
            state.status = status;
        }
        state.operations.clear();
        let callers = std::mem::take(&mut state.callers);
        drop(state);
        for caller in callers.into_values() {
            // Sending fails if the client has disconnected.
            drop(caller.send(Err(error)));
        }
    }

    /// Fails one caller whose work has changed nothing.
    pub(super) fn reject(&self, ticket_id: u64, error: ErrorCode) {
        let caller = self.state.lock().callers.remove(&ticket_id);
        drop(caller.map(|caller| caller.send(Err(error))));
    }

    /// Sends the responses to their callers, or the error instead if the commit failed.
    pub(super) fn respond(&self, responses: Vec<Response>, commit: Result<(), ErrorCode>) {
        let mut state = self.state.lock();
        let with_caller = |response: Response| Some((state.callers.remove(&response.ticket_id())?, response));
        let callers: Vec<_> = responses.into_iter().filter_map(with_caller).collect();
        drop(state);
        for (caller, response) in callers {
            drop(caller.send(commit.map(|()| response)));
        }
    }
}
