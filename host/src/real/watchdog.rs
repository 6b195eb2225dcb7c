//! Notices file operations that hang, and keeps the runtime alive while they block its threads.
//!
//! Each thread publishes the job and the operation that it runs. A separate thread samples them, and sleeps while no
//! job runs.
//!
//! | observation | action |
//! |---|---|
//! | An inline job, a read or a write lasts from one sample to the next. | Its disk runs no jobs inline meanwhile. |
//! | It runs on a thread of the runtime. | Other threads take over the sockets, timers and tasks of that thread. |
//! | An operation exceeds the time-out of its disk. | The disk is stalled (`crate::stall`). |
//!
//! **Invariant:** with a spare thread (`runtime.rs`), inline jobs never occupy all threads of the runtime.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::Thread;
use std::time::Duration;

use super::wake_chain;
use crate::Mutex;
use crate::stall::Stall;

/// Ages are counted in samples, so a process that was suspended does not blame its disks.
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
/// A healthy disk can need seconds to sync or delete a large file. These operations get a multiple of the time-out.
const LONG_OPERATION_FACTOR: u32 = 6;
/// In place of a disk's number, for an operation outside of a job.
const UNKNOWN_DISK: usize = usize::MAX;

thread_local! {
    static SLOT: RefCell<Option<Arc<Slot>>> = const { RefCell::new(None) };
}

/// Called with the number of blocked runtime threads when another one is blocked.
pub(super) type Rescue = Box<dyn Fn(usize) + Send + Sync>;

pub(crate) struct Watchdog {
    inline_jobs: AtomicUsize,
    inline_jobs_max: usize,
    /// False while the thread sleeps without a time-out.
    is_awake: AtomicBool,
    thread: OnceLock<Thread>,
    threads: Mutex<Vec<Sampled>>,
    disks: Mutex<Vec<Weak<WatchedDisk>>>,
    rescue: Rescue,
}

/// What one thread is doing. Only that thread writes it.
struct Slot {
    watchdog: Weak<Watchdog>,
    /// The number of the disk whose job is running, or 0.
    disk: AtomicUsize,
    /// The serial number of the running inline job, or 0.
    inline_job: AtomicU64,
    /// The serial number of the running operation, or 0. It is odd for a long operation.
    operation: AtomicU64,
    last_serial: AtomicU64,
}

/// A slot, with the serial numbers of the last sample and how often each was seen before.
struct Sampled {
    slot: Weak<Slot>,
    inline_job: (u64, u32),
    operation: (u64, u32),
}

/// A running job in one sample.
struct SampledJob {
    disk: usize,
    /// Of its operation.
    age: Duration,
    /// The number of earlier samples in which it ran inline.
    inline_samples: u32,
    /// Other jobs of its disk would probably block too.
    is_blocked: bool,
}

/// The watchdog's view of one directory.
pub(crate) struct WatchedDisk {
    watchdog: Arc<Watchdog>,
    number: usize,
    is_blocked: AtomicBool,
    pub(crate) stall: Stall,
}

/// Marks a job as running on this thread until it is dropped.
pub(super) struct RunningJob<'a> {
    /// The count of inline jobs, if this is one.
    counted_in: Option<&'a AtomicUsize>,
}

impl Watchdog {
    pub(super) fn new(inline_jobs_max: usize, rescue: Rescue) -> Arc<Watchdog> {
        let (inline_jobs, is_awake, thread, threads, disks) = Default::default();
        Arc::new(Watchdog { inline_jobs, inline_jobs_max, is_awake, thread, threads, disks, rescue })
    }

    /// A watchdog that never takes a sample.
    #[cfg(test)]
    pub(super) fn off() -> Arc<Watchdog> {
        let watchdog = Watchdog::new(usize::MAX, Box::new(|_| {}));
        watchdog.is_awake.store(true, SeqCst);
        watchdog
    }

    pub(super) fn add_disk(self: &Arc<Self>) -> Arc<WatchedDisk> {
        let mut disks = self.disks.lock();
        let (watchdog, number, (is_blocked, stall)) = (Arc::clone(self), disks.len() + 1, Default::default());
        let disk = Arc::new(WatchedDisk { watchdog, number, is_blocked, stall });
        disks.push(Arc::downgrade(&disk));
        disk
    }

    /// Publishes the start of a job on this thread.
    fn begin(self: &Arc<Self>, disk: usize, is_inline: bool) {
        SLOT.with_borrow_mut(|slot| {
            let slot = match slot {
                Some(slot) if slot.watchdog.as_ptr() == Arc::as_ptr(self) => slot,
                other => other.insert(self.add_thread()),
            };
            if is_inline {
                slot.inline_job.store(slot.next_serial(), Relaxed);
            }
            slot.disk.store(disk, SeqCst);
        });
        if !self.is_awake.load(SeqCst) {
            self.wake();
        }
    }

    #[cold]
    fn add_thread(self: &Arc<Self>) -> Arc<Slot> {
        let (disk, inline_job, operation, last_serial) = Default::default();
        let slot =
            Arc::new(Slot { watchdog: Arc::downgrade(self), disk, inline_job, operation, last_serial });
        let sampled = Sampled { slot: Arc::downgrade(&slot), inline_job: (0, 0), operation: (0, 0) };
        self.threads.lock().push(sampled);
        slot
    }

    #[cold]
    fn wake(self: &Arc<Self>) {
        self.is_awake.store(true, SeqCst);
        let start = || {
            let watchdog = Arc::downgrade(self);
            let thread =
                std::thread::Builder::new().name("weir-watchdog".into()).spawn(move || watch(&watchdog));
            thread.expect("cannot start the watchdog thread").thread().clone()
        };
        self.thread.get_or_init(start).unpark();
    }

    /// Samples all threads and acts on the result. Returns whether a job is running.
    fn sample(&self) -> bool {
        let disks: Vec<Arc<WatchedDisk>> = self.disks.lock().iter().filter_map(Weak::upgrade).collect();
        let mut jobs = Vec::new();
        self.threads.lock().retain_mut(|sampled| {
            let Some(slot) = sampled.slot.upgrade() else { return false };
            let disk = slot.disk.load(SeqCst);
            let inline_samples = count_again(&mut sampled.inline_job, slot.inline_job.load(Relaxed));
            let age = SAMPLE_EVERY * count_again(&mut sampled.operation, slot.operation.load(Relaxed));
            let is_long = sampled.operation.0 % 2 == 1;
            let is_blocked = inline_samples > 0 || !is_long && !age.is_zero();
            let age = if is_long { age / LONG_OPERATION_FACTOR } else { age };
            jobs.extend((disk != 0).then_some(SampledJob { disk, age, inline_samples, is_blocked }));
            true
        });
        for disk in disks {
            let own = || jobs.iter().filter(|job| job.disk == disk.number);
            disk.stall.observe(own().map(|job| job.age).max().unwrap_or_default());
            disk.is_blocked.store(disk.stall.is_stalled() || own().any(|job| job.is_blocked), Relaxed);
        }
        if jobs.iter().any(|job| job.inline_samples == 1) {
            (self.rescue)(jobs.iter().filter(|job| job.inline_samples > 0).count());
        }
        !jobs.is_empty()
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }
}

/// Updates a serial number and the count of its earlier samples. Returns that count.
fn count_again(seen: &mut (u64, u32), serial: u64) -> u32 {
    *seen = (serial, if serial != 0 && serial == seen.0 { seen.1.saturating_add(1) } else { 0 });
    seen.1
}

/// The watchdog's thread. It ends with the host.
fn watch(watchdog: &Weak<Watchdog>) {
    loop {
        std::thread::sleep(SAMPLE_EVERY);
        let Some(strong) = watchdog.upgrade() else { return };
        // A job that starts after this store wakes the thread. The sample sees every earlier one.
        strong.is_awake.store(false, SeqCst);
        if strong.sample() {
            strong.is_awake.store(true, SeqCst);
        }
        drop(strong);
        while watchdog.upgrade().is_some_and(|watchdog| !watchdog.is_awake.load(SeqCst)) {
            std::thread::park();
        }
    }
}

impl Slot {
    /// An even number that this slot has not used.
    fn next_serial(&self) -> u64 {
        let serial = self.last_serial.load(Relaxed).wrapping_add(2);
        self.last_serial.store(serial, Relaxed);
        serial
    }
}

impl WatchedDisk {
    /// Starts a job on a thread that may block.
    pub(super) fn begin(&self) -> RunningJob<'_> {
        self.watchdog.begin(self.number, false);
        RunningJob { counted_in: None }
    }

    /// Starts a job on a thread of the runtime. None if the job must run on another thread.
    pub(super) fn begin_inline(&self) -> Option<RunningJob<'_>> {
        if self.is_blocked.load(Relaxed) {
            return None;
        }
        let watchdog = &self.watchdog;
        let others = watchdog.inline_jobs.fetch_add(1, Relaxed);
        let running = RunningJob { counted_in: Some(&watchdog.inline_jobs) };
        if others >= watchdog.inline_jobs_max {
            return None;
        }
        wake_chain::share_next_task();
        watchdog.begin(self.number, true);
        Some(running)
    }
}

impl Drop for RunningJob<'_> {
    fn drop(&mut self) {
        with_slot(|slot| {
            slot.inline_job.store(0, Relaxed);
            slot.disk.store(0, Relaxed);
        });
        if let Some(count) = self.counted_in {
            count.fetch_sub(1, Relaxed);
        }
    }
}

fn with_slot<T>(act: impl FnOnce(&Slot) -> T) -> Option<T> {
    SLOT.try_with(|slot| slot.borrow().as_deref().map(act)).ok().flatten()
}

fn timed<T>(is_long: bool, operation: impl FnOnce() -> T) -> T {
    with_slot(|slot| slot.operation.store(slot.next_serial() | u64::from(is_long), Relaxed));
    let result = operation();
    with_slot(|slot| slot.operation.store(0, Relaxed));
    result
}

/// Runs a file operation. Its time counts for the disk of the running job.
pub(crate) fn operation<T>(operation: impl FnOnce() -> T) -> T {
    timed(false, operation)
}

/// Runs a file operation whose time depends on the size of the file.
pub(crate) fn long_operation<T>(operation: impl FnOnce() -> T) -> T {
    timed(true, operation)
}

/// Runs an operation on a file outside of a job. Some file systems block even for cached pages.
pub(super) fn outside_of_job<T>(operation: impl FnOnce() -> T) -> T {
    if let Some(watchdog) = with_slot(|slot| slot.watchdog.upgrade()).flatten() {
        watchdog.begin(UNKNOWN_DISK, true);
    }
    let _running = RunningJob { counted_in: None };
    operation()
}
