//! The table of APIs: the keys and versions that a listener serves, and their handlers. ApiVersions is derived from it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};

use protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use protocol::value::{self, Value};
use protocol::{ApiKey, Chunk, DecodeError, Decoder, Encoder, ErrorCode, Message, Request, Str};

use crate::reply::{Addressed, Body, EncodedReply, Reply};
use crate::request_time::Meter;
use crate::{BoxFuture, Context, SecurityProtocol};

/// Decodes the body of a request and starts its handler. The future is the ordered part of the request.
type Start =
    Box<dyn Fn(Context, Decoder) -> Result<BoxFuture<'static, EncodedReply>, DecodeError> + Send + Sync>;

/// Binds a handler to its state. It runs once for each [`Service`], not for each request.
type Bind<S> = Box<dyn Fn(Arc<S>) -> Start + Send + Sync>;

/// One row of a table: an API key, its supported versions and its handler.
pub struct Api<S> {
    key: ApiKey,
    versions: RangeInclusive<i16>,
    advertised: Option<RangeInclusive<i16>>,
    is_forwarded: bool,
    bind: Bind<S>,
}

impl<S: Send + Sync + 'static> Api<S> {
    /// A row for a typed handler, in all stable versions of the request.
    ///
    /// A handler is `async fn(Arc<S>, Context, R) -> Reply<R::Response>`.
    pub fn new<R, H, F>(handler: H) -> Api<S>
    where
        R: Request,
        H: Fn(Arc<S>, Context, R) -> F + Send + Sync + 'static,
        F: Future<Output = Reply<R::Response>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        Api::with_bind(R::KEY, move |state| {
            let handler = Arc::clone(&handler);
            Box::new(move |context, mut body| {
                let request = R::decode(&mut body, context.version)?;
                let to = addressed(&context);
                let meter = Meter::of(&context);
                let handler = handler(Arc::clone(&state), context, request);
                Ok(Box::pin(HandlerFuture { handler, to, meter }))
            })
        })
    }

    /// A row whose handler takes and returns encoded bodies, for requests that are forwarded.
    ///
    /// A handler is `async fn(Arc<S>, Context, Decoder) -> Reply<Body>`.
    pub fn raw<H, F>(key: ApiKey, handler: H) -> Api<S>
    where
        H: Fn(Arc<S>, Context, Decoder) -> F + Send + Sync + 'static,
        F: Future<Output = Reply<Body>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        Api::with_bind(key, move |state| {
            let handler = Arc::clone(&handler);
            Box::new(move |context, body| {
                let to = addressed(&context);
                let meter = Meter::of(&context);
                let handler = handler(Arc::clone(&state), context, body);
                Ok(Box::pin(HandlerFuture { handler, to, meter }))
            })
        })
    }

    fn with_bind(key: ApiKey, bind: impl Fn(Arc<S>) -> Start + Send + Sync + 'static) -> Api<S> {
        Api {
            key,
            versions: key.stable_versions(),
            advertised: Some(key.advertised_versions()),
            is_forwarded: false,
            bind: Box::new(bind),
        }
    }

    /// Serves and advertises only these versions.
    pub fn versions(mut self, versions: RangeInclusive<i16>) -> Api<S> {
        self.advertised = Some(versions.clone());
        self.versions = versions;
        self
    }

    /// Leaves the API out of ApiVersions, because only Weir's nodes use it.
    pub fn unadvertised(mut self) -> Api<S> {
        self.advertised = None;
        self
    }

    /// Allows brokers to forward such requests for their clients.
    pub fn forwarded(mut self) -> Api<S> {
        self.is_forwarded = true;
        self
    }

    pub fn key(&self) -> ApiKey {
        self.key
    }
}

impl<S> std::fmt::Debug for Api<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}-{}", self.key, self.versions.start(), self.versions.end())
    }
}

fn addressed(context: &Context) -> Addressed {
    Addressed { key: context.key, version: context.version, correlation_id: context.correlation_id }
}

pin_project_lite::pin_project! {
    /// Runs a handler, measures it if a quota applies, and encodes its reply. An async block would store the future of
    /// the handler twice.
    struct HandlerFuture<F> {
        #[pin]
        handler: F,
        to: Addressed,
        meter: Option<Meter>,
    }
}

impl<T: Response, F: Future<Output = Reply<T>>> Future for HandlerFuture<F> {
    type Output = EncodedReply;

    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<EncodedReply> {
        let this = self.project();
        let started = this.meter.as_mut().map(|meter| (meter.now(), meter));
        let polled = this.handler.poll(cx);
        if let Some((started, meter)) = started {
            meter.add_since(started);
        }
        polled.map(|reply| encode_reply(*this.to, reply, this.meter))
    }
}

fn encode_reply<T: Response>(to: Addressed, reply: Reply<T>, meter: &mut Option<Meter>) -> EncodedReply {
    let charge = || meter.as_ref().map_or(0, Meter::charge);
    match reply {
        Reply::Now(response) => response.encoded(to, charge()),
        // The deferred part is measured too, because a delayed fetch reads its records there.
        Reply::Later(handler) => {
            EncodedReply::Later(Box::pin(HandlerFuture { handler, to, meter: meter.take() }))
        }
        Reply::Nothing => {
            charge();
            EncodedReply::Nothing
        }
        Reply::Close(reason) => {
            charge();
            EncodedReply::Close(reason.to_owned())
        }
    }
}

/// What a handler returns: a message or an encoded body.
trait Response: Send + 'static {
    /// Encodes the response, with a throttle time of at least `wait_ms`.
    fn encoded(self, to: Addressed, wait_ms: i32) -> EncodedReply;
}

impl<T: Message> Response for T {
    fn encoded(mut self, to: Addressed, wait_ms: i32) -> EncodedReply {
        if let Some(throttle_ms) = self.throttle_time_ms().filter(|_| wait_ms > 0) {
            *throttle_ms = wait_ms.max(*throttle_ms);
        }
        // If encoding fails, the handler set a field that this version lacks. That bug affects only this response.
        to.message(&self).map_or_else(EncodedReply::unencodable, EncodedReply::Now)
    }
}

impl Response for Body {
    fn encoded(mut self, to: Addressed, wait_ms: i32) -> EncodedReply {
        if wait_ms > 0
            && let Some(chunks) = with_throttle_time(&self.chunks, to, wait_ms)
        {
            self.chunks = chunks;
        }
        EncodedReply::Now(to.body(self))
    }
}

/// Raises the throttle time of an encoded response. None if the response has no such field.
fn with_throttle_time(chunks: &[Chunk], to: Addressed, wait_ms: i32) -> Option<Vec<Chunk>> {
    let mut bytes = Vec::new();
    for chunk in chunks {
        let Chunk::Bytes(part) = chunk else { return None };
        bytes.extend_from_slice(part);
    }
    let schema = value::of_key(to.key, "response")?;
    let mut response = value::decode(schema, &mut Decoder::new(bytes.into()), to.version).ok()?;
    let Value::Struct(fields) = &mut response else { return None };
    let (_, Value::Int(throttle_ms)) = fields.iter_mut().find(|(name, _)| *name == "ThrottleTimeMs")? else {
        return None;
    };
    *throttle_ms = i64::from(wait_ms).max(*throttle_ms);
    let mut out = Encoder::new();
    value::encode(schema, &response, &mut out, to.version).ok()?;
    Some(out.into_chunks())
}

/// All rows of a listener.
pub struct Table<S> {
    rows: BTreeMap<ApiKey, Api<S>>,
}

impl<S: Send + Sync + 'static> Table<S> {
    /// Panics if two rows have the same key: the table is written in code.
    pub fn new(rows: impl IntoIterator<Item = Api<S>>) -> Table<S> {
        let mut table = Table { rows: BTreeMap::new() };
        for row in rows {
            let former = table.rows.insert(row.key, row);
            assert!(former.is_none(), "two rows for {}", former.map_or("", |row| row.key.name()));
        }
        table
    }

    /// The content of an ApiVersions response: all keys in order, with their advertised versions.
    pub fn ranges(&self) -> Vec<(ApiKey, RangeInclusive<i16>)> {
        self.rows.values().filter_map(|row| Some((row.key, row.advertised.clone()?))).collect()
    }

    /// Binds all handlers to their state. A server serves the result.
    pub fn with(self: Arc<Self>, state: Arc<S>) -> Arc<Service> {
        let route = |row: &Api<S>| Route {
            versions: row.versions.clone(),
            is_forwarded: row.is_forwarded,
            start: (row.bind)(Arc::clone(&state)),
        };
        Arc::new(Service { routes: self.rows.values().map(|row| (row.key, route(row))).collect() })
    }
}

impl<S> std::fmt::Debug for Table<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.rows.values()).finish()
    }
}

/// A table whose handlers are bound to their state, so that connections do not depend on the type of the state.
pub struct Service {
    pub(crate) routes: BTreeMap<ApiKey, Route>,
}

/// One row of a [`Service`].
pub(crate) struct Route {
    pub(crate) versions: RangeInclusive<i16>,
    pub(crate) is_forwarded: bool,
    pub(crate) start: Start,
}

/// Rows that reject unexpected SASL requests: on a listener without SASL, or after authentication. Expected SASL
/// requests never reach a table.
pub fn sasl_rows<S: Send + Sync + 'static>() -> [Api<S>; 2] {
    let handshake = |_: Arc<S>, context: Context, _: SaslHandshakeRequest| {
        if matches!(context.listener().protocol, SecurityProtocol::Plaintext | SecurityProtocol::Ssl) {
            context.shared.warn_about_client("uses SASL, but the listener does not; check security.protocol");
        }
        let error_code = ErrorCode::IllegalSaslState.code();
        std::future::ready(Reply::Now(SaslHandshakeResponse { error_code, ..Default::default() }))
    };
    let authenticate = |_: Arc<S>, _: Context, _: SaslAuthenticateRequest| {
        let error_code = ErrorCode::IllegalSaslState.code();
        let error_message =
            Str::from_static("SaslAuthenticate request received after successful authentication");
        let error_message = Some(error_message);
        std::future::ready(Reply::Now(SaslAuthenticateResponse {
            error_code,
            error_message,
            ..Default::default()
        }))
    };
    [Api::new(handshake), Api::new(authenticate)]
}
