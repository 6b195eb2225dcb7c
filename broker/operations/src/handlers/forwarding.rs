//! Forwards requests to the controller in an Envelope, with the client's principal.
//!
//! **Invariant:** the controller receives the request unchanged, and the client receives the controller's response. The
//! broker holds the response for up to half a second until its own metadata shows the change, so that a client can use
//! a resource immediately after creating it.

use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use bytes::Bytes;
use metadata::Image;
use protocol::header::decode_response_header;
use protocol::{Decoder, Encoder, ErrorCode, Message, Request, bounds};
use replica::cluster::controller_link::ForwardError;
use replica::cluster::envelope::envelope;
use wire::{Api, Body, Context, Reply};

/// The API-specific parts of forwarding.
#[derive(Clone, Copy)]
pub struct Forwarded<R: Request> {
    /// Builds the error response if the controller returned no response.
    pub(super) refuse: fn(&R, ErrorCode, i16) -> R::Response,
    /// Whether an image contains the change that the response reports.
    pub(super) is_visible: fn(&R, &R::Response, &Image) -> bool,
}

impl<R: Request> Forwarded<R> {
    /// The row of an API that the broker forwards without checks of its own.
    pub(crate) fn row(self) -> Api<Broker> {
        let Forwarded { refuse, is_visible } = self;
        Api::raw(R::KEY, move |broker, cx, body| async move {
            forward(broker, cx, body, Forwarded { refuse, is_visible })
        })
    }
}

/// The part of a request that this broker has handled or rejected. Only the rest is forwarded.
pub(super) struct LocalPart<R: Request> {
    pub(super) response: R::Response,
    /// Whether nothing is left for the controller.
    pub(super) is_whole: bool,
    /// Merges this part into the controller's response.
    pub(super) add: fn(&mut R::Response, R::Response),
}

/// Forwards a request and responds later.
pub(super) fn forward<R: Request>(
    broker: Arc<Broker>,
    cx: Context,
    body: Decoder,
    api: Forwarded<R>,
) -> Reply<Body> {
    forward_checked(broker, cx, body, api, |_, _, _| None)
}

/// Like `forward`, but omits the parts that `take_local` removes.
pub(super) fn forward_checked<R: Request>(
    broker: Arc<Broker>,
    cx: Context,
    body: Decoder,
    api: Forwarded<R>,
    take_local: fn(&Broker, &Context, &mut R) -> Option<LocalPart<R>>,
) -> Reply<Body> {
    if let Err(error) = broker.check_access(&cx) {
        return refused::<R>(&cx, body, api.refuse, error);
    }
    let mut body = body.into_rest();
    let mut request = match R::decode(&mut Decoder::for_request(body.clone()), cx.version) {
        Ok(request) => request,
        Err(_) => return Reply::Close("the request cannot be decoded"),
    };
    let local = take_local(&broker, &cx, &mut request);
    if let Some(part) = local.as_ref().filter(|part| part.is_whole) {
        return encoded(&part.response, cx.version)
            .map_or(Reply::Close("the response cannot be encoded"), Reply::Now);
    }
    if local.is_some() {
        let mut rest = Encoder::new();
        request.encode(&mut rest, cx.version).expect("it was decoded with this version");
        body = rest.into_bytes().expect("it has no file regions");
    }
    Reply::later_reply(async move {
        match call_controller(&broker, &cx, body, &request, api, local).await {
            Some(body) => Reply::Now(body),
            None => Reply::Close("the controller's response cannot be decoded"),
        }
    })
}

/// Rejects a request without contacting the controller.
pub(super) fn refused<R: Request>(
    cx: &Context,
    body: Decoder,
    refuse: impl Fn(&R, ErrorCode, i16) -> R::Response,
    error: ErrorCode,
) -> Reply<Body> {
    let mut body = body;
    match R::decode(&mut body, cx.version) {
        Ok(request) => match encoded(&refuse(&request, error, cx.version), cx.version) {
            Some(body) => Reply::Now(body),
            None => Reply::Close("the response cannot be encoded"),
        },
        Err(_) => Reply::Close("the request cannot be decoded"),
    }
}

async fn call_controller<R: Request>(
    broker: &Broker,
    cx: &Context,
    body: Bytes,
    request: &R,
    api: Forwarded<R>,
    local: Option<LocalPart<R>>,
) -> Option<Body> {
    let version = cx.version;
    let whole = |mut response: R::Response, local: Option<LocalPart<R>>| {
        if let Some(part) = local {
            (part.add)(&mut response, part.response);
        }
        encoded(&response, version)
    };
    let deadline = broker.host.clock().now() + bounds::FORWARD_TIMEOUT;
    let envelope = envelope(cx, R::KEY, version, body).ok()?;
    let (body, mut response, errors) = loop {
        let frame = match broker.link.forward(&envelope, deadline).await {
            Ok(frame) => frame,
            Err(ForwardError::TimedOut) => {
                return whole((api.refuse)(request, ErrorCode::RequestTimedOut, version), local);
            }
            // The controller does not support this request version, so it should not have been advertised to the client.
            Err(ForwardError::Refused(ErrorCode::UnsupportedVersion)) => return None,
            Err(ForwardError::Refused(error)) => return whole((api.refuse)(request, error, version), local),
        };
        let mut input = Decoder::new(frame);
        decode_response_header(&mut input, R::KEY, version).ok()?;
        let body = input.clone().into_rest();
        let response = R::Response::decode(&mut input, version).ok()?;
        // The response is encoded again only to count its error codes. The client gets the controller's bytes.
        let errors = encoded(&response, version)?.errors;
        // The controller lost its role after it had opened the envelope. The next one gets the request, as in Kafka.
        if !errors.others.iter().any(|(code, _)| *code == ErrorCode::NotController.code()) {
            break (body, response, errors);
        }
        broker.host.clock().sleep(bounds::CONTROLLER_RETRY_WAIT).await;
        if broker.host.clock().now() >= deadline {
            return whole((api.refuse)(request, ErrorCode::RequestTimedOut, version), local);
        }
    };
    if let Some(wait_ms) = response.throttle_time_ms()
        && let Ok(wait_ms @ 1..) = u64::try_from(*wait_ms)
    {
        cx.throttle(Duration::from_millis(wait_ms));
    }
    let clock = broker.host.clock();
    let visible_by = clock.now() + bounds::FORWARD_VISIBLE_WAIT;
    // If the change is not visible in time, the client may have to retry, as with Kafka.
    broker.metadata.wait_for(clock, visible_by, |image| (api.is_visible)(request, &response, image)).await;
    if local.is_some() {
        return whole(response, local);
    }
    Some(Body { errors, ..Body::from(body) })
}

fn encoded<M: Message>(message: &M, version: i16) -> Option<Body> {
    let mut out = Encoder::new();
    message.encode(&mut out, version).ok()?;
    Some(Body::from(out))
}
