//! Schedules disk jobs for a directory.
//!
//! Storage code is synchronous and accesses files only inside a job. This module decides when and on which thread a job
//! runs:
//!
//! | method | behaviour |
//! |---|---|
//! | `run` | Alone and in call order; may write. For short jobs (page cache): the caller runs it if the queue is idle. |
//! | `run_slow` | In the same order, always on the directory's thread. For jobs that sync or scan much data. |
//! | `run_in`, `run_slow_in` | The same for one log. They do not delay short jobs for other logs. |
//! | `run_each` | Like `run_slow`, with one job per item. The jobs of one call may run in parallel. |
//! | `sync` | Makes earlier writes to a file durable, concurrently with later jobs. |
//! | `read` | Concurrent; must not write. For short jobs (page cache): the caller runs it while the disk is fast. |
//! | `read_slow` | Concurrent, on another thread; must not write. For long scans, cold reads and directory syncs. |
//! | `run_beside` | Like `read_slow`, but may write files that no queued job uses. |
//! | `run_in_background` | Like `run_beside`, at the lowest CPU priority. For work that no request waits for. |
//!
//! Syncs that wait for the same file share one fdatasync (group commit).
//!
//! While a disk is stalled, `read` and `run_in` fail instead of waiting. All other jobs wait for the disk.
//!
//! In a simulation, every job starts after a seeded delay, may stall, and never runs on a crashed node.

use std::any::Any;
use std::io;
use std::marker::PhantomData;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::real::disk::RealDisk;
use crate::sim::SimDisk;
use crate::stall::Stall;
use crate::{File, FileAccess, Fs, Lane};

/// The job has written nothing, because the node is gone or stopping, or the disk is stalled. It is also the cause
/// of the I/O error that a job gets after [`FileAccess::revoke`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the disk is unavailable")]
pub struct DiskGone;

/// Whether an error is transient and not a disk failure: a lack of file descriptors, memory or disk space, an
/// interrupting signal, or [`DiskGone`]. The operation may be retried. A write may have stored its first bytes.
pub fn is_transient(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::EINTR))
        || error.kind() == io::ErrorKind::StorageFull
        || error.get_ref().is_some_and(|cause| cause.is::<DiskGone>())
}

/// Makes a transient error permanent, for an operation that cannot be retried.
pub fn lasting(error: io::Error) -> io::Error {
    if is_transient(&error) { io::Error::other(error.to_string()) } else { error }
}

pub(crate) trait Disks: Send + Sync {
    fn disk(&self, dir: &Path) -> Disk;
}

/// The queue of one directory. Cloning shares it.
#[derive(Clone, Debug)]
pub struct Disk {
    kind: DiskKind,
    access: Option<FileAccess>,
}

#[derive(Clone, Debug)]
pub(crate) enum DiskKind {
    Real(RealDisk),
    Sim(SimDisk),
}

impl Disk {
    pub(crate) fn new(kind: DiskKind) -> Disk {
        Disk { kind, access: None }
    }

    /// The same queue, for jobs that may use paths only until `access` is revoked.
    pub fn with_access(&self, access: FileAccess) -> Disk {
        Disk { kind: self.kind.clone(), access: Some(access) }
    }

    fn stall(&self) -> &Stall {
        match &self.kind {
            DiskKind::Real(disk) => disk.stall(),
            DiskKind::Sim(disk) => disk.stall(),
        }
    }

    /// From now on, the disk is stalled while one file operation has taken longer than `timeout`.
    pub fn set_stall_timeout(&self, timeout: Duration) {
        self.stall().set_timeout(timeout);
    }

    pub fn is_stalled(&self) -> bool {
        self.stall().is_stalled()
    }

    /// Waits until a stall has begun (true) or ended (false). Cancellation is safe.
    pub async fn until_stalled(&self, is_stalled: bool) {
        self.stall().until(is_stalled).await;
    }

    /// Polls `work` at least once, and drops it when the disk is stalled. A job that it has submitted runs later.
    pub async fn unless_stalled<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.stall().unless(work).await.ok()
    }

    /// Runs a short job that may write. A dropped future may or may not have run its job, but never half of it.
    pub fn run<T: Send + 'static>(&self, job: impl FnOnce(&Fs) -> T + Send + 'static) -> DiskJob<'_, T> {
        self.submit(Schedule::Short, job)
    }

    /// Runs a job that may take long or sync.
    pub fn run_slow<T: Send + 'static>(&self, job: impl FnOnce(&Fs) -> T + Send + 'static) -> DiskJob<'_, T> {
        self.submit(Schedule::Slow, job)
    }

    /// Like `run`, but the job may run at the same time as jobs in other lanes, and may overtake a short one in its own.
    pub async fn run_in<T: Send + 'static>(
        &self,
        lane: &Lane,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        if let DiskKind::Real(disk) = &self.kind
            && let Some(turn) = disk.begin_write_in(lane)
        {
            return Ok(turn.run(|fs| job(&fs.with_access(self.access.clone()))));
        }
        self.submit(Schedule::ShortIn(lane), job).await
    }

    /// Like `run_slow`, but short jobs in other lanes continue meanwhile.
    pub fn run_slow_in<'a, T: Send + 'static>(
        &'a self,
        lane: &'a Lane,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> DiskJob<'a, T> {
        self.submit(Schedule::SlowIn(lane), job)
    }

    /// Runs `job` for each item as one queue entry, on up to `threads` threads. The jobs must not share files. Returns
    /// the results in item order. If any job panics, all results are lost.
    pub async fn run_each<I: Send + 'static, T: Send + 'static>(
        &self,
        threads: usize,
        items: Vec<I>,
        job: impl Fn(&Fs, I) -> T + Send + Sync + 'static,
    ) -> Result<Vec<T>, DiskGone> {
        let access = self.access.clone();
        let job = move |fs: &Fs, item| job(&fs.with_access(access.clone()), item);
        match &self.kind {
            DiskKind::Real(disk) => disk.run_each(threads, items, job).await,
            // Run sequentially, so that a seed replays exactly.
            DiskKind::Sim(disk) => {
                disk.run(move |fs| items.into_iter().map(|item| job(fs, item)).collect()).await
            }
        }
    }

    /// Makes earlier jobs' writes to `file` durable. After one sync fails, all later syncs of this directory fail,
    /// because the kernel may have dropped the unwritten pages.
    pub async fn sync(&self, file: File) -> Result<io::Result<()>, DiskGone> {
        match &self.kind {
            DiskKind::Real(disk) => disk.sync(file).await,
            DiskKind::Sim(disk) => disk.sync(file).await,
        }
    }

    /// Runs a short job that only reads.
    pub async fn read<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        if let DiskKind::Real(disk) = &self.kind
            && let Some(turn) = disk.begin_read()
        {
            return Ok(turn.run(|fs| job(&fs.with_access(self.access.clone()))));
        }
        self.submit(Schedule::BesideUnlessStalled, job).await
    }

    /// Runs a job that may take long and writes only files that no queued job uses.
    pub fn run_beside<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> DiskJob<'_, T> {
        self.submit(Schedule::Beside, job)
    }

    /// Like `run_beside`, but the job yields the CPU to all other threads.
    pub fn run_in_background<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> DiskJob<'_, T> {
        self.submit(Schedule::Background, job)
    }

    /// Runs a job that only reads, and may take long.
    pub fn read_slow<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> DiskJob<'_, T> {
        self.submit(Schedule::Beside, job)
    }

    fn submit<'a, T: Send + 'static>(
        &'a self,
        schedule: Schedule<'a>,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> DiskJob<'a, T> {
        let access = self.access.clone();
        let job: AnyJob = Box::new(move |fs| Box::new(job(&fs.with_access(access))));
        DiskJob { result: self.submit_any(schedule, job), of_type: PhantomData }
    }

    fn submit_any<'a>(&'a self, schedule: Schedule<'a>, job: AnyJob) -> AnyFuture<'a> {
        match &self.kind {
            DiskKind::Real(disk) => match schedule {
                Schedule::Short => Box::pin(disk.run(job)),
                Schedule::Slow => Box::pin(disk.run_slow(job)),
                Schedule::SlowIn(lane) => Box::pin(disk.run_slow_in(lane, job)),
                Schedule::ShortIn(lane) => {
                    Box::pin(disk.stall().write(job, move |job| disk.run_queued(Some(lane.id()), job)))
                }
                Schedule::Beside => Box::pin(disk.read_slow(job)),
                Schedule::BesideUnlessStalled => Box::pin(disk.stall().read(disk.read_slow(job))),
                Schedule::Background => Box::pin(disk.run_in_background(job)),
            },
            DiskKind::Sim(disk) => match schedule {
                Schedule::Short | Schedule::Slow | Schedule::SlowIn(_) => Box::pin(disk.run(job)),
                Schedule::ShortIn(_) => Box::pin(disk.stall().write(job, |job| disk.run(job))),
                Schedule::Beside | Schedule::Background => Box::pin(disk.read(job)),
                Schedule::BesideUnlessStalled => Box::pin(disk.stall().read(disk.read(job))),
            },
        }
    }
}

/// When and where a job runs. The first four are queued.
enum Schedule<'a> {
    Short,
    Slow,
    SlowIn(&'a Lane),
    /// It fails if the disk is stalled.
    ShortIn(&'a Lane),
    Beside,
    BesideUnlessStalled,
    Background,
}

/// A job without its type. The queues are therefore compiled once, and not for each job.
type AnyJob = Box<dyn FnOnce(&Fs) -> Box<dyn Any + Send> + Send>;
type AnyFuture<'a> = Pin<Box<dyn Future<Output = Result<Box<dyn Any + Send>, DiskGone>> + Send + 'a>>;

/// The result of a job. The first poll submits the job.
#[must_use = "the job runs only if this is awaited"]
pub struct DiskJob<'a, T> {
    result: AnyFuture<'a>,
    of_type: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for DiskJob<'_, T> {
    type Output = Result<T, DiskGone>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.result.as_mut().poll(cx).map_ok(|result| *result.downcast().expect("the job returns this type"))
    }
}
