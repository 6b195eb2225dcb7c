//! The client side.
//!
//!     Cluster  follows the metadata, finds leaders, retries          (tools, tests, mirror)
//!       Node   one address: connects, authenticates, selects versions (broker -> controller, follower -> leader)
//!         Connection  one stream: pipelined requests, responses in order

mod any_broker;
mod cluster;
mod connection;
mod coordinator;
mod metadata_log;
mod node;
mod offsets;
mod records;
mod relay;
pub mod saved;
mod security;
mod share_starts;
mod timeout_growth;

pub use cluster::{Cluster, ClusterError, ClusterOptions, Leader, PartitionView, TopicView, View};
pub use connection::{CallError, Connection, ConnectionOptions, Pending};
pub use coordinator::{CommittedOffset, Coordinator, GroupOffsets};
pub use metadata_log::{MetadataFetched, MetadataLog, MetadataLogError};
pub use node::{Connect, Node, NodeOptions, Pool, Session, Target};
pub use offsets::{
    EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, MAX_TIMESTAMP, NamedPartition, TOMBSTONES_KEPT,
};
pub use records::{
    DOWNLOAD_POLL_INTERVAL, DOWNLOAD_WAIT_MAX, FetchOptions, Fetched, Produced, download_timed_out,
    fetch_request,
};
pub use relay::{HUNG, Relay};
pub(crate) use security::describe_tls_error as handshake_failure;
pub use security::{
    AwsCredentialSource, ClientSecurity, FoundCredentials, IamOptions, ServiceTrust, file_of_url,
    iam_message, key_in_options, with_java_names, without_files,
};
pub use timeout_growth::TimeoutGrowth;

pub use crate::security::SecurityError;

#[cfg(test)]
mod tests;
