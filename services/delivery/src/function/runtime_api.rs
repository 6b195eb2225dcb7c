//! Lambda's Runtime API for one process. It has a port of its own, because requests do not name their process.
//!
//! **Invariant:** a call takes only the first response that has its request id.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use host::{Host, Mutex};
use hyper::{HeaderMap, Method, StatusCode};
use tokio::sync::{Notify, oneshot};
use web::{Listener, ListenerOptions};

use super::event::RESPONSE_BYTES_MAX;
use super::extensions::Extensions;
use super::reply::error_in;
use crate::background::Background;
use crate::destinations::endpoint::one_line;

const ERROR_TYPE: &str = "lambda-runtime-function-error-type";

pub(super) struct Invocation<'a> {
    pub(super) request_id: &'a str,
    pub(super) function_arn: &'a str,
    pub(super) deadline_ms: i64,
    pub(super) event: Bytes,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RuntimeError {
    /// The process has reported this error.
    #[error("{0}")]
    Reported(String),
    #[error("the handler's response exceeds the limit of {RESPONSE_BYTES_MAX} bytes; lower --batch-size")]
    TooLarge,
    #[error("the handler's response is incomplete: {0}")]
    Incomplete(axum::BoxError),
    #[error("the handler has requested the next event without a response")]
    NoResponse,
}

pub(super) struct RuntimeApi {
    shared: Arc<Shared>,
    _server: Background<()>,
}

struct Shared {
    address: SocketAddr,
    state: Mutex<State>,
    has_changed: Notify,
    extensions: Extensions,
}

#[derive(Default)]
struct State {
    /// The request for the next event.
    waiting: Option<oneshot::Sender<Response>>,
    /// The request id of the call that has no result yet.
    running: Option<String>,
    result: Option<Result<Bytes, RuntimeError>>,
    init_error: Option<RuntimeError>,
    has_warned: bool,
}

impl RuntimeApi {
    pub(super) async fn start(host: &Host, extensions: Extensions) -> std::io::Result<RuntimeApi> {
        let mut listener = Listener::bind(host, "127.0.0.1:0", ListenerOptions::default()).await?;
        listener.capitalizes_headers = true;
        let shared = Arc::new(Shared {
            extensions,
            address: listener.local_addr(),
            state: Mutex::default(),
            has_changed: Notify::new(),
        });
        let served = Arc::clone(&shared);
        listener
            .mounts()
            .mount(axum::Router::new().fallback(move |request: Request| served.respond(request)));
        Ok(RuntimeApi { shared, _server: Background::spawn(host, "runtime api", listener.serve()) })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.shared.address
    }

    pub(super) fn announce_shutdown(&self, reason: &str, deadline_ms: i64) {
        let fields = || serde_json::json!({"shutdownReason": reason, "deadlineMs": deadline_ms});
        self.shared.extensions.send("SHUTDOWN", fields);
    }

    /// Waits until the process requests an event, or reports that it cannot start.
    pub(super) async fn until_ready(&self) -> Result<(), RuntimeError> {
        self.until(|state| match &state.waiting {
            Some(waiting) if !waiting.is_closed() => Some(Ok(())),
            _ => state.init_error.take().map(Err),
        })
        .await
    }

    /// The process must be ready. If it has just exited, the call never ends.
    pub(super) async fn call(
        &self,
        Invocation { request_id, function_arn, deadline_ms, event }: Invocation<'_>,
    ) -> Result<Bytes, RuntimeError> {
        let digits = request_id.replace('-', "");
        let trace_id =
            format!("Root=1-{:08x}-{};Parent={};Sampled=0", deadline_ms / 1000, &digits[8..], &digits[..16]);
        self.shared.extensions.send("INVOKE", || {
            serde_json::json!({
                "deadlineMs": deadline_ms,
                "requestId": request_id,
                "invokedFunctionArn": function_arn,
                "tracing": {"type": "X-Amzn-Trace-Id", "value": trace_id},
            })
        });
        // The runtimes for Python and Java crash without the content type.
        let response = Response::builder()
            .header("content-type", "application/json")
            .header("lambda-runtime-aws-request-id", request_id)
            .header("lambda-runtime-deadline-ms", deadline_ms)
            .header("lambda-runtime-invoked-function-arn", function_arn)
            .header("lambda-runtime-trace-id", trace_id)
            .body(Body::from(event))
            .expect("the values are ASCII");
        {
            let mut state = self.shared.state.lock();
            state.running = Some(request_id.to_owned());
            let _ = state.waiting.take().map(|waiting| waiting.send(response));
        }
        self.until(|state| state.result.take()).await
    }

    async fn until<T>(&self, take: fn(&mut State) -> Option<T>) -> T {
        loop {
            if let Some(taken) = take(&mut self.shared.state.lock()) {
                return taken;
            }
            self.shared.has_changed.notified().await;
        }
    }
}

pub(super) fn json(status: StatusCode, text: String) -> Response {
    (status, [("content-type", "application/json")], text).into_response()
}

fn accepted() -> Response {
    json(StatusCode::ACCEPTED, r#"{"status":"OK"}"#.to_owned())
}

pub(super) fn refusal(status: StatusCode, kind: &str, message: &str) -> Response {
    json(status, serde_json::json!({"errorType": kind, "errorMessage": message}).to_string())
}

fn describe_error(headers: &HeaderMap, body: &[u8]) -> RuntimeError {
    let kind = headers
        .get(ERROR_TYPE)
        .and_then(|it| it.to_str().ok())
        .unwrap_or("the handler has reported an error");
    let text = error_in(body).unwrap_or_else(|| format!("{kind} {}", String::from_utf8_lossy(body)));
    RuntimeError::Reported(one_line(&text))
}

/// A runtime that streams its response reports a late error in the trailers.
async fn read_body(body: Body) -> Result<Bytes, RuntimeError> {
    use http_body_util::{BodyExt, LengthLimitError, Limited};
    match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
        Ok(body) => {
            match body.trailers().filter(|it| it.get(ERROR_TYPE).is_some_and(|kind| !kind.is_empty())) {
                Some(trailers) => Err(describe_error(trailers, b"")),
                None => Ok(body.to_bytes()),
            }
        }
        Err(error) if error.is::<LengthLimitError>() => Err(RuntimeError::TooLarge),
        Err(error) => Err(RuntimeError::Incomplete(error)),
    }
}

impl Shared {
    /// A web page could otherwise take an event away, or read it under a name that resolves to loopback.
    fn is_from_browser(headers: &HeaderMap) -> bool {
        headers.contains_key("origin")
            || headers.contains_key("sec-fetch-site")
            || headers
                .get("host")
                .is_some_and(|host| host.as_bytes().split(|byte| *byte == b':').next() != Some(b"127.0.0.1"))
    }

    async fn respond(self: Arc<Self>, request: Request) -> Response {
        let (head, body) = request.into_parts();
        if Shared::is_from_browser(&head.headers) {
            return refusal(StatusCode::FORBIDDEN, "Forbidden", "this port serves only the handler");
        }
        match (&head.method, head.uri.path().strip_prefix("/2020-01-01/extension/")) {
            (&Method::POST, Some("register")) => {
                return self.extensions.register(&read_body(body).await.unwrap_or_default());
            }
            (&Method::GET, Some("event/next")) => return self.extensions.next(&head.headers).await,
            (&Method::POST, Some("init/error" | "exit/error")) => {
                let error = describe_error(&head.headers, &read_body(body).await.unwrap_or_default());
                tracing::warn!(%error, "an extension of the handler has failed");
                return accepted();
            }
            _ => {}
        }
        let path = head.uri.path().strip_prefix("/2018-06-01/runtime/").unwrap_or_default();
        match (&head.method, &path.split('/').collect::<Vec<_>>()[..]) {
            (&Method::GET, ["invocation", "next"]) => self.next().await,
            (&Method::POST, ["invocation", id, "response"]) => match read_body(body).await {
                Ok(body) => self.finish(id, Ok(body), accepted()),
                Err(why) => {
                    let response =
                        refusal(StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge", &why.to_string());
                    self.finish(id, Err(why), response)
                }
            },
            (&Method::POST, ["invocation", id, "error"]) => {
                let error = read_body(body).await.and_then(|body| Err(describe_error(&head.headers, &body)));
                self.finish(id, error, accepted())
            }
            (&Method::POST, ["init", "error"]) => {
                let body = read_body(body).await.unwrap_or_default();
                self.state.lock().init_error = Some(describe_error(&head.headers, &body));
                self.has_changed.notify_one();
                accepted()
            }
            _ => refusal(
                StatusCode::NOT_FOUND,
                "NotFound",
                "Weir serves only the Runtime API and the Extensions API",
            ),
        }
    }

    async fn next(&self) -> Response {
        let (waiting, event) = oneshot::channel();
        {
            let mut state = self.state.lock();
            if state.running.take().is_some() {
                state.result = Some(Err(RuntimeError::NoResponse));
            }
            state.waiting = Some(waiting);
        }
        self.has_changed.notify_one();
        let replaced = |_| {
            refusal(StatusCode::FORBIDDEN, "InvalidStateTransition", "a process takes one event at a time")
        };
        event.await.unwrap_or_else(replaced)
    }

    fn finish(&self, request_id: &str, result: Result<Bytes, RuntimeError>, response: Response) -> Response {
        let mut state = self.state.lock();
        if state.running.take_if(|running| running == request_id).is_none() {
            if !std::mem::replace(&mut state.has_warned, true) {
                tracing::warn!(
                    "a handler has responded twice or with a wrong request id; that response is ignored"
                );
            }
            return refusal(
                StatusCode::BAD_REQUEST,
                "InvalidRequestID",
                "no running call has this request id",
            );
        }
        state.result = Some(result);
        self.has_changed.notify_one();
        response
    }
}
