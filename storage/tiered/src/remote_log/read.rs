//! Finds the block that holds an offset: manifest, then segment index, then block. No step waits for the store.

use std::ops::Range;
use std::sync::Arc;

use protocol::ids::Offset;
use storage::{AbortedTransaction, BatchFile};

use super::{CacheDir, RemoteLog};
use crate::cache::{Key, Lookup};
use crate::error::RemoteError;
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::{BLOCK_BYTES, SegmentIndex};

/// The number of blocks that are downloaded ahead of a reader, for each block that it has read in sequence.
const AHEAD_BLOCKS_STEP: usize = 10;
const AHEAD_BLOCKS_MAX: usize = 30;
/// After a reader's first step, a request covers this many blocks. They share its delay and its price.
const BLOCKS_PER_REQUEST: usize = 2;

macro_rules! ready {
    ($lookup:expr) => {
        match $lookup {
            Lookup::Ready(value) => value,
            Lookup::Pending(download) => return Ok(Lookup::Pending(download)),
        }
    };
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
            let load = || self.request(&segment.name, &[*block], dir).file(0);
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

    /// Removes a block from the cache, so that the next read downloads it again.
    pub fn forget_block(&self, block: &CachedBlock) {
        self.store.blocks.forget(&self.key(&block.index, block.number));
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
        let key = (self.keys.manifest(), 0);
        let log = Arc::clone(self);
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
        let index = self.load_index(&segment_name).await?;
        let index = SegmentIndex { producers: String::new(), segment: None, timeline: None, ..index };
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
        let earlier = (0..*number).rev().take(AHEAD_BLOCKS_MAX / AHEAD_BLOCKS_STEP);
        let run =
            earlier.take_while(|earlier| self.store.blocks.contains(&self.key(index, *earlier))).count();
        let is_used_up = end >= block.end;
        if is_used_up {
            self.store.blocks.use_up(&self.key(index, *number));
        }
        let later = manifest.segments_from(block.end.0 - 1).get(1..).unwrap_or_default();
        let mut segments = later.iter();
        let mut count = (AHEAD_BLOCKS_STEP * (run + usize::from(is_used_up))).min(AHEAD_BLOCKS_MAX);
        self.request_indexes(later, count.saturating_sub(index.blocks.len() - *number - 1), local_start);
        let per_request = if count > AHEAD_BLOCKS_STEP { BLOCKS_PER_REQUEST } else { 1 };
        let mut index = Arc::clone(index);
        let mut first = *number + 1;
        let mut start = block.end.0;
        loop {
            let remote = index.blocks[first..].iter().take(count);
            let wanted =
                remote.take_while(|next| std::mem::replace(&mut start, next.end_offset) < local_start.0);
            let numbers = first..first + wanted.count();
            count -= numbers.len();
            if !self.download_ahead(&index, numbers, per_request, dir) || count == 0 || start >= local_start.0
            {
                return;
            }
            let Some(Ok(Lookup::Ready(next))) = segments.next().map(|next| self.index(next)) else { return };
            (index, first) = (next, 0);
        }
    }

    /// Starts to download the indexes for the next `blocks` blocks. Otherwise a reader of small segments would wait for
    /// one index after the other.
    fn request_indexes(self: &Arc<Self>, segments: &[RemoteSegment], mut blocks: usize, local_start: Offset) {
        for segment in segments.iter().take_while(|segment| segment.base_offset < local_start.0) {
            if blocks == 0 {
                return;
            }
            // The reader gets the error when it reaches the segment.
            let _ = self.index(segment);
            blocks = blocks.saturating_sub(segment.size_bytes.div_ceil(BLOCK_BYTES).max(1) as usize);
        }
    }

    /// Starts to download the blocks that the cache lacks. Returns false if it has no room for them.
    fn download_ahead(
        self: &Arc<Self>,
        index: &SegmentIndex,
        numbers: Range<usize>,
        per_request: usize,
        dir: &CacheDir,
    ) -> bool {
        let cache = &self.store.blocks;
        let is_missing = |number: &usize| !cache.contains(&self.key(index, *number));
        for first in numbers.filter(is_missing) {
            let most = per_request.min(cache.room_ahead(index.blocks[first].size_bytes));
            let count = (first..index.blocks.len()).take(most).take_while(is_missing).count();
            if count == 0 {
                return false;
            }
            let blocks = &index.blocks[first..first + count];
            let request = self.request(&index.name, blocks, dir);
            for (number, block) in (first..).zip(blocks) {
                let load = || request.clone().file(number - first);
                cache.read_ahead(self.key(index, number), block.size_bytes, load);
            }
        }
        true
    }
}
