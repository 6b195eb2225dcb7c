//! The transaction coordinator: the producers and transactions of one partition of `__transaction_state`.

pub(crate) mod config;
pub(crate) mod operation;
mod parked;
mod records;
pub(crate) mod shard;
pub(crate) mod transaction;
