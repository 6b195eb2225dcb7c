//! The share coordinator: the durable state of the share-partitions in one partition of `__share_group_state`.

mod batches;
mod config;
mod key;
mod operation;
mod records;
mod shard;

pub use batches::{StateBatch, merge_batches};
pub use config::ShareStateConfig;
pub use key::ShareKey;
pub use operation::{CallKind, ShareState, StateCall, StateOperation, StateResult};
pub use shard::ShareStateShard;
