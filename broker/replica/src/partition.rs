//! One replica of a partition on this broker: its role, epochs, high watermark and waiting requests.
//!
//! ```text
//!   log start      last stable      high watermark        log end
//!      |----------------|------------------|------------------|
//!      read_committed -->                   committed: the whole ISR has it
//!      read_uncommitted ------------------->                  followers read up to here
//! ```
//! One mutex protects the log and is locked only inside disk jobs. A second mutex protects the state and is held
//! briefly. Code that needs both locks the log first. Role changes and appends both hold the lock of the log, so no
//! record is written in an epoch that has ended.
//!
//! **Invariant:** log start <= last stable offset <= high watermark <= log end. The high watermark of a leader is the
//! smallest log end offset of its ISR, and never decreases while the replica leads.

mod admin;
mod append;
mod cached_settings;
mod checkpoint;
mod cleaning;
pub mod comparison;
mod copy;
mod damage;
mod failure;
mod flushing;
mod follower;
mod follower_commits;
mod followers;
mod isr;
mod listing;
mod local_read;
mod measure;
mod offset_lookup;
mod patches;
mod read;
pub mod read_set;
mod references;
mod relocation;
mod remote_reads;
mod role;
mod tiers;
mod traffic;
mod transactions;
pub mod waiters;

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, MutexGuard, RwLock, Weak};
use std::time::Duration;

use host::{Clock, Disk, DiskGone, FileAccess, Fs, Lane, Mutex};
use metrics::TopicMetrics;
use protocol::ids::{Offset, PartitionId};
use protocol::{Str, Uuid};
use settings::broken::Broken;
use storage::{Log, OpenTransaction};
use tiered::{RemoteLog, RemoteStore};
use tokio::sync::Notify;

use crate::disks::log_dirs::Dir;
use crate::partition::waiters::{Isolation, Parked, Waiters, Wake};

pub use admin::{DeleteRecordsError, ReplayError};
pub use append::{AppendError, AppendRequest, CommitWait};
pub use cached_settings::CachedSettings;
pub use cleaning::{Cleaned, CleaningPace};
pub use copy::{CopyStatus, ForwardedProduce, LockedCopy};
pub use damage::{CHECK_STEP_BYTES, DamageByDir, Suspect};
pub use flushing::RequiredFlush;
pub use follower::{FollowError, Position, Replicated};
pub use followers::FollowerFetch;
pub use isr::{IsrChange, IsrOutcome};
pub use measure::{LogMeasure, Measure, RecordSpan, Rest, Survey, Unread};
pub use offset_lookup::{OffsetError, OffsetFound, OffsetQuery};
pub use patches::PatchError;
pub use read::{Fetched, LeaderError, ReadError, ReadRequest, Tier};
pub use references::Holders;
pub use relocation::{FutureLog, Relocated, RelocationError};
pub use role::{Registration, Role};
pub use tiers::RemoteStatus;
pub use traffic::RecentTraffic;

/// The services and settings of the broker that a partition uses.
#[derive(Clone, Debug)]
pub struct PartitionContext {
    pub clock: Clock,
    /// `replica.lag.time.max.ms`
    pub lag_max: Duration,
    /// Notified when the log start offset changes and must be checkpointed.
    pub log_start_due: Arc<Notify>,
    /// Notified when the topic sets `flush.ms`.
    pub timed_flush_due: Arc<Notify>,
    pub damage: Arc<DamageByDir>,
    /// None if the broker has no bucket.
    pub remote: Option<Arc<RemoteStore>>,
    pub broken: Broken,
}

/// The location of a log. A log can move to another log directory of the broker.
#[derive(Debug)]
pub struct Place {
    pub log_dir: PathBuf,
    pub directory_id: Uuid,
    /// Revoked when the log is removed, because a new log may get the same path.
    pub access: FileAccess,
    /// Its jobs need `access`.
    disk: Disk,
}

impl Place {
    pub fn new(dir: &Dir, access: FileAccess) -> Place {
        Place {
            log_dir: dir.files.path().to_owned(),
            directory_id: dir.files.directory_id(),
            disk: dir.disk.with_access(access.clone()),
            access,
        }
    }
}

/// One replica on this broker.
#[derive(Debug)]
pub struct Partition {
    pub id: PartitionId,
    pub topic: Str,
    pub metrics: Arc<TopicMetrics>,
    place: RwLock<Arc<Place>>,
    log: Mutex<Log>,
    lane: Lane,
    state: Mutex<State>,
    /// Notified when a follower reports a new log start offset, or this replica checkpoints its own.
    log_start_moved: Notify,
    /// The records in the bucket. None if the broker has no bucket.
    remote: Option<Arc<RemoteLog>>,
    /// Notified when a round of tiering must not wait for its regular time.
    tiering_due: Notify,
    role_changed: Notify,
    /// Outside of the state, so that a fetch counts it without a lock.
    consumed_bytes: AtomicU64,
}

/// Everything about a partition that can be read without the lock of the log. Each part is defined next to its code.
#[derive(Debug)]
struct State {
    context: PartitionContext,
    settings: Option<CachedSettings>,
    offsets: Offsets,
    /// The epoch of the last record, or -1.
    last_record_epoch: i32,
    /// Bytes that are appended but not readable yet.
    unreadable_bytes: u64,
    oldest_transaction: Option<OpenTransaction>,
    membership: role::Membership,
    replication: isr::ReplicaPositions,
    durability: flushing::Durability,
    checkpoint: checkpoint::Checkpoint,
    cleanup: cleaning::Cleanup,
    damages: damage::Damages,
    comparisons: comparison::Comparisons,
    copy: copy::CopyFlow,
    tiers: tiers::Tiers,
    waiters: Waiters,
    recent: references::RecentBatches,
    measured: LogMeasure,
    traffic: traffic::Traffic,
}

/// The offsets of a partition at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offsets {
    pub log_start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
}

impl Offsets {
    /// The end of the readable records at this isolation level.
    pub fn readable_end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
            Isolation::LogEnd => self.log_end,
        }
    }

    fn assert_ordered(&self) {
        assert!(self.log_start <= self.last_stable, "the last stable offset is within the log: {self:?}");
        assert!(self.last_stable <= self.high_watermark, "only committed records are stable: {self:?}");
        assert!(self.high_watermark <= self.log_end, "the high watermark is within the log: {self:?}");
    }
}

impl Partition {
    /// Creates a partition for an open log. It has no role yet.
    pub fn new(
        id: PartitionId,
        topic: Str,
        place: Place,
        context: PartitionContext,
        metrics: Arc<TopicMetrics>,
        mut log: Log,
    ) -> Partition {
        let now = context.clock.now();
        let remote =
            context.remote.as_ref().map(|store| RemoteLog::new(store, id, Arc::clone(&metrics.remote)));
        let state = State {
            context,
            settings: None,
            offsets: Offsets {
                log_start: log.log_start_offset(),
                last_stable: log.last_stable_offset(),
                high_watermark: log.high_watermark(),
                log_end: log.log_end_offset(),
            },
            last_record_epoch: log.last_record_epoch().unwrap_or(-1),
            unreadable_bytes: 0,
            oldest_transaction: log.observe_transactions(|| now),
            membership: role::Membership::new(),
            replication: isr::ReplicaPositions::new(&log),
            durability: flushing::Durability::new(&log, now),
            checkpoint: checkpoint::Checkpoint::new(&log),
            cleanup: cleaning::Cleanup::new(&mut log),
            damages: damage::Damages::default(),
            comparisons: comparison::Comparisons::default(),
            copy: copy::CopyFlow::default(),
            tiers: tiers::Tiers::new(&log),
            waiters: Waiters::default(),
            recent: references::RecentBatches::default(),
            measured: LogMeasure::default(),
            traffic: traffic::Traffic::new(now),
        };
        let log = Mutex::new(log);
        let state = Mutex::new(state);
        let log_start_moved = Notify::new();
        let tiering_due = Notify::new();
        let role_changed = Notify::new();
        let place = RwLock::new(Arc::new(place));
        Partition {
            id,
            topic,
            metrics,
            place,
            log,
            lane: Lane::default(),
            state,
            log_start_moved,
            remote,
            tiering_due,
            role_changed,
            consumed_bytes: AtomicU64::new(0),
        }
        .with_damage_noted()
    }

    pub fn place(&self) -> Arc<Place> {
        Arc::clone(&self.place.read().expect("no code that holds this lock panics"))
    }

    pub fn disk(&self) -> Disk {
        self.place().disk.clone()
    }

    /// Runs a short disk job that may write. It must hold the lock of the log while it uses files.
    pub async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        self.place().disk.run_in(&self.lane, job).await
    }

    /// Like `run`, for a job that may take long or sync.
    pub async fn run_slow<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        self.place().disk.run_slow_in(&self.lane, job).await
    }

    /// Reads a value that the log has in memory.
    pub async fn query_log<T: Send + 'static>(
        self: &Arc<Self>,
        query: impl FnOnce(&Log) -> T + Send + 'static,
    ) -> Result<T, DiskGone> {
        let partition = Arc::clone(self);
        self.disk().read(move |_| query(&partition.log())).await
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Locks the log. Call this only inside a disk job.
    pub fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock()
    }

    pub fn offsets(&self) -> Offsets {
        self.state().offsets
    }

    /// Parks a fetch until records beyond `seen` are readable, or wakes it if they already are. `place` is the index of
    /// this partition in the fetch.
    pub fn park(
        self: &Arc<Self>,
        (parked, place): (&Arc<Parked>, usize),
        wake: impl Into<Wake>,
        seen: &Offsets,
    ) -> Option<ParkGuard> {
        let wake: Wake = wake.into();
        let isolation = wake.isolation;
        let mut state = self.state();
        let now = state.offsets;
        let beyond = seen.readable_end(isolation);
        // Consumers wait at followers too.
        let may_wait = state.membership.role == Role::Leader
            || state.membership.role == Role::Follower && isolation != Isolation::LogEnd;
        if now != *seen || !may_wait {
            parked.note(place);
        }
        if !may_wait || now.readable_end(isolation) > beyond || (wake.at_any_change && now != *seen) {
            parked.wake();
            return None;
        }
        let id = state.waiters.park((parked, place), wake, beyond);
        Some(ParkGuard { partition: Arc::downgrade(self), id })
    }

    /// The files of segments that were deleted since the last call; see `deleted_files`.
    pub fn take_deleted(&self) -> Vec<PathBuf> {
        std::mem::take(&mut self.state().cleanup.deleted)
    }

    /// Flushes and closes the log. Later appends fail. Call this inside a disk job.
    pub fn close(&self, fs: &Fs) -> std::io::Result<()> {
        let mut log = self.log();
        log.close(fs)?;
        self.state().observe(&mut log);
        Ok(())
    }
}

/// The entry of a fetch among the waiters. Dropping it removes the entry.
#[derive(Debug)]
pub struct ParkGuard {
    /// Weak, because an abandoned fetch session must not keep the files of a deleted partition open.
    partition: Weak<Partition>,
    id: u64,
}

impl ParkGuard {
    pub fn partition(&self) -> Option<Arc<Partition>> {
        self.partition.upgrade()
    }
}

impl Drop for ParkGuard {
    fn drop(&mut self) {
        if let Some(partition) = self.partition() {
            partition.state().waiters.unpark(self.id);
        }
    }
}

impl State {
    fn flush_interval(&self) -> Option<Duration> {
        let millis = self.settings()?.log.flush_ms;
        (millis < i64::MAX).then(|| Duration::from_millis(millis.unsigned_abs()))
    }

    /// The end of the readable records at this isolation level.
    fn readable_end(&self, isolation: Isolation) -> Offset {
        if self.context.broken.reads_ahead {
            self.offsets.log_end
        } else {
            self.offsets.readable_end(isolation)
        }
    }

    /// Updates the state from the log, advances the high watermark if possible, and wakes the waiters that can
    /// continue.
    fn observe(&mut self, log: &mut Log) {
        let before = self.offsets;
        self.offsets.log_start = log.log_start_offset();
        self.offsets.log_end = log.log_end_offset();
        self.tiers.local_start = log.local_log_start_offset();
        self.cleanup.cleaned_to = log.cleaned_to();
        self.durability.observe(log, &self.context.clock);
        if self.offsets.log_start != before.log_start {
            self.cleanup.deleted.extend(log.take_deleted());
            self.context.log_start_due.notify_one();
        }
        self.last_record_epoch = log.last_record_epoch().unwrap_or(-1);
        if self.membership.role == Role::Leader
            && let Some(target) = self.commit_point()
            && target > log.high_watermark()
        {
            log.set_high_watermark(target);
        }
        self.offsets.high_watermark = log.high_watermark();
        self.offsets.last_stable = if self.context.broken.ignores_last_stable_offset {
            log.high_watermark()
        } else {
            log.last_stable_offset()
        };
        // A disk error can interrupt a truncation between two of these offsets.
        if log.failure().is_none() {
            self.offsets.assert_ordered();
        }
        self.assert_replication_fits_role();
        self.oldest_transaction = log.observe_transactions(|| self.context.clock.now());
        let readable = self.offsets.high_watermark == self.offsets.log_end;
        let bytes = match self.membership.role {
            // A follower does not count readable bytes. It wakes its readers, and they read again.
            Role::Follower => u64::from(u32::MAX),
            _ if readable => std::mem::take(&mut self.unreadable_bytes),
            _ => self.unreadable_bytes,
        };
        if self.offsets != before {
            self.waiters.advance(&self.offsets, bytes);
        }
    }

    /// The smallest log end offset of the replicas that commits wait for. None while the ISR is below its minimum: a
    /// replica that leaves such an ISR stays eligible as leader, because nothing is committed without it (KIP-966).
    fn commit_point(&self) -> Option<Offset> {
        if self.membership.is_under_min_isr(self.replication.min_insync_replicas) {
            return None;
        }
        let own =
            if self.durability.counts_flushed { self.durability.flushed_end } else { self.offsets.log_end };
        let mut point = own;
        for (id, follower) in self.replication.followers.iter() {
            // A follower that has not fetched in this leader epoch is not known to have any record.
            let end = follower.log_end.unwrap_or(Offset::ZERO);
            if end < point && self.is_waited_for(id) && !self.context.broken.commits_alone {
                point = end;
            }
        }
        Some(point)
    }
}
