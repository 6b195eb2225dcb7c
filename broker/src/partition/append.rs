//! Appends the batches of producers and coordinators on the leader, and waits for their commit.

use std::sync::Arc;

use host::{DiskGone, Fs};
use metadata::documents::Gate;
use metadata::zones::Via;
use protocol::Str;
use protocol::batch::Batch;
use protocol::ids::{LeaderEpoch, Offset};
use storage::{Appended, LeaderBatch, Log, Origin};
use tokio::sync::oneshot;

use super::carried::{Carried, RecentBatch};
use super::flushing::RequiredFlush;
use super::waiters::Commit;
use super::{LeaderError, Partition, State};
use crate::settings::topic_settings::TopicSettings;

/// Why nothing was appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error("{}", refusal_of_copy(.mirror))]
    Mirrored { mirror: Str },
    #[error("the ISR has {in_sync} members, but min.insync.replicas requires {wanted}")]
    NotEnoughReplicas { in_sync: usize, wanted: usize },
    #[error("the log ends at offset {}, not at the expected offset {}", .end.0, .expected.0)]
    UnexpectedOffset { expected: Offset, end: Offset },
    #[error("the shard is not open in this partition")]
    ClosedShard { leader_epoch: i32 },
    #[error(
        "no shard of the Kinesis stream uses this partition: write to another, or add shards with UpdateShardCount"
    )]
    IdlePartition,
    #[error(transparent)]
    Log(#[from] storage::AppendError),
    #[error("the log cannot be flushed: {0}")]
    Flush(std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

fn refusal_of_copy(mirror: &str) -> String {
    match mirror.starts_with(metadata::pair::objects::DELETED_AT) {
        true => "the former primary has deleted this topic, and this cluster keeps it read-only: delete the topic, or \
                 delete its config weir.mirror to keep it"
            .to_owned(),
        false => format!("this topic is a copy, which mirror {mirror} writes: produce to its source until the cut-over"),
    }
}

impl AppendError {
    /// Whether the error is a disk failure, which takes the log directory offline.
    pub fn is_failure(&self) -> bool {
        match self {
            AppendError::Log(error) => error.is_failure(),
            AppendError::Flush(error) => !host::is_transient(error),
            AppendError::Leader(_) | AppendError::NotEnoughReplicas { .. } => false,
            AppendError::ClosedShard { .. } | AppendError::IdlePartition => false,
            AppendError::Mirrored { .. } | AppendError::UnexpectedOffset { .. } | AppendError::Disk(_) => {
                false
            }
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
    /// If set, reject the batch unless the log ends at this offset.
    pub expected_offset: Option<Offset>,
    /// If set, reject the batch unless this shard of a Kinesis stream is open in the partition.
    pub stream_shard: Option<i32>,
}

/// A marker passes every gate, because its transaction must end.
fn check_gate(gate: Gate, leader_epoch: i32, request: &AppendRequest) -> Result<(), AppendError> {
    match request.stream_shard {
        Some(shard) if gate != Gate::Open(shard) => Err(AppendError::ClosedShard { leader_epoch }),
        None if gate == Gate::Idle && !request.batch.header.is_control() => Err(AppendError::IdlePartition),
        _ => Ok(()),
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
        self.check_copy_accepts(log, &request.batch.header)?;
        let stream = self.settings().and_then(|settings| settings.stream.as_deref());
        // A repeated batch gets its offset although its shard has closed. It would otherwise go to a child too.
        if (stream.is_some() || request.stream_shard.is_some())
            && !log.producers().is_duplicate(&request.batch.header)
        {
            check_gate(Gate::of(stream, index), self.membership.leader_epoch, request)?;
        }
        let in_sync = self.membership.isr.len();
        let wanted = self.membership.min_isr(request.settings.min_insync_replicas);
        if request.requires_min_isr && in_sync < wanted {
            return Err(AppendError::NotEnoughReplicas { in_sync, wanted });
        }
        if let Some(expected) = request.expected_offset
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
    pub fn append_before_flush(
        self: &Arc<Self>,
        request: AppendRequest,
    ) -> impl Future<Output = Result<(Appended, i32, Option<RequiredFlush>), AppendError>> {
        self.append_carried(request, None)
    }

    /// Like [`Partition::append_before_flush`]. The followers that hold the batch get a reference instead of its bytes.
    pub async fn append_carried(
        self: &Arc<Self>,
        request: AppendRequest,
        carried: Option<Carried>,
    ) -> Result<(Appended, i32, Option<RequiredFlush>), AppendError> {
        let (partition, always_flushes) = (Arc::clone(self), request.settings.flush_on_acknowledge);
        let job = move |fs: &Fs| {
            let mut log = partition.log();
            let epoch = partition.state().check_append(&log, partition.id.partition, &request)?;
            let AppendRequest { batch, origin, settings, now_ms, .. } = request;
            let (bytes, records) = (batch.size_bytes() as u64, batch.header.record_count.max(0) as u64);
            let crc = batch.header.crc;
            let batch = LeaderBatch { batch, origin, epoch, timestamp_type: settings.timestamp_type, now_ms };
            let appended = log.append(fs, batch, &settings.log)?;
            let mut state = partition.state();
            assert_eq!(state.membership.leader_epoch, epoch.0, "the lock of the log holds the leader epoch");
            partition.count_append(&mut state, &appended, records, bytes);
            if settings.via != Via::Network && !appended.duplicate {
                state.recent.push(
                    epoch.0,
                    log.high_watermark(),
                    RecentBatch::new(&appended, bytes, crc, carried),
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
            let (log, state) = (partition.log(), partition.state());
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
