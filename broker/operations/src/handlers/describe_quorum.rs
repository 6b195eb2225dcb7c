//! DescribeQuorum (key 55, KIP-595), forwarded because only the active controller knows the voters' offsets.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use protocol::{Decoder, ErrorCode};
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    // The request is read-only, so there is no change to wait for.
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible: |_, _, _| true })
}

fn refuse(_: &DescribeQuorumRequest, error: ErrorCode, _version: i16) -> DescribeQuorumResponse {
    DescribeQuorumResponse { error_code: error.code(), ..Default::default() }
}
