//! Reads the records below the local log start from tiered storage. The lock of the log is never held meanwhile.

use std::ops::Range;
use std::sync::Arc;

use host::{FileRegion, Fs};
use protocol::batch::batches;
use protocol::ids::Offset;
use storage::{AbortedTransaction, BatchList, FoundTimestamp, ReadLimits};
use tiered::{CacheDir, CachedBlock, Lookup, RemoteError, RemoteLog, TimeQuery};

use super::local_read::{RemoteRange, records_of};
use super::waiters::Isolation;
use super::{Fetched, OffsetError, Partition, ReadError, ReadRequest, Tier};

/// Whole batches from one block.
#[derive(Debug, Default)]
pub(super) struct RemoteSlice {
    /// None if no batch is within the limits.
    pub(super) region: Option<FileRegion>,
    pub(super) aborted: Vec<AbortedTransaction>,
}

impl Partition {
    fn remote_log(&self) -> Result<&Arc<RemoteLog>, RemoteError> {
        self.remote.as_ref().ok_or(RemoteError::NoStore)
    }

    fn cache_dir(&self) -> CacheDir {
        let place = self.place();
        // All logs share the cache, so its jobs continue after this log is removed.
        CacheDir { path: place.log_dir.clone(), disk: place.disk.with_access(host::FileAccess::default()) }
    }

    /// Runs `job` on the block at `from`, which returns its result and the offset up to which it has read. The result
    /// is None if the bucket has no record from there to `local_start`.
    async fn with_block<T: Send + 'static>(
        &self,
        (from, local_start): (Offset, Offset),
        job: impl FnOnce(&CachedBlock) -> std::io::Result<(T, Offset)> + Send + 'static,
    ) -> Result<Lookup<Option<T>>, RemoteError> {
        let remote = self.remote_log()?;
        let dir = self.cache_dir();
        let block = match remote.block(from, local_start, &dir)? {
            Lookup::Ready(Some(block)) => block,
            Lookup::Ready(None) => return Ok(Lookup::Ready(None)),
            Lookup::Pending(download) => return Ok(Lookup::Pending(download)),
        };
        let ((result, end), block) = dir.disk.read(move |_| job(&block).map(|done| (done, block))).await??;
        remote.advance(&block, end, local_start, &dir);
        Ok(Lookup::Ready(Some(result)))
    }

    /// None if the bucket has no record from `from` to the local start.
    pub(super) async fn read_bucket(
        &self,
        request: &ReadRequest,
        from: Offset,
        range: &RemoteRange,
    ) -> Result<Option<Fetched>, ReadError> {
        loop {
            let (slice, tier) = match self.read_remote((from, range.local_start), range.limits).await? {
                Lookup::Ready(Some(slice)) => (slice, Tier::Remote),
                Lookup::Pending(download) => (RemoteSlice::default(), Tier::Downloading(download)),
                Lookup::Ready(None) => return Ok(None),
            };
            if !request.checks_crcs || self.is_cached_intact(&slice, (from, range.local_start)).await? {
                let aborted = (request.isolation == Isolation::ReadCommitted).then_some(slice.aborted);
                let records = records_of(slice.region);
                return Ok(Some(Fetched { records, aborted, tier, ..Fetched::nothing(range.offsets) }));
            }
        }
    }

    pub(super) async fn read_remote(
        &self,
        (from, local_start): (Offset, Offset),
        limits: ReadLimits,
    ) -> Result<Lookup<Option<RemoteSlice>>, RemoteError> {
        if from >= limits.upper || (limits.bytes_max == 0 && !limits.at_least_one) {
            return Ok(Lookup::Ready(Some(RemoteSlice::default())));
        }
        let read = move |block: &CachedBlock| {
            let limits = ReadLimits { upper: limits.upper.min(block.end), ..limits };
            Ok(block.batches.read(from, limits)?.map_or((RemoteSlice::default(), from), |(region, end)| {
                (RemoteSlice { region: Some(region), aborted: block.aborted_in(from, end) }, end)
            }))
        };
        self.with_block((from, local_start), read).await
    }

    /// Verifies a result of `read_remote`. A download is verified, but its file in the cache may be damaged later. Then
    /// the next read downloads the block again.
    pub(super) async fn is_cached_intact(
        &self,
        slice: &RemoteSlice,
        (from, local_start): (Offset, Offset),
    ) -> Result<bool, RemoteError> {
        let Some(FileRegion { file, position, length }) = slice.region.clone() else { return Ok(true) };
        let remote = self.remote_log()?;
        let dir = self.cache_dir();
        let verify = move |_: &Fs| {
            let mut bytes = vec![0; length as usize];
            file.read_exact_at(&mut bytes, position)?;
            let mut all = batches(bytes.into());
            let are_valid = all.by_ref().all(|batch| batch.is_ok_and(|batch| batch.check_crc().is_ok()));
            Ok::<_, std::io::Error>(are_valid && all.rest().is_empty())
        };
        let is_intact = dir.disk.read_slow(verify).await??;
        if !is_intact && let Lookup::Ready(Some(block)) = remote.block(from, local_start, &dir)? {
            let topic = &self.topic;
            let partition = self.id.partition;
            let log_dir = dir.path.display();
            logging::warn!(%topic, partition, offset = from.0, %log_dir, "cached records of tiered storage are damaged; downloading them again");
            remote.forget_block(&block);
        }
        Ok(is_intact)
    }

    /// Lists batches and the aborted transactions among them. The list ends at its start while a download is running.
    pub(super) async fn list_remote(
        &self,
        offsets: Range<Offset>,
        local_start: Offset,
        limits: ReadLimits,
    ) -> Result<(BatchList, Vec<AbortedTransaction>), RemoteError> {
        let from = offsets.start;
        let list = move |block: &CachedBlock| {
            let limits = ReadLimits { upper: limits.upper.min(block.end), ..limits };
            let list = block.batches.list(offsets, limits, block.appended_ms)?;
            let end = list.end;
            Ok(((list, block.aborted_in(from, end)), end))
        };
        let empty = |end| (BatchList { file: None, batches: Vec::new(), end }, Vec::new());
        Ok(match self.with_block((from, local_start), list).await? {
            Lookup::Ready(listed) => listed.unwrap_or_else(|| empty(local_start)),
            Lookup::Pending(_) => empty(from),
        })
    }

    /// Searches the remote `offsets`. Waits for the store.
    pub(super) async fn find_remote(
        &self,
        query: TimeQuery,
        offsets: Range<Offset>,
        record_bytes_max: usize,
    ) -> Result<Option<FoundTimestamp>, OffsetError> {
        let remote = self.remote_log().map_err(tiered::FindError::from)?;
        Ok(Box::pin(remote.find(query, offsets, record_bytes_max, &self.disk())).await?)
    }
}
