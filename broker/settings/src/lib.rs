//! Settings of this broker and of its topics, parsed into the types that the other modules use.

pub mod broken;
pub mod config;
pub mod cordoned_dirs;
pub mod http_config;
pub mod parcels;
pub mod throttled_partitions;
pub mod tiering;
pub mod topic_settings;
pub mod validation;
pub mod volume_grower;
pub mod write_policy;
pub mod write_switch;
