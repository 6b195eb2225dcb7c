//! GetTelemetrySubscriptions (key 71): which metrics a client should push, and how often.

use std::sync::Arc;

use broker::Broker;
use protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use wire::{Context, Reply};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: GetTelemetrySubscriptionsRequest,
) -> Reply<GetTelemetrySubscriptionsResponse> {
    let configs = Arc::clone(&broker.metadata.current().configs);
    let response = broker.telemetry.subscriptions(&cx, &configs, &request);
    Reply::Now(response.unwrap_or_else(|error| GetTelemetrySubscriptionsResponse {
        error_code: error.code(),
        ..Default::default()
    }))
}
