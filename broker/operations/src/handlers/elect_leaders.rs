//! ElectLeaders (key 43), forwarded to the controller.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::{Decoder, ErrorCode};
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    // Clients find the new leader by refreshing their metadata, so there is no need to wait for this broker's image.
    forwarding::forward(broker, cx, body, Forwarded { refuse, is_visible: |_, _, _| true })
}

fn refuse(_: &ElectLeadersRequest, error: ErrorCode, _version: i16) -> ElectLeadersResponse {
    ElectLeadersResponse { error_code: error.code(), ..Default::default() }
}
