//! UnregisterBroker (key 64, KIP-500), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use protocol::{Decoder, ErrorCode, Str};
use security::denial;
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    // Another broker is being removed. As in Kafka, clients may still see it briefly.
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible: |_, _, _| true })
}

fn refuse(_: &UnregisterBrokerRequest, error: ErrorCode, _version: i16) -> UnregisterBrokerResponse {
    let error_message = denial(error).or(Some(Str::default()));
    UnregisterBrokerResponse { error_code: error.code(), error_message, ..Default::default() }
}
