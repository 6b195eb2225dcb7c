//! Tests of the `weir` command against real nodes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used)]

mod acl_import;
mod admin;
mod basics;
mod cluster;
mod cluster_size;
mod delivery;
mod dry_run;
mod failures;
mod grammar;
mod group;
mod internal_topics;
mod profile;
mod rebalance;
mod records;
mod saved_files;
mod schema;
mod storage;
mod transaction;
