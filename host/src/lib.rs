//! The operating system interface, passed as a value: clock, disk, network, entropy, tasks and hash seed.
//!
//! Each node runs on a `Host`. The real host (`real::host`) uses the machine. Simulated hosts (`sim::World`) share one
//! seed and one virtual time, and tests can crash, pause and disconnect them. No other part of Weir accesses the
//! machine directly.
//!
//! **Invariant:** this crate contains nothing specific to Kafka and has no global state. Two hosts in one process are
//! isolated from each other.

mod background;
mod backoff;
mod clock;
mod disk;
mod entropy;
mod file_access;
mod fs;
mod mutex;
mod net;
pub mod real;
pub mod sim;
mod spawn;
mod stall;
mod time_bounds;
mod usage;
mod warning_limiter;

use std::hash::BuildHasher;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

pub use background::Background;
pub use backoff::Backoff;
pub use clock::{Clock, Elapsed, Instant};
pub use disk::{Disk, DiskGone, DiskJob, is_transient, lasting};
pub use entropy::Entropy;
pub use file_access::FileAccess;
pub use fs::{File, Fs, LockGuard, OpenMode};
pub use mutex::Mutex;
pub use net::{
    Abort, Chunk, ConnectOptions, FileRegion, Listener, Net, ReadHalf, SocketOptions, Stream, WriteHalf,
};
pub use real::disk::Lane;
pub use real::net::DirectReader;
use spawn::Ends;
pub use spawn::{Task, TaskEnded, current};
pub use time_bounds::{TimeBounds, TimeReport};
pub use usage::{Busy, Usage};
pub use warning_limiter::WarningLimiter;

/// A node's access to time, tasks, disks, the network and randomness. Cloning is cheap.
#[derive(Clone)]
pub struct Host {
    inner: Arc<Inner>,
}

struct Inner {
    clock: Clock,
    net: Net,
    entropy: Entropy,
    spawner: Box<dyn spawn::Spawner>,
    disks: Box<dyn disk::Disks>,
    meter: Box<dyn usage::Meter>,
    hash_seed: u64,
    /// Tasks that have panicked and wait for their restart.
    missing_tasks: AtomicUsize,
}

impl Host {
    pub fn clock(&self) -> &Clock {
        &self.inner.clock
    }

    pub fn net(&self) -> &Net {
        &self.inner.net
    }

    pub fn entropy(&self) -> &Entropy {
        &self.inner.entropy
    }

    /// The job queue of a directory: the same directory gives the same queue.
    pub fn disk(&self, dir: &Path) -> Disk {
        self.inner.disks.disk(dir)
    }

    /// Starts a critical task, whose panic stops the node. Dropping the handle detaches the task.
    pub fn spawn<T: Send + 'static>(
        &self,
        name: &'static str,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Task<T> {
        spawn::start(self, (name, Ends::Node), future)
    }

    /// Starts a task whose panic ends only that task. It serves one client, which must not be able to stop the node.
    pub fn spawn_isolated<T: Send + 'static>(
        &self,
        name: &'static str,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Task<T> {
        spawn::start(self, (name, Ends::Task), future)
    }

    /// Starts a task that can safely restart at any time. After a panic, `make` creates a new future for it.
    pub fn spawn_restarting<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &'static str,
        mut make: impl FnMut() -> F + Send + 'static,
    ) -> Task<()> {
        spawn::start_restarting(self, name, Box::new(move || Box::pin(make())))
    }

    /// Runs code for one request. If it panics, reports the panic and returns None, and the node keeps running. The
    /// caller must then discard any state that the code may have partly changed.
    pub fn attempt<T>(&self, name: &'static str, act: impl FnOnce() -> T) -> Option<T> {
        let done = std::panic::catch_unwind(std::panic::AssertUnwindSafe(act));
        done.map_err(|panic| self.inner.spawner.panicked(name, Ends::Task, panic)).ok()
    }

    /// False while any task is waiting to restart after a panic.
    pub fn has_all_tasks(&self) -> bool {
        self.inner.missing_tasks.load(Ordering::SeqCst) == 0
    }

    /// The resource usage of this process. None in simulation.
    pub fn usage(&self) -> Option<Usage> {
        self.inner.meter.usage()
    }

    /// How busy this process' threads are; None in the simulation.
    pub fn busy(&self) -> Option<Busy> {
        self.inner.meter.busy()
    }

    /// A hash map whose order comes from the host: random in production (hash flooding), seeded in simulation.
    pub fn map<K, V>(&self) -> Map<K, V> {
        Map::with_hasher(self.hasher())
    }

    pub fn hasher(&self) -> SeededHash {
        SeededHash { seed: self.inner.hash_seed }
    }
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Host")
    }
}

/// A hash map created by `Host::map`.
#[allow(clippy::disallowed_types)] // The one place: its hasher is seeded.
pub type Map<K, V> = std::collections::HashMap<K, V, SeededHash>;

/// SipHash with a seed from the host.
#[derive(Clone, Copy, Debug)]
pub struct SeededHash {
    seed: u64,
}

impl BuildHasher for SeededHash {
    type Hasher = std::hash::DefaultHasher;

    fn build_hasher(&self) -> Self::Hasher {
        // The default hasher has a fixed key, so hash the seed first.
        let mut hasher = std::hash::DefaultHasher::new();
        std::hash::Hasher::write_u64(&mut hasher, self.seed);
        hasher
    }
}

#[cfg(test)]
mod conformance;
