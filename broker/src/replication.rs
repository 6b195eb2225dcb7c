//! All replicas of this broker: their roles, the fetchers of followers, and the ISR changes of leaders.

pub(crate) mod append_marks;
pub(crate) mod deleted_files;
pub(crate) mod departure;
pub(crate) mod holds;
pub mod isr_changes;
pub(crate) mod leaderless_logs;
pub(crate) mod local_logs;
pub(crate) mod peers;
pub mod replica_fetchers;
pub mod replicas;
pub mod replication_quotas;
pub(crate) mod stalls;
