//! Tests of `weir mirror`, which copies topics and groups from another cluster.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stderr, clippy::unwrap_used)]

mod mirror;
mod mirror_maker;
mod roles;
mod running_clients;
mod standby;
