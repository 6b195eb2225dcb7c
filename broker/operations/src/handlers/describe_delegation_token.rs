//! DescribeDelegationToken (key 41, KIP-48): the tokens that the client owns or may describe.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use security::describe_delegation_tokens;
use wire::{Context, Reply};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeDelegationTokenRequest,
) -> Reply<DescribeDelegationTokenResponse> {
    let secret_key = broker.config.server.opt_string("delegation.token.secret.key");
    let image = broker.metadata.current();
    Reply::Now(describe_delegation_tokens(&cx, &image.delegation_tokens, secret_key.as_deref(), request))
}
