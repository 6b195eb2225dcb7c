//! A simulated directory's queue of jobs: in order, after a seeded delay, never after a crash.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::executor::{Executor, Life};
use super::files::{SharedDisk, SimFs};
use super::world::Nodes;
use crate::disk::{DiskKind, Disks};
use crate::fs::FsKind;
use crate::stall::Stall;
use crate::{Disk, DiskGone, File, Fs, Mutex};

/// Fault injection for a node's disk. The default has no faults and unlimited space.
#[derive(Clone, Debug)]
pub struct DiskFaults {
    /// The maximum random delay before a job starts.
    pub delay_max: Duration,
    /// The rate of jobs that are delayed by `stall`.
    pub stalls_per_million: u64,
    pub stall: Duration,
    /// How much each sync delays the result of its job. Other jobs run meanwhile.
    pub sync_time: Duration,
    /// No job of this directory runs while it is set.
    pub hung_dir: Option<PathBuf>,
    /// The rate of operations that fail with EIO.
    pub write_errors_per_million: u64,
    pub read_errors_per_million: u64,
    /// The rate of failed syncs. The write error rate applies if it is higher.
    pub sync_errors_per_million: u64,
    /// The rate of file and directory opens that fail with EMFILE.
    pub open_errors_per_million: u64,
    /// Writes beyond this fail with ENOSPC.
    pub capacity_bytes: u64,
    /// Files and directories beyond this number fail with ENOSPC. 0 is unlimited.
    pub capacity_inodes: u64,
}

impl Default for DiskFaults {
    fn default() -> DiskFaults {
        DiskFaults {
            delay_max: Duration::from_micros(200),
            stalls_per_million: 0,
            stall: Duration::from_millis(500),
            sync_time: Duration::ZERO,
            hung_dir: None,
            write_errors_per_million: 0,
            read_errors_per_million: 0,
            sync_errors_per_million: 0,
            open_errors_per_million: 0,
            capacity_bytes: u64::MAX,
            capacity_inodes: 0,
        }
    }
}

/// How often a job checks whether its directory still hangs.
const HUNG_RETRY_WAIT: Duration = Duration::from_millis(100);

type Job = Box<dyn FnOnce(&Fs) + Send>;

enum Queued {
    Job(Job),
    Sync(File, oneshot::Sender<io::Result<()>>),
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Queued>,
    busy: bool,
    /// A sync failed: no later one succeeds.
    has_failed: bool,
}

#[derive(Default)]
struct Directory {
    path: PathBuf,
    queue: Mutex<Queue>,
    stall: Stall,
}

/// Shared by all queues of one incarnation of a node.
pub(crate) struct SimDisks {
    pub(crate) executor: Arc<Executor>,
    pub(crate) life: Life,
    pub(crate) disk: SharedDisk,
    pub(crate) nodes: Nodes,
    queues: Mutex<BTreeMap<PathBuf, Arc<Directory>>>,
}

impl Disks for Arc<SimDisks> {
    fn disk(&self, dir: &Path) -> Disk {
        let mut queues = self.queues.lock();
        let new = || Arc::new(Directory { path: dir.to_owned(), ..Directory::default() });
        let dir = Arc::clone(queues.entry(dir.to_owned()).or_insert_with(new));
        Disk::new(DiskKind::Sim(SimDisk { node: Arc::clone(self), dir }))
    }
}

/// The job queue of one simulated directory.
#[derive(Clone)]
pub(crate) struct SimDisk {
    node: Arc<SimDisks>,
    dir: Arc<Directory>,
}

impl std::fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimDisk")
    }
}

impl SimDisk {
    pub(crate) fn stall(&self) -> &Stall {
        &self.dir.stall
    }

    /// Calls `act` after `delay`, or later if the directory hangs. The job has already hung for `hung`.
    fn after(&self, delay: Duration, hung: Duration, act: Box<dyn FnOnce() + Send>) {
        let this = self.clone();
        self.node.executor.after(delay, Some(self.node.life), move || {
            let disk = this.node.disk.lock();
            let hangs = disk.faults.hung_dir.as_ref() == Some(&this.dir.path);
            drop(disk);
            if !hangs {
                this.stall().observe(Duration::ZERO);
                return act();
            }
            if !this.stall().is_stalled() {
                this.stall().observe(hung);
            }
            this.after(HUNG_RETRY_WAIT, hung + HUNG_RETRY_WAIT, act);
        });
    }

    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        let (sender, result) = oneshot::channel();
        let node = Arc::clone(&self.node);
        self.push(Queued::Job(Box::new(move |fs| {
            let (output, syncing) = node.with_sync_time(|| job(fs));
            let send_result = move || drop(sender.send(output));
            if syncing.is_zero() {
                return send_result();
            }
            node.executor.after(syncing, Some(node.life), send_result);
        })));
        result.await.map_err(|_| DiskGone)
    }

    pub(crate) async fn sync(&self, file: File) -> Result<io::Result<()>, DiskGone> {
        let (sender, result) = oneshot::channel();
        self.push(Queued::Sync(file, sender));
        result.await.map_err(|_| DiskGone)
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        let (sender, result) = oneshot::channel();
        let node = Arc::clone(&self.node);
        // If the node crashes first, the event and its sender are dropped.
        let run = move || {
            drop(sender.send(job(&node.fs())));
            node.crash_if_due();
        };
        self.after(self.node.delay(), Duration::ZERO, Box::new(run));
        result.await.map_err(|_| DiskGone)
    }

    fn push(&self, queued: Queued) {
        if self.node.executor.is_alive(self.node.life) {
            self.dir.queue.lock().jobs.push_back(queued);
            self.start_next();
        }
    }

    /// Schedules the oldest job, unless one is under way.
    fn start_next(&self) {
        {
            let mut queue = self.dir.queue.lock();
            if queue.busy || queue.jobs.is_empty() {
                return;
            }
            queue.busy = true;
        }
        let this = self.clone();
        self.after(self.node.delay(), Duration::ZERO, Box::new(move || this.run_first()));
    }

    fn run_first(&self) {
        let first = {
            let mut queue = self.dir.queue.lock();
            queue.busy = false;
            queue.jobs.pop_front()
        };
        match first {
            Some(Queued::Job(job)) => job(&self.node.fs()),
            Some(Queued::Sync(file, sender)) => {
                // A sync covers only earlier writes. Later jobs may run before its result arrives.
                let mut queue = self.dir.queue.lock();
                let (result, syncing) = match queue.has_failed {
                    true => (Err(io::Error::other("an earlier sync failed")), Duration::ZERO),
                    false => self.node.with_sync_time(|| file.sync()),
                };
                queue.has_failed = result.is_err();
                drop(queue);
                let send_result = move || drop(sender.send(result));
                self.node.executor.after(self.node.delay() + syncing, Some(self.node.life), send_result);
            }
            None => {}
        }
        self.node.crash_if_due();
        self.start_next();
    }
}

impl SimDisks {
    pub(crate) fn new(executor: Arc<Executor>, life: Life, disk: SharedDisk, nodes: Nodes) -> SimDisks {
        SimDisks { executor, life, disk, nodes, queues: Mutex::default() }
    }

    fn fs(&self) -> Fs {
        Fs::new(FsKind::Sim(SimFs::new(Arc::clone(&self.disk), Arc::clone(&self.executor), self.life)))
    }

    /// Runs `act`, and also returns how long its syncs take.
    fn with_sync_time<T>(&self, act: impl FnOnce() -> T) -> (T, Duration) {
        let disk = || self.disk.lock();
        let before = disk().syncs;
        let output = act();
        let disk = disk();
        (output, disk.faults.sync_time * disk.syncs.wrapping_sub(before))
    }

    fn delay(&self) -> Duration {
        let (delay_max, stalls, stall) = {
            let disk = self.disk.lock();
            (disk.faults.delay_max, disk.faults.stalls_per_million, disk.faults.stall)
        };
        let delay = self.executor.duration_up_to(delay_max);
        if self.executor.below(1_000_000) < stalls { delay + stall } else { delay }
    }

    /// Crashes the node if an injected crash occurred during the last job.
    fn crash_if_due(&self) {
        let due = self.disk.lock().crashed_in_job;
        if let Some(kind) = due {
            self.nodes.crash(self.life.node, kind);
        }
    }
}
