//! Hooks for connections that a node opens to brokers on behalf of a user.

use protocol::messages::EnvelopeRequest;

use super::node::Connect;
use crate::BoxFuture;

/// Adapts the connections of a client that runs inside a node.
pub trait Relay: std::fmt::Debug + Send + Sync {
    /// The first request of each connection, which dedicates it to the user. The connection is not used unless the
    /// broker accepts it.
    fn envelope(&self) -> Option<&EnvelopeRequest>;

    /// The source of in-memory streams, if `address` belongs to the broker of this process.
    fn local(&self, address: &str) -> Option<Connect>;

    /// Completes if the broker at `address` stops responding. Calls then fail before their time-out.
    fn until_hung(&self, address: &str) -> BoxFuture<'static, ()>;
}

/// The reason in the error of a call to a broker that hangs.
pub const HUNG: &str = "the broker does not respond";

/// Never completes without a relay.
pub(super) async fn until_hung(relay: Option<&dyn Relay>, address: &str) {
    match relay {
        Some(relay) => relay.until_hung(address).await,
        None => std::future::pending().await,
    }
}
