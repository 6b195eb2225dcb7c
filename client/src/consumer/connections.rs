//! How a consumer reaches its cluster, and how long it retries.

use std::sync::Arc;
use std::time::Duration;

use host::{Backoff, Host};
use protocol::bounds::{CLIENT_RETRY_WAIT_MAX, CLIENT_RETRY_WAIT_MIN};
use wire::client::{CallError, Cluster, ClusterError, ClusterOptions, Node, Target};

/// A broker responds in order, so a waiting fetch would delay heartbeats and commits on the same connection. Fetches
/// therefore have connections of their own.
#[derive(Clone)]
pub struct Connections {
    pub host: Host,
    /// For metadata, offsets and the group. Other clients may share it.
    pub cluster: Cluster,
    /// Creates the node for fetches from the broker at `host:port`.
    pub fetch_node: Arc<dyn Fn(&str) -> Node + Send + Sync>,
    /// The time limit of a fetch, in addition to its wait.
    pub request_timeout: Duration,
    /// How long a partition may fail before the consumer reports it.
    pub retry_max: Duration,
    /// Whether to retry if a leader refuses the connection.
    pub retry_unconnected: bool,
}

impl Connections {
    /// It does not connect yet.
    pub fn new(
        host: &Host,
        bootstrap: impl IntoIterator<Item = String>,
        options: ClusterOptions,
    ) -> Connections {
        let node_host = host.clone();
        let node_options = options.node.clone();
        Connections {
            host: host.clone(),
            fetch_node: Arc::new(move |address| {
                Node::new(&node_host, Target::address(address), node_options.clone())
            }),
            request_timeout: options.node.request_timeout,
            retry_max: options.retry_max,
            retry_unconnected: options.retry_unconnected,
            cluster: Cluster::new(host, bootstrap, options),
        }
    }

    pub(super) fn backoff(&self) -> Backoff {
        Backoff::new(self.host.entropy(), CLIENT_RETRY_WAIT_MIN, CLIENT_RETRY_WAIT_MAX)
    }

    pub(super) fn may_retry(&self, error: &ClusterError, failing_for: Duration) -> bool {
        let is_unconnected = matches!(error, ClusterError::Call(CallError::Connect { .. }));
        error.is_retriable() && failing_for < self.retry_max && (self.retry_unconnected || !is_unconnected)
    }
}
