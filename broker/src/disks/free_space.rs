//! The free space of a log dir, and whether it is too low to accept records (`weir.log.dir.reserve.bytes`).
//!
//! Space is low from when it falls below the reserve until 1.25 times the reserve is free, for example after retention
//! or an administrator deletes data. Meanwhile producers get a retriable error. Reads, deletions, offset commits and
//! administration continue and may use the reserve. Checks become more frequent as space shrinks, so that producers
//! cannot fill the reserve between two checks.
//!
//! **Invariant:** producers never write to a disk that is low on space. A disk that fills up anyway goes offline, like
//! any failed disk.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use protocol::bounds;
use tokio::sync::Notify;

/// A disk with less than this part free is nearly full. That is before space is low, so that records which are kept for
/// deliveries do not stop producers.
const NEARLY_FULL_SHARE: u64 = 10;
const _: () = assert!(NEARLY_FULL_SHARE * 5 / 4 < bounds::LOG_DIR_RESERVE_SHARE);

#[derive(Debug, Default)]
pub struct FreeSpace {
    is_short: AtomicBool,
    is_nearly_full: AtomicBool,
    free_bytes: AtomicU64,
    reserve_bytes: AtomicU64,
    became_short: Notify,
}

impl FreeSpace {
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Acquire)
    }

    pub(crate) fn is_nearly_full(&self) -> bool {
        self.is_nearly_full.load(Ordering::Relaxed)
    }

    /// The value of the last measurement.
    pub fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// The size up to which a cache of `cached_bytes` may grow without making space low: half of what it could use,
    /// or a small part of the reserve. None before the first measurement.
    pub fn cache_bytes_max(&self, cached_bytes: u64) -> Option<u64> {
        let (free, reserve) = (self.free_bytes(), self.reserve_bytes.load(Ordering::Relaxed));
        let usable = free.saturating_add(cached_bytes).saturating_sub(reserve);
        (free > 0).then_some((usable / 2).max(reserve / 8))
    }

    /// Waits until space is low.
    pub async fn until_short(&self) {
        self.became_short.notified().await;
    }

    /// Records a measurement. Returns how many bytes can be written before space is low.
    pub(crate) fn see(&self, (size_bytes, free_bytes): (u64, u64), reserve_bytes: u64) -> u64 {
        // The reserve must not take up all of a small disk.
        let reserve = reserve_bytes.min(size_bytes / bounds::LOG_DIR_RESERVE_SHARE);
        let was_short = self.is_short();
        let is_short = free_bytes < if was_short { reserve.saturating_add(reserve / 4) } else { reserve };
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        self.reserve_bytes.store(reserve, Ordering::Relaxed);
        self.is_nearly_full.store(free_bytes < size_bytes / NEARLY_FULL_SHARE, Ordering::Relaxed);
        self.is_short.store(is_short, Ordering::Release);
        if is_short && !was_short {
            self.became_short.notify_waiters();
        }
        free_bytes.saturating_sub(reserve)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_short_below_the_reserve_and_until_there_is_a_quarter_more() {
        let room = FreeSpace::default();
        let see = |free| (room.see((1 << 40, free), 1000), room.is_short());
        assert_eq!(see(5000), (4000, false));
        assert_eq!(see(1000), (0, false));
        assert_eq!(see(999), (0, true));
        assert_eq!(see(1249), (249, true), "it does not flap");
        assert_eq!(see(1250), (250, false));
        assert_eq!((room.see((100, 10), 1000), room.is_short()), (5, false), "a small disk");
        assert_eq!((room.see((100, 4), 1000), room.is_short()), (0, true));
        assert_eq!((room.see((100, 4), 0), room.is_short()), (4, false), "no reserve is wanted");
    }
}
