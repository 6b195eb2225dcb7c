//! UnregisterController (key 94, KIP-1312), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use protocol::{Decoder, ErrorCode, Str};
use security::denial;
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    // No response of a broker shows the registrations of controllers.
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible: |_, _, _| true })
}

fn refuse(_: &UnregisterControllerRequest, error: ErrorCode, _version: i16) -> UnregisterControllerResponse {
    let error_message = denial(error).or(Some(Str::default()));
    UnregisterControllerResponse { error_code: error.code(), error_message, ..Default::default() }
}
