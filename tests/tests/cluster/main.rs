//! Tests of several real nodes: failover, the quorum, log directories, racks and quotas.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stderr, clippy::unwrap_used)]

mod balancer;
mod client_zones;
mod disasters;
mod failover;
mod log_dirs;
mod nearest_replica;
mod quorum;
mod quotas;
mod steering;
