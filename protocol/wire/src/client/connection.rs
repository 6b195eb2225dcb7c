//! The client side of one connection.
//!
//!     submit -> in-flight permit -> queue -> [task: writes, records the caller ] -> peer
//!     Pending <------------------------------[task: reads, hands out in order  ] <- peer
//!
//! **Invariant:** responses are matched to requests by order and checked by correlation id. A mismatch closes the
//! connection. After it closes, all pending and new requests fail.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Mutex, ReadHalf, Stream, Task, WriteHalf};
use protocol::bounds::{
    CLIENT_REQUESTS_IN_FLIGHT_MAX, CLIENT_RESPONSE_BYTES_IN_FLIGHT_MAX, RESPONSE_BYTES_MAX,
};
use protocol::header::{RequestHeader, decode_response_header};
use protocol::{ApiKey, DecodeError, Decoder, EncodeError, Encoder, Request, Str};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::security::ClientSecurity;
use crate::budget::FrameBudget;
use crate::frame::{FrameReader, Progress};
use crate::reply::{Body, Encoded, framed, start_frame};

const TASK_ENDED: &str = "its task ended";
/// It follows the length, the API key and the version.
const CORRELATION_ID_POSITION: usize = 8;

/// The reason why a request got no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The request may or may not have been handled.
    #[error("the connection to {peer} ended: {reason}")]
    Closed { peer: Arc<str>, reason: Arc<str> },
    /// The request was not sent.
    #[error("cannot connect to {peer}: {reason}")]
    Connect { peer: Arc<str>, reason: Arc<str>, has_timed_out: bool },
    /// TLS or authentication failed. The request was not sent, and a retry would fail too.
    #[error("no secure connection to {peer}: {reason}")]
    Untrusted { peer: Arc<str>, reason: Arc<str> },
    /// The request may or may not have been handled.
    #[error("the {key} request to {peer} timed out")]
    TimedOut { peer: Arc<str>, key: ApiKey },
    #[error("{peer} and this client have no common version of {key}")]
    NoVersion { peer: Arc<str>, key: ApiKey },
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    #[error("cannot decode the {key} response: {error}")]
    Decode { key: ApiKey, error: DecodeError },
}

impl CallError {
    /// A failure to connect that is not a time-out, such as a closed port or an unknown name.
    pub fn unreachable(peer: impl Into<Arc<str>>, reason: impl Into<Arc<str>>) -> CallError {
        CallError::Connect { peer: peer.into(), reason: reason.into(), has_timed_out: false }
    }

    /// Another attempt may succeed.
    pub fn is_retriable(&self) -> bool {
        matches!(self, CallError::Closed { .. } | CallError::Connect { .. } | CallError::TimedOut { .. })
    }
}

#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    pub client_id: Option<Str>,
    /// The limit of in-flight requests. Further requests wait.
    pub in_flight_max: usize,
    pub response_bytes_max: usize,
    /// The memory for responses that are being received. The connections of a pool share it.
    pub budget: Arc<FrameBudget>,
    /// Resets the connection when it ends. After an orderly close, the kernel may deliver requests minutes later.
    pub resets_on_close: bool,
}

impl Default for ConnectionOptions {
    fn default() -> ConnectionOptions {
        ConnectionOptions {
            client_id: Some(Str::from_static("weir")),
            in_flight_max: CLIENT_REQUESTS_IN_FLIGHT_MAX,
            response_bytes_max: RESPONSE_BYTES_MAX,
            budget: FrameBudget::new(CLIENT_RESPONSE_BYTES_IN_FLIGHT_MAX),
            resets_on_close: false,
        }
    }
}

/// A handle to a connection, which clones share. `close` or dropping the last clone closes it.
#[derive(Clone)]
pub struct Connection {
    inner: Arc<Inner>,
}

struct Inner {
    peer: Arc<str>,
    options: ConnectionOptions,
    in_flight: Arc<Semaphore>,
    state: Arc<State>,
    task: Task<()>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The state that the handles share with the task.
struct State {
    peer: Arc<str>,
    queue: Mutex<Queue>,
    closed: tokio::sync::watch::Sender<bool>,
}

struct Queue {
    next_correlation_id: i32,
    outgoing: mpsc::UnboundedSender<Outgoing>,
    /// Set when the connection has ended.
    ended: Option<Arc<str>>,
}

struct Outgoing {
    frame: Encoded,
    /// None if no response is expected.
    waiting: Option<Waiting>,
}

struct Waiting {
    correlation_id: i32,
    key: ApiKey,
    version: i16,
    response: oneshot::Sender<Result<Bytes, CallError>>,
    _permit: OwnedSemaphorePermit,
}

/// A future for the body of a response.
#[derive(Debug)]
pub struct Pending {
    response: oneshot::Receiver<Result<Bytes, CallError>>,
    peer: Arc<str>,
}

impl Future for Pending {
    type Output = Result<Bytes, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The sender is dropped with the task, when its node stops.
        let response = Pin::new(&mut self.response).poll(cx);
        response.map(|response| response.unwrap_or_else(|_| Err(closed_error(&self.peer, TASK_ENDED))))
    }
}

fn closed_error(peer: &Arc<str>, reason: &str) -> CallError {
    CallError::Closed { peer: Arc::clone(peer), reason: Arc::from(reason) }
}

impl Connection {
    /// Starts a connection on a stream. `peer` is the name for error messages.
    pub fn start(host: &Host, stream: Stream, peer: &str, options: ConnectionOptions) -> Connection {
        let (outgoing, incoming) = mpsc::unbounded_channel();
        let peer: Arc<str> = Arc::from(peer);
        let state = Arc::new(State {
            peer: Arc::clone(&peer),
            queue: Mutex::new(Queue { next_correlation_id: 0, outgoing, ended: None }),
            closed: tokio::sync::watch::Sender::new(false),
        });
        // Boxed, because spawning a future uses twice its size.
        let task = host.spawn_isolated(
            "wire client",
            Box::pin(run(Arc::clone(&state), stream, incoming, options.clone())),
        );
        let in_flight = Arc::new(Semaphore::new(options.in_flight_max));
        Connection { inner: Arc::new(Inner { peer, options, in_flight, state, task }) }
    }

    /// Connects to `host:port` and authenticates if configured. It does not request API versions, because both sides
    /// know them. Also returns the session lifetime, or None if it is unlimited.
    pub async fn open(
        host: &Host,
        address: &str,
        options: ConnectionOptions,
        security: Option<&ClientSecurity>,
    ) -> Result<(Connection, Option<Duration>), CallError> {
        let peer: Arc<str> = Arc::from(address);
        let stream = host.net().connect(address).await;
        let stream = stream.map_err(|e| CallError::unreachable(Arc::clone(&peer), e.to_string()))?;
        let Some(security) = security else {
            return Ok((Connection::start(host, stream, address, options), None));
        };
        let stream = security.encrypt(stream, &peer).await?;
        let connection = Connection::start(host, stream, address, options);
        let lifetime = security.log_in(host, &connection).await?;
        Ok((connection, lifetime))
    }

    pub fn peer(&self) -> &str {
        &self.inner.peer
    }

    /// Sends a request and waits for the response.
    pub async fn call<R: Request>(&self, version: i16, request: &R) -> Result<R::Response, CallError> {
        let response = self.submit(version, request).await?.await?;
        decode_body::<R>(version, response)
    }

    /// Sends an encoded body and waits for the response body.
    pub async fn call_raw(&self, key: ApiKey, version: i16, body: Body) -> Result<Bytes, CallError> {
        self.submit_raw(key, version, body).await?.await
    }

    /// Queues a request. Requests are sent in the order in which these calls return. Waits only at the in-flight limit.
    pub async fn submit<R: Request>(&self, version: i16, request: &R) -> Result<Pending, CallError> {
        self.submit_frame(R::KEY, version, self.encode(version, request)?).await
    }

    /// Queues an encoded body.
    pub async fn submit_raw(&self, key: ApiKey, version: i16, body: Body) -> Result<Pending, CallError> {
        let mut frame = self.start_request(key, version)?;
        frame.chunks(&body.chunks);
        self.submit_frame(key, version, frame).await
    }

    async fn submit_frame(&self, key: ApiKey, version: i16, frame: Encoder) -> Result<Pending, CallError> {
        let permit = Arc::clone(&self.inner.in_flight).acquire_owned().await.expect("it is never closed");
        let (sender, response) = oneshot::channel();
        self.enqueue(key, version, frame, Some((sender, permit)))?;
        Ok(Pending { response, peer: Arc::clone(&self.inner.peer) })
    }

    /// Queues a request that has no response: Produce with acks=0.
    pub fn send_one_way<R: Request>(&self, version: i16, request: &R) -> Result<(), CallError> {
        self.enqueue(R::KEY, version, self.encode(version, request)?, None)
    }

    fn encode<R: Request>(&self, version: i16, request: &R) -> Result<Encoder, EncodeError> {
        let mut frame = self.start_request(R::KEY, version)?;
        request.encode(&mut frame, version)?;
        Ok(frame)
    }

    /// Encodes the header. `enqueue` sets its correlation id.
    fn start_request(&self, key: ApiKey, version: i16) -> Result<Encoder, EncodeError> {
        let client_id = self.inner.options.client_id.clone();
        let mut frame = start_frame();
        RequestHeader { key, version, correlation_id: 0, client_id }.encode(&mut frame)?;
        Ok(frame)
    }

    fn enqueue(
        &self,
        key: ApiKey,
        version: i16,
        mut frame: Encoder,
        waiting: Option<(oneshot::Sender<Result<Bytes, CallError>>, OwnedSemaphorePermit)>,
    ) -> Result<(), CallError> {
        let state = &self.inner.state;
        // The lock ensures that requests are queued in the order of their correlation ids.
        let mut queue = state.lock();
        if let Some(reason) = &queue.ended {
            return Err(closed_error(&state.peer, reason));
        }
        let correlation_id = queue.next_correlation_id;
        queue.next_correlation_id = correlation_id.wrapping_add(1);
        frame.set_i32(CORRELATION_ID_POSITION, correlation_id);
        let waiting = waiting.map(|(response, permit)| Waiting {
            correlation_id,
            key,
            version,
            response,
            _permit: permit,
        });
        let sent = queue.outgoing.send(Outgoing { frame: framed(frame), waiting });
        sent.map_err(|_| closed_error(&state.peer, TASK_ENDED))
    }

    /// Closes the connection and fails all pending requests.
    pub fn close(&self, reason: &str) {
        self.inner.state.end(reason);
        self.inner.task.abort();
    }

    pub fn is_closed(&self) -> bool {
        *self.inner.state.closed.borrow()
    }

    /// Completes when the connection has ended.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut closed = self.inner.state.closed.subscribe();
        // An error means that the connection was dropped, so it is closed too.
        async move { drop(closed.wait_for(|closed| *closed).await) }
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Connection({}{})", self.inner.peer, if self.is_closed() { ", closed" } else { "" })
    }
}

pub(crate) fn encode_body(version: i16, request: &impl Request) -> Result<Body, EncodeError> {
    let mut out = Encoder::with_capacity(256);
    request.encode(&mut out, version)?;
    Ok(Body::from(out))
}

/// Decodes a response body.
pub(crate) fn decode_body<R: Request>(version: i16, body: Bytes) -> Result<R::Response, CallError> {
    use protocol::Message;
    R::Response::decode(&mut Decoder::new(body), version)
        .map_err(|error| CallError::Decode { key: R::KEY, error })
}

impl State {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    /// Rejects further requests. Keeps the first reason.
    fn end(&self, reason: &str) {
        self.lock().ended.get_or_insert_with(|| Arc::from(reason));
        self.closed.send_replace(true);
    }

    fn end_reason(&self) -> Arc<str> {
        self.lock().ended.clone().unwrap_or_else(|| Arc::from("closed"))
    }
}

/// Marks the connection as closed and fails its requests, even if the task is aborted.
struct Guard<'a> {
    state: &'a State,
    waiting: &'a Mutex<VecDeque<Waiting>>,
    incoming: mpsc::UnboundedReceiver<Outgoing>,
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.state.end("closed");
        self.incoming.close();
        let error = closed_error(&self.state.peer, &self.state.end_reason());
        let sent = std::mem::take(&mut *self.waiting.lock());
        let queued = std::iter::from_fn(|| self.incoming.try_recv().ok()).filter_map(|o| o.waiting);
        for waiting in sent.into_iter().chain(queued) {
            // The caller may have stopped waiting.
            let _ = waiting.response.send(Err(error.clone()));
        }
    }
}

async fn run(
    state: Arc<State>,
    stream: Stream,
    incoming: mpsc::UnboundedReceiver<Outgoing>,
    options: ConnectionOptions,
) {
    let abort = options.resets_on_close.then(|| stream.abort_handle());
    let (read, write) = stream.split();
    let waiting = Mutex::new(VecDeque::new());
    let mut guard = Guard { state: &state, waiting: &waiting, incoming };
    let reason = {
        let reader = pin!(read_responses(read, &waiting, &options));
        let writer = pin!(write_requests(write, &waiting, &mut guard.incoming));
        // Declared last, so that it is dropped while the socket is open.
        let _reset = abort.map(ResetOnDrop);
        futures_util::future::select(reader, writer).await.factor_first().0
    };
    state.end(&reason);
}

struct ResetOnDrop(host::Abort);

impl Drop for ResetOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Delivers responses until the stream ends, and returns the reason.
async fn read_responses(
    read: ReadHalf,
    waiting: &Mutex<VecDeque<Waiting>>,
    options: &ConnectionOptions,
) -> String {
    let mut frames = FrameReader::new(read, options.response_bytes_max);
    loop {
        let frame = match frames.next(&options.budget, &Unwatched).await {
            Ok(Some(frame)) => frame,
            Ok(None) => return "the peer closed it".to_owned(),
            Err(error) => return error.to_string(),
        };
        let Some(first) = waiting.lock().pop_front() else {
            return "received a response without a pending request".to_owned();
        };
        let mut input = Decoder::new(frame.payload);
        match decode_response_header(&mut input, first.key, first.version) {
            Ok(correlation_id) if correlation_id == first.correlation_id => {
                // The response is dropped if the caller has stopped waiting.
                let _ = first.response.send(Ok(input.into_rest()));
            }
            Ok(other) => {
                let reason = format!(
                    "received a response with correlation id {other}; expected {}",
                    first.correlation_id
                );
                waiting.lock().push_front(first);
                return reason;
            }
            Err(error) => {
                waiting.lock().push_front(first);
                return format!("cannot decode a response header: {error}");
            }
        }
    }
}

/// Writes requests until the stream fails or all handles are dropped.
async fn write_requests(
    mut write: WriteHalf,
    waiting: &Mutex<VecDeque<Waiting>>,
    incoming: &mut mpsc::UnboundedReceiver<Outgoing>,
) -> String {
    while let Some(first) = incoming.recv().await {
        let mut chunks = first.frame.chunks;
        waiting.lock().extend(first.waiting);
        while let Ok(mut next) = incoming.try_recv() {
            chunks.append(&mut next.frame.chunks);
            waiting.lock().extend(next.waiting);
        }
        if let Err(error) = write.write_chunks(&mut chunks).await {
            return error.to_string();
        }
    }
    "closed".to_owned()
}

/// Ignores frame progress, because a client has a time-out for each call.
struct Unwatched;

impl Progress for Unwatched {
    fn received(&self, _: usize) {}
    fn waits_for_memory(&self) {}
}
