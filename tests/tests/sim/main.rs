//! Simulations: whole clusters and their clients in one process, from one seed.
//!
//! `make sim` runs the tests whose path contains `sim` with new seeds for an hour, so no module has that in its name.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout, clippy::unwrap_used)]

mod clocks;
mod cluster;
mod consumer;
mod damage;
mod damaged_files;
mod delivery;
mod dispatcher;
mod full_disks;
mod group_lag;
mod hung_controller;
mod kinesis;
mod parcels;
mod producer;
mod registry;
mod replication_throttle;
mod restore;
mod self_healing;
mod service_faults;
mod share_and_streams;
mod standby;
mod steering;
mod tiered_cases;
mod tiered_topics;
mod transaction_cases;
mod transactions;
mod zone_faults;
