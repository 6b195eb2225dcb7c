//! ReadShareGroupStateSummary (key 87): returns the start offsets and epochs of share-partitions.

use std::sync::Arc;

use protocol::messages::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse};
use wire::{Context, Reply};

use super::share_state_calls;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ReadShareGroupStateSummaryRequest,
) -> Reply<ReadShareGroupStateSummaryResponse> {
    share_state_calls::perform(&broker, &cx, &request)
}
