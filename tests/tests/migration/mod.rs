//! Tests of `weir mirror`, which copies topics and groups from another cluster.
#![allow(clippy::print_stderr)]

mod mirror;
mod mirror_maker;
mod roles;
mod running_clients;
mod standby;
