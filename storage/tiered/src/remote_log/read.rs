//! Finds the block that holds an offset: manifest, then segment index, then block. No step waits for the store.
//!
//! A downloaded block is written to a file without a name, so a response can send it like a local segment, and neither
//! an eviction nor a crash leaves anything to clean up.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::{Disk, Fs, OpenMode};
use protocol::ids::Offset;
use storage::{AbortedTransaction, BatchFile};

use super::{RemoteLog, lost};
use crate::cache::{Key, Lookup};
use crate::counters::{add, counted};
use crate::error::RemoteError;
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::{Block, SegmentIndex};

/// The number of blocks that are downloaded ahead of a sequential reader.
const AHEAD_BLOCKS_MAX: usize = 16;
const FILE_PREFIX: &str = "remote-block-";

macro_rules! ready {
    ($lookup:expr) => {
        match $lookup {
            Lookup::Ready(value) => value,
            Lookup::Pending(download) => return Ok(Lookup::Pending(download)),
        }
    };
}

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

/// A downloaded block.
#[derive(Debug)]
pub struct CachedBlock {
    pub batches: Arc<BatchFile>,
    /// The end of its valid records.
    pub end: Offset,
    /// An estimate of when the requested record was appended.
    pub appended_ms: i64,
    manifest: Arc<Manifest>,
    index: Arc<SegmentIndex>,
    number: usize,
}

impl CachedBlock {
    pub fn aborted_in(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        self.index.aborted_in(from.0, to.0)
    }
}

impl RemoteLog {
    /// The first block with a record at or after `offset`. None if there is no record from there to `local_start`.
    pub fn block(
        self: &Arc<Self>,
        offset: Offset,
        local_start: Offset,
        dir: &CacheDir,
    ) -> Result<Lookup<Option<CachedBlock>>, RemoteError> {
        let manifest = ready!(self.manifest_with(offset, local_start)?);
        // Segments have gaps if the topic was compacted before.
        for segment in manifest.segments_from(offset.0).iter().take_while(|s| s.base_offset < local_start.0) {
            let index = ready!(self.index(segment)?);
            let number = index.block_of(offset.0);
            let Some(block) = index.blocks.get(number) else { continue };
            let load = || Arc::clone(self).download_to(dir.clone(), segment.name.clone(), *block);
            let batches = ready!(self.store.blocks.get(self.key(&index, number), block.size_bytes, load)?);
            return Ok(Lookup::Ready(Some(CachedBlock {
                batches,
                end: Offset(block.end_offset.min(segment.end_offset)),
                appended_ms: segment.appended_ms_of(offset.0.max(segment.base_offset)),
                manifest: Arc::clone(&manifest),
                index,
                number,
            })));
        }
        Ok(Lookup::Ready(None))
    }

    /// A manifest that has all records from `offset` to `local_start`.
    pub(super) fn manifest_with(
        self: &Arc<Self>,
        offset: Offset,
        local_start: Offset,
    ) -> Result<Lookup<Arc<Manifest>>, RemoteError> {
        let covers = move |manifest: &Manifest| manifest.start() <= offset.0 && offset.0 < manifest.end();
        let is_current = |manifest: &Arc<Manifest>| covers(manifest) && manifest.end() >= local_start.0;
        if let Some(manifest) = self.manifest().filter(is_current) {
            return Ok(Lookup::Ready(manifest));
        }
        let (key, log) = ((self.keys.manifest(), 0), Arc::clone(self));
        let missing = move |manifest: Option<&Manifest>| {
            let from = manifest.filter(|manifest| covers(manifest)).map_or(offset.0, Manifest::end);
            RemoteError::Missing { from, to: local_start.0 }
        };
        let load = move || async move {
            match log.load().await? {
                Some((manifest, _)) if covers(&manifest) && manifest.end() >= local_start.0 => Ok(((), 0)),
                found => Err(missing(found.as_ref().map(|(manifest, _)| &**manifest))),
            }
        };
        // An earlier download has finished, but its manifest is too old for this read.
        self.store.manifests.forget(&key);
        ready!(self.store.manifests.get(key, 0, load)?);
        self.manifest().filter(is_current).map(Lookup::Ready).ok_or_else(|| missing(None))
    }

    pub(super) fn index(
        self: &Arc<Self>,
        segment: &RemoteSegment,
    ) -> Result<Lookup<Arc<SegmentIndex>>, RemoteError> {
        let key = (self.keys.index(&segment.name), 0);
        let load = || Arc::clone(self).download_index(segment.name.clone());
        let index = ready!(self.store.indexes.get(key.clone(), 0, load)?);
        self.store.indexes.use_up(&key);
        Ok(Lookup::Ready(index))
    }

    async fn download_index(
        self: Arc<Self>,
        segment_name: String,
    ) -> Result<(SegmentIndex, u64), RemoteError> {
        let index = SegmentIndex { producers: String::new(), ..self.load_index(&segment_name).await? };
        let bytes = size_of_val(&index.blocks[..]) + size_of_val(&index.aborted[..]);
        Ok((index, bytes as u64))
    }

    fn key(&self, index: &SegmentIndex, number: usize) -> Key {
        (self.keys.records(&index.name), number)
    }

    /// Records that a reader has got the records of `block` up to `end`, and downloads the blocks that follow.
    ///
    /// A reader that has used neither this block to its end nor the one before it causes no further request.
    pub fn advance(self: &Arc<Self>, block: &CachedBlock, end: Offset, local_start: Offset, dir: &CacheDir) {
        let CachedBlock { manifest, index, number, .. } = block;
        let earlier = (0..*number).rev().take(AHEAD_BLOCKS_MAX);
        let run =
            earlier.take_while(|earlier| self.store.blocks.contains(&self.key(index, *earlier))).count();
        let is_used_up = end >= block.end;
        if is_used_up {
            self.store.blocks.use_up(&self.key(index, *number));
        }
        let mut segments = manifest.segments_from(block.end.0 - 1).iter().skip(1);
        let count = (8 * run + 4 * usize::from(is_used_up)).min(AHEAD_BLOCKS_MAX);
        let (mut index, mut number, mut start) = (Arc::clone(index), *number + 1, block.end.0);
        for _ in 0..count {
            if number >= index.blocks.len() {
                let Some(segment) = segments.next().filter(|_| start < local_start.0) else { return };
                let Ok(Lookup::Ready(next)) = self.index(segment) else { return };
                (index, number) = (next, 0);
            }
            let Some(block) = index.blocks.get(number).filter(|_| start < local_start.0) else { return };
            let load = || Arc::clone(self).download_to(dir.clone(), index.name.clone(), *block);
            self.store.blocks.read_ahead(self.key(&index, number), block.size_bytes, load);
            (number, start) = (number + 1, block.end_offset);
        }
    }

    async fn download_to(
        self: Arc<Self>,
        dir: CacheDir,
        segment_name: String,
        block: Block,
    ) -> Result<(BatchFile, u64), RemoteError> {
        let path = dir.path.join(format!("{FILE_PREFIX}{:016x}", self.store.host.entropy().u64()));
        let write = move |fs: &Fs, bytes: Bytes| {
            let file = fs.open(&path, OpenMode::CreateNew)?;
            fs.remove_file(&path)?;
            BatchFile::write(file, &bytes)
        };
        Ok((self.download(&dir.disk, &segment_name, block, write).await??, block.size_bytes))
    }

    /// Downloads and verifies a block, and passes it to `job` on a disk thread.
    pub(super) async fn download<T: Send + 'static>(
        &self,
        disk: &Disk,
        segment_name: &str,
        block: Block,
        job: impl FnOnce(&Fs, Bytes) -> T + Send + 'static,
    ) -> Result<T, RemoteError> {
        let (store, key) = (&self.store, self.keys.records(segment_name));
        let slot = store.downloads.slots.acquire().await.expect("the semaphore is never closed");
        store.downloads.pace(&store.host, block.size_bytes).await;
        let attempt = async {
            let range = block.position..block.position + block.size_bytes;
            let bytes = store.bucket.get_range(&key, range).await.map_err(|error| lost(&key, error))?;
            drop(slot);
            add(&self.counters.fetch_bytes, bytes.len() as u64);
            let verified = move |fs: &Fs| {
                let is_sound = bytes.len() as u64 == block.size_bytes && crc32c::crc32c(&bytes) == block.crc;
                is_sound.then(|| job(fs, bytes))
            };
            let damaged = || RemoteError::damaged(&key, format!("wrong checksum at byte {}", block.position));
            disk.run_beside(verified).await?.ok_or_else(damaged)
        };
        counted((&self.counters.fetch_requests, &self.counters.fetch_errors), attempt).await
    }
}
