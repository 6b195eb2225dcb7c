//! The steps of a repair: copies of intact batches for another replica or from the bucket, and writing a patch.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use host::Fs;
use protocol::batch::batches;
use protocol::ids::Offset;
use storage::{CheckPoint, Damage, Depth, IntactRange, Log, Patch, ReadLimits};
use tiered::RemoteError;
use tokio::sync::OwnedMutexGuard;

use super::Partition;

/// The size of one copy, unless its first batch is larger.
const COPY_BYTES: u64 = 1 << 20;

/// Why a patch was not written.
#[derive(Debug, thiserror::Error)]
pub enum PatchError {
    /// The log is unchanged and usable.
    #[error("the segment cannot be rewritten: {0}")]
    Rewrite(io::Error),
    #[error(transparent)]
    Log(#[from] io::Error),
}

fn nothing(offset: i64) -> IntactRange {
    IntactRange { offsets: offset..offset, ..IntactRange::default() }
}

impl Partition {
    /// The first run of intact local batches within the offsets. It is empty if there is none.
    pub async fn copy_intact(self: &Arc<Self>, offsets: Range<i64>) -> io::Result<IntactRange> {
        let Range { start, end } = offsets;
        loop {
            let begun = self.examine(move |fs, log| {
                log.begin_check(fs, CheckPoint::at(start), COPY_BYTES, Depth::Records)
            });
            let Some(check) = begun.await? else { return Ok(nothing(start)) };
            let (checked, range) =
                self.disk().read_slow(move |_| check.copy(end)).await.map_err(io::Error::other)?;
            if let Some(range) = self.examine(move |fs, log| log.finish_copy(fs, checked, range)).await? {
                return Ok(range);
            }
        }
    }

    /// Like `copy_intact`, from the bucket.
    pub async fn copy_from_bucket(self: &Arc<Self>, from: i64) -> Result<IntactRange, RemoteError> {
        let Some(remote) = self.remote().filter(|_| self.is_tiered()) else { return Ok(nothing(from)) };
        let Some((manifest, _)) = remote.load().await? else { return Ok(nothing(from)) };
        let start = from.max(manifest.start());
        let end = manifest.end();
        let limits = ReadLimits { upper: Offset(end), bytes_max: COPY_BYTES, at_least_one: true };
        let slice =
            Box::pin(tiered::wait_for(|| self.read_remote((Offset(start), Offset(end)), limits))).await?;
        let Some((region, aborted)) = slice.and_then(|slice| Some((slice.region?, slice.aborted))) else {
            return Ok(nothing(from));
        };
        let read = move |_: &Fs| {
            let mut bytes = vec![0; region.length as usize];
            region.file.read_exact_at(&mut bytes, region.position).map(|()| Bytes::from(bytes))
        };
        let bytes = self.disk().read_slow(read).await??;
        let last = batches(bytes.clone()).map_while(Result::ok).last();
        let offsets = start..last.map_or(start, |last| last.header.next_offset().0);
        Ok(IntactRange { offsets, batches: bytes, committed_end: end, aborted })
    }

    /// Waits until no other repair of this replica runs.
    pub async fn repair_turn(&self) -> OwnedMutexGuard<()> {
        let turn = Arc::clone(self.state().damages.turn.get_or_insert_default());
        turn.lock_owned().await
    }

    pub async fn replace_lost_files(self: &Arc<Self>) -> io::Result<()> {
        self.mend(|fs, log| log.replace_lost_files(fs)).await
    }

    /// The first damage that ends after an offset, and a patch with what this replica can supply itself.
    pub async fn begin_repair(self: &Arc<Self>, offset: i64) -> io::Result<Option<(Damage, Patch)>> {
        let Some((damage, mut patch)) = self.examine(move |fs, log| log.begin_repair(fs, offset)).await?
        else {
            return Ok(None);
        };
        let take = move |_: &Fs| patch.take_own().map(|()| Some((damage, patch)));
        self.disk().read_slow(take).await.map_err(io::Error::other)?
    }

    /// Writes a patch. Returns false if the log has changed since the start of the repair.
    pub async fn apply_patch(self: &Arc<Self>, mut patch: Patch) -> Result<bool, PatchError> {
        if patch.is_exact() {
            return Ok(self.mend(move |fs, log| log.repair_in_place(fs, &patch)).await?);
        }
        let begun = self.mend(move |fs, log| Ok(log.begin_rewrite(fs, &mut patch)?.then_some(patch)));
        let Some(patch) = begun.await? else { return Ok(false) };
        let rewritten = self.disk().run_beside(move |fs| patch.rewrite(fs).map(|()| patch)).await;
        let patch = rewritten.map_err(io::Error::other)?.map_err(PatchError::Rewrite)?;
        // Closing the old file frees its blocks, which is slow. That happens when the patch is dropped, without the lock.
        let (is_done, patch) = self.mend(move |fs, log| Ok((log.finish_rewrite(fs, &patch)?, patch))).await?;
        let _ = self.disk().run_beside(move |_| drop(patch)).await;
        Ok(is_done)
    }

    /// Moves all records to a stray log. Returns false if the replica may have fetched in `leader_epoch`, or has left it.
    pub async fn set_log_aside(self: &Arc<Self>, leader_epoch: i32) -> io::Result<bool> {
        let partition = Arc::clone(self);
        self.mend(move |fs, log| {
            if !partition.is_restoring() || partition.position(leader_epoch).is_none() {
                return Ok(false);
            }
            partition.state().tiers.is_unverified = true;
            log.set_aside(fs).map(|()| true)
        })
        .await
    }

    pub(super) async fn mend<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Fs, &mut Log) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let partition = Arc::clone(self);
        let mended = self.run_slow(move |fs| {
            let mut log = partition.log();
            if partition.is_retired() {
                return Err(io::Error::other("the partition was removed from this broker"));
            }
            let result = job(fs, &mut log);
            partition.state().observe(&mut log);
            partition.note_damage(&log);
            result
        });
        mended.await.map_err(io::Error::other)?
    }
}
