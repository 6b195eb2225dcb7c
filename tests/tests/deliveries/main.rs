//! Tests of deliveries in a cluster of real processes: failover, workers, owners, credentials and functions. The crate
//! `delivery` tests the destinations.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stderr, clippy::unwrap_used)]

mod access;
mod debezium;
mod failover;
mod functions;
mod import;
mod node;
mod protection;
mod rejections;
mod support;
mod teams;
mod topics;
