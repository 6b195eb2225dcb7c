//! Lists the committed records of an offset range, for share groups.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use host::{File, Fs};
use protocol::batch::Batch;
use protocol::bounds;
use protocol::ids::{LeaderEpoch, Offset};
use storage::{BatchList, ListedBatch, ReadLimits};

use super::read_set::Limits;
use super::waiters::Isolation;
use super::{LeaderError, Offsets, Partition, ReadError};

impl Partition {
    /// The offsets, if this replica is the leader.
    pub fn leader_offsets(&self) -> Result<Offsets, LeaderError> {
        let state = self.state();
        state.check_leader(None).map(|()| state.offsets)
    }

    /// The offsets and the log end offset at the start of the epoch, if this replica leads in that epoch.
    pub fn offsets_in_epoch(&self, leader_epoch: i32) -> Result<(Offsets, Offset), LeaderError> {
        let state = self.state();
        state
            .check_leader(Some(LeaderEpoch(leader_epoch)))
            .map(|()| (state.offsets, state.replication.epoch_start))
    }

    /// Lists the batches that overlap `offsets`. Leaves out markers, empty batches and, for read_committed, aborted
    /// batches.
    pub async fn list_batches(
        self: &Arc<Self>,
        offsets: Range<Offset>,
        limits: Limits,
    ) -> Result<BatchList, ReadError> {
        let Limits { isolation, bytes_max, at_least_one } = limits;
        let limits =
            ReadLimits { upper: self.leader_offsets()?.readable_end(isolation), bytes_max, at_least_one };
        let skips_aborted = isolation == Isolation::ReadCommitted;
        loop {
            let partition = Arc::clone(self);
            let wanted = offsets.clone();
            let list_local = move |fs: &Fs| partition.list_in_log(fs, wanted, limits, skips_aborted);
            match self.disk().read(list_local).await? {
                Ok(Some(list)) => return Ok(list),
                Ok(None) => break,
                Err(ReadError::Io(error)) if Box::pin(self.is_repaired(&error)).await => {}
                Err(error) => return Err(error),
            }
        }
        let (mut list, aborted) = Box::pin(self.list_remote(offsets, self.local_start(), limits)).await?;
        list.retain_records(if skips_aborted { &aborted } else { &[] });
        Ok(list)
    }

    /// Returns None if the first offset is in tiered storage.
    fn list_in_log(
        &self,
        fs: &Fs,
        offsets: Range<Offset>,
        limits: ReadLimits,
        skips_aborted: bool,
    ) -> Result<Option<BatchList>, ReadError> {
        let mut log = self.log();
        self.leader_offsets()?;
        if (log.log_start_offset()..log.local_log_start_offset()).contains(&offsets.start) {
            return Ok(None);
        }
        let list = log.list_records(fs, offsets, limits, skips_aborted);
        if !log.damage().is_empty() {
            self.note_damage(&log);
        }
        Ok(Some(list?))
    }

    /// The offsets inside the listed batches whose records compaction has removed. Reads only batches that have some.
    pub async fn gaps_in_batches(&self, list: &BatchList) -> Vec<Range<i64>> {
        let is_sparse = |batch: &&ListedBatch| batch.header.record_count <= batch.header.last_offset_delta;
        let sparse: Vec<ListedBatch> = list.batches.iter().filter(is_sparse).copied().collect();
        let Some(file) = list.file.as_ref().filter(|_| !sparse.is_empty()).cloned() else {
            return Vec::new();
        };
        let find = move |_: &Fs| sparse.iter().filter_map(|batch| gaps_in(&file, batch)).flatten().collect();
        self.disk().read_slow(find).await.unwrap_or_default()
    }

    /// The ranges below the local log start that are known to have had no committed record.
    pub async fn deleted_gaps(self: &Arc<Self>) -> Vec<Range<i64>> {
        let partition = Arc::clone(self);
        self.disk().read(move |fs| partition.log().deleted_gaps(fs)).await.unwrap_or_default()
    }
}

/// Returns None for a batch that cannot be read, so that damage never counts as a gap.
fn gaps_in(file: &File, listed: &ListedBatch) -> Option<Vec<Range<i64>>> {
    let mut bytes = vec![0; listed.header.size_bytes()];
    file.read_exact_at(&mut bytes, listed.position).ok()?;
    let batch = Batch::read(&Bytes::from(bytes)).ok().filter(|batch| batch.check_crc().is_ok())?;
    let mut gaps = Vec::new();
    let mut next = batch.header.base_offset.0;
    for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX).ok()? {
        let offset = record.ok()?.offset.0;
        gaps.push(next..offset);
        next = offset.saturating_add(1);
    }
    gaps.push(next..batch.header.next_offset().0);
    gaps.retain(|gap| !gap.is_empty());
    Some(gaps)
}
