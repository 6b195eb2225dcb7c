//! ReadShareGroupState (key 84): returns the state of share-partitions to their leader, and fences earlier leaders.

use std::sync::Arc;

use protocol::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};
use wire::{Context, Reply};

use super::share_state_calls;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ReadShareGroupStateRequest,
) -> Reply<ReadShareGroupStateResponse> {
    share_state_calls::perform(&broker, &cx, &request)
}
