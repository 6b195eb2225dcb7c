//! Settings of this broker and of its topics, parsed into the types that the other modules use.

pub(crate) mod broken;
pub mod config;
pub(crate) mod cordoned_dirs;
pub(crate) mod http_config;
pub mod throttled_partitions;
pub mod tiering;
pub mod topic_settings;
pub mod validation;
pub(crate) mod volume_grower;
