//! Reads the state of a cluster and plans changes to it, through the Kafka protocol. The `weir` command and the web
//! console share this crate. It prints nothing.

pub mod access_keys;
pub mod acls;
pub mod advice;
pub mod balance;
mod broadcast;
mod call;
pub mod client;
pub mod cluster_state;
pub mod configs;
pub mod configurations;
pub mod deliveries;
pub mod elections;
mod error;
mod grouping;
pub mod groups;
pub mod log_dirs;
pub mod mirrors;
pub mod moment;
pub mod offsets;
pub mod pasted;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod registry;
mod remarks;
pub mod replica_sizes;
pub mod restarts;
pub mod service;
pub mod streams;
pub mod topics;
pub mod transactions;
pub mod users;
pub mod wait_limit;
pub mod words;

pub use ::client::ErrorKind;
pub use broadcast::{Responses, each_broker};
pub use call::Call;
pub use client::Client;
pub use error::AdminError;
pub use grouping::by_key;
pub use remarks::Remarks;
