//! Tests of deliveries in a cluster of real processes: failover, workers, owners, credentials and functions. The crate
//! `delivery` tests the destinations.
#![allow(clippy::print_stderr)]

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
