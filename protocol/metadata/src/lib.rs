//! Cluster metadata: records, the image built from them, and pure queries on the image.
//!
//! **Invariant:** this crate is deterministic and does no I/O. The same records produce the same image on every node,
//! however they are batched, and equal images give equal query results. All maps are ordered.

pub mod acls;
pub mod balancer;
pub mod chunked;
pub mod client_metrics;
pub mod cluster;
pub mod comparison;
pub mod config_layers;
pub mod configs;
pub mod copying;
pub mod credentials;
pub mod deletions;
pub mod deliveries;
mod delta;
pub mod describe_configs;
pub mod documents;
pub mod features;
mod image;
pub mod mirrors;
pub mod name_pattern;
pub mod ownership;
pub mod pair;
mod partition;
mod quorum_status;
pub mod quotas;
pub mod record;
pub mod resource_kinds;
pub mod schema_validation;
pub mod steering;
pub mod topic_name;
mod topics;
pub mod zones;

pub use acls::{Acl, Acls, authorize};
pub use cluster::{Broker, Cluster, Controller, Endpoint, FeatureRange};
pub use configs::{ConfigResource, Configs, ResourceType};
pub use credentials::{DelegationTokens, ScramCredentials};
pub use delta::{Changes, Delta};
pub use features::{Features, MetadataVersion};
pub use image::Image;
pub use mirrors::Mirror;
pub use partition::{LeaderRecoveryState, NO_LEADER, NO_LEADER_CHANGE, NO_RECOVERY_CHANGE, Partition};
pub use quorum_status::{QuorumActivity, QuorumStatus, RunningWrite};
pub use quotas::ClientQuotas;
pub use record::Record;
pub use resource_kinds::{RESOURCE_KINDS, ResourceKind};
pub use topics::{Topic, Topics};

#[cfg(test)]
mod samples;
