//! Passes a request from its frame to its handler, and queues the response.
//!
//! As in Kafka, the server closes the connection if it cannot respond to a request. The causes are an unsupported API
//! key, an unsupported version (except for ApiVersions), a header or body that cannot be decoded, and a request before
//! a required authentication.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use protocol::access::Principal;
use protocol::header::RequestHeader;
use protocol::{ApiKey, DecodeError, Decoder, Str};

use super::Shared;
use super::incomplete_access::{hides_refusals, without_refusal};
use super::queue::{RequestInfo, ResponseQueue};
use super::security::{Gate, LogIn};
use crate::BoxFuture;
use crate::api_versions;
use crate::audit::AuditedRequest;
use crate::context::Context;
use crate::frame::Frame;
use crate::reply::EncodedReply;
use crate::table::Route;

/// The result of a request that does not reach a handler.
enum Refused {
    /// Send this response.
    Respond(ApiKey, i16, EncodedReply),
    /// Send this response, then close the connection.
    Last(ApiKey, i16, EncodedReply),
    /// Close the connection.
    Close(String),
}

/// The state of a connection between requests.
pub(super) struct Session {
    principal: Arc<Principal>,
    /// None if the connection does not use SASL.
    log_in: Option<Box<LogIn>>,
    /// The last client id: requests share one copy of it, and none keeps its frame alive.
    client_id: Option<Str>,
}

impl Session {
    pub(super) fn new(principal: Principal, log_in: Option<LogIn>) -> Session {
        Session { principal: Arc::new(principal), log_in: log_in.map(Box::new), client_id: None }
    }

    /// The size limit of the next frame. `of_all` is the listener's limit. It is lower during authentication.
    pub(super) fn frame_bytes_max(&self, of_all: usize) -> usize {
        self.log_in.as_ref().and_then(|log_in| log_in.frame_bytes_max()).map_or(of_all, |max| max.min(of_all))
    }

    /// A future to await before the frame is dispatched. Only some authentication requests need one.
    fn to_wait_for(&self, shared: &Shared, frame: &Bytes) -> Option<BoxFuture<'static, ()>> {
        self.log_in.as_ref()?.key_to_wait_for(&shared.server.host, frame)
    }

    /// Handles SASL frames, and rejects other frames while authentication is required.
    fn admit(&mut self, shared: &Arc<Shared>, frame: &Bytes) -> Result<(), Refused> {
        let Some(log_in) = &mut self.log_in else { return Ok(()) };
        let traffic = &shared.server.traffic;
        let was_known = log_in.principal().is_some();
        match log_in.take(&shared.server.host, frame) {
            Gate::Open => Ok(()),
            Gate::Respond(key, version, response) => {
                if let Some(principal) = log_in.principal()
                    && log_in.is_done()
                {
                    self.principal = Arc::clone(principal);
                    let counter = if was_known { &traffic.reauthentications } else { &traffic.log_ins };
                    counter.fetch_add(1, Ordering::Relaxed);
                    shared.set_known();
                }
                Err(Refused::Respond(key, version, EncodedReply::Now(response)))
            }
            Gate::Refuse { response, delay, why } => {
                let counter =
                    if was_known { &traffic.failed_reauthentications } else { &traffic.failed_log_ins };
                counter.fetch_add(1, Ordering::Relaxed);
                let (key, version) = response
                    .as_ref()
                    .map_or((ApiKey::SaslAuthenticate, 0), |(key, version, _)| (*key, *version));
                let response = response.filter(|_| !hides_refusals(shared));
                let last = response.map(|(_, _, response)| EncodedReply::Now(response));
                Err(Refused::Last(key, version, delay_rejection(shared, delay, last, &why)))
            }
        }
    }

    fn keep_client_id(&mut self, client_id: Option<Str>) -> Option<Str> {
        if self.client_id != client_id {
            self.client_id = client_id.map(|id| id.detached());
        }
        self.client_id.clone()
    }
}

/// Starts the handler of a request, runs its ordered part and queues the response. Returns false if the connection
/// must close after the pending responses.
pub(super) async fn handle(
    shared: &Arc<Shared>,
    session: &mut Session,
    frame: Frame,
    queue: &ResponseQueue,
) -> bool {
    let traffic = &shared.server.traffic;
    let bytes = 4 + frame.payload.len() as u64;
    traffic.requests.fetch_add(1, Ordering::Relaxed);
    traffic.received_bytes.fetch_add(bytes, Ordering::Relaxed);
    let clock = shared.server.host.clock();
    let at = clock.now();
    if let Some(wait) = session.to_wait_for(shared, &frame.payload) {
        wait.await;
    }
    // The closure keeps the context and the body out of the future of the connection, which must stay small.
    let started = check_header(shared, session, frame.payload).and_then(|(route, context, body)| {
        let key = context.key;
        let version = context.version;
        let audit = AuditedRequest::of(&context, &body);
        // This precedes the authorization, because the cluster may open in between.
        let hides_refusals = hides_refusals(shared);
        let mut ordered = (route.start)(context, body)
            .map_err(|e| Refused::Close(format!("cannot decode the body of {key} v{version}: {e}")))?;
        if let Some(audit) = audit {
            ordered = Box::pin(async move { audit.follow(ordered.await) });
        }
        if hides_refusals {
            ordered = Box::pin(async move { without_refusal(ordered.await) });
        }
        Ok((key, version, ordered))
    });
    let (key, version, reply) = match started {
        Ok((key, version, ordered)) => {
            queue.set_handling(true);
            let reply = ordered.await;
            queue.set_handling(false);
            (key, version, reply)
        }
        Err(Refused::Respond(key, version, reply)) => (key, version, reply),
        Err(Refused::Last(key, version, reply)) => {
            queue.push(RequestInfo { key, version, bytes, at, ordered_at: clock.now() }, reply);
            queue.close();
            return false;
        }
        Err(Refused::Close(reason)) => {
            queue.push_close(reason);
            return false;
        }
    };
    // The handler has taken what it needs from the frame, so the frame no longer counts against the memory budget.
    drop(frame.hold);
    if let EncodedReply::Close(reason) = reply {
        queue.push_close(format!("{key}: {reason}"));
        return false;
    }
    queue.push(RequestInfo { key, version, bytes, at, ordered_at: clock.now() }, reply);
    true
}

/// Checks the authentication, the API key and the version. Returns the route, the context and the undecoded body.
fn check_header<'a>(
    shared: &'a Arc<Shared>,
    session: &mut Session,
    frame: Bytes,
) -> Result<(&'a Route, Context, Decoder), Refused> {
    session.admit(shared, &frame)?;
    let Some(&[k0, k1, v0, v1]) = frame.first_chunk::<4>() else {
        return Err(Refused::Close(format!("a request of {} bytes is too short", frame.len())));
    };
    let code = i16::from_be_bytes([k0, k1]);
    let version = i16::from_be_bytes([v0, v1]);
    let service = &shared.server.service;
    let served = ApiKey::from_code(code).and_then(|key| Some((key, service.routes.get(&key)?)));
    let Some((key, route)) = served else {
        return Err(Refused::Close(format!("unknown api key {code}")));
    };
    if !route.versions.contains(&version) && key != ApiKey::ApiVersions {
        return Err(Refused::Close(format!("{key} has no version {version}")));
    }
    let request_bytes = u32::try_from(frame.len()).unwrap_or(u32::MAX);
    let mut input = Decoder::for_request(frame);
    let header = RequestHeader::decode(&mut input, key, version)
        .map_err(|e| Refused::Close(format!("cannot decode the header of {key} v{version}: {e}")))?;
    if !route.versions.contains(&version) {
        let response = api_versions::unsupported_version(header.correlation_id, &route.versions);
        return Err(Refused::Respond(key, version, EncodedReply::Now(response)));
    }
    let user = shared.peer.represented.get().map(|represented| &represented.user);
    let context = Context {
        key,
        version,
        correlation_id: header.correlation_id,
        client_id: session.keep_client_id(header.client_id),
        request_bytes,
        principal: Arc::clone(user.unwrap_or(&session.principal)),
        is_by_token: session.log_in.as_ref().is_some_and(|log_in| log_in.is_by_token()),
        is_this_process: shared.is_within_process() && user.is_none(),
        forwarded_for: None,
        shared: Arc::clone(shared),
    };
    Ok((route, context, input))
}

impl Context {
    /// Serves a request that arrived in an Envelope; see [`Context::forwarded`]. Returns the encoded response with its
    /// header, or None if the API cannot be forwarded or the request has no response.
    ///
    /// # Errors
    /// The body cannot be decoded.
    pub async fn serve_forwarded(self, body: Decoder) -> Result<Option<Bytes>, DecodeError> {
        let service = Arc::clone(&self.shared.server.service);
        let route = service.routes.get(&self.key).filter(|route| route.is_forwarded);
        let Some(route) = route.filter(|route| route.versions.contains(&self.version)) else {
            return Ok(None);
        };
        let mut reply = (route.start)(self, body)?.await;
        loop {
            match reply {
                EncodedReply::Later(later) => reply = later.await,
                EncodedReply::Now(encoded) => return Ok(encoded.into_payload()),
                EncodedReply::Nothing | EncodedReply::Close(_) => return Ok(None),
            }
        }
    }
}

/// Logs a failed authentication and delays its response, which slows down password guessing.
fn delay_rejection(shared: &Shared, delay: Duration, reply: Option<EncodedReply>, why: &str) -> EncodedReply {
    let clock = shared.server.host.clock().clone();
    shared.turn_away(why);
    EncodedReply::Later(Box::pin(async move {
        clock.sleep(delay).await;
        reply.unwrap_or(EncodedReply::Nothing)
    }))
}
