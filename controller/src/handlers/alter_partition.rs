//! AlterPartition (56): a partition leader changes the ISR.

use std::sync::Arc;

use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use wire::Context;

use crate::decide;
use crate::node::Node;

pub async fn handle(node: Arc<Node>, cx: Context, request: AlterPartitionRequest) -> AlterPartitionResponse {
    let version = cx.version;
    match node.perform(move |context, _| decide::alter_partition(context, &request, version)).await {
        Ok(response) => response,
        Err(error) => AlterPartitionResponse { error_code: error.code().code(), ..Default::default() },
    }
}
