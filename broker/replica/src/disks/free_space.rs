//! The free bytes and inodes of a log dir, and who may still use them (`weir.log.dir.reserve.bytes`).
//!
//! ```text
//!   below the reserve   space is low: producers, copies, moves and the followers of user topics stop
//!   below 1/2 of it     no logs are created for user topics
//!   below 1/4           compaction of user topics stops; it may use the reserve only if space was already low
//!   below 1/8           internal topics stop, and their coordinators move to other brokers
//!   below 1/16          their compaction stops; the rest is for deletions, checkpoints and the metadata log
//! ```
//! Space stays low until 1.25 times the reserve is free. Checks become more frequent as space shrinks, so that producers
//! cannot fill the reserve between two checks. All writers of records also count their bytes.
//!
//! **Invariant:** no writer of records fills a disk. If another program does, writes fail and are retried.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use host::Fs;
use protocol::bounds;
use tokio::sync::Notify;

use crate::disks::paused_followers::PausedFollowers;

/// A disk with less than this part free is nearly full. That is before space is low, so that records which are kept for
/// deliveries do not stop producers.
const NEARLY_FULL_SHARE: u64 = 10;
const _: () = assert!(NEARLY_FULL_SHARE * 5 / 4 < bounds::LOG_DIR_RESERVE_SHARE);
/// Enough for 2,500 logs to start a segment at the same time.
const RESERVE_INODES_MAX: u64 = 10_000;
/// The files that closing or recovering one log can create.
const CLOSING_INODES: u64 = 7;
/// The highest assumed rate of new files. It determines the time of the next check.
const INODES_PER_MS_MAX: u64 = 100;

/// More than producers can write between two checks.
const TIGHT_BYTES: u64 = 1 << 30;

/// What a new log needs: its directory and its small files.
const NEW_LOG_INODES: u64 = 8;
const NEW_LOG_BYTES: u64 = 16 << 10;

/// One measurement of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    pub size_bytes: u64,
    pub free_bytes: u64,
    /// 0 if the file system has no such limit.
    pub inodes: u64,
    pub free_inodes: u64,
    /// The logs of the broker, if they were counted.
    pub logs: u64,
    /// `FreeSpace::written_bytes` before the measurement. It may lack the writes that ended later.
    pub written_bytes: u64,
}

impl Room {
    pub fn measure(fs: &Fs, path: &Path) -> Option<Room> {
        let (size_bytes, free_bytes) = fs.room_bytes(path).ok()?;
        let (inodes, free_inodes) = fs.room_inodes(path).ok()?;
        Some(Room { size_bytes, free_bytes, inodes, free_inodes, ..Room::default() })
    }

    fn reserve_inodes(&self) -> u64 {
        let of_logs = (self.logs * CLOSING_INODES).min(self.inodes / 2);
        RESERVE_INODES_MAX.min(self.inodes / bounds::LOG_DIR_RESERVE_SHARE).max(of_logs)
    }

    /// The free bytes, or the part of the size that corresponds to the free inodes if that is less.
    pub fn usable_bytes(&self) -> u64 {
        let of_inodes =
            (u128::from(self.size_bytes) * u128::from(self.free_inodes)).checked_div(self.inodes.into());
        of_inodes
            .and_then(|bytes| u64::try_from(bytes).ok())
            .map_or(self.free_bytes, |it| it.min(self.free_bytes))
    }
}

/// Who needs space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// A follower of a user topic.
    Follower,
    /// The copy of a move, and compaction while space is not low. They must not stop producers.
    Optional,
    Compaction,
    InternalTopic,
    InternalCompaction,
}

impl Writer {
    /// The part of the reserve that this writer must leave.
    fn leaves(self, reserve: u64) -> u64 {
        match self {
            Writer::Optional => reserve,
            // Its last write may make space low. Otherwise it would pause without an alert, and without retention.
            Writer::Follower => reserve / 2,
            Writer::Compaction => reserve / 4,
            Writer::InternalTopic => reserve / 8,
            Writer::InternalCompaction => reserve / 16,
        }
    }
}

/// A counted write that may not have reached the disk yet. Drop it after the write.
#[derive(Debug)]
pub struct PendingWrite<'a> {
    space: &'a FreeSpace,
    bytes: u64,
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        self.space.written_bytes.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

#[derive(Debug, Default)]
pub struct FreeSpace {
    is_measured: AtomicBool,
    is_short: AtomicBool,
    lacks_inodes: AtomicBool,
    is_nearly_full: AtomicBool,
    free_bytes: AtomicU64,
    /// All that `spend` has counted.
    spent_bytes: AtomicU64,
    /// The part of it whose writes have ended.
    written_bytes: AtomicU64,
    /// The part of it that `free_bytes` includes.
    measured_bytes: AtomicU64,
    reserve_bytes: AtomicU64,
    free_inodes: AtomicU64,
    reserve_inodes: AtomicU64,
    became_short: Notify,
    pub(crate) paused: PausedFollowers,
    /// The last attempt to create logs has postponed some.
    pub(crate) lacks_room_for_logs: AtomicBool,
}

impl FreeSpace {
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Acquire)
    }

    pub fn is_nearly_full(&self) -> bool {
        self.is_nearly_full.load(Ordering::Relaxed)
    }

    /// The value of the last measurement.
    pub fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes.load(Ordering::Relaxed)
    }

    /// The free inodes, if there are too few.
    pub fn too_few_inodes(&self) -> Option<u64> {
        self.lacks_inodes.load(Ordering::Relaxed).then(|| self.free_inodes.load(Ordering::Relaxed))
    }

    /// How many bytes a writer may still write.
    pub fn spare_bytes(&self, writer: Writer) -> u64 {
        if !self.is_measured.load(Ordering::Acquire) {
            return u64::MAX;
        }
        let load = |value: &AtomicU64| value.load(Ordering::Relaxed);
        let is_stopped = matches!(writer, Writer::Follower | Writer::Optional) && self.is_short();
        if is_stopped || load(&self.free_inodes) < writer.leaves(load(&self.reserve_inodes)) {
            return 0;
        }
        load(&self.free_bytes)
            .saturating_sub(load(&self.spent_bytes).saturating_sub(load(&self.measured_bytes)))
            .saturating_sub(writer.leaves(load(&self.reserve_bytes)))
    }

    /// How many logs may be created. It takes a new measurement, because logs are opened before the first check.
    pub(crate) fn spare_logs(&self, room: Room, writer: Writer) -> u64 {
        let spare = |free: u64, reserve| free.saturating_sub(writer.leaves(reserve));
        let of_bytes = spare(room.free_bytes, self.reserve_bytes()) / NEW_LOG_BYTES;
        let of_inodes =
            spare(room.free_inodes, room.reserve_inodes().max(self.reserve_inodes.load(Ordering::Relaxed)))
                / NEW_LOG_INODES;
        let limits = [(room.size_bytes, of_bytes), (room.inodes, of_inodes)];
        limits.into_iter().filter(|(total, _)| *total > 0).map(|(_, logs)| logs).min().unwrap_or(u64::MAX)
    }

    /// Whether even internal topics must stop.
    pub fn is_exhausted(&self) -> bool {
        self.is_short() && self.spare_bytes(Writer::InternalTopic) == 0
    }

    /// Whether producers must count their writes.
    pub(crate) fn is_tight(&self) -> bool {
        self.free_bytes() < TIGHT_BYTES
    }

    /// Counts the write of a producer, unless earlier ones have reached the reserve.
    pub(crate) fn admit_producer(&self, bytes: u64) -> Option<PendingWrite<'_>> {
        (self.spare_bytes(Writer::Follower) > self.reserve_bytes() / 4).then(|| self.spend(bytes))
    }

    /// Counts a write until a measurement includes it.
    pub fn spend(&self, bytes: u64) -> PendingWrite<'_> {
        self.spent_bytes.fetch_add(bytes, Ordering::Relaxed);
        PendingWrite { space: self, bytes }
    }

    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// The size up to which a cache of `cached_bytes` may grow without making space low: half of what it could use,
    /// or a small part of the reserve. None before the first measurement.
    pub fn cache_bytes_max(&self, cached_bytes: u64) -> Option<u64> {
        let free = self.free_bytes();
        let reserve = self.reserve_bytes();
        let usable = free.saturating_add(cached_bytes).saturating_sub(reserve);
        (free > 0).then_some((usable / 2).max(reserve / 8))
    }

    /// Waits until space is low.
    pub async fn until_short(&self) {
        self.became_short.notified().await;
    }

    /// Records a measurement. Returns for how many milliseconds space cannot become low.
    pub fn see(&self, room: Room, reserve_bytes: u64) -> u64 {
        let Room { size_bytes, free_bytes, inodes, .. } = room;
        let free_inodes = if inodes == 0 { u64::MAX } else { room.free_inodes };
        // The reserve must not take up all of a small disk.
        let reserve = reserve_bytes.min(size_bytes / bounds::LOG_DIR_RESERVE_SHARE);
        let reserve_inodes = if reserve_bytes == 0 { 0 } else { room.reserve_inodes() };
        let was_short = self.is_short();
        let needed = |reserve: u64| if was_short { reserve.saturating_add(reserve / 4) } else { reserve };
        let lacks_inodes = free_inodes < needed(reserve_inodes);
        let is_short = lacks_inodes || free_bytes < needed(reserve);
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        self.measured_bytes.store(room.written_bytes, Ordering::Relaxed);
        self.reserve_bytes.store(reserve, Ordering::Relaxed);
        self.free_inodes.store(free_inodes, Ordering::Relaxed);
        self.reserve_inodes.store(reserve_inodes, Ordering::Relaxed);
        self.lacks_inodes.store(lacks_inodes, Ordering::Relaxed);
        self.is_nearly_full.store(room.usable_bytes() < size_bytes / NEARLY_FULL_SHARE, Ordering::Relaxed);
        self.is_short.store(is_short, Ordering::Release);
        // A file system that reports no size is assumed to have space.
        self.is_measured.store(size_bytes > 0, Ordering::Release);
        match (was_short, is_short) {
            (false, true) => self.became_short.notify_waiters(),
            (true, false) => self.paused.resume_all(),
            _ => {}
        }
        let of_bytes = free_bytes.saturating_sub(reserve) / bounds::LOG_DIR_BYTES_PER_MS_MAX;
        of_bytes.min(free_inodes.saturating_sub(reserve_inodes) / INODES_PER_MS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes above the reserve, and whether space is low.
    fn see_bytes(room: &FreeSpace, (size_bytes, free_bytes): (u64, u64), reserve_bytes: u64) -> (u64, bool) {
        room.see(
            Room { size_bytes, free_bytes, written_bytes: room.written_bytes(), ..Room::default() },
            reserve_bytes,
        );
        (room.spare_bytes(Writer::Optional), room.is_short())
    }

    #[test]
    fn room_is_short_below_the_reserve_and_until_there_is_a_quarter_more() {
        let room = FreeSpace::default();
        let see = |free| see_bytes(&room, (1 << 40, free), 1000);
        assert_eq!(see(5000), (4000, false));
        assert_eq!(see(1000), (0, false));
        assert_eq!(see(999), (0, true));
        assert_eq!(see(1249), (0, true), "it does not flap");
        assert_eq!(see(1250), (250, false));
        assert_eq!(see_bytes(&room, (100, 10), 1000), (5, false), "a small disk");
        assert_eq!(see_bytes(&room, (100, 4), 1000), (0, true));
        assert_eq!(see_bytes(&room, (100, 4), 0), (4, false), "no reserve is wanted");
    }

    #[test]
    fn a_measurement_does_not_forget_a_write_in_progress() {
        let room = FreeSpace::default();
        let write = room.spend(300);
        assert_eq!(see_bytes(&room, (1 << 40, 2000), 1000).0, 700);
        drop(write);
        assert_eq!(room.spare_bytes(Writer::Optional), 700);
        assert_eq!(see_bytes(&room, (1 << 40, 1700), 1000).0, 700);
    }

    #[test]
    fn inodes_have_a_reserve_too() {
        let room = FreeSpace::default();
        let see = |inodes, free_inodes| {
            let wait_ms = room.see(
                Room { size_bytes: 1 << 40, free_bytes: 1 << 39, inodes, free_inodes, ..Room::default() },
                1000,
            );
            (wait_ms, room.too_few_inodes(), room.is_short(), room.is_exhausted())
        };
        assert_eq!(see(1 << 30, 20_000), (100, None, false, false));
        assert_eq!(see(1 << 30, 9_999), (0, Some(9_999), true, false));
        assert_eq!(see(3000, 186), (0, Some(186), true, false), "it does not flap");
        assert_eq!(see(3000, 17), (0, Some(17), true, true));
        assert_eq!(see(3000, 187), (0, None, false, false));
        assert_eq!(see(0, 0), (274_877, None, false, false), "the file system has no limit");
        assert_eq!(
            Room { inodes: 3000, logs: 200, ..Room::default() }.reserve_inodes(),
            1400,
            "for a shutdown"
        );
    }

    #[test]
    fn writers_stop_one_after_the_other_and_count_their_writes() {
        use Writer::*;
        let room = FreeSpace::default();
        let spare = || {
            [Optional, Follower, Compaction, InternalTopic, InternalCompaction].map(|it| room.spare_bytes(it))
        };
        assert_eq!(spare(), [u64::MAX; 5], "not measured yet");
        see_bytes(&room, (1 << 40, 2000), 1600);
        assert_eq!(spare(), [400, 1200, 1600, 1800, 1900]);
        room.spend(1000);
        assert_eq!(spare(), [0, 200, 600, 800, 900]);
        see_bytes(&room, (1 << 40, 2000), 1600);
        assert_eq!([300; 4].map(|bytes| room.admit_producer(bytes).is_some()), [true, true, true, false]);
        see_bytes(&room, (1 << 40, 1000), 1600);
        assert_eq!(spare(), [0, 0, 600, 800, 900]);
    }
}
