//! Releases log dirs that are cordoned and empty, so that their disk can be removed or replaced while the broker runs.
//!
//! ```text
//!   cordoned ─► last log removed ─► released, no open files ─► uncordoned: in use again with the same id
//! ```
//!
//! **Invariant:** nothing is written to a released dir. A broker keeps at least one dir, because it may be assigned new
//! replicas.

use std::sync::Arc;

use protocol::{Uuid, bounds};
use replica::cluster::controller_link::ControllerLink;
use replica::disks::log_dirs::{self, Dir};
use replica::replication::local_logs::LocalLogs;

use crate::maintenance::log_dir_moves::LogDirMoves;

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs, moves: &LogDirMoves, link: &ControllerLink) {
    loop {
        let mut is_settled = true;
        for dir in logs.log_dirs.all().filter(|dir| !dir.is_offline()) {
            match (dir.is_cordoned(), dir.is_released()) {
                (true, false) => is_settled &= release(logs, moves, link, dir).await,
                (false, true) => {
                    if let Err(error) = take_back(logs, dir).await {
                        logging::warn!( %error, "cannot use the uncordoned log dir yet; retrying");
                        is_settled = false;
                    }
                }
                _ => {}
            }
        }
        let changed = logs.log_dirs.cordons_changed.notified();
        if is_settled {
            changed.await;
        } else {
            // Cancellation is safe: a notification without a waiter is stored.
            let _ = logs.host.clock().timeout(bounds::LOG_DIR_RELEASE_WAIT, changed).await;
        }
    }
}

/// Returns false if the dir cannot be released yet.
async fn release(logs: &LocalLogs, moves: &LogDirMoves, link: &ControllerLink, dir: &Arc<Dir>) -> bool {
    let is_other = |other: &Arc<Dir>| !Arc::ptr_eq(other, dir) && other.is_usable() && !other.is_cordoned();
    let path = dir.files.path();
    let is_used = logs.replicas.all().iter().any(|partition| partition.place().log_dir == path);
    if is_used || !moves.arrivals(dir).is_empty() || !logs.log_dirs.all().any(is_other) {
        return false;
    }
    let (job_dir, (_, epoch)) = (Arc::clone(dir), link.registration());
    let released = dir.disk.run_slow(move |fs| {
        // Nothing is written after the release.
        let _writing = job_dir.checkpoints.lock();
        let released = job_dir.files.release(fs, epoch);
        job_dir.set_released(matches!(released, Ok(true)));
        released
    });
    match released.await {
        Ok(Ok(true)) => {
            logging::info!( dir = %path.display(), "released the empty log dir; its disk can be removed")
        }
        Ok(Err(error)) if !host::is_transient(&error) => logs.log_dirs.set_offline(path, &error.to_string()),
        _ => return false,
    }
    true
}

/// A clean shutdown also closes released dirs, if they are still present.
pub(crate) async fn close(logs: &LocalLogs) {
    for dir in logs.log_dirs.all().filter(|dir| dir.is_released() && !dir.is_offline()) {
        if let Err(error) = take_back(logs, dir).await {
            logging::info!( %error, "cannot close the released log dir cleanly");
        }
    }
}

async fn take_back(logs: &LocalLogs, dir: &Arc<Dir>) -> Result<(), log_dirs::Error> {
    let (host, log_dirs, job_dir) = (logs.host.clone(), Arc::clone(&logs.log_dirs), Arc::clone(dir));
    let node_id = logs.config.node_id;
    let taken = dir.disk.run_slow(move |fs| {
        let unique = || Uuid::from_random(|| host.entropy().u128());
        job_dir.files.take_back(fs, (&log_dirs.cluster_id, node_id), unique)
    });
    for stray in taken.await?? {
        logging::warn!( to = %stray.display(), "renamed a stray log found in the reopened log dir");
    }
    dir.set_released(false);
    logging::info!( dir = %dir.files.path().display(), "log dir is in use again");
    logs.log_dirs.changed.notify_one();
    Ok(())
}
