//! The follower side of replication: assigns partitions to fetchers.
//!
//! ```text
//!   metadata --> replicas --> follow: leader 2, epoch 5 --> fetcher (2, 0) --+
//!                                                           fetcher (2, 1) --+--> broker 2
//!                             leads, or is gone ----------> out of its fetcher
//! ```
//!
//! Each leader has `num.replica.fetchers` fetchers, and a partition keeps its fetcher for a leader epoch. Topics whose
//! followers take writes have as many fetchers of their own, so that their bursts do not delay other topics.
//!
//! **Invariant:** a partition belongs to at most one fetcher, under the latest leader epoch of its role. The disk job
//! that appends a response detects an outdated epoch.

mod due;
mod fetch;
mod pace;
mod pipeline;
mod references;
mod run;
pub mod session;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Host, Instant, Mutex, Task};
use metadata::Image;
use protocol::Str;
use protocol::config::Configs;
use protocol::ids::PartitionId;
use settings::broken::Broken;
use tokio::sync::Notify;
use tracing::Instrument;
use wire::client::ClientSecurity;

pub use self::references::HeldBatches;
use crate::cluster::controller_link::ControllerLink;
use crate::cluster::metadata_cache::MetadataCache;
use crate::disks::log_dirs::LogDirs;
use crate::partition::Partition;
use crate::replication::replication_quotas::ReplicationQuotas;

/// The components that fetchers use.
pub struct FetcherContext {
    pub host: Host,
    pub node_id: i32,
    pub server: Arc<Configs>,
    /// `inter.broker.listener.name`
    pub listener: Str,
    pub security: Option<ClientSecurity>,
    pub metadata: Arc<MetadataCache>,
    pub link: Arc<ControllerLink>,
    pub log_dirs: Arc<LogDirs>,
    pub quotas: Arc<ReplicationQuotas>,
    pub held: Arc<dyn HeldBatches>,
    pub broken: Broken,
}

/// The leader that a replica follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    pub id: i32,
    pub epoch: i32,
}

/// A leader's broker id, the number of one of its fetchers, and whether the followers of its topics take writes.
type FetcherKey = (i32, u32, bool);

struct FetcherTask {
    fetcher: Arc<Fetcher>,
    task: Task<()>,
}

#[derive(Default)]
struct Fetchers {
    running: BTreeMap<FetcherKey, FetcherTask>,
    /// With the leader epoch.
    assigned: BTreeMap<PartitionId, (FetcherKey, i32)>,
    is_stopped: bool,
}

pub struct ReplicaFetchers {
    context: Arc<FetcherContext>,
    fetchers: Mutex<Fetchers>,
}

/// The partitions of one fetcher. The fetchers of copies also use this type.
#[derive(Default)]
pub struct Fetcher {
    followed: Mutex<BTreeMap<PartitionId, FollowedPartition>>,
    /// Counts the changes of `followed`.
    version: AtomicU64,
    /// Notified when a partition is added or its leader epoch changes.
    pub changed: Notify,
}

/// A partition in a fetcher.
#[derive(Clone)]
pub struct FollowedPartition {
    pub partition: Arc<Partition>,
    pub leader_epoch: i32,
    /// The earliest time of the next fetch after a failure.
    not_before: Instant,
    /// The number of consecutive failures.
    failures: u32,
}

impl ReplicaFetchers {
    pub fn new(context: FetcherContext) -> ReplicaFetchers {
        ReplicaFetchers { context: Arc::new(context), fetchers: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Fetchers> {
        self.fetchers.lock()
    }

    /// Sets the leader that each partition follows. None stops its fetches.
    pub fn follow(&self, image: &Image, partitions: Vec<(Arc<Partition>, Option<Leader>)>) {
        let mut fetchers = self.lock();
        if fetchers.is_stopped {
            return;
        }
        for (partition, leader) in partitions {
            let assigned = fetchers.assigned.get(&partition.id).copied();
            let key = leader.map(|leader| match assigned {
                // A late response to the former fetcher could truncate records that the new one has acknowledged.
                Some((key, epoch)) if (key.0, epoch) == (leader.id, leader.epoch) => key,
                _ => {
                    let settings = partition.settings(image, &self.context.server, self.context.node_id);
                    (leader.id, self.number(partition.id), settings.followers_take_writes())
                }
            });
            let former = assigned.map(|(key, _)| key);
            if former != key
                && let Some(former) = former
            {
                fetchers.remove(partition.id, former);
            }
            if let (Some(key), Some(leader)) = (key, leader) {
                self.assign(&mut fetchers, key, partition, leader.epoch);
            }
        }
        fetchers.running.retain(|_, running| {
            let is_used = !running.fetcher.is_empty();
            if !is_used {
                running.task.abort();
            }
            is_used
        });
    }

    fn assign(&self, fetchers: &mut Fetchers, key: FetcherKey, partition: Arc<Partition>, leader_epoch: i32) {
        let running = fetchers.running.entry(key).or_insert_with(|| {
            let fetcher = Arc::new(Fetcher::default());
            FetcherTask { task: self.spawn(&fetcher, key.0), fetcher }
        });
        let id = partition.id;
        running.fetcher.add(partition, leader_epoch);
        let former = fetchers.assigned.insert(id, (key, leader_epoch));
        assert!(former.is_none_or(|former| former.0 == key), "a partition belongs to at most one fetcher");
    }

    fn spawn(&self, fetcher: &Arc<Fetcher>, leader: i32) -> Task<()> {
        let context = Arc::clone(&self.context);
        let fetcher = Arc::clone(fetcher);
        let run = move || {
            let span = logging::debug_span!(parent: None, "replica_fetcher", leader);
            run::run(Arc::clone(&context), Arc::clone(&fetcher), leader).instrument(span)
        };
        self.context.host.spawn_restarting("replica fetcher", run)
    }

    /// Replaces the tasks of all fetchers. A task that a disk blocks ends when the disk responds.
    pub fn restart(&self) {
        for (key, running) in &mut self.lock().running {
            running.task.abort();
            running.task = self.spawn(&running.fetcher, key.0);
        }
    }

    /// Selects one of the leader's fetchers for a partition.
    fn number(&self, id: PartitionId) -> u32 {
        let count = u128::from(self.context.server.int("num.replica.fetchers").max(1).unsigned_abs());
        let spread = id.topic_id.0.wrapping_mul(31).wrapping_add(u128::from(id.partition.unsigned_abs()));
        u32::try_from(spread % count).expect("it is below a u32")
    }

    /// Stops all fetchers.
    pub fn stop(&self) {
        let mut fetchers = self.lock();
        fetchers.is_stopped = true;
        for running in std::mem::take(&mut fetchers.running).into_values() {
            running.task.abort();
        }
    }
}

impl Fetchers {
    fn remove(&mut self, id: PartitionId, key: FetcherKey) {
        self.assigned.remove(&id);
        if let Some(running) = self.running.get(&key) {
            running.fetcher.remove(id);
            // The leader may have resigned because its disk hangs, and then never responds to the running fetch.
            running.fetcher.changed.notify_one();
        }
    }
}

impl Fetcher {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionId, FollowedPartition>> {
        self.followed.lock()
    }

    /// Locks the partitions for a change.
    fn edit(&self) -> MutexGuard<'_, BTreeMap<PartitionId, FollowedPartition>> {
        let followed = self.lock();
        self.version.fetch_add(1, Ordering::Relaxed);
        followed
    }

    fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }

    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    pub fn remove(&self, id: PartitionId) {
        self.edit().remove(&id);
    }

    pub fn add(&self, partition: Arc<Partition>, leader_epoch: i32) {
        if self.lock().get(&partition.id).is_some_and(|known| known.leader_epoch == leader_epoch) {
            return;
        }
        let mut followed = self.edit();
        let not_before = Instant::default();
        followed.insert(partition.id, FollowedPartition { partition, leader_epoch, not_before, failures: 0 });
        self.changed.notify_one();
    }

    /// The partitions that are due for a fetch.
    pub fn due(&self, now: Instant) -> Vec<FollowedPartition> {
        self.lock().values().filter(|f| f.not_before <= now).cloned().collect()
    }

    /// The time when the next delayed partition is due.
    pub fn next_due(&self, now: Instant) -> Option<Instant> {
        self.lock().values().map(|f| f.not_before).filter(|at| *at > now).min()
    }

    /// Updates a partition's state, unless its leader epoch has changed.
    fn update(&self, of: &FollowedPartition, change: impl FnOnce(&mut FollowedPartition)) {
        if let Some(known) = self.edit().get_mut(&of.partition.id)
            && known.leader_epoch == of.leader_epoch
        {
            change(known);
        }
    }

    pub fn succeeded(&self, of: &FollowedPartition) {
        if of.failures > 0 {
            self.update(of, |known| known.failures = 0);
        }
    }

    /// Delays the partition's next fetch. The backoff grows with each failure, up to `wait_max`.
    ///
    /// It has no jitter, unlike `host::Backoff`, so that partitions that failed together share their next request.
    pub fn failed(&self, of: &FollowedPartition, now: Instant, (wait_min, wait_max): (Duration, Duration)) {
        let wait = wait_min.saturating_mul(1 << of.failures.min(16)).min(wait_max.max(wait_min));
        self.update(of, |known| {
            known.failures = known.failures.saturating_add(1);
            known.not_before = now + wait;
        });
    }

    /// Delays the partition's next fetch without counting a failure.
    pub fn waits(&self, of: &FollowedPartition, until: Instant) {
        self.update(of, |known| known.not_before = until);
    }

    /// Stops fetching the partition until its leader or epoch changes, for example because its log dir failed.
    pub fn gives_up(&self, of: &FollowedPartition) {
        let mut followed = self.edit();
        if followed.get(&of.partition.id).is_some_and(|known| known.leader_epoch == of.leader_epoch) {
            followed.remove(&of.partition.id);
        }
    }
}
