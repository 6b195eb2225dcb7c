//! Tests of the `weir` command against real nodes.

mod acl_import;
mod admin;
mod apply;
mod basics;
mod cluster;
mod cluster_size;
mod delivery;
mod dry_run;
mod failures;
mod grammar;
mod group;
mod internal_topics;
mod kafka_habits;
mod profile;
mod rebalance;
mod records;
mod saved_files;
mod schema;
mod storage;
mod transaction;
