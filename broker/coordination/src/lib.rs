//! Runs the coordinators of groups, share state and transactions on the replicas of their topics. The crate
//! `coordinator` has their logic. Start with `coordinators/runtime.rs`.

pub mod coordinators;
pub mod group_coordinator;
pub mod group_lag;
pub mod share_partitions;
pub mod share_state;
pub mod transactions;
