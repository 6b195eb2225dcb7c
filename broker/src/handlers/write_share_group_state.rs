//! WriteShareGroupState (key 85): stores changes of share-partitions. Their leaders send it.

use std::sync::Arc;

use protocol::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};
use wire::{Context, Reply};

use super::share_state_calls;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: WriteShareGroupStateRequest,
) -> Reply<WriteShareGroupStateResponse> {
    share_state_calls::perform(&broker, &cx, &request)
}
