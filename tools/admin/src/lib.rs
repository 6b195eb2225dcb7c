//! Reads the state of a cluster and plans changes to it, through the Kafka protocol. The `weir` command and the web
//! console share this crate. It prints nothing, and its errors are messages for the user.

pub mod acls;
pub mod advice;
pub mod client;
pub mod cluster_state;
pub mod moment;
pub mod offsets;
pub mod pasted;
pub mod patience;
pub mod producer;
pub mod quotas;
pub mod topics;
pub mod users;
pub mod words;

pub use client::Client;
