//! Maintenance of a partition: deleting records, retention, replay for coordinators, and epoch and producer lookups.

use std::sync::Arc;

use bytes::Bytes;
use host::{DiskGone, FileRegion, Fs};
use protocol::ids::Offset;
use settings::topic_settings::TopicSettings;
use storage::{Authority, Depth, Hold, Producer, Read, ReadLimits};
use tiered::RemoteError;

use super::role::expected_epoch;
use super::{LeaderError, OffsetError, Partition};

/// Why records were not deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeleteRecordsError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error("the offset is negative or beyond the high watermark")]
    OutOfRange,
    #[error("the records cannot be deleted: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

/// Why a log cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("the log cannot be read: {0}")]
    Read(#[from] storage::ReadError),
    #[error("the log cannot be read: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl Partition {
    /// Reads batches from an offset up to the log end, committed or not, for a coordinator that loads its state. The
    /// last batch may be incomplete. The result is empty at the log end. Damage is an error.
    ///
    /// The batches are located in the queue of the log directory but read outside it, so a load does not block appends.
    pub async fn replay_from(self: &Arc<Self>, from: Offset, bytes_max: u64) -> Result<Bytes, ReplayError> {
        let Some(region) = self.find_to_replay(from, bytes_max).await? else { return Ok(Bytes::new()) };
        let disk = self.disk();
        let read = disk.read_slow(move |_| {
            let mut bytes = vec![0; region.length as usize];
            region.file.read_exact_at(&mut bytes, region.position)?;
            Ok::<_, std::io::Error>(Bytes::from(bytes))
        });
        Ok(read.await??)
    }

    async fn find_to_replay(
        self: &Arc<Self>,
        mut from: Offset,
        bytes_max: u64,
    ) -> Result<Option<FileRegion>, ReplayError> {
        loop {
            let partition = Arc::clone(self);
            let disk = self.disk();
            let read = disk.run(move |fs| {
                let mut log = partition.log();
                let remote = (from.max(log.log_start_offset()), log.local_log_start_offset());
                let limits = ReadLimits { upper: log.log_end_offset(), bytes_max, at_least_one: true };
                let read = partition.read_slice(fs, &mut log, remote.0, limits)?;
                let check = match &read {
                    Read::Local(slice) => log.begin_slice_check(fs, slice, Some(Depth::Records))?,
                    Read::Remote => None,
                };
                Ok::<_, storage::ReadError>((read, check, remote, limits))
            });
            match read.await? {
                Err(storage::ReadError::Io(error)) if self.is_repaired(&error).await => {}
                Err(error) => return Err(error.into()),
                Ok((Read::Local(_), None, ..)) => return Ok(None),
                Ok((Read::Local(slice), Some(check), ..)) => {
                    if self.passes(check).await? {
                        return Ok(slice.region);
                    }
                }
                Ok((Read::Remote, _, remote, limits)) => {
                    match Box::pin(tiered::wait_for(|| self.read_remote(remote, limits))).await? {
                        Some(slice) => return Ok(slice.region),
                        None => from = remote.1,
                    }
                }
            }
        }
    }

    /// The largest epoch up to `epoch` in the leader's log, and its end offset. None if the log has no such epoch.
    pub async fn end_of_epoch(
        self: &Arc<Self>,
        epoch: i32,
        current_leader_epoch: i32,
    ) -> Result<Option<(i32, Offset)>, OffsetError> {
        let partition = Arc::clone(self);
        let disk = self.disk();
        let found = disk.read(move |_| {
            let log = partition.log();
            partition.state().check_leader(expected_epoch(current_leader_epoch))?;
            Ok::<_, LeaderError>(log.end_of_leader_epoch(epoch))
        });
        Ok(found.await??)
    }

    /// The producer state of the log, by producer id.
    pub async fn producers(self: &Arc<Self>) -> Result<Vec<(i64, Producer)>, DiskGone> {
        let partition = Arc::clone(self);
        let all = move |_: &Fs| {
            partition.log().producers().producers().iter().map(|(id, p)| (*id, p.clone())).collect()
        };
        self.disk().read(all).await
    }

    /// Deletes the records below `before` (-1: all committed records). Returns the new log start offset.
    ///
    /// Cancellation is safe: the disk job runs completely or not at all.
    pub async fn delete_records(self: &Arc<Self>, before: i64) -> Result<Offset, DeleteRecordsError> {
        let partition = Arc::clone(self);
        self.run_slow(move |fs| partition.advance_log_start(fs, before)).await?
    }

    /// Removes producers that have written nothing for `producer.id.expiration.ms`.
    pub async fn expire_producers(self: &Arc<Self>, settings: Arc<TopicSettings>) -> Result<(), DiskGone> {
        let partition = Arc::clone(self);
        let now = self.state().context.clock.now().since_start();
        self.run(move |_| partition.log().expire_producers(now, &settings.log)).await
    }

    /// Applies retention, and closes the files of a log that was not written since the last call. Returns the number of
    /// deleted segments.
    ///
    /// Cancellation is safe: the disk job runs completely or not at all.
    pub async fn clean_up(
        self: &Arc<Self>,
        settings: Arc<TopicSettings>,
        hold: Option<Hold>,
        needs_space: bool,
        now_ms: i64,
    ) -> std::io::Result<usize> {
        let partition = Arc::clone(self);
        let cleaned = self.run_slow(move |fs| {
            let mut log = partition.log();
            let is_idle = partition.is_idle(&log);
            log.set_purge_rule(partition.state().purge_rule());
            let deleted = match settings.retention {
                Some(retention) => log.delete_unless_held(fs, retention, hold, now_ms)?,
                None => 0,
            };
            if needs_space {
                log.free_if_deleted(fs)?;
                partition.state().cleanup.deleted.extend(log.take_deleted());
            }
            partition.state().observe(&mut log);
            partition.note_damage(&log);
            if is_idle && log.recovery_point() < log.log_end_offset() {
                // Flush first, and close the files next time. The kernel reports a failed page write only through open
                // files. Without one it may drop the page and the error, and a later sync succeeds.
                partition.state().durability.wants_flush = true;
            } else if is_idle {
                log.rest();
            }
            Ok(deleted)
        });
        cleaned.await.unwrap_or_else(|gone| Err(std::io::Error::other(gone)))
    }

    /// Whether nothing was appended since the last call.
    fn is_idle(&self, log: &storage::Log) -> bool {
        let end = log.log_end_offset();
        std::mem::replace(&mut self.state().cleanup.end_at_clean_up, end) == end
    }

    fn advance_log_start(&self, fs: &Fs, before: i64) -> Result<Offset, DeleteRecordsError> {
        let mut log = self.log();
        let high_watermark = {
            let state = self.state();
            state.check_leader(None)?;
            state.offsets.high_watermark
        };
        let start = match before {
            -1 => high_watermark,
            before if before < 0 || Offset(before) > high_watermark => {
                return Err(DeleteRecordsError::OutOfRange);
            }
            before => Offset(before),
        };
        // A grace period remains from the time when the topic was a copy.
        log.set_purge_rule(Default::default());
        log.advance_log_start(fs, start, Authority::DeleteRecords)?;
        self.state().observe(&mut log);
        self.request_tiering();
        Ok(log.log_start_offset())
    }
}
