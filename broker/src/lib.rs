//! The broker: stores and replicates partitions, and handles client requests.
//!
//! Start with `broker.rs`. See the table of modules in `ARCHITECTURE.md` for their roles and allowed dependencies.
//!
//! **Invariant:** the broker uses the controller only through the wire protocol.

mod broker;
pub mod clients;
pub mod cluster;
pub mod console_users;
pub mod coordinators;
pub mod disks;
pub mod dispatch;
pub mod errors;
pub mod group_coordinator;
pub mod group_lag;
pub mod handlers;
pub mod metrics;
pub mod mirrors;
pub mod parcels;
pub mod partition;
pub mod replication;
pub mod settings;
pub mod share_partitions;
pub mod share_state;
pub mod start_error;
pub mod transactions;
pub mod validation;

pub use broker::{Broker, ServiceCalls};
pub use cluster::controller_link::ControllerEndpoints;
pub use disks::log_dirs::Error as LogDirsError;
pub use metrics::MetricsText;
pub use settings::broken::Broken;
pub use settings::config::{BrokerConfig, ConfigError};
pub use settings::http_config::HttpConfig;
pub use settings::volume_grower::{GrowthRequest, VolumeGrower};
pub use start_error::StartError;
pub use validation::{LoadError, SchemaSource};
