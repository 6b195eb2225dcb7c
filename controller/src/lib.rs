//! The controller quorum: metadata decisions, Raft, broker liveness and metadata publishing.
//!
//! ```text
//!   request --> dispatch --> handlers/<api> --> writer: decide --> raft --> apply --> response
//!                                                                    '--> publisher --> Fetch by brokers
//! ```
//!
//! **Invariant:** an acknowledged change is synced to a majority of the logs and is never undone. At most one
//! controller is active in an epoch, and its decisions see all previously committed records.

pub mod activity;
mod authorization;
mod balancing;
mod cluster_quotas;
mod cluster_time;
mod cold_start;
mod controller;
mod dead_letter_access;
pub mod decide;
mod delegation_tokens;
pub mod dispatch;
mod fencing;
pub mod forced_quorum;
pub mod format;
mod full_disk;
pub mod handlers;
mod joining;
pub mod kv;
mod listener;
pub mod liveness;
mod lost_store;
mod mutation_quotas;
pub mod node;
mod observing;
pub mod peer;
pub mod placement;
mod progress;
mod published_metadata;
pub mod publisher;
pub mod quorum;
mod quorum_check;
pub mod raft;
mod recoveries;
mod registering;
mod takeover;
mod voter_requests;
mod voters;
pub mod writer;

pub use controller::{Controller, ControllerConfig, Joining, Listen, StartError, check_security};
pub use kv::KvKind;
pub use publisher::Committed;
pub use writer::Active;

#[cfg(test)]
mod tests;
