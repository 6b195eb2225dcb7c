//! Allocates disk space ahead of writes, unless that makes the writer wait.
//!
//! A write to the page cache never waits for the block bitmaps of ext4. An allocation does, and on a busy disk that can
//! take seconds. The queue of the disk does not predict it, so a slow allocation pauses the next ones.
#![allow(clippy::disallowed_methods)] // This measures real time.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use crate::Mutex;
use crate::real::watchdog::operation;

/// An allocation that does not wait takes about 0.1 ms.
const SLOW_ALLOCATION: Duration = Duration::from_millis(5);
/// A pause is this many times as long as the slow allocation. Such waits then delay too few requests for p99.9.
const PAUSE_FACTOR: u32 = 2000;
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// It applies to all disks, because they share the threads that would wait.
static PAUSE: Pause = Pause(Mutex::new(None));

/// When allocations continue.
struct Pause(Mutex<Option<Instant>>);

impl Pause {
    /// Runs `allocate` unless the pause lasts.
    fn run(&self, now: impl Fn() -> Instant, allocate: impl FnOnce()) {
        let (end, began) = (|| self.0.lock_anyway(), now());
        if end().is_some_and(|end| began < end) {
            return;
        }
        allocate();
        let took = now() - began;
        if took > SLOW_ALLOCATION {
            let mut end = end();
            *end = end.max(Some(began + PAUSE_MAX.min(took * PAUSE_FACTOR)));
        }
    }
}

/// Ends the pause, for a test that measures allocations on a disk that may be busy.
pub fn resume_allocations() {
    *PAUSE.0.lock_anyway() = None;
}

/// Only on ext4, which otherwise reserves each block separately during the write. XFS allocates ahead by itself, and
/// btrfs would stop compressing the file.
pub(crate) fn allocate(fd: &OwnedFd, position: u64, length: u64) {
    const EXT4: rustix::fs::FsWord = 0xEF53;
    // The last free space of a disk is left to writes.
    const FREE_BYTES_MIN: u64 = 1 << 30;
    PAUSE.run(Instant::now, || {
        let Ok(disk) = operation(|| rustix::fs::fstatfs(fd)) else { return };
        if disk.f_type == EXT4 && disk.f_bavail.saturating_mul(disk.f_bsize.unsigned_abs()) >= FREE_BYTES_MIN
        {
            // After a failure, the write allocates its own space or reports the error.
            let _ = operation(|| {
                rustix::fs::fallocate(fd, rustix::fs::FallocateFlags::KEEP_SIZE, position, length)
            });
        }
    });
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Tries 10,000 allocations of this duration, one per second. Returns how many ran.
    fn allocations(duration: Duration) -> u32 {
        let (pause, now, mut count) = (Pause(Mutex::new(None)), Cell::new(Instant::now()), 0);
        for _ in 0..10_000 {
            let allocate = || {
                now.set(now.get() + duration);
                count += 1;
            };
            pause.run(|| now.get(), allocate);
            now.set(now.get() + Duration::from_secs(1));
        }
        count
    }

    #[test]
    fn slow_allocations_take_a_two_thousandth_of_the_time() {
        assert_eq!(allocations(Duration::from_millis(1)), 10_000);
        assert_eq!(allocations(Duration::from_millis(50)), 100);
        assert_eq!(allocations(Duration::from_secs(1)), 6);
        assert_eq!(allocations(Duration::from_secs(60)), 3, "no pause is longer than an hour");
    }
}
