//! Writes the local partition of a mirror. Its leader appends the source's batches unchanged.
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
use protocol::batch::{Batch, BatchError, TimestampType, batches, end_transaction_batch};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use replica::partition::{CopyStatus, LockedCopy, Partition};
use settings::write_policy::CopyEnd;
use storage::{AppendError, Authority, LeaderBatch, Log, Origin};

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
    Append(#[from] AppendError),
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

/// The source's response to a fetch.
#[derive(Clone, Debug)]
pub struct MirroredRecords {
    /// The local leader epoch at the time of the request.
    pub leader_epoch: i32,
    /// The local log end offset at the time of the request.
    pub log_end: Offset,
    pub records: Bytes,
    pub now_ms: i64,
}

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

/// The mirror must not change a log before the records that only this cluster has are saved.
fn is_running(status: &CopyStatus) -> bool {
    !status.is_complete && status.settings.writes.phase != Some(Phase::Rejoining)
}

fn lock_running(partition: &Partition, leader_epoch: i32) -> Result<LockedCopy<'_>, MirrorError> {
    partition.lock_copy(leader_epoch).filter(|copy| is_running(&copy.status)).ok_or(MirrorError::Stale)
}

/// The mirror that writes a partition, and the leader epoch, if this broker is the leader.
pub fn mirror_of(partition: &Partition) -> Option<(Str, i32)> {
    let status = partition.copy_status()?;
    Some((status.settings.writes.mirror.clone()?, status.leader_epoch))
}

/// When the copy is configured to end, and whether it has ended. None unless this broker leads it.
pub fn ending(partition: &Partition) -> Option<(CopyEnd, bool)> {
    partition.copy_status().map(|status| (status.settings.writes.copy_end, status.is_complete))
}

/// The position of the next fetch. None unless this broker leads a running copy in that epoch.
pub fn position(partition: &Partition, leader_epoch: i32) -> Option<MirrorPosition> {
    let status =
        partition.copy_status().filter(|status| status.serves_in(leader_epoch) && is_running(status))?;
    Some(MirrorPosition {
        offset: status.log_end,
        last_epoch: status.last_epoch,
        is_new: status.log_end == Offset::ZERO,
    })
}

/// Appends records of the source, and flushes them if the topic requires that.
///
/// Cancellation is safe: the disk job runs completely or not at all.
pub async fn append(partition: &Arc<Partition>, mirrored: MirroredRecords) -> Result<(), MirrorError> {
    let of_job = Arc::clone(partition);
    let job = move |fs: &Fs| {
        let mut copy = lock_running(&of_job, mirrored.leader_epoch)?;
        check_continuation(copy.log(), &mirrored)?;
        let appended = copy.append(fs, mirrored.records, mirrored.now_ms)?;
        Ok::<_, MirrorError>(appended.filter(|it| it.flush_due || copy.status.settings.flush_on_acknowledge))
    };
    if let Some(unflushed) = partition.run(job).await?? {
        partition.flush_to(unflushed.last_offset.next(), true).await?;
    }
    Ok(())
}

fn check_continuation(log: &Log, mirrored: &MirroredRecords) -> Result<(), MirrorError> {
    if log.log_end_offset() != mirrored.log_end {
        return Err(MirrorError::Stale);
    }
    if let Some(Err(BatchError::Magic(0 | 1))) = batches(mirrored.records.clone()).next() {
        return Err(MirrorError::OldFormat { from: mirrored.log_end });
    }
    let whole = batches(mirrored.records.clone()).map_while(Result::ok);
    match whole.map(|batch| batch.header.leader_epoch.0).max() {
        Some(newest) if newest > mirrored.leader_epoch => Err(MirrorError::EpochBehind { newest }),
        _ => Ok(()),
    }
}

/// The offset at which this log diverges from the source, given the source's end of the last local epoch.
pub(super) async fn find_divergence(
    partition: &Arc<Partition>,
    leader_epoch: i32,
    source_end: (i32, Offset),
) -> Result<Offset, MirrorError> {
    let of_job = Arc::clone(partition);
    partition
        .disk()
        .read(move |_| Ok(common_end(lock_running(&of_job, leader_epoch)?.log(), source_end)))
        .await?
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

async fn change(
    partition: &Arc<Partition>,
    leader_epoch: i32,
    job: impl FnOnce(&Fs, &mut LockedCopy<'_>) -> std::io::Result<()> + Send + 'static,
) -> Result<(), MirrorError> {
    let of_job = Arc::clone(partition);
    partition.run_slow(move |fs| Ok(job(fs, &mut lock_running(&of_job, leader_epoch)?)?)).await?
}

/// Truncates the copy to `end`, which removes the records that the source does not have.
pub(super) async fn cut(
    partition: &Arc<Partition>,
    leader_epoch: i32,
    end: Offset,
) -> Result<(), MirrorError> {
    change(partition, leader_epoch, move |fs, copy| {
        copy.change(|log| log.truncate_to(fs, end, Authority::UncommittedTail))?;
        copy.await_followers();
        Ok(())
    })
    .await
}

/// Moves the log end offset up to `end` with a batch that has no records.
pub(super) async fn end_gap(
    partition: &Arc<Partition>,
    leader_epoch: i32,
    end: Offset,
    now_ms: i64,
) -> Result<(), MirrorError> {
    let position = position(partition, leader_epoch).ok_or(MirrorError::Stale)?;
    let mut batch = Batch::empty(end.0 - 1..end.0);
    batch.header.leader_epoch = LeaderEpoch(position.last_epoch);
    let records = batch.to_bytes();
    append(partition, MirroredRecords { leader_epoch, log_end: position.offset, records, now_ms }).await
}

/// Removes all records. The copy restarts at `start`.
pub(super) async fn restart(
    partition: &Arc<Partition>,
    leader_epoch: i32,
    start: Offset,
) -> Result<(), MirrorError> {
    change(partition, leader_epoch, move |fs, copy| empty(fs, copy, start)).await
}

/// Like `restart`, for a source that has records at local offsets, or will have.
pub async fn copy_again(
    partition: &Arc<Partition>,
    leader_epoch: i32,
    start: Offset,
) -> Result<(), MirrorError> {
    change(partition, leader_epoch, move |fs, copy| {
        copy.expect_same_records();
        empty(fs, copy, start)?;
        copy.await_followers();
        Ok(())
    })
    .await
}

fn empty(fs: &Fs, copy: &mut LockedCopy<'_>, start: Offset) -> std::io::Result<()> {
    let is_deleted = start >= copy.log().log_end_offset();
    let authority = if is_deleted { Authority::LogStart } else { Authority::UncommittedTail };
    copy.change(|log| log.truncate_fully_and_start_at(fs, start, authority))
}

/// Deletes the records below the committed offset `start`, because the source has deleted them.
pub(super) async fn follow_log_start(
    partition: &Arc<Partition>,
    leader_epoch: i32,
    start: Offset,
) -> Result<(), MirrorError> {
    change(partition, leader_epoch, move |fs, copy| match start <= copy.log().log_end_offset() {
        true => copy.change(|log| log.advance_log_start(fs, start, Authority::LogStart)),
        // The log was truncated in the meantime.
        false => Ok(()),
    })
    .await
}

/// The time of the last write to this log, by this machine's clock.
pub(super) async fn written_ms(partition: &Arc<Partition>) -> Option<i64> {
    newest_file_ms(partition, ".log").await
}

/// The time at which this replica was created, by this machine's clock.
pub(super) async fn created_ms(partition: &Arc<Partition>) -> Option<i64> {
    newest_file_ms(partition, "partition.metadata").await
}

async fn newest_file_ms(partition: &Arc<Partition>, ending: &'static str) -> Option<i64> {
    let disk = partition.disk();
    let partition = Arc::clone(partition);
    let written = disk.read(move |fs| {
        let dir = partition.log().dir().to_owned();
        let newest = fs.list(&dir).ok()?.into_iter().filter(|name| name.ends_with(ending)).max()?;
        fs.open(&dir.join(newest), OpenMode::Read).ok()?.modified_ms().ok()
    });
    written.await.ok()?
}

/// Stops copying without a change to the log. Returns the log end offset.
pub async fn freeze(partition: &Arc<Partition>, leader_epoch: i32) -> Result<Offset, MirrorError> {
    let of_job = Arc::clone(partition);
    let job = move |_: &Fs| {
        let mut copy = of_job.lock_copy(leader_epoch)?;
        copy.complete_if_ending().then_some(copy.status.log_end)
    };
    partition.disk().run(job).await?.ok_or(MirrorError::Stale)
}

/// Ends the copy and aborts its open transactions. No coordinator would end them here, so they would block
/// read_committed consumers forever. Returns the new log end offset, which the high watermark must still reach.
pub async fn end(partition: &Arc<Partition>, leader_epoch: i32, now_ms: i64) -> Result<Offset, MirrorError> {
    let of_job = Arc::clone(partition);
    // One disk job, so no records of the source can come between the markers.
    let job = move |fs: &Fs| {
        let mut copy = of_job.lock_copy(leader_epoch).ok_or(MirrorError::Stale)?;
        let open = open_transactions(copy.log());
        append_markers(fs, &mut copy, &open, false, now_ms)?;
        assert!(open_transactions(copy.log()).is_empty(), "a copy ends without open transactions");
        copy.complete();
        Ok::<_, MirrorError>((copy.log().log_end_offset(), copy.status.settings.flush_on_acknowledge))
    };
    let (end, commits_after_flush) = partition.disk().run(job).await??;
    if commits_after_flush {
        partition.flush_to(end, true).await?;
    }
    Ok(end)
}

/// Their producer ids and epochs.
fn open_transactions(log: &Log) -> Vec<(i64, i16)> {
    let open = log.producers().producers().iter().filter(|(_, it)| it.transaction_first_offset.is_some());
    open.map(|(id, producer)| (*id, producer.epoch)).collect()
}

fn append_markers(
    fs: &Fs,
    copy: &mut LockedCopy<'_>,
    producers: &[(i64, i16)],
    commits: bool,
    now_ms: i64,
) -> Result<(), MirrorError> {
    let config = copy.status.settings.log;
    for (id, epoch) in producers {
        let Some(producer) = copy.log().producers().producers().get(id) else { continue };
        let coordinator_epoch = producer.coordinator_epoch.max(0);
        let marker = LeaderBatch {
            batch: end_transaction_batch(commits, ProducerId(*id), *epoch, coordinator_epoch, now_ms),
            origin: Origin::Marker { transaction_version: 0 },
            epoch: LeaderEpoch(copy.status.leader_epoch),
            timestamp_type: TimestampType::CreateTime,
            now_ms,
        };
        copy.change(|log| log.append(fs, marker, &config).map(drop))?;
    }
    Ok(())
}

/// Removes the records that a pair has saved, if the log still ends with them. Followers have done the same when
/// `Partition::awaits_followers` returns false.
///
/// Cancellation is safe: the disk job runs completely or not at all.
pub async fn cut_saved(partition: &Arc<Partition>, saved: SavedEnd, now_ms: i64) -> Result<(), MirrorError> {
    let of_job = Arc::clone(partition);
    let job = move |fs: &Fs| {
        let is_current = |copy: &LockedCopy<'_>| {
            copy.status.settings.writes.allows_cuts() && copy.log().log_end_offset() == saved.end
        };
        let mut copy = of_job.lock_copy(saved.leader_epoch).filter(is_current).ok_or(MirrorError::Stale)?;
        copy.change(|log| match saved.from == Offset::ZERO {
            true => log.truncate_fully_and_start_at(fs, saved.from, Authority::Operator),
            false => log.truncate_to(fs, saved.from, Authority::Operator),
        })?;
        assert!(copy.log().log_end_offset() <= saved.end, "a cut adds no offsets");
        copy.forget_follower_positions();
        append_markers(fs, &mut copy, &saved.commits, true, now_ms)?;
        Ok::<_, MirrorError>(copy.log().log_end_offset())
    };
    let end = partition.run_slow(job).await??;
    Ok(partition.flush_to(end, true).await?)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use host::sim::World;
    use protocol::batch::{BatchBuilder, BatchOptions};
    use storage::{LogConfig, LogFiles};

    use super::*;

    fn open(fs: &Fs) -> Log {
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
        Log::open(fs, &files, &LogConfig::default(), 0).expect("a log")
    }

    /// Each batch has a base offset, a number of records and an epoch.
    fn with_log(batches: &'static [(i64, usize, i32)], check: fn(&Fs, &mut Log)) {
        let world = World::new(1);
        let host = world.node("a").host();
        let job = move |fs: &Fs| {
            // Each batch begins a segment.
            let config = LogConfig { segment_bytes: 1, ..LogConfig::default() };
            let mut log = open(fs);
            for &(base, count, epoch) in batches {
                let (base_offset, leader_epoch) = (Offset(base), LeaderEpoch(epoch));
                let mut batch =
                    BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..Default::default() });
                for _ in 0..count {
                    batch.append(7, Some(b"k"), Some(b"v"), &[]);
                }
                log.append_copied(fs, batch.finish().to_bytes(), 0, &config).expect("appended");
            }
            check(fs, &mut log);
        };
        let run = async move { host.disk(Path::new("/d")).run(job).await.expect("a disk") };
        world.block_on(std::time::Duration::from_secs(60), run).expect("it ends");
    }

    #[test]
    fn logs_diverge_where_the_copy_has_an_epoch_that_the_source_lacks() {
        with_log(&[(0, 20, 0), (20, 30, 3)], |_, log| {
            let parted =
                [(1, 60), (0, 10), (3, 40)].map(|(epoch, end)| common_end(log, (epoch, Offset(end))).0);
            assert_eq!(parted, [20, 10, 40]);
        });
    }
}
