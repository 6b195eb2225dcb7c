//! Takes a log directory offline after an I/O error of one of its logs.

use super::Partition;
use crate::disks::log_dirs::LogDirs;

impl Partition {
    /// Reports a failed operation on the log. A transient error (too many open files) fails only that operation.
    pub fn operation_failed(&self, log_dirs: &LogDirs, error: &std::io::Error) {
        if !host::is_passing(error) && !self.report_damage(error) {
            self.log_failed(log_dirs, &error.to_string());
        }
    }

    /// Takes the log directory offline, unless the replica has left this broker: operations that were running when its
    /// topic was deleted fail on a healthy disk.
    pub fn log_failed(&self, log_dirs: &LogDirs, reason: &str) {
        if !self.is_retired() {
            log_dirs.set_offline(&self.place().log_dir, reason);
        }
    }
}
