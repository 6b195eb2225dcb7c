//! The state machine of the group coordinator: the four types of groups, and committed offsets.

pub(crate) mod check;
pub(crate) mod classic;
pub(crate) mod config;
pub(crate) mod consumer;
mod group;
mod name_counts;
pub(crate) mod offsets;
pub(crate) mod operation;
pub(crate) mod records;
pub(crate) mod refusal;
pub(crate) mod request;
mod seen_topics;
pub(crate) mod shard;
pub(crate) mod share;
pub(crate) mod streams;
pub(crate) mod timing;
pub(crate) mod turn;
