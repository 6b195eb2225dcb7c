//! ExpireDelegationToken (key 40, KIP-48), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};
use protocol::{Decoder, ErrorCode};
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    if !cx.may_have_tokens() {
        return forwarding::refused(&cx, body, refuse, ErrorCode::DelegationTokenRequestNotAllowed);
    }
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible: |_, _, _| true })
}

fn refuse(_: &ExpireDelegationTokenRequest, error: ErrorCode, _: i16) -> ExpireDelegationTokenResponse {
    ExpireDelegationTokenResponse { error_code: error.code(), expiry_timestamp_ms: -1, ..Default::default() }
}
