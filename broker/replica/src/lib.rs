//! The partitions of a broker, and their replication. Start with `partition.rs`.
//!
//! **Invariant:** this crate names none of the features that `README.md` lists. `tidy` enforces that.

pub mod cluster;
pub mod disks;
pub mod errors;
pub mod fetch_sessions;
pub mod lifecycle;
pub mod partition;
pub mod replication;
