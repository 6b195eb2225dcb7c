//! The follower's side of replication: its fetch position, appends, and truncation after its log has diverged.
//!
//! ```text
//!   leader   e1 [0 ..... 100] e3 [100 ........ 180]
//!   here     e1 [0 ..... 100] e2 [100 .. 120]         fetches at 120, last epoch 2
//!            response: diverging, e1 ends at 100      truncate to 100, fetch at 100, last epoch 1
//! ```
//! **Invariant:** every disk job checks the leader epoch of its fetch, under the same lock as role changes. So a response
//! of an old leader changes nothing once the new leader is known. The high watermark is the leader's, limited to this
//! log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{DiskGone, Fs};
use protocol::batch::batches;
use protocol::ids::{LeaderEpoch, Offset};
use settings::topic_settings::TopicSettings;
use storage::{AppendMark, Authority, Log};

use super::{Partition, Role, State};

/// A follower counts as having consumers for this long after their last fetch.
const READER_MEMORY: Duration = Duration::from_secs(60);

/// Why a follower did not apply a response of its leader.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// The response belongs to another epoch or does not start at the log end. It is dropped.
    #[error("this replica is no longer a follower in that leader epoch")]
    Stale,
    #[error("this replica must leave the ISR and the ELR before it gives up committed records")]
    Eligible,
    #[error("the leader's records cannot be appended: {0}")]
    Append(#[from] storage::AppendError),
    #[error("the log cannot be written: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl FollowError {
    /// Whether the error is a disk failure.
    pub fn is_failure(&self) -> bool {
        match self {
            FollowError::Io(error) => !host::is_transient(error),
            FollowError::Append(error) => error.is_failure(),
            FollowError::Stale | FollowError::Eligible | FollowError::Disk(_) => false,
        }
    }
}

/// The position of a follower's next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    /// The epoch of the last record here, or -1.
    pub last_epoch: i32,
    pub log_start: Offset,
    /// The next checkpoint advances `log_start`.
    pub awaits_checkpoint: bool,
    /// Records must be flushed before the next fetch reports them. This happens after an epoch change.
    pub must_flush: bool,
    /// The last high watermark that the leader has reported, if clients of this replica wait for the next one.
    pub high_watermark: Option<Offset>,
    /// Producers that depend on a low latency may write through a follower.
    pub is_urgent: bool,
}

/// The leader's response to a fetch.
#[derive(Clone, Debug)]
pub struct Replicated {
    /// The leader epoch in the request.
    pub leader_epoch: i32,
    /// The offset at which the leader read.
    pub offset: Offset,
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub settings: Arc<TopicSettings>,
    pub now_ms: i64,
    /// When the leader appended the records.
    pub append_marks: Vec<AppendMark>,
}

impl State {
    fn truncation_authority(&self) -> Authority {
        if self.follows_saved_cuts() {
            Authority::Operator
        } else if self.settings().is_some_and(|settings| settings.allows_unclean_election) {
            Authority::UncleanElection
        } else {
            Authority::UncommittedTail
        }
    }

    fn has_clients(&self) -> bool {
        self.settings().is_some_and(|settings| settings.followers_take_writes())
            || self.replication.read_at.is_some_and(|at| self.context.clock.now() < at + READER_MEMORY)
    }

    fn check_follower(&self, leader_epoch: i32) -> Result<(), FollowError> {
        let is_current = self.membership.leader_epoch == leader_epoch || self.context.broken.ignores_epochs;
        let follows = self.membership.role == Role::Follower && is_current;
        if follows { Ok(()) } else { Err(FollowError::Stale) }
    }
}

impl Partition {
    /// The position of the next fetch. None if this replica is not a follower in that epoch.
    pub fn position(&self, leader_epoch: i32) -> Option<Position> {
        let state = self.state();
        state.check_follower(leader_epoch).ok()?;
        let offset = state.offsets.log_end;
        let log_start = state.durable_log_start();
        let must_flush =
            state.durability.counts_flushed && state.durability.flushed_end < state.offsets.log_end;
        let last_epoch = if state.context.broken.never_truncates { -1 } else { state.last_record_epoch };
        let awaits_checkpoint = log_start < state.offsets.log_start;
        let high_watermark = state.has_clients().then_some(state.replication.leader_high_watermark);
        let is_urgent = state.settings().is_some_and(|settings| settings.has_urgent_followers());
        Some(Position {
            offset,
            last_epoch,
            log_start,
            awaits_checkpoint,
            must_flush,
            high_watermark,
            is_urgent,
        })
    }

    /// Whether this replica lacks committed records, or does not know the leader's high watermark yet.
    pub fn lags(&self) -> bool {
        let state = self.state();
        state.replication.leader_high_watermark < Offset::ZERO
            || state.replication.leader_high_watermark > state.offsets.log_end
    }

    /// Stores the leader's high watermark. Returns whether the response also changes the log.
    fn observe_response(&self, replicated: &Replicated) -> bool {
        let mut state = self.state();
        if state.check_follower(replicated.leader_epoch).is_ok() {
            // A follower that is caught up must not be throttled, even if it never receives records.
            state.replication.leader_high_watermark = replicated.high_watermark;
            state.tiers.has_fetched();
        }
        !replicated.records.is_empty()
            || replicated.high_watermark.min(state.offsets.log_end) > state.offsets.high_watermark
            || replicated.log_start > state.offsets.log_start
    }

    /// Applies the records, the high watermark and the log start offset of a response. With `weir.flush.on.acknowledge`
    /// it waits until the records are durable, because the next fetch acknowledges them.
    ///
    /// Cancellation is safe: the disk job runs completely or not at all, and records that are not durable yet are
    /// fetched again.
    pub async fn append_as_follower(self: &Arc<Self>, replicated: Replicated) -> Result<(), FollowError> {
        if !self.observe_response(&replicated) {
            return Ok(());
        }
        let partition = Arc::clone(self);
        let settings = Arc::clone(&replicated.settings);
        let end = self.run(move |fs| partition.append_fetched(fs, replicated)).await??;
        if let Some((end, flush_due)) = end
            && (flush_due || settings.flush_on_acknowledge)
        {
            self.flush_to(end, true).await?;
        }
        Ok(())
    }

    /// Returns the end offset of the appended records, and whether a flush is due.
    fn append_fetched(&self, fs: &Fs, replicated: Replicated) -> Result<Option<(Offset, bool)>, FollowError> {
        let Replicated {
            leader_epoch,
            offset,
            records,
            high_watermark,
            log_start,
            settings,
            now_ms,
            append_marks,
        } = replicated;
        let mut log = self.log();
        let state = self.state();
        state.check_follower(leader_epoch)?;
        log.set_purge_rule(state.purge_rule());
        drop(state);
        if log.log_end_offset() != offset {
            return Err(FollowError::Stale);
        }
        if may_have_missed_marker(&log, log_start, leader_epoch) {
            log.truncate_fully_and_start_at(fs, log_start, Authority::LogStart)?;
        }
        begin_within_batch(fs, &mut log, log_start, &records)?;
        if settings.compacted {
            self.note_leader_compaction(fs, &mut log, &records, high_watermark)?;
        }
        log.adopt_append_marks(&append_marks);
        let bytes = records.len() as u64;
        let appended = log.append_as_follower(fs, records, LeaderEpoch(leader_epoch), now_ms, &settings.log);
        if appended.is_ok() {
            self.metrics.replication_bytes_in.inc_by(bytes);
            if high_watermark > log.high_watermark() {
                log.set_high_watermark(high_watermark);
            }
            if log_start > log.log_start_offset() && log_start <= log.log_end_offset() {
                log.advance_log_start(fs, log_start, Authority::LogStart)?;
            }
        }
        let mut state = self.state();
        assert!(
            state.membership.role != Role::Leader,
            "the lock of the log keeps a follower from becoming the leader"
        );
        state.replication.leader_high_watermark = high_watermark;
        let appended = appended.inspect(|appended| {
            state.durability.wants_flush |= appended.is_some_and(|appended| appended.rolled);
        });
        state.observe(&mut log);
        Ok(appended?.map(|appended| (appended.last_offset.next(), appended.flush_due)))
    }

    /// Truncates a diverged log. `epoch` is the leader's largest epoch up to this replica's last one. It ends at `end`.
    pub async fn truncate_diverged(
        self: &Arc<Self>,
        leader_epoch: i32,
        (epoch, end): (i32, Offset),
    ) -> Result<(), FollowError> {
        self.cut(leader_epoch, move |log| {
            // If that epoch ends earlier in this log, the logs diverge there.
            let own = log.end_of_leader_epoch(epoch).map_or(end, |(_, own_end)| own_end);
            Some(own.min(end))
        })
        .await
    }

    /// Handles a fetch offset outside the leader's log, which runs from `start` to `end`.
    pub async fn truncate_out_of_range(
        self: &Arc<Self>,
        leader_epoch: i32,
        (start, end): (Offset, Offset),
    ) -> Result<(), FollowError> {
        // This includes a log that ends at `start`, because an emptied leader no longer knows its last epoch.
        let has_only_deleted_records = self.offsets().log_end <= start;
        if has_only_deleted_records {
            return self.restart_at(leader_epoch, start).await;
        }
        // A copy has the epochs of its source.
        let epoch_max = if self.state().is_copy() { i32::MAX } else { leader_epoch };
        self.cut(leader_epoch, move |log| {
            if end < log.log_end_offset() {
                return Some(end);
            }
            // No leader has had a later epoch. Recovery has read it from a damaged batch that was not flushed.
            let impossible = log.leader_epochs().iter().find(|(epoch, _)| *epoch > epoch_max);
            impossible.map(|(_, start)| Offset(*start))
        })
        .await
    }

    /// Truncates the log to the offset that `target` returns, if any.
    async fn cut(
        self: &Arc<Self>,
        leader_epoch: i32,
        target: impl FnOnce(&Log) -> Option<Offset> + Send + 'static,
    ) -> Result<(), FollowError> {
        let partition = Arc::clone(self);
        let cut = self.run_slow(move |fs| {
            let mut log = partition.log();
            partition.state().check_follower(leader_epoch)?;
            if let Some(target) = target(&log) {
                let authority = partition.state().truncation_authority();
                // Compaction may have replaced records before the cut with records after it.
                let starts_again = log.log_start_offset() < target && target < log.replacements_end();
                if target < log.high_watermark() || starts_again {
                    let gives_up_records = authority == Authority::UncommittedTail || starts_again;
                    if gives_up_records && partition.state().membership.is_eligible {
                        return Err(FollowError::Eligible);
                    }
                    let topic = &partition.topic;
                    let index = partition.id.partition;
                    let high_watermark = log.high_watermark();
                    logging::warn!(%topic, index, %target, %high_watermark, "truncating committed records that the leader lacks");
                }
                match starts_again {
                    true => log.truncate_fully_and_start_at(fs, Offset::ZERO, authority)?,
                    false => log.truncate_to(fs, target, authority)?,
                }
            }
            partition.state().observe(&mut log);
            Ok(())
        });
        cut.await?
    }

    async fn restart_at(self: &Arc<Self>, leader_epoch: i32, start: Offset) -> Result<(), FollowError> {
        let partition = Arc::clone(self);
        let restarted = self.run_slow(move |fs| {
            let mut log = partition.log();
            partition.state().check_follower(leader_epoch)?;
            log.set_purge_rule(partition.state().purge_rule());
            log.truncate_fully_and_start_at(fs, start, Authority::LogStart)?;
            let mut state = partition.state();
            state.tiers.is_unverified = true;
            state.observe(&mut log);
            Ok(())
        });
        restarted.await?
    }
}

/// Whether a transaction is open after uncommitted records of an earlier leader, at offsets that the current one has
/// deleted. The leader's marker may have been at one of them, and the transaction would then never end here.
fn may_have_missed_marker(log: &Log, leader_log_start: Offset, leader_epoch: i32) -> bool {
    log.log_end_offset() == leader_log_start
        && log.high_watermark() < leader_log_start
        && log.last_record_epoch() != Some(leader_epoch)
        && log.producers().open_transaction_count() > 0
}

/// Moves a log without readable records back to the start of the first batch. The leader's log start offset can be inside
/// a batch, and the leader sends whole batches.
pub(super) fn begin_within_batch(
    fs: &Fs,
    log: &mut Log,
    source_start: Offset,
    records: &Bytes,
) -> std::io::Result<()> {
    let end = log.log_end_offset();
    if log.log_start_offset().max(source_start) < end {
        return Ok(());
    }
    let first = batches(records.clone()).next().and_then(Result::ok).map(|batch| batch.header);
    if let Some(header) = first
        && header.base_offset < end
        && header.last_offset() >= end
    {
        log.truncate_fully_and_start_at(fs, header.base_offset, Authority::LogStart)?;
    }
    Ok(())
}
