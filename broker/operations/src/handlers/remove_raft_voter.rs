//! RemoveRaftVoter (key 81, KIP-853), forwarded to the active controller.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use protocol::{Decoder, ErrorCode};
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    // No need to wait for this broker's image: DescribeQuorum is also forwarded to the controller.
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible: |_, _, _| true })
}

fn refuse(_: &RemoveRaftVoterRequest, error: ErrorCode, _version: i16) -> RemoveRaftVoterResponse {
    RemoveRaftVoterResponse { error_code: error.code(), ..Default::default() }
}
