//! Removes deleted segments and logs, which stay on disk under another name for `file.delete.delay.ms`.
//!
//! **Invariant:** these files are no longer part of a log. Files left at shutdown are removed after the next start.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::{Fs, Host};
use storage::{Authority, LogDir};

use crate::disks::log_dirs::{Dir, LogDirs};
use crate::partition::Partition;

/// Removes the deleted segments of a partition after a while.
pub fn remove_later(host: &Host, log_dirs: &LogDirs, partition: &Partition, delay: Duration) {
    let files = partition.take_deleted();
    let Some(dir) = log_dirs.dir(&partition.place().log_dir).filter(|_| !files.is_empty()) else { return };
    // The dir must be available to the next start as soon as this broker stops.
    let job = move |fs: &Fs| files.iter().try_for_each(|path| unless_gone(fs.remove_file(path)));
    host.spawn("remove segments", remove(host.clone(), Arc::downgrade(dir), delay, job));
}

/// Removes the directory of a deleted log after a while.
pub fn remove_log_later(host: &Host, dir: &Arc<Dir>, log: PathBuf, delay: Duration, authority: Authority) {
    let job = move |fs: &Fs| unless_gone(LogDir::remove_log(fs, &log, authority));
    host.spawn("remove log", remove(host.clone(), Arc::downgrade(dir), delay, job));
}

/// Skips the delay if the dir is low on space.
async fn remove(
    host: Host,
    dir: Weak<Dir>,
    delay: Duration,
    job: impl FnOnce(&Fs) -> io::Result<()> + Send + 'static,
) {
    let Some(room) = dir.upgrade().map(|dir| Arc::clone(&dir.room)) else { return };
    if !room.is_short() {
        // Cancellation is safe: waiting consumes nothing.
        let _ = host.clock().timeout(delay, room.until_short()).await;
    }
    let Some(disk) = dir.upgrade().map(|dir| dir.disk.clone()) else { return };
    // Removing large files is slow, so it must not block appends.
    if let Ok(Err(error)) = disk.run_beside(job).await {
        logging::warn!(%error, "cannot remove deleted log files from the disk");
    }
}

/// A segment's whole log may have been deleted in the meantime.
fn unless_gone(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
