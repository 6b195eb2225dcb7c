//! Replication through the bucket: its requests and latency, the mode `auto`, and faults of the store and of leaders.

mod auto;
mod costs;
mod order;
mod rig;
mod store_faults;
mod writer;
