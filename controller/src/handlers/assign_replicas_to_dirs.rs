//! AssignReplicasToDirs (73): a broker reports the log directories of its replicas.

use std::sync::Arc;

use protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use wire::Context;

use crate::decide;
use crate::node::Node;

pub async fn handle(
    node: Arc<Node>,
    _cx: Context,
    request: AssignReplicasToDirsRequest,
) -> AssignReplicasToDirsResponse {
    match node.perform(move |context, _| decide::assign_replicas_to_dirs(context, &request)).await {
        Ok(response) => response,
        Err(error) => AssignReplicasToDirsResponse { error_code: error.code().code(), ..Default::default() },
    }
}
