//! A Kafka producer and consumer for the commands, the console and the services of a node.
//!
//! Both build on `wire::client::Cluster`, which has the connections and the metadata, and run on any `Host`.

pub mod consumer;
mod error;
pub mod producer;

pub use error::{ClientError, ErrorKind};
