//! DescribeCluster (60): lists the controllers. To list brokers, a client must ask a broker.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use protocol::messages::describe_cluster_response::DescribeClusterBroker;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use protocol::{ErrorCode, Str, bounds};
use wire::Context;

use crate::node::Node;

/// `EndpointType.CONTROLLER`.
const CONTROLLERS: i8 = 2;

pub async fn handle(
    node: Arc<Node>,
    _cx: Context,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    if request.endpoint_type != CONTROLLERS {
        let message = "The request was sent to an endpoint of the wrong type.";
        return DescribeClusterResponse {
            error_code: ErrorCode::MismatchedEndpointType.code(),
            error_message: Some(Str::from_static(message)),
            ..Default::default()
        };
    }
    let controller_id = active_controller(&node).await.unwrap_or(-1);
    let membership = node.raft.metrics().borrow_watched().membership_config.clone();
    let controllers = membership.nodes().filter_map(|(id, _)| {
        let (host, port) = node.address(id.node)?;
        Some(DescribeClusterBroker { broker_id: id.node, host, port: port.into(), ..Default::default() })
    });
    DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        cluster_id: node.cluster_id.text(),
        controller_id,
        brokers: controllers.collect(),
        ..Default::default()
    }
}

/// Waits for a running election. Java's admin client does not ask again after a response without an active controller,
/// so its calls would time out.
async fn active_controller(node: &Node) -> Option<i32> {
    let mut active = node.active.clone();
    let elected = async { active.wait_for(|active| active.node_id.is_some()).await.ok()?.node_id };
    // Cancellation is safe: this only watches.
    node.host.clock().timeout(bounds::CONTROLLER_ELECTION_WAIT, elected).await.ok().flatten()
}
