//! The broker: stores and replicates partitions, and handles client requests.
//!
//! Start with `broker.rs`. See the table of modules in `ARCHITECTURE.md` for their roles and allowed dependencies.
//!
//! **Invariant:** the broker uses the controller only through the wire protocol.
#![allow(clippy::needless_update)] // Messages grow with Kafka: a field that is new must not break the build.

mod backups;
mod broker;
pub mod clients;
pub mod cluster;
pub mod coordinators;
mod delivery_offsets;
pub mod disks;
pub mod dispatch;
pub mod errors;
mod group_coordinator;
mod group_lag;
pub mod handlers;
pub mod maintenance;
pub mod metrics;
mod mirrors;
mod monitoring;
pub mod partition;
pub mod replication;
pub mod settings;
mod share_partitions;
mod share_state;
mod start_error;
mod tiering;
mod transactions;
mod validation;

pub use broker::{Broker, ServiceCalls, check_security};
pub use cluster::controller_link::ControllerEndpoints;
pub use disks::log_dirs::Error as LogDirsError;
pub use metrics::MetricsText;
pub use monitoring::collect::QuorumSource;
pub use monitoring::http::{HttpPort, check_http_security, serve_controller, serve_metrics};
pub use monitoring::overridden_settings::check_overridden_settings;
pub use settings::broken::Broken;
pub use settings::config::{BrokerConfig, ConfigError};
pub use settings::http_config::HttpConfig;
pub use settings::volume_grower::{GrowthRequest, VolumeGrower};
pub use start_error::StartError;
pub use validation::{LoadError, SchemaSource};

#[cfg(test)]
mod tests;
