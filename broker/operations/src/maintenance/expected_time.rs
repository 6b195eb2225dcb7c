//! Stores the time across restarts and logs jumps of the wall clock. `host::Clock` decides which time to use.
//!
//! The broker writes `<log dir>/expected-time` every minute, so that the next start can detect a wrong clock. Without
//! this file, it trusts its clock until it receives the time from the active controller.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::{Clock, Fs, Host};
use replica::disks::log_dirs::LogDirs;

const FILE: &str = "expected-time";
const WRITTEN_EVERY: Duration = Duration::from_secs(60);
const RETRY_WAIT: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Smaller differences are not logged.
const LOGGED_MS_MIN: i64 = 60_000;

/// Reads the stored time from the first log dir that has the file. Must run before any data is deleted.
pub(crate) async fn recall(host: &Host, log_dirs: &LogDirs) {
    for dir in log_dirs.all() {
        let path = dir.files.path().join(FILE);
        let read = dir.disk.read(move |fs| fs.read_to_end(&path)).await;
        let Ok(Ok(bytes)) = read else { continue };
        if host.clock().recall(&String::from_utf8_lossy(&bytes)) {
            return;
        }
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(clock: &Clock, log_dirs: &LogDirs) {
    // The time may be unknown until other brokers have reported theirs.
    while !write(clock, log_dirs).await {
        clock.sleep(RETRY_WAIT).await;
    }
    let (mut logged_ms, mut next_write) = (0, clock.now() + WRITTEN_EVERY);
    loop {
        clock.sleep(CHECK_INTERVAL).await;
        let ahead_ms = clock.jumped_ms();
        if (ahead_ms - logged_ms).abs() >= LOGGED_MS_MIN {
            log_difference(ahead_ms);
            logged_ms = ahead_ms;
        }
        if clock.now() >= next_write {
            write(clock, log_dirs).await;
            next_write = clock.now() + WRITTEN_EVERY;
        }
    }
}

fn log_difference(ahead_ms: i64) {
    if ahead_ms.abs() < LOGGED_MS_MIN {
        logging::info!("the wall clock shows the expected time again");
    } else {
        logging::warn!(
            ahead_seconds = ahead_ms / 1000,
            "the wall clock does not show the expected time: it jumped, or the machine was off; it is \
             not used to delete data until most brokers agree on the time or 24 hours have passed; \
             check the time synchronization (NTP) of this machine"
        );
    }
}

/// Returns false if the time is not known yet. A write error only leaves an older time in the file.
async fn write(clock: &Clock, log_dirs: &LogDirs) -> bool {
    for dir in log_dirs.all().filter(|dir| dir.is_usable()) {
        let Some(text) = clock.remember() else { return false };
        let job_dir = Arc::clone(dir);
        let written = dir.disk.run_beside(move |fs| {
            // Nothing is written to a dir that was released meanwhile.
            let _writing = job_dir.checkpoints.lock();
            if job_dir.is_released() { Ok(()) } else { replace(fs, job_dir.files.path(), &text) }
        });
        if let Some(Ok(Err(error))) = dir.unless_stalled(written).await {
            logging::debug!( dir = %dir.files.path().display(), %error, "cannot write the expected-time file");
        }
    }
    true
}

fn replace(fs: &Fs, dir: &Path, text: &str) -> std::io::Result<()> {
    fs.atomic_write(&dir.join(FILE), text.as_bytes())
}
