//! The Envelope request, in which a broker forwards a client's request and principal to the controller.

use bytes::Bytes;
use protocol::header::RequestHeader;
use protocol::messages::EnvelopeRequest;
use protocol::{EncodeError, Encoder};
use wire::{Context, EnvelopeSender, Principal};

/// Wraps the unchanged request with its principal.
pub fn envelope(
    cx: &Context,
    key: protocol::ApiKey,
    version: i16,
    body: Bytes,
) -> Result<EnvelopeRequest, EncodeError> {
    let header =
        RequestHeader { key, version, correlation_id: cx.correlation_id, client_id: cx.client_id.clone() };
    let mut request = Encoder::with_capacity(64 + body.len());
    header.encode(&mut request)?;
    request.raw(&body);
    let principal = Principal::clone(&cx.principal);
    let sender = EnvelopeSender { principal, is_by_token: cx.is_by_token, address: Some(cx.client_ip()) };
    sender.wrap(request.into_bytes().expect("it has no file regions"))
}
