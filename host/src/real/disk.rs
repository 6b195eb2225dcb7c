//! A directory's job queue on the real host.
//!
//! If the queue is idle, the caller runs a short job itself: a write to the page cache takes microseconds, less than a
//! hand-over to another thread. If a job is already running, new jobs are queued, and the directory's thread runs them
//! in order until the queue is empty. After a job that blocked, no jobs run inline for a while (`inline_policy`).
//! The `watchdog` handles a job that does not return.
//!
//!     idle --run--> caller runs it --no new jobs--> idle
//!                                  --jobs queued--> thread drains --empty--> idle
//!
//! A short job in a `Lane` bypasses the queue, unless an exclusive job or a slow job of its lane is pending. After a
//! job that has waited for a slow disk, the queued lanes run side by side, so that their waits do not add up.
//!
//! **Invariant:** an exclusive job runs alone, after all jobs that were called before it. A sync starts at its position
//! in the queue, but runs concurrently with later jobs (see `flush`).
#![allow(clippy::disallowed_methods)] // This is where the seam is: threads for each directory.

mod flush;
mod inline_policy;
mod lane;
mod low_priority;
mod side_by_side;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, MutexGuard, RwLockReadGuard};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use self::flush::Flushes;
use self::inline_policy::{InlineJob, InlinePolicy};
pub use self::lane::Lane;
use self::lane::{Gate, LaneId};
use self::low_priority::Background;
use crate::disk::{DiskKind, Disks};
use crate::fs::FsKind;
use crate::real::OnPanic;
use crate::real::watchdog::{RunningJob, Watchdog, WatchedDisk};
use crate::spawn::Ends;
use crate::stall::Stall;
use crate::{Disk, DiskGone, File, Fs, Mutex};

const FS: Fs = Fs::new(FsKind::Real);
/// A job or sync of this duration shows that the disk is slow.
const SLOW_FROM: Duration = Duration::from_millis(100);
/// The jobs, and the syncs, that wait for a slow disk at the same time.
const SLOW_THREADS_MAX: usize = 64;

type Job = Box<dyn FnOnce(&Fs) + Send>;

enum Queued {
    /// An exclusive job has no lane.
    Job(Option<LaneId>, Job),
    Sync(File, oneshot::Sender<io::Result<()>>),
}

#[derive(Default)]
struct State {
    queue: VecDeque<Queued>,
    /// A caller or the thread is running a job.
    busy: bool,
    /// The thread is running the jobs, or is about to.
    thread_owns: bool,
    thread_started: bool,
    closed: bool,
}

struct Shared {
    state: Mutex<State>,
    wake: Condvar,
    gate: Gate,
    flushes: Arc<Flushes>,
    background: Background,
    /// Writes go to the page cache, so they may be fast while reads are slow.
    inline_writes: InlinePolicy,
    inline_reads: InlinePolicy,
    watched: Arc<WatchedDisk>,
    on_panic: OnPanic,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        // Jobs run outside the lock, so their panics cannot poison it.
        self.state.lock()
    }

    /// Starts the syncs that are queued ahead of the next job.
    fn release_syncs(&self, state: &mut State) {
        while let Some(Queued::Sync(..)) = state.queue.front() {
            if let Some(Queued::Sync(file, sender)) = state.queue.pop_front() {
                self.flushes.push(file, sender);
            }
        }
    }
}

/// Closes the queue when the last handle is dropped.
struct Handle {
    shared: Arc<Shared>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.wake.notify_all();
        self.shared.flushes.close();
    }
}

/// The job queue of one directory. Cloning shares the queue.
#[derive(Clone)]
pub(crate) struct RealDisk {
    handle: Arc<Handle>,
}

impl std::fmt::Debug for RealDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RealDisk")
    }
}

impl RealDisk {
    fn watched_by(watchdog: &Arc<Watchdog>, on_panic: OnPanic) -> RealDisk {
        let watched = watchdog.add_disk();
        let of_syncs = Arc::clone(&watched);
        let flushes = Flushes::new(move |file| {
            let _running = of_syncs.begin();
            file.sync()
        });
        RealDisk::of(flushes, watched, on_panic)
    }

    #[cfg(test)]
    fn new(on_panic: OnPanic) -> RealDisk {
        RealDisk::watched_by(&Watchdog::off(), on_panic)
    }

    #[cfg(test)]
    fn syncing_with(flushes: Arc<Flushes>, on_panic: OnPanic) -> RealDisk {
        RealDisk::of(flushes, Watchdog::off().add_disk(), on_panic)
    }

    pub(crate) fn stall(&self) -> &Stall {
        &self.handle.shared.watched.stall
    }

    fn of(flushes: Arc<Flushes>, watched: Arc<WatchedDisk>, on_panic: OnPanic) -> RealDisk {
        let shared = Shared {
            state: Mutex::default(),
            wake: Condvar::new(),
            gate: Gate::default(),
            flushes,
            background: Background::default(),
            inline_writes: InlinePolicy::new(),
            inline_reads: InlinePolicy::new(),
            watched,
            on_panic,
        };
        RealDisk { handle: Arc::new(Handle { shared: Arc::new(shared) }) }
    }

    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        let shared = &*self.handle.shared;
        let job = shared.gate.exclusive(job);
        // This block releases the lock. Holding it across an await would make the future not `Send`.
        let turn = {
            let inline =
                shared.inline_writes.begin().and_then(|it| Some((it, shared.watched.begin_inline()?)));
            let mut state = shared.lock();
            match inline.filter(|_| !state.busy) {
                Some(inline) => {
                    state.busy = true;
                    Ok((job, inline))
                }
                None => Err(self.queue(state, None, job)),
            }
        };
        let (job, (inline, _running)) = match turn {
            Ok(turn) => turn,
            Err(result) => return result.await.map_err(|_| DiskGone),
        };
        // No await follows, so the job runs to completion. The queue is released even if it panics.
        let _turn = Turn { shared, inline, _running };
        Ok(guarded(shared.on_panic, || job(&FS)))
    }

    pub(crate) async fn run_slow<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        self.run_queued(None, self.handle.shared.gate.exclusive(job)).await
    }

    /// None if a short job in this lane must be queued.
    pub(crate) fn begin_write_in(&self, lane: &Lane) -> Option<InlineTurn<'_>> {
        let shared = &*self.handle.shared;
        let entered = shared.gate.enter(lane)?;
        InlineTurn::begin(shared, &shared.inline_writes, Some(entered))
    }

    /// None if a short read must run on another thread.
    pub(crate) fn begin_read(&self) -> Option<InlineTurn<'_>> {
        let shared = &*self.handle.shared;
        InlineTurn::begin(shared, &shared.inline_reads, None)
    }

    pub(crate) async fn run_slow_in<T: Send + 'static>(
        &self,
        lane: &Lane,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        self.run_queued(Some(lane.id()), lane.slow(job)).await
    }

    pub(crate) async fn run_queued<T: Send + 'static>(
        &self,
        lane: Option<LaneId>,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        let result = self.queue(self.handle.shared.lock(), lane, job);
        result.await.map_err(|_| DiskGone)
    }

    pub(crate) async fn run_each<I: Send + 'static, T: Send + 'static>(
        &self,
        threads: usize,
        items: Vec<I>,
        job: impl Fn(&Fs, I) -> T + Send + Sync + 'static,
    ) -> Result<Vec<T>, DiskGone> {
        let watched = Arc::clone(&self.handle.shared.watched);
        let one = move |fs: &Fs, item| {
            let _running = watched.begin();
            job(fs, item)
        };
        self.run_slow(move |fs| side_by_side::run(threads, items, |item| one(fs, item))).await
    }

    pub(crate) async fn sync(&self, file: File) -> Result<io::Result<()>, DiskGone> {
        let (sender, result) = oneshot::channel();
        {
            let shared = &self.handle.shared;
            let mut state = shared.lock();
            if state.busy {
                state.queue.push_back(Queued::Sync(file, sender));
            } else {
                shared.flushes.push(file, sender);
            }
        }
        result.await.map_err(|_| DiskGone)
    }

    pub(crate) async fn read_slow<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        let shared = Arc::clone(&self.handle.shared);
        let run = move || {
            let _running = shared.watched.begin();
            guarded(shared.on_panic, || job(&FS))
        };
        tokio::task::spawn_blocking(run).await.map_err(|_| DiskGone)
    }

    pub(crate) async fn run_in_background<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        let shared = Arc::clone(&self.handle.shared);
        // The job runs on a thread of its own, which is not watched: it may be starved in the middle of an operation.
        self.read_slow(move |fs| shared.background.run(|| job(fs))).await
    }

    /// Appends a job to the queue, and hands the queue to the thread if no job is running.
    fn queue<T: Send + 'static>(
        &self,
        mut state: MutexGuard<'_, State>,
        lane: Option<LaneId>,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        state.queue.push_back(Queued::Job(
            lane,
            Box::new(move |fs| {
                // The job runs even if the caller has stopped waiting.
                let _ = sender.send(job(fs));
            }),
        ));
        if !state.thread_started {
            state.thread_started = true;
            let shared = Arc::clone(&self.handle.shared);
            start_thread("weir-disk", move || drain(&shared));
        }
        if !state.busy {
            state.busy = true;
            state.thread_owns = true;
            self.handle.shared.wake.notify_one();
        }
        result
    }
}

/// Runs a job. A panic poisons locks, so it stops the node regardless of which task submitted the job.
fn guarded<T>(on_panic: OnPanic, job: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(job)).unwrap_or_else(|panic| {
        on_panic.report("disk job", Ends::Node, &panic);
        resume_unwind(panic)
    })
}

fn start_thread(name: &str, work: impl FnOnce() + Send + 'static) {
    let started = std::thread::Builder::new().name(name.into()).spawn(work);
    assert!(started.is_ok(), "cannot start a disk thread");
}

/// Permits the caller to run one short job that bypasses the queue.
pub(crate) struct InlineTurn<'a> {
    policy: &'a InlinePolicy,
    inline: InlineJob,
    on_panic: OnPanic,
    _running: RunningJob<'a>,
    _entered: Option<RwLockReadGuard<'a, ()>>,
}

impl<'a> InlineTurn<'a> {
    fn begin(
        shared: &'a Shared,
        policy: &'a InlinePolicy,
        entered: Option<RwLockReadGuard<'a, ()>>,
    ) -> Option<InlineTurn<'a>> {
        let (inline, running) = (policy.begin()?, shared.watched.begin_inline()?);
        Some(InlineTurn { policy, inline, on_panic: shared.on_panic, _running: running, _entered: entered })
    }

    pub(crate) fn run<T>(self, job: impl FnOnce(&Fs) -> T) -> T {
        let result = guarded(self.on_panic, || job(&FS));
        self.policy.end(&self.inline);
        result
    }
}

/// Held while a caller runs an exclusive job inline. On drop, passes any newly queued jobs to the thread.
struct Turn<'a> {
    shared: &'a Shared,
    inline: InlineJob,
    _running: RunningJob<'a>,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.shared.inline_writes.end(&self.inline);
        let mut state = self.shared.lock();
        self.shared.release_syncs(&mut state);
        if state.queue.is_empty() {
            state.busy = false;
        } else {
            state.thread_owns = true;
            self.shared.wake.notify_one();
        }
    }
}

/// The directory's thread: waits until it owns the queue, runs all jobs, and releases the queue.
fn drain(shared: &Shared) {
    let run = |job: Job| {
        let _running = shared.watched.begin();
        // A panic fails only the job's caller, by dropping the sender. The queue continues.
        let _ = catch_unwind(AssertUnwindSafe(|| guarded(shared.on_panic, || job(&FS))));
    };
    let (mut state, mut is_slow) = (shared.lock(), false);
    loop {
        if state.thread_owns {
            shared.release_syncs(&mut state);
            let began = Instant::now();
            if is_slow && matches!(state.queue.front(), Some(Queued::Job(Some(_), _))) {
                let lanes = take_lanes(&mut state.queue);
                drop(state);
                side_by_side::run(SLOW_THREADS_MAX, lanes, |jobs| jobs.into_iter().for_each(run));
            } else if let Some(Queued::Job(_, job)) = state.queue.pop_front() {
                drop(state);
                run(job);
            } else {
                (state.thread_owns, state.busy, is_slow) = (false, false, false);
                continue;
            }
            (is_slow, state) = (began.elapsed() >= SLOW_FROM, shared.lock());
        } else if state.closed {
            return;
        } else {
            state = shared.wake.wait(state).expect("the lock is never poisoned");
        }
    }
}

/// Takes the jobs before the first exclusive one, by lane. The syncs among them stay, and so begin after them.
fn take_lanes(queue: &mut VecDeque<Queued>) -> Vec<Vec<Job>> {
    let end = queue.iter().position(|queued| matches!(queued, Queued::Job(None, _))).unwrap_or(queue.len());
    let (mut later, mut lanes) = (queue.split_off(end), BTreeMap::<_, Vec<Job>>::new());
    for queued in std::mem::take(queue) {
        match queued {
            Queued::Job(lane, job) => lanes.entry(lane).or_default().push(job),
            sync @ Queued::Sync(..) => queue.push_back(sync),
        }
    }
    queue.append(&mut later);
    lanes.into_values().collect()
}

/// One queue per directory.
pub(crate) struct RealDisks {
    queues: Mutex<BTreeMap<PathBuf, RealDisk>>,
    watchdog: Arc<Watchdog>,
    on_panic: OnPanic,
}

impl RealDisks {
    pub(crate) fn new(on_panic: OnPanic, watchdog: Arc<Watchdog>) -> RealDisks {
        RealDisks { queues: Mutex::default(), watchdog, on_panic }
    }
}

impl Disks for RealDisks {
    fn disk(&self, dir: &Path) -> Disk {
        let mut queues = self.queues.lock();
        let new = || RealDisk::watched_by(&self.watchdog, self.on_panic);
        Disk::new(DiskKind::Real(queues.entry(dir.to_owned()).or_insert_with(new).clone()))
    }
}
