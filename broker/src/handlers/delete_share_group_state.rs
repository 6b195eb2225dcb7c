//! DeleteShareGroupState (key 86): deletes the state of share-partitions. Group coordinators send it.

use std::sync::Arc;

use protocol::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};
use wire::{Context, Reply};

use super::share_state_calls;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DeleteShareGroupStateRequest,
) -> Reply<DeleteShareGroupStateResponse> {
    share_state_calls::perform(&broker, &cx, &request)
}
