//! Envelope (58): carries a client request forwarded by a broker, with the client's principal, or a private request
//! between voters, a step of the balancer or of a pair, or a change to the console's sessions or to documents.
//!
//! **Invariant:** a forwarded request runs as the principal in the envelope, never as the forwarding broker. That
//! principal must be valid for a client.

use std::sync::Arc;

use bytes::Bytes;
use metadata::documents::Transaction;
use openraft::ReadPolicy;
use protocol::header::{RequestHeader, RequestPrefix};
use protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use protocol::{ApiKey, DecodeError, Decoder, ErrorCode};
use security::console::{self, SessionChange};
use wire::{Context, EnvelopeSender};

use crate::decide::{self, Decision};
use crate::node::Node;
use crate::raft::rpc;

/// A transaction without documents asks for the end of the metadata. It writes nothing, so a controller that was replaced
/// could respond without noticing that.
async fn change_documents(node: &Node, transaction: Transaction) -> EnvelopeResponse {
    if transaction.documents.is_empty() && node.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_err()
    {
        return refused(ErrorCode::NotController);
    }
    let outcome =
        node.perform(move |context, random| Ok(decide::change_documents(context, &transaction, random)));
    outcome.await.map_or_else(|error| refused(error.code()), |it| success_response(console::encode(&it)))
}

pub async fn handle(node: Arc<Node>, cx: Context, request: EnvelopeRequest) -> EnvelopeResponse {
    if rpc::is_request(&request.request_data) {
        let observe = async |id, voter| node.admit_observer(id, voter).await;
        return success_response(node.service.serve(request.request_data, observe).await);
    }
    if !node.active().here {
        return refused(ErrorCode::NotController);
    }
    if let Some(change) = console::decode(&request.request_data) {
        return change_session(&node, change).await;
    }
    if let Some(transaction) = console::decode(&request.request_data) {
        return change_documents(&node, transaction).await;
    }
    if let Some(step) = console::decode(&request.request_data) {
        let outcome = node.perform(move |context, _| Ok(decide::balancer_step(context, &step))).await;
        return outcome
            .map_or_else(|error| refused(error.code()), |it| success_response(console::encode(&it)));
    }
    if let Some(change) = console::decode(&request.request_data) {
        let outcome =
            node.perform(move |context, random| Ok(decide::change_pair(context, &change, random))).await;
        return outcome
            .map_or_else(|error| refused(error.code()), |it| success_response(console::encode(&it)));
    }
    if let Some(import) = console::decode(&request.request_data) {
        let outcome =
            node.perform(move |context, random| Ok(decide::import_objects(context, &import, random))).await;
        return outcome
            .map_or_else(|error| refused(error.code()), |it| success_response(console::encode(&it)));
    }
    let sender = match EnvelopeSender::of(&request) {
        Ok(sender) if sender.principal.is_of_client() => sender,
        Ok(EnvelopeSender { principal, .. }) => {
            let broker = cx.principal.clone();
            tracing::warn!(%broker, %principal, "rejected a forwarded request: its principal is not valid for a client");
            return refused(ErrorCode::PrincipalDeserializationFailure);
        }
        Err(_) => return refused(ErrorCode::PrincipalDeserializationFailure),
    };
    match open(request.request_data) {
        Ok((header, body)) => forward(&cx, sender, header, body).await,
        Err(Unopened::Unsupported) => refused(ErrorCode::UnsupportedVersion),
        Err(Unopened::Malformed(error)) => {
            tracing::warn!(%error, "cannot decode a forwarded request");
            refused(ErrorCode::InvalidRequest)
        }
    }
}

async fn change_session(node: &Node, change: SessionChange) -> EnvelopeResponse {
    let now_ms = node.host.clock().wall_ms();
    let changed = node.perform(move |context, _| {
        Ok(Decision { records: change.records(&context.image.configs, now_ms), response: Bytes::new() })
    });
    changed.await.map_or_else(|error| refused(error.code()), success_response)
}

fn refused(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { error_code: code.code(), ..Default::default() }
}

fn success_response(data: Bytes) -> EnvelopeResponse {
    EnvelopeResponse { response_data: Some(data), ..Default::default() }
}

enum Unopened {
    Unsupported,
    Malformed(DecodeError),
}

impl From<DecodeError> for Unopened {
    fn from(error: DecodeError) -> Self {
        Unopened::Malformed(error)
    }
}

fn open(frame: Bytes) -> Result<(RequestHeader, Bytes), Unopened> {
    let prefix = RequestPrefix::peek(&frame)?;
    let key = ApiKey::from_code(prefix.key).ok_or(Unopened::Unsupported)?;
    if !key.known_versions().contains(&prefix.version) {
        return Err(Unopened::Unsupported);
    }
    let mut input = Decoder::for_request(frame);
    let header = RequestHeader::decode(&mut input, key, prefix.version)?;
    Ok((header, input.into_rest()))
}

async fn forward(
    cx: &Context,
    sender: EnvelopeSender,
    header: RequestHeader,
    body: Bytes,
) -> EnvelopeResponse {
    let inner = cx.forwarded(&header, sender.principal, sender.is_by_token, sender.address);
    match inner.serve_forwarded(Decoder::for_request(body)).await {
        Ok(Some(response)) => success_response(response),
        Err(error) => {
            tracing::warn!(key = header.key.name(), %error, "cannot decode a forwarded request");
            refused(ErrorCode::InvalidRequest)
        }
        Ok(None) => refused(ErrorCode::InvalidRequest),
    }
}
