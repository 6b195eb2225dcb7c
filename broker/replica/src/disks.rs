//! The log directories of this broker: which are online, cordoned or nearly full.

pub mod free_space;
pub mod log_dirs;
pub(crate) mod paused_followers;
pub(crate) mod requested_dirs;
