//! The share coordinator, which stores the state of share-partitions, and the client through which brokers use it.
//!
//! ```text
//!   partition leader, group coordinator --> client --+--------------------------------+--> coordinator
//!                                                    +--> remote --keys 83 to 87------+
//! ```
//!
//! The decisions are in the `coordinator` crate.

mod client;
mod coordinator;
mod messages;
pub mod pruning;
mod remote;

pub use self::coordinator::{ShareCoordinator, ShareStates};
pub use client::StateClient;
pub use messages::StateRequest;
