//! AllocateProducerIds (67): allocates a block of producer ids to a broker.

use std::sync::Arc;

use protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};
use wire::Context;

use crate::decide;
use crate::node::Node;

pub async fn handle(
    node: Arc<Node>,
    _cx: Context,
    request: AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    let now_ms = node.host.clock().wall_ms();
    match node.perform(move |context, _| decide::allocate_producer_ids(context, &request, now_ms)).await {
        Ok(response) => response,
        Err(error) => AllocateProducerIdsResponse { error_code: error.code().code(), ..Default::default() },
    }
}
