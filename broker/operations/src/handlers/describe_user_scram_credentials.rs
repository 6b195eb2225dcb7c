//! DescribeUserScramCredentials (key 50, KIP-554): SCRAM users with their mechanisms and iteration counts.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use security::describe_scram_credentials;
use wire::{Context, Reply};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeUserScramCredentialsRequest,
) -> Reply<DescribeUserScramCredentialsResponse> {
    let image = broker.metadata.current();
    Reply::Now(describe_scram_credentials(&cx, &image.scram, request))
}
