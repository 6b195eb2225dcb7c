//! InitializeShareGroupState (key 83): creates or resets the state of share-partitions. Group coordinators send it.

use std::sync::Arc;

use protocol::messages::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse};
use wire::{Context, Reply};

use super::share_state_calls;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: InitializeShareGroupStateRequest,
) -> Reply<InitializeShareGroupStateResponse> {
    share_state_calls::perform(&broker, &cx, &request)
}
