//! Checks that the objects of segments exist, and downloads blocks for comparisons with a local log.

use std::collections::BTreeMap;
use std::sync::Arc;

use bucket::StoreError;
use bytes::Bytes;
use futures_util::future::join_all;
use host::Disk;

use super::RemoteLog;
use crate::error::RemoteError;
use crate::manifest::RemoteSegment;
use crate::segment_index::{Block, SegmentIndex};

/// For more segments, listing the directory takes fewer requests.
const SINGLE_CHECKS_MAX: usize = 32;
/// A response may be incomplete, so one wrong checksum does not prove damage.
const ATTEMPTS_MAX: usize = 3;

impl RemoteLog {
    /// The sizes of the partition's objects, by key.
    pub(crate) async fn list(&self) -> Result<BTreeMap<String, u64>, RemoteError> {
        let listed = self.store.bucket.list(&self.keys.dir).await?;
        Ok(listed.into_iter().map(|object| (object.key, object.size_bytes)).collect())
    }

    pub(crate) fn is_complete_in(&self, objects: &BTreeMap<String, u64>, segment: &RemoteSegment) -> bool {
        objects.contains_key(&self.keys.index(&segment.name))
            && objects.get(&self.keys.records(&segment.name)).is_some_and(|size| *size >= segment.size_bytes)
    }

    /// The segments that lack an object, or the end of one.
    pub async fn lost_among(&self, segments: &[RemoteSegment]) -> Result<Vec<RemoteSegment>, RemoteError> {
        if segments.len() > SINGLE_CHECKS_MAX {
            let objects = self.list().await?;
            return Ok(segments.iter().filter(|one| !self.is_complete_in(&objects, one)).cloned().collect());
        }
        let mut lost = Vec::new();
        let checks: Vec<_> = segments.iter().map(|one| repeated(move || self.read_ends(one))).collect();
        for (segment, result) in segments.iter().zip(join_all(checks).await) {
            match result {
                Err(RemoteError::Damaged { .. }) => lost.push(segment.clone()),
                result => result?,
            }
        }
        Ok(lost)
    }

    /// None if the index is missing or damaged.
    pub async fn load_intact_index(&self, segment_name: &str) -> Result<Option<SegmentIndex>, RemoteError> {
        match repeated(|| self.load_index(segment_name)).await {
            Err(RemoteError::Damaged { .. }) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Reads the index, and the last byte of the records.
    async fn read_ends(&self, segment: &RemoteSegment) -> Result<(), RemoteError> {
        let index = self.load_index(&segment.name).await?;
        let Some(last) = index.blocks.last() else { return Ok(()) };
        let key = self.keys.records(&segment.name);
        let end = last.position.saturating_add(last.size_bytes);
        let is_complete = match self.store.bucket.get_range(&key, end.saturating_sub(1)..end).await {
            Ok(bytes) => bytes.len() == 1,
            // Stores reject a range after the end with various errors.
            Err(error @ StoreError::Failed(_)) => {
                if self.is_complete_in(&self.list().await?, segment) {
                    return Err(error.into());
                }
                false
            }
            Err(error) => return Err(RemoteError::lost(&key, error)),
        };
        if is_complete { Ok(()) } else { Err(RemoteError::damaged(&key, "it is too short")) }
    }

    /// The error that reports a lost segment.
    pub fn loss_of(&self, segment: &RemoteSegment) -> RemoteError {
        let (from, to) = (segment.base_offset, segment.end_offset);
        let why = format!("the records from offset {from} to {to} or their index are missing");
        RemoteError::damaged(&self.keys.records(&segment.name), why)
    }

    /// Downloads and verifies one block, without the cache.
    pub async fn read_block(
        self: &Arc<Self>,
        segment_name: &str,
        block: Block,
        disk: &Disk,
    ) -> Result<Bytes, RemoteError> {
        repeated(|| self.with_block(segment_name, block, disk, |bytes| bytes)).await
    }
}

/// Repeats a read that finds damage.
async fn repeated<T, F: Future<Output = Result<T, RemoteError>>>(
    read: impl Fn() -> F,
) -> Result<T, RemoteError> {
    for _ in 1..ATTEMPTS_MAX {
        match read().await {
            Err(RemoteError::Damaged { .. }) => {}
            result => return result,
        }
    }
    read().await
}
