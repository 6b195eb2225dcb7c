//! Appends the batches of producers and coordinators on the leader, and waits for their commit.

use std::sync::Arc;

use host::{DiskGone, Fs};
use protocol::batch::{Batch, BatchHeader};
use protocol::ids::{LeaderEpoch, Offset};
use settings::topic_settings::TopicSettings;
use settings::write_policy::{Write, WriteConditions, WriteKind, WriteRefusal};
use storage::{Appended, LeaderBatch, Log, Origin};
use tokio::sync::oneshot;

use super::flushing::RequiredFlush;
use super::references::{Holders, RecentBatch};
use super::waiters::Commit;
use super::{LeaderError, Partition, State};

/// Why nothing was appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error(transparent)]
    Refused(#[from] WriteRefusal),
    #[error("the ISR has {in_sync} members, but min.insync.replicas requires {wanted}")]
    NotEnoughReplicas { in_sync: usize, wanted: usize },
    #[error("the log ends at offset {}, not at the expected offset {}", .end.0, .expected.0)]
    UnexpectedOffset { expected: Offset, end: Offset },
    #[error(transparent)]
    Log(#[from] storage::AppendError),
    #[error("the log cannot be flushed: {0}")]
    Flush(std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl AppendError {
    /// Whether the error is a disk failure, which takes the log directory offline.
    pub fn is_failure(&self) -> bool {
        match self {
            AppendError::Log(error) => error.is_failure(),
            AppendError::Flush(error) => !host::is_transient(error),
            AppendError::Leader(_) | AppendError::NotEnoughReplicas { .. } => false,
            AppendError::Refused(_) | AppendError::UnexpectedOffset { .. } | AppendError::Disk(_) => false,
        }
    }
}

/// A batch for [`Partition::append_as_leader`].
#[derive(Debug)]
pub struct AppendRequest {
    pub batch: Batch,
    pub origin: Origin,
    pub settings: Arc<TopicSettings>,
    pub now_ms: i64,
    /// Reject the batch if the ISR is smaller than `min.insync.replicas` (acks=all).
    pub requires_min_isr: bool,
    /// If set, reject the batch in any other leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    pub conditions: WriteConditions,
    /// The followers that already have the batch. They get a reference instead of its bytes.
    pub holders: Option<Box<Holders>>,
}

fn write_kind(log: &Log, batch: &BatchHeader) -> WriteKind {
    if batch.is_control() {
        let producer = log.producers().producers().get(&batch.producer_id.0);
        let ends_open_transaction = producer.is_some_and(|it| it.transaction_first_offset.is_some());
        WriteKind::Marker { ends_open_transaction }
    } else if log.producers().is_duplicate(batch) {
        WriteKind::Duplicate
    } else {
        WriteKind::Records
    }
}

impl State {
    /// Checks that this replica may append the batch, and returns the leader epoch for it.
    fn check_append(
        &self,
        log: &Log,
        index: i32,
        request: &AppendRequest,
    ) -> Result<LeaderEpoch, AppendError> {
        self.check_leader(request.leader_epoch)?;
        if let Some(policy) = self.policy().filter(|policy| !policy.accepts_all(request.conditions)) {
            policy.decide(&Write {
                kind: write_kind(log, &request.batch.header),
                conditions: request.conditions,
                partition: index,
                leader_epoch: self.membership.leader_epoch,
                is_copy_complete: self.copy.is_complete,
                has_uncommitted_records: self.offsets.high_watermark < self.offsets.log_end,
            })?;
        }
        let in_sync = self.membership.isr.len();
        let wanted = self.membership.min_isr(request.settings.min_insync_replicas);
        if request.requires_min_isr && in_sync < wanted {
            return Err(AppendError::NotEnoughReplicas { in_sync, wanted });
        }
        if let Some(expected) = request.conditions.expected_offset
            && expected != log.log_end_offset()
        {
            return Err(AppendError::UnexpectedOffset { expected, end: log.log_end_offset() });
        }
        Ok(LeaderEpoch(self.membership.leader_epoch))
    }
}

impl Partition {
    /// Appends a batch as the leader, and flushes it if the topic requires that. Returns its offsets and the leader
    /// epoch. Pass both to [`Partition::committed`] to wait for the commit.
    ///
    /// Cancellation is safe: the disk job runs completely or not at all.
    pub async fn append_as_leader(
        self: &Arc<Self>,
        request: AppendRequest,
    ) -> Result<(Appended, i32), AppendError> {
        let (appended, epoch, flush) = self.append_before_flush(request).await?;
        if let Some(flush) = flush {
            flush.run().await.map_err(AppendError::Flush)?;
        }
        Ok((appended, epoch))
    }

    /// Like [`Partition::append_as_leader`], but leaves the flush to the caller, so that it can overlap with others.
    pub async fn append_before_flush(
        self: &Arc<Self>,
        request: AppendRequest,
    ) -> Result<(Appended, i32, Option<RequiredFlush>), AppendError> {
        let partition = Arc::clone(self);
        let always_flushes = request.settings.flush_on_acknowledge;
        let job = move |fs: &Fs| {
            let mut log = partition.log();
            let epoch = partition.state().check_append(&log, partition.id.partition, &request)?;
            let AppendRequest { batch, origin, settings, now_ms, holders, .. } = request;
            let bytes = batch.size_bytes() as u64;
            let records = batch.header.record_count.max(0) as u64;
            let crc = batch.header.crc;
            let batch = LeaderBatch { batch, origin, epoch, timestamp_type: settings.timestamp_type, now_ms };
            let appended = log.append(fs, batch, &settings.log)?;
            let mut state = partition.state();
            assert_eq!(state.membership.leader_epoch, epoch.0, "the lock of the log holds the leader epoch");
            partition.count_append(&mut state, &appended, records, bytes);
            if settings.followers_take_writes() && !appended.duplicate {
                state.recent.push(
                    epoch.0,
                    log.high_watermark(),
                    RecentBatch::new(&appended, bytes, crc, holders),
                );
            }
            state.observe(&mut log);
            Ok::<_, AppendError>((appended, epoch))
        };
        let (appended, epoch) = self.run(job).await??;
        let flush = (appended.flush_due || always_flushes).then(|| RequiredFlush::new(self, &appended));
        Ok((appended, epoch.0, flush))
    }

    /// The end of the log after all appends that were checked with earlier settings. It returns when that offset is
    /// flushed and committed. None if this replica does not lead until then.
    pub async fn durable_end(self: &Arc<Self>) -> Option<Offset> {
        let partition = Arc::clone(self);
        let job = move |_: &Fs| {
            let log = partition.log();
            let state = partition.state();
            state.check_leader(None).ok().map(|()| (log.log_end_offset(), state.membership.leader_epoch))
        };
        let (end, epoch) = self.run(job).await.ok()??;
        self.flush_to(end, true).await.ok()?;
        matches!(self.committed(end - 1, epoch).wait().await, Commit::Reached).then_some(end)
    }

    /// Records an append on the leader in the metrics and the state.
    pub(super) fn count_append(&self, state: &mut State, appended: &Appended, records: u64, bytes: u64) {
        if !appended.duplicate {
            self.metrics.messages_in.inc_by(records);
            self.metrics.bytes_in.inc_by(bytes);
            state.traffic.produced_bytes += bytes;
            state.unreadable_bytes += bytes;
        }
        state.durability.wants_flush |= appended.rolled;
    }

    /// Waits until the record at `last_offset`, appended under `leader_epoch`, is committed.
    pub fn committed(&self, last_offset: Offset, leader_epoch: i32) -> CommitWait {
        self.committed_if(last_offset, |state| state.membership.leads_in(leader_epoch))
    }

    /// Like `committed`, but also in a later epoch of the same leader.
    pub fn committed_for_producer(&self, last_offset: Offset, leader_epoch: i32) -> CommitWait {
        self.committed_if(last_offset, |state| {
            state.membership.role == super::Role::Leader && state.membership.has_leader_of(leader_epoch)
        })
    }

    fn committed_if(&self, last_offset: Offset, leads: impl FnOnce(&super::State) -> bool) -> CommitWait {
        let mut state = self.state();
        if !leads(&state) {
            // Another leader may have replaced the record at this offset in the meantime.
            return CommitWait::Ready(Commit::Lost);
        }
        if last_offset < state.offsets.high_watermark {
            return CommitWait::Ready(Commit::Reached);
        }
        CommitWait::Waiting(state.waiters.wait_for_commit(last_offset))
    }

    /// Whether the ISR is smaller than `min.insync.replicas`. Produce checks this after a commit.
    pub fn lacks_replicas(&self, settings: &TopicSettings) -> bool {
        self.state().membership.is_under_min_isr(settings.min_insync_replicas)
    }
}

/// The result of a commit, either known or pending.
#[derive(Debug)]
pub enum CommitWait {
    Ready(Commit),
    Waiting(oneshot::Receiver<Commit>),
}

impl CommitWait {
    pub async fn wait(self) -> Commit {
        match self {
            CommitWait::Ready(commit) => commit,
            // The partition itself is gone: its topic was deleted.
            CommitWait::Waiting(receiver) => receiver.await.unwrap_or(Commit::Lost),
        }
    }
}
