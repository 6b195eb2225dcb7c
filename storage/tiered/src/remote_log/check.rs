//! Lists the objects of segments, and downloads indexes and blocks without the cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use host::Disk;
use protocol::CollectMap;

use super::RemoteLog;
use crate::error::{RemoteError, repeated};
use crate::manifest::RemoteSegment;
use crate::segment_index::{Block, SegmentIndex};

impl RemoteLog {
    /// The sizes of the partition's objects, by key.
    pub(crate) async fn list(&self) -> Result<BTreeMap<String, u64>, RemoteError> {
        let listed = self.store.bucket.list(&self.keys.dir).await?;
        Ok(listed.into_iter().map(|object| (object.key, object.size_bytes)).collect_map())
    }

    pub(crate) fn is_complete_in(&self, objects: &BTreeMap<String, u64>, segment: &RemoteSegment) -> bool {
        objects.contains_key(&self.keys.index(&segment.name))
            && objects.get(&self.keys.records(&segment.name)).is_some_and(|size| *size >= segment.size_bytes)
    }

    /// None if the index is missing or damaged.
    pub async fn load_intact_index(&self, segment_name: &str) -> Result<Option<SegmentIndex>, RemoteError> {
        match repeated(|| SegmentIndex::load(&self.store.bucket, &self.keys, segment_name)).await {
            Err(RemoteError::Damaged { .. }) => Ok(None),
            result => result.map(Some),
        }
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
