//! How a service inside a node reaches the brokers: it identifies a user, and leases a client that acts for that user.
//!
//! **Invariant:** a leased client has only the rights of its user. The brokers apply that user's ACLs and quotas, and write
//! the audit log.

mod clients;
mod gateway;
mod links;
mod probe;

use std::sync::Arc;

use metadata::Image;
use wire::client::ClientSecurity;

pub use self::clients::{ClientKey, Clients, Lease};
pub use self::gateway::{Gateway, Visitor};
pub use self::links::{Bootstrap, Links};

/// Returns the node's metadata. It is not filtered by any user's permissions.
pub type ImageSource = Arc<dyn Fn() -> Arc<Image> + Send + Sync>;

/// What a service needs from the broker or controller in its process.
pub struct NodeAccess {
    pub cluster_id: String,
    pub image: ImageSource,
    pub bootstrap: Bootstrap,
    /// How this node authenticates to brokers.
    pub security: Option<ClientSecurity>,
}

/// Why a user cannot be identified, logged in or out, or given a client. The messages are written for that user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GatewayError {
    #[error("{0}")]
    Unavailable(&'static str),
    #[error("{0}")]
    Denied(String),
    #[error("cannot encode the user's name: {0}")]
    InvalidName(String),
}
