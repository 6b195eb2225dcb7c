//! Background tasks that maintain logs and disks: retention, compaction, checkpoints, moves, repairs, volume growth.

pub(crate) mod checkpoints;
pub(crate) mod comparison;
pub(crate) mod expected_time;
pub mod log_cleaner;
pub mod log_dir_moves;
pub(crate) mod producer_expiry;
mod refetch;
pub(crate) mod released_dirs;
pub(crate) mod repair;
pub(crate) mod retention;
pub(crate) mod scrub;
pub(crate) mod space_check;
pub(crate) mod storage_autoscaling;
pub(crate) mod timed_flushes;
pub(crate) mod traffic_windows;
