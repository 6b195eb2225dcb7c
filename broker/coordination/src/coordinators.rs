//! The runtime that the coordinators of this broker share.
//!
//! A coordinator stores its state in an internal topic. Each key, such as a group id, belongs to one partition of that
//! topic. The leader of the partition runs a *shard* for it: a state machine of the `coordinator` crate, a queue of
//! operations (`queue.rs`) and a task (`task.rs`). `runtime.rs` starts and stops shards. Each coordinator has a `Kind`:
//! see `group_coordinator.rs`, `transactions/coordinator.rs` and `share_state/coordinator.rs`.

mod confirm;
mod load;
mod marker;
mod newest_entries;
mod queue;
mod runtime;
mod task;

use metadata::{Image, NO_LEADER};
use protocol::InternalTopic;
use protocol::coordinator_keys::partition_of;

pub use marker::Marker;
pub use queue::{PendingResponse, response_of};
pub use runtime::{Coordinator, Kind, ShardSettings};

/// The partition that stores a key, and the broker that coordinates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    pub partition: i32,
    /// `NO_LEADER` while the partition is offline.
    pub leader: i32,
}

/// Finds the coordinator of a key. Returns None if the topic does not exist yet.
pub fn locate(image: &Image, topic: InternalTopic, key: &str) -> Option<Location> {
    let topic = image.topics.by_name(topic.name())?;
    let partition = partition_of(key, topic.partition_count());
    Some(Location { partition, leader: topic.partition(partition).map_or(NO_LEADER, |p| p.leader) })
}
