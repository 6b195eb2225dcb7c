//! UpdateFeatures (key 57, KIP-584), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use protocol::{Decoder, ErrorCode, Str};
use security::denial;
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    // ApiVersions reports the finalized levels with their epoch, so a client can detect when they apply here.
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible: |_, _, _| true })
}

fn refuse(_: &UpdateFeaturesRequest, error: ErrorCode, _version: i16) -> UpdateFeaturesResponse {
    let error_message = denial(error).or(Some(Str::default()));
    UpdateFeaturesResponse { error_code: error.code(), error_message, ..Default::default() }
}
