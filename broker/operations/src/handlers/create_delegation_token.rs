//! CreateDelegationToken (key 38, KIP-48), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use metadata::Image;
use protocol::access::Principal;
use protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use protocol::{Decoder, ErrorCode};
use security::{token_owner, token_refused, token_response};
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    if !cx.may_have_tokens() {
        let refuse = |request: &CreateDelegationTokenRequest, error, version| {
            let refused = match token_owner(request, &cx.principal) {
                Some(owner) => token_refused(&owner, &cx.principal, error),
                None => {
                    token_refused(&Principal::ANONYMOUS, &Principal::ANONYMOUS, ErrorCode::UnknownServerError)
                }
            };
            token_response(version, refused)
        };
        return forwarding::refused(&cx, body, refuse, ErrorCode::DelegationTokenRequestNotAllowed);
    }
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible })
}

fn refuse(_: &CreateDelegationTokenRequest, error: ErrorCode, _: i16) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        error_code: error.code(),
        expiry_timestamp_ms: -1,
        issue_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    }
}

/// The client must be able to authenticate with the token as soon as it has it.
fn is_visible(
    _: &CreateDelegationTokenRequest,
    response: &CreateDelegationTokenResponse,
    image: &Image,
) -> bool {
    let was_refused = response.error_code != ErrorCode::None.code();
    was_refused || image.delegation_tokens.get(&response.token_id).is_some()
}
