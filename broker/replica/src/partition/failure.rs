//! Handles a disk that fails or hangs. An I/O error of one log takes its log directory offline.

use super::Partition;
use crate::disks::log_dirs::LogDirs;

impl Partition {
    /// Whether the disk of the log hangs.
    pub fn is_stalled(&self) -> bool {
        self.place().disk.is_stalled()
    }

    /// Runs `work` on the log, or drops it if the disk is stalled. The caller can then continue with other logs.
    pub async fn unless_stalled<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let disk = self.disk();
        if disk.is_stalled() { None } else { disk.unless_stalled(work).await }
    }

    /// Reports a failed operation on the log. A transient error (too many open files) fails only that operation.
    pub fn operation_failed(&self, log_dirs: &LogDirs, error: &std::io::Error) {
        if error.kind() == std::io::ErrorKind::NotFound {
            // The repair rebuilds a removed index, and takes the directory offline if more is wrong.
            self.request_repair();
        } else if !host::is_transient(error) && !self.report_damage(error) {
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
