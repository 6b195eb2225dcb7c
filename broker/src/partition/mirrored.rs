//! A partition that is a copy of a partition in another cluster. Its leader appends the source's batches unchanged.
//!
//! ```text
//!   source   e7 [0 ..... 99]  e9 [100 ........ 180]
//!   here     e7 [0 ..... 99]  e9 [100 .. 140]          continues at 140, last epoch 9; the leader epoch is at least 9
//! ```
//! The copy continues at its log end offset. No other position is stored, so a crash cannot leave two that disagree.
//!
//! **Invariant:** the leader epoch is never below the epoch of a record, because clients and followers would consider
//! the leader stale. Every disk job checks, under the same lock as role changes, that this replica still leads a copy.

use std::sync::Arc;

use bytes::Bytes;
use host::{DiskGone, Fs, OpenMode};
use metadata::pair::Phase;
use protocol::Str;
use protocol::batch::{BatchError, BatchHeader, TimestampType, batches, end_transaction_batch};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use storage::{Authority, LeaderBatch, Log, Origin};

use super::follower::begin_within_batch;
use super::{AppendError, LeaderError, Partition, Role, State};
use crate::settings::topic_settings::{CopyEnd, TopicSettings};

/// Why records of the source were not appended to the copy.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The leader or the epoch changed, or the partition is no longer a copy. The response is dropped.
    #[error("this broker no longer mirrors the partition")]
    Stale,
    #[error("the records have leader epoch {newest}, which is newer than the local leader epoch")]
    EpochBehind { newest: i32 },
    #[error(
        "the records at the source from offset {from} on have the format of a Kafka before 0.11, which cannot be \
         mirrored: exclude the topic with topics.exclude, and copy it with MirrorMaker 2"
    )]
    OldFormat { from: Offset },
    #[error("the source's records cannot be appended: {0}")]
    Append(#[from] storage::AppendError),
    #[error("the log cannot be written: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl MirrorError {
    /// Whether the error is a disk failure.
    pub fn is_failure(&self) -> bool {
        match self {
            MirrorError::Io(error) => !host::is_transient(error),
            MirrorError::Append(error) => error.is_failure(),
            MirrorError::Stale | MirrorError::EpochBehind { .. } => false,
            MirrorError::OldFormat { .. } | MirrorError::Disk(_) => false,
        }
    }
}

/// The position of a mirror's next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    pub offset: Offset,
    /// The epoch of the last record here, or -1.
    pub last_epoch: i32,
    /// Nothing was copied yet, so the copy may start at the log start offset of the source.
    pub is_new: bool,
}

/// The part of [`State`] that mirrors use.
#[derive(Debug, Default)]
pub(super) struct CopyFlow {
    /// The copy is frozen or has ended. The mirror fetches no more records.
    pub(super) is_complete: bool,
    /// The number of batches that were forwarded to the source and have not come back yet.
    forwarded: usize,
    /// The log end offset before the log was emptied to be copied again. Consumers up to that offset must retry.
    copied_again_to: Option<Offset>,
    /// The log was emptied, and followers may still have the old records.
    pub(super) is_emptied: bool,
}

/// A producer's batch that is forwarded to the source. The copy does not end until this is dropped.
#[derive(Debug)]
pub struct ForwardedProduce {
    partition: Arc<Partition>,
    /// The leader epoch of the local partition.
    pub leader_epoch: i32,
}

impl Drop for ForwardedProduce {
    fn drop(&mut self) {
        self.partition.state().copy.forwarded -= 1;
    }
}

/// The source's response to a fetch.
#[derive(Clone, Debug)]
pub struct MirroredRecords {
    /// The local leader epoch at the time of the request.
    pub leader_epoch: i32,
    /// The local log end offset at the time of the request.
    pub log_end: Offset,
    pub records: Bytes,
    pub settings: Arc<TopicSettings>,
    pub now_ms: i64,
}

impl State {
    /// The mirror that writes this partition. None for a normal partition.
    pub(super) fn mirror(&self) -> Option<&Str> {
        self.settings()?.mirror.as_ref()
    }

    fn copy_end(&self) -> CopyEnd {
        self.settings().map_or(CopyEnd::Never, |settings| settings.copy_end)
    }

    /// Rejects direct writes to a copy.
    pub(super) fn check_unmirrored(&self) -> Result<(), AppendError> {
        if self.phase().is_some_and(|phase| !phase.accepts_writes()) {
            return Err(LeaderError::NotLeader.into());
        }
        match self.mirror() {
            None => Ok(()),
            // The producer must retry: if the return to the source fails, this partition accepts writes again.
            Some(_) if self.copy_end() == CopyEnd::Returning => Err(LeaderError::NotLeader.into()),
            // The same applies in the last step of a cut-over, which may have finished for the rest of the cluster.
            Some(_) if self.copy.is_complete && self.copy_end() != CopyEnd::Returned => {
                Err(LeaderError::NotLeader.into())
            }
            Some(mirror) => Err(AppendError::Mirrored { mirror: mirror.clone() }),
        }
    }

    /// Like `check_unmirrored`, but accepts a marker that ends an open transaction after copying has stopped.
    pub(super) fn check_copy_accepts(&self, log: &Log, batch: &BatchHeader) -> Result<(), AppendError> {
        let Some(mirror) = self.mirror().filter(|_| batch.is_control()) else {
            // Decided transactions end, so that their records can be saved with their result.
            let ends_transaction =
                batch.is_control() && matches!(self.phase(), Some(Phase::Waiting | Phase::Deposed));
            return if ends_transaction { Ok(()) } else { self.check_unmirrored() };
        };
        let producer = log.producers().producers().get(&batch.producer_id.0);
        let is_open = producer.is_some_and(|producer| producer.transaction_first_offset.is_some());
        match is_open && (self.copy.is_complete || self.copy_end().is_return()) {
            true => Ok(()),
            // This may be the retry of a marker that is not replicated yet, and that a new leader could still lose.
            false
                if self.copy_end() == CopyEnd::Returning
                    && self.offsets.high_watermark < self.offsets.log_end =>
            {
                Err(LeaderError::NotLeader.into())
            }
            // The marker would take an offset that belongs to the source. Coordinators do not retry this error.
            false => Err(AppendError::Mirrored { mirror: mirror.clone() }),
        }
    }

    pub(super) fn leads_copy(&self, leader_epoch: i32) -> bool {
        self.membership.leads_in(leader_epoch) && self.mirror().is_some() && !self.tiers.awaits_manifest
    }

    fn check_mirrored(&self, leader_epoch: i32) -> Result<(), MirrorError> {
        // The mirror must not change a log before the records that only this cluster has are saved.
        let is_running = !self.copy.is_complete && self.phase() != Some(Phase::Rejoining);
        if self.leads_copy(leader_epoch) && is_running { Ok(()) } else { Err(MirrorError::Stale) }
    }
}

impl Partition {
    /// The mirror that writes this partition, and the leader epoch, if this broker is the leader.
    pub fn led_copy(&self) -> Option<(Str, i32)> {
        let state = self.state();
        let leads = state.membership.role == Role::Leader;
        state.mirror().filter(|_| leads).map(|mirror| (mirror.clone(), state.membership.leader_epoch))
    }

    /// The position of the next fetch. None unless this broker leads a running copy in that epoch.
    pub fn mirror_position(&self, leader_epoch: i32) -> Option<MirrorPosition> {
        let state = self.state();
        state.check_mirrored(leader_epoch).ok()?;
        let (offset, last_epoch) = (state.offsets.log_end, state.last_record_epoch);
        Some(MirrorPosition { offset, last_epoch, is_new: offset == Offset::ZERO })
    }

    /// Appends records of the source with their offsets, epochs and checksums. Flushes them if the topic requires that.
    ///
    /// Cancellation is safe: the disk job runs completely or not at all.
    pub async fn append_as_mirror(self: &Arc<Self>, mirrored: MirroredRecords) -> Result<(), MirrorError> {
        let (partition, settings) = (Arc::clone(self), Arc::clone(&mirrored.settings));
        let end = self.run(move |fs| partition.take_copy(fs, mirrored)).await??;
        if let Some((end, flush_due)) = end
            && (flush_due || settings.flush_on_acknowledge)
        {
            self.flush_to(end, true).await?;
        }
        Ok(())
    }

    /// Returns the end offset of the appended records, and whether a flush is due.
    fn take_copy(&self, fs: &Fs, mirrored: MirroredRecords) -> Result<Option<(Offset, bool)>, MirrorError> {
        let MirroredRecords { leader_epoch, log_end, records, settings, now_ms } = mirrored;
        let mut log = self.log();
        self.state().check_mirrored(leader_epoch)?;
        if log.log_end_offset() != log_end {
            return Err(MirrorError::Stale);
        }
        if let Some(Err(BatchError::Magic(0 | 1))) = batches(records.clone()).next() {
            return Err(MirrorError::OldFormat { from: log_end });
        }
        let whole = || batches(records.clone()).map_while(Result::ok);
        if let Some(newest) = whole().map(|batch| batch.header.leader_epoch.0).max()
            && newest > leader_epoch
        {
            return Err(MirrorError::EpochBehind { newest });
        }
        let (bytes, count) =
            (records.len() as u64, whole().map(|batch| batch.header.record_count.max(0) as u64).sum());
        // The topic may have had local records before it became a copy. A local epoch must not precede older epochs.
        log.forget_empty_epochs();
        let log_start = log.log_start_offset();
        begin_within_batch(fs, &mut log, &records)?;
        let appended = log.append_as_mirror(fs, records, now_ms, &settings.log)?;
        // The source has deleted the records of the first batch that precede its log start offset.
        if log_start <= log.log_end_offset() {
            log.advance_log_start(fs, log_start, Authority::LogStart)?;
        }
        let mut state = self.state();
        if let Some(appended) = &appended {
            self.count_append(&mut state, appended, count, bytes);
        }
        state.observe(&mut log);
        Ok(appended.map(|appended| (appended.last_offset.next(), appended.flush_due)))
    }

    /// The offset at which this log diverges from the source, given the source's end of the last local epoch.
    pub async fn common_end(
        self: &Arc<Self>,
        leader_epoch: i32,
        source_end: (i32, Offset),
    ) -> Result<Offset, MirrorError> {
        let (partition, disk) = (Arc::clone(self), self.disk());
        let found = disk.read(move |_| {
            let log = partition.log();
            partition.state().check_mirrored(leader_epoch)?;
            Ok(common_end(&log, source_end))
        });
        found.await?
    }

    /// Truncates the copy to `end`, which removes the records that the source does not have.
    pub async fn cut_copy(self: &Arc<Self>, leader_epoch: i32, end: Offset) -> Result<(), MirrorError> {
        self.change_copy(leader_epoch, move |fs, log| log.truncate_to(fs, end, Authority::UncommittedTail))
            .await
    }

    /// Removes all records. The copy restarts at `start`.
    pub async fn restart_copy(self: &Arc<Self>, leader_epoch: i32, start: Offset) -> Result<(), MirrorError> {
        let restart = move |fs: &Fs, log: &mut Log| {
            let is_deleted = start >= log.log_end_offset();
            let authority = if is_deleted { Authority::LogStart } else { Authority::UncommittedTail };
            log.truncate_fully_and_start_at(fs, start, authority)
        };
        self.change_copy(leader_epoch, restart).await
    }

    /// Like `restart_copy`, for a source that has all local offsets. Consumers retry until their offset is copied
    /// again.
    pub async fn copy_again(self: &Arc<Self>, leader_epoch: i32, start: Offset) -> Result<(), MirrorError> {
        let end = self.offsets().log_end;
        {
            let mut state = self.state();
            state.check_mirrored(leader_epoch)?;
            state.copy.copied_again_to = Some(end);
        }
        self.restart_copy(leader_epoch, start).await?;
        self.state().copy.is_emptied = true;
        Ok(())
    }

    /// Whether followers must still empty their logs. The records are copied again with the same epochs, so a follower
    /// could not detect later that its records are outdated.
    pub fn awaits_followers(&self) -> bool {
        let mut state = self.state();
        if state.copy.is_emptied {
            let has_old = |id: &i32| {
                let end = state.replication.followers.get(*id).and_then(|follower| follower.log_end);
                *id != state.membership.node_id && end.is_none_or(|end| end > state.offsets.log_end)
            };
            state.copy.is_emptied =
                state.membership.role == Role::Leader && state.membership.isr.iter().any(has_old);
        }
        state.copy.is_emptied
    }

    /// Whether an offset beyond the log end is about to be copied again, or a consumer has read it at the primary.
    pub(super) fn is_copied_again(&self, offset: Offset) -> bool {
        let state = self.state();
        let is_expected = state.copy.copied_again_to.is_some_and(|end| offset <= end)
            || state.phase().is_some_and(|phase| !phase.is_primary());
        state.mirror().is_some() && offset > state.offsets.log_end && is_expected
    }

    /// Deletes the records below the committed offset `start`, because the source has deleted them.
    pub async fn follow_log_start(
        self: &Arc<Self>,
        leader_epoch: i32,
        start: Offset,
    ) -> Result<(), MirrorError> {
        self.change_copy(leader_epoch, move |fs, log| match start <= log.log_end_offset() {
            true => log.advance_log_start(fs, start, Authority::LogStart),
            // The log was truncated in the meantime.
            false => Ok(()),
        })
        .await
    }

    /// The time of the last write to this log, by this machine's clock.
    pub async fn written_ms(self: &Arc<Self>) -> Option<i64> {
        let (partition, disk) = (Arc::clone(self), self.disk());
        let written = disk.read(move |fs| {
            let dir = partition.log().dir().to_owned();
            let newest = fs.list(&dir).ok()?.into_iter().filter(|name| name.ends_with(".log")).max()?;
            fs.open(&dir.join(newest), OpenMode::Read).ok()?.modified_ms().ok()
        });
        written.await.ok()?
    }

    async fn change_copy(
        self: &Arc<Self>,
        leader_epoch: i32,
        change: impl FnOnce(&Fs, &mut Log) -> std::io::Result<()> + Send + 'static,
    ) -> Result<(), MirrorError> {
        let partition = Arc::clone(self);
        let changed = self.run_slow(move |fs| {
            let mut log = partition.log();
            partition.state().check_mirrored(leader_epoch)?;
            let end_before = log.log_end_offset();
            change(fs, &mut log)?;
            let mut state = partition.state();
            if log.log_end_offset() < end_before {
                state.tiers.was_truncated(log.log_end_offset());
                partition.request_tiering();
            }
            state.observe(&mut log);
            Ok(())
        });
        changed.await?
    }

    /// When the copy is configured to end, and whether it has ended.
    pub fn copy_end(&self) -> (CopyEnd, bool) {
        let state = self.state();
        (state.copy_end(), state.copy.is_complete)
    }

    /// Registers a batch that is forwarded to the source. Returns None if this broker does not lead a copy or the copy
    /// is about to end. The producer then retries, and writes locally after the cut-over.
    pub fn forward_produce(self: &Arc<Self>) -> Option<ForwardedProduce> {
        let mut state = self.state();
        if state.membership.role != Role::Leader
            || state.mirror().is_none()
            || state.copy_end() != CopyEnd::Never
        {
            return None;
        }
        state.copy.forwarded += 1;
        Some(ForwardedProduce { partition: Arc::clone(self), leader_epoch: state.membership.leader_epoch })
    }

    /// Whether any forwarded batch is still pending.
    pub fn is_forwarding(&self) -> bool {
        self.state().copy.forwarded > 0
    }

    /// Stops copying without a change to the log. Returns the log end offset.
    pub async fn freeze_copy(self: &Arc<Self>, leader_epoch: i32) -> Result<Offset, MirrorError> {
        let partition = Arc::clone(self);
        // A disk job, so that no append of the mirror is in progress.
        let freeze = move |_: &Fs| {
            let mut state = partition.state();
            if !state.leads_copy(leader_epoch) || state.copy_end() == CopyEnd::Never {
                return Err(MirrorError::Stale);
            }
            state.copy.is_complete = true;
            Ok(state.offsets.log_end)
        };
        self.disk().run(freeze).await?
    }

    /// Ends the copy and aborts its open transactions. No coordinator would end them here, so they would block
    /// read_committed consumers forever. Returns the new log end offset, which the high watermark must still reach.
    pub async fn end_copy(self: &Arc<Self>, leader_epoch: i32, now_ms: i64) -> Result<Offset, MirrorError> {
        let partition = Arc::clone(self);
        let end = self.disk().run(move |fs| partition.abort_open(fs, leader_epoch, now_ms)).await??;
        // Without the flush, the markers would not be committed and the cut-over would keep waiting.
        if self.state().durability.counts_flushed {
            self.flush_to(end, true).await?;
        }
        Ok(end)
    }

    /// Writes all markers and ends the copy in one disk job, so no records of the source can come between them.
    fn abort_open(&self, fs: &Fs, leader_epoch: i32, now_ms: i64) -> Result<Offset, MirrorError> {
        let mut log = self.log();
        let settings = {
            let state = self.state();
            state.settings().filter(|_| state.leads_copy(leader_epoch)).cloned().ok_or(MirrorError::Stale)?
        };
        let all = log.producers().producers().iter();
        let open: Vec<_> = all
            .filter(|(_, producer)| producer.transaction_first_offset.is_some())
            .map(|(id, producer)| (ProducerId(*id), producer.epoch, producer.coordinator_epoch.max(0)))
            .collect();
        for (id, epoch, coordinator_epoch) in open {
            let marker = LeaderBatch {
                batch: end_transaction_batch(false, id, epoch, coordinator_epoch, now_ms),
                origin: Origin::Marker { transaction_version: 0 },
                epoch: LeaderEpoch(leader_epoch),
                timestamp_type: TimestampType::CreateTime,
                now_ms,
            };
            log.append(fs, marker, &settings.log)?;
        }
        let mut state = self.state();
        state.copy.is_complete = true;
        state.observe(&mut log);
        Ok(state.offsets.log_end)
    }

    /// The AlterPartition request that raises the leader epoch to at least `epoch`. None if the epoch is high enough or
    /// this replica is not the leader.
    pub fn leader_epoch_request(&self, epoch: i32) -> Option<PartitionData> {
        let state = self.state();
        let member = |id: &i32| BrokerState { broker_id: *id, broker_epoch: -1, ..Default::default() };
        (state.membership.role == Role::Leader && state.membership.leader_epoch < epoch).then(|| {
            PartitionData {
                partition_index: self.id.partition,
                leader_epoch: state.membership.leader_epoch,
                new_isr_with_epochs: state.membership.isr.iter().map(member).collect(),
                partition_epoch: state.membership.partition_epoch,
                min_leader_epoch: epoch,
                ..Default::default()
            }
        })
    }
}

/// The source has no epoch between `epoch`, which ends at `end` there, and the last one here.
///
/// ```text
///   source   e0 [0 . 20]  e1 [20 ...... 60]
///   here     e0 [0 . 20]  e3 [20 ... 50]         given (1, 60): the logs diverge at 20, although the source is longer
/// ```
fn common_end(log: &Log, (epoch, end): (i32, Offset)) -> Offset {
    log.end_of_leader_epoch(epoch).map_or(end, |(_, own)| own.min(end))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use host::sim::World;
    use protocol::batch::{BatchBuilder, BatchOptions};
    use storage::{LogConfig, LogFiles};

    use super::*;

    #[test]
    fn logs_diverge_where_the_copy_has_an_epoch_that_the_source_lacks() {
        let world = World::new(1);
        let host = world.node("a").host();
        let run = async move {
            let disk = host.disk(Path::new("/d"));
            let parted = disk.run(|fs| {
                let files = LogFiles {
                    dir: Path::new("/d/t-0").to_owned(),
                    topic_id: None,
                    recovery_point: 0,
                    log_start_offset: 0,
                    cleaned_to: 0,
                    high_watermark: 0,
                    is_foreign: false,
                    clean: false,
                };
                let config = LogConfig::default();
                let mut log = Log::open(fs, &files, &config, 0).expect("a new log");
                for (base, count, epoch) in [(0, 20, 0), (20, 30, 3)] {
                    let (base_offset, leader_epoch) = (Offset(base), LeaderEpoch(epoch));
                    let options = BatchOptions { base_offset, leader_epoch, ..Default::default() };
                    let mut batch = BatchBuilder::new(options);
                    for _ in 0..count {
                        batch.append(7, None, Some(b"v"), &[]);
                    }
                    log.append_as_mirror(fs, batch.finish().to_bytes(), 0, &config).expect("appended");
                }
                [(1, 60), (0, 10), (3, 40)].map(|(epoch, end)| common_end(&log, (epoch, Offset(end))).0)
            });
            assert_eq!(parted.await.expect("a disk"), [20, 10, 40]);
        };
        world.block_on(std::time::Duration::from_secs(60), run).expect("it ends");
    }
}
