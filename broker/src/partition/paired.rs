//! A partition in a pair of clusters: removes the end of a copy after its records were saved.
//!
//! **Invariant:** a log is cut only while its cluster neither copies nor accepts records, and only if it still ends
//! where the saved records end.

use std::sync::Arc;

use host::{DiskGone, Fs};
use metadata::pair::Phase;
use protocol::batch::{TimestampType, end_transaction_batch};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use storage::{Authority, LeaderBatch, Log, LogConfig, Origin};

use super::{MirrorError, Partition, State};

/// The end of a log that may be removed.
#[derive(Clone, Debug)]
pub struct SavedEnd {
    pub leader_epoch: i32,
    /// With 0, the mirror copies the partition again from its start.
    pub from: Offset,
    pub end: Offset,
    /// The producer ids and epochs of removed commit markers that are written again.
    pub commits: Vec<(i64, i16)>,
}

impl State {
    pub(super) fn phase(&self) -> Option<Phase> {
        self.settings()?.phase
    }

    fn may_cut(&self) -> bool {
        matches!(self.phase(), Some(Phase::Rejoining | Phase::Promoting))
    }

    /// Whether committed records that the leader lacks were saved. After an unclean election, the ISR has no follower.
    pub(super) fn follows_saved_cuts(&self) -> bool {
        self.may_cut() && self.membership.isr.contains(&self.membership.node_id)
    }

    /// The positions that followers have reported refer to removed records.
    fn forget_positions(&mut self, end: Offset) {
        let membership = &self.membership;
        let others = membership.replicas.iter().copied().filter(|id| *id != membership.node_id);
        self.replication.followers.begin(others, &membership.isr, self.context.clock.now());
        self.replication.epoch_start = self.replication.epoch_start.min(end);
        self.copy.is_emptied = true;
    }
}

impl Partition {
    /// The leader epochs of the log, each with its first offset.
    pub async fn epoch_starts(self: &Arc<Self>) -> Result<Vec<(i32, i64)>, DiskGone> {
        let partition = Arc::clone(self);
        self.disk().read(move |_| partition.log().leader_epochs().to_vec()).await
    }

    /// Compaction changes only the records below this offset.
    pub async fn active_segment_start(self: &Arc<Self>) -> Result<Offset, DiskGone> {
        let partition = Arc::clone(self);
        let start = |log: &Log| log.segment_start(log.log_end_offset());
        self.disk().read(move |_| start(&partition.log())).await
    }

    /// Whether the next batch of this producer may leave a gap in its sequence.
    pub async fn accepts_gap(self: &Arc<Self>, producer_id: i64, config: LogConfig) -> bool {
        let partition = Arc::clone(self);
        self.disk().read(move |_| partition.log().accepts_gap(producer_id, &config)).await.unwrap_or(false)
    }

    /// Removes saved records. Followers have done the same when `awaits_followers` returns false.
    ///
    /// Cancellation is safe: the disk job runs completely or not at all.
    pub async fn cut_saved(self: &Arc<Self>, saved: SavedEnd, now_ms: i64) -> Result<(), MirrorError> {
        let partition = Arc::clone(self);
        let end = self.run_slow(move |fs| partition.remove_saved(fs, &saved, now_ms)).await??;
        Ok(self.flush_to(end, true).await?)
    }

    fn remove_saved(&self, fs: &Fs, saved: &SavedEnd, now_ms: i64) -> Result<Offset, MirrorError> {
        let mut log = self.log();
        let config = {
            let state = self.state();
            let is_current =
                state.leads_copy(saved.leader_epoch) && state.may_cut() && log.log_end_offset() == saved.end;
            state.settings().filter(|_| is_current).ok_or(MirrorError::Stale)?.log
        };
        match saved.from == Offset::ZERO {
            true => log.truncate_fully_and_start_at(fs, saved.from, Authority::Operator)?,
            false => log.truncate_to(fs, saved.from, Authority::Operator)?,
        }
        {
            let mut state = self.state();
            state.tiers.was_truncated(log.log_end_offset());
            state.forget_positions(log.log_end_offset());
            state.observe(&mut log);
        }
        self.request_tiering();
        let committed = commit(fs, &mut log, saved, &config, now_ms);
        self.state().observe(&mut log);
        committed.map(|()| log.log_end_offset())
    }
}

fn commit(
    fs: &Fs,
    log: &mut Log,
    saved: &SavedEnd,
    config: &LogConfig,
    now_ms: i64,
) -> Result<(), MirrorError> {
    for (id, epoch) in &saved.commits {
        let Some(producer) = log.producers().producers().get(id) else { continue };
        let marker = LeaderBatch {
            batch: end_transaction_batch(
                true,
                ProducerId(*id),
                *epoch,
                producer.coordinator_epoch.max(0),
                now_ms,
            ),
            origin: Origin::Marker { transaction_version: 0 },
            epoch: LeaderEpoch(saved.leader_epoch),
            timestamp_type: TimestampType::CreateTime,
            now_ms,
        };
        log.append(fs, marker, config)?;
    }
    Ok(())
}
