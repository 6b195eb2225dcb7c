//! Downloads blocks and verifies them. Adjacent blocks can share one request.
//!
//! A cached block is written to a file without a name, so a response can send it like a local segment, and neither an
//! eviction nor a crash leaves anything to clean up. It is written while it arrives, and readers get the file after
//! its checksum is verified.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bucket::RangeReader;
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use host::{Disk, DiskGone, Fs, OpenMode};
use storage::BatchFile;
use tokio::sync::SemaphorePermit;

use super::RemoteLog;
use crate::counters::{add, counted};
use crate::error::RemoteError;
use crate::segment_index::Block;

const FILE_PREFIX: &str = "remote-block-";

/// Where downloaded blocks are stored.
#[derive(Clone, Debug)]
pub struct CacheDir {
    pub path: PathBuf,
    pub disk: Disk,
}

impl CacheDir {
    /// Removes the empty files of a process that crashed between creating one and removing its name.
    pub fn clean(fs: &Fs, path: &Path) -> io::Result<()> {
        let names = fs.list(path)?.into_iter();
        names
            .filter(|name| name.starts_with(FILE_PREFIX))
            .try_for_each(|name| fs.remove_file(&path.join(name)))
    }
}

/// One request for adjacent blocks of a segment. It is sent when the first of them is awaited.
#[derive(Clone)]
pub(super) struct RangeRequest {
    log: Arc<RemoteLog>,
    files: Shared<BoxFuture<'static, Result<SavedBlocks, RemoteError>>>,
}

/// The file of each block of a request, or the error for its wrong checksum.
type SavedBlocks = Arc<[Result<BatchFile, RemoteError>]>;

impl RangeRequest {
    /// The cache file of the block at this index of the request, and its size.
    pub(super) async fn file(self, index: usize) -> Result<(BatchFile, u64), RemoteError> {
        let RangeRequest { log, files } = self;
        let attempt =
            async { files.await.and_then(|files| files[index].clone()).inspect_err(|it| log.note(it)) };
        let file = counted((&log.counters.fetch_requests, &log.counters.fetch_errors), attempt).await?;
        let size_bytes = file.size_bytes();
        Ok((file, size_bytes))
    }
}

impl RemoteLog {
    pub(super) fn request(
        self: &Arc<Self>,
        segment_name: &str,
        blocks: &[Block],
        dir: &CacheDir,
    ) -> RangeRequest {
        let files =
            Arc::clone(self).save_blocks(self.keys.records(segment_name), blocks.to_vec(), dir.clone());
        RangeRequest { log: Arc::clone(self), files: files.boxed().shared() }
    }

    async fn save_blocks(
        self: Arc<Self>,
        key: String,
        blocks: Vec<Block>,
        dir: CacheDir,
    ) -> Result<SavedBlocks, RemoteError> {
        let (position, bytes) = (blocks[0].position, blocks.iter().map(|block| block.size_bytes).sum());
        // A disk that hangs must not keep the downloads of other disks waiting for a slot.
        let slot = dir.disk.unless_stalled(self.begin_download(bytes)).await;
        let _slot = slot.filter(|_| !dir.disk.is_stalled()).ok_or(DiskGone)?;
        let reader = self.store.bucket.read_range(&key, position..position + bytes).await;
        let mut reader = reader.map_err(|error| RemoteError::lost(&key, error))?;
        let mut files = Vec::with_capacity(blocks.len());
        for block in &blocks {
            files.push(self.save_block(&mut reader, block, &dir).await?.ok_or_else(|| damaged(&key, block)));
        }
        Ok(files.into())
    }

    /// Writes the next block of a response to a new file. None if it is incomplete or has a wrong checksum.
    async fn save_block(
        &self,
        reader: &mut RangeReader,
        block: &Block,
        dir: &CacheDir,
    ) -> Result<Option<BatchFile>, RemoteError> {
        let path = dir.path.join(format!("{FILE_PREFIX}{:016x}", self.store.host.entropy().u64()));
        let mut partial =
            Box::new(PartialBlock { path, file: None, crc: Digest::new(CrcAlgorithm::Crc32Iscsi) });
        let mut missing_bytes = block.size_bytes as usize;
        while missing_bytes > 0 {
            let parts = reader.read(missing_bytes).await?;
            let bytes: usize = parts.iter().map(Bytes::len).sum();
            if bytes == 0 {
                return Ok(None);
            }
            add(&self.counters.fetch_bytes, bytes as u64);
            missing_bytes -= bytes;
            let write = dir.disk.run_beside(move |fs| partial.append(fs, &parts).map(|()| partial));
            partial = dir.disk.unless_stalled(write).await.ok_or(DiskGone)???;
        }
        let is_valid = partial.crc.finalize() == u64::from(block.crc);
        Ok(partial.file.filter(|_| is_valid))
    }

    /// Downloads a block without caching it, verifies it, and passes it to `job` on a disk thread.
    pub(super) async fn with_block<T: Send + 'static>(
        &self,
        segment_name: &str,
        block: Block,
        disk: &Disk,
        job: impl FnOnce(Bytes) -> T + Send + 'static,
    ) -> Result<T, RemoteError> {
        let key = self.keys.records(segment_name);
        let attempt = async {
            let slot = self.begin_download(block.size_bytes).await;
            let bytes = self.store.bucket.get_range(&key, block.position..block.position + block.size_bytes);
            let bytes = bytes.await.map_err(|error| RemoteError::lost(&key, error))?;
            drop(slot);
            add(&self.counters.fetch_bytes, bytes.len() as u64);
            let verified = move |_: &Fs| {
                let is_whole = bytes.len() as u64 == block.size_bytes;
                (is_whole && crc_fast::crc32_iscsi(&bytes) == block.crc).then(|| job(bytes))
            };
            disk.run_beside(verified).await?.ok_or_else(|| damaged(&key, &block))
        };
        let result = counted((&self.counters.fetch_requests, &self.counters.fetch_errors), attempt).await;
        result.inspect_err(|error| self.note(error))
    }

    /// Waits for the limits of downloads. Keep the result until the download has ended.
    async fn begin_download(&self, bytes: u64) -> SemaphorePermit<'_> {
        let store = &self.store;
        let slot = store.downloads.slots.acquire().await.expect("the semaphore is never closed");
        store.downloads.pace(&store.host, bytes).await;
        slot
    }
}

fn damaged(key: &str, block: &Block) -> RemoteError {
    RemoteError::damaged(key, format!("wrong checksum at byte {}", block.position))
}

/// The bytes of a block that have arrived. The first of them create the file.
struct PartialBlock {
    path: PathBuf,
    file: Option<BatchFile>,
    crc: Digest,
}

impl PartialBlock {
    fn append(&mut self, fs: &Fs, parts: &[Bytes]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = fs.open(&self.path, OpenMode::CreateNew)?;
                fs.remove_file(&self.path)?;
                self.file.insert(BatchFile::new(file))
            }
        };
        let parts: Vec<&[u8]> = parts.iter().map(|part| &part[..]).collect();
        parts.iter().for_each(|part| self.crc.update(part));
        file.append(&parts)
    }
}

#[cfg(test)]
mod tests;
