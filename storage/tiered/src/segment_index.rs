//! The index object of a remote segment. A reader needs no other segment to serve the records of this one.
//!
//!     records object   [ block 0: whole batches, about 4 MiB ][ block 1 ][ block 2 ]
//!
//! A block is the smallest download, and the unit of the cache and of checksums.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bucket::{Bucket, StoreError};
use bytes::Bytes;
use protocol::batch::{BatchError, NO_TIMESTAMP, batches};
use serde::{Deserialize, Serialize};
use storage::AbortedTransaction;

use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::{PartitionKeys, base_offset_of};
use crate::manifest::RemoteSegment;
use crate::timeline::Timeline;

/// A block has at most this size, unless it is a single batch.
pub const BLOCK_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentIndex {
    /// The name of the segment. It detects an index that was copied over another one.
    pub name: String,
    pub blocks: Vec<Block>,
    /// Every aborted transaction that overlaps the segment, even if its marker is in a later one: the producer id, the
    /// first offset, and the offset of the marker. Sorted by the last.
    pub aborted: Vec<(i64, i64, i64)>,
    /// The producer snapshot at the end of the segment, in Base64. Empty if there is no producer.
    pub producers: String,
    /// The entry for the manifest, from which a damaged manifest is rebuilt. Indexes of earlier releases lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment: Option<RemoteSegment>,
    /// None below `weir.version` 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<Timeline>,
    /// Below this offset, compaction may have removed records that other replicas have.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub compacted_to: i64,
}

fn is_zero(offset: &i64) -> bool {
    *offset == 0
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    pub position: u64,
    pub size_bytes: u64,
    /// The offset after its last batch.
    pub end_offset: i64,
    /// The largest timestamp of a record, or -1.
    pub max_timestamp: i64,
    /// The CRC32C of the block. The checksums of batches do not cover offsets and epochs.
    pub crc: u32,
}

impl Document for SegmentIndex {
    const KIND: &'static str = "index";
}

impl Block {
    /// Describes the whole batches at the start of `bytes`, which will be stored at `position`.
    ///
    /// # Errors
    /// If a batch is corrupt. It must not replace the good copies of other replicas.
    pub fn describe(bytes: &Bytes, position: u64) -> Result<Block, BatchError> {
        let mut block = Block { position, size_bytes: 0, end_offset: 0, max_timestamp: NO_TIMESTAMP, crc: 0 };
        for batch in batches(bytes.clone()) {
            let batch = batch?;
            batch.check_crc()?;
            block.size_bytes += batch.size_bytes() as u64;
            block.end_offset = batch.header.next_offset().0;
            if batch.header.record_count > 0 {
                block.max_timestamp = block.max_timestamp.max(batch.header.max_timestamp);
            }
        }
        block.crc = crc_fast::crc32_iscsi(&bytes[..block.size_bytes as usize]);
        Ok(block)
    }
}

impl SegmentIndex {
    /// Downloads the index of a segment that a manifest lists.
    pub(crate) async fn load(bucket: &Bucket, keys: &PartitionKeys, name: &str) -> Result<Self, RemoteError> {
        let key = keys.index(name);
        match SegmentIndex::read(bucket, &key).await? {
            Some((index, _)) if index.name == name => Ok(index),
            Some(_) => Err(RemoteError::damaged(&key, "it belongs to another segment")),
            None => Err(RemoteError::lost(&key, StoreError::NotFound(key.clone()))),
        }
    }

    /// The entry of the whole object for a manifest. `now_ms` stands in for times that are not known.
    pub(crate) fn entry(&self, now_ms: i64) -> Option<RemoteSegment> {
        let base_offset = base_offset_of(&self.name)?;
        let last = self.blocks.last();
        let size_bytes = last.map_or(0, |last| last.position.saturating_add(last.size_bytes));
        let saved = self.segment.as_ref().filter(|saved| saved.name == self.name);
        let entry = match saved.filter(|saved| saved.size_bytes == size_bytes) {
            Some(saved) => saved.clone(),
            None => {
                let max_timestamp = self.blocks.iter().map(|block| block.max_timestamp).max()?;
                let youngest_ms = if max_timestamp < 0 { now_ms } else { max_timestamp };
                RemoteSegment {
                    name: self.name.clone(),
                    base_offset,
                    end_offset: last?.end_offset,
                    size_bytes,
                    max_timestamp,
                    youngest_ms,
                    appended_ms: (youngest_ms, youngest_ms),
                    epochs: self.segment.as_ref().map(|saved| saved.epochs.clone()).unwrap_or_default(),
                    last_crc: None,
                }
            }
        };
        (0..entry.end_offset).contains(&entry.base_offset).then_some(entry)
    }

    /// The number of the first block that ends after `offset`. It may be the number of blocks.
    pub fn block_of(&self, offset: i64) -> usize {
        self.blocks.partition_point(|block| block.end_offset <= offset)
    }

    /// The aborted transactions that overlap `from..to`.
    pub fn aborted_in(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let later = &self.aborted[self.aborted.partition_point(|(.., marker)| *marker < from)..];
        let transaction = |&(producer_id, first_offset, last_offset)| AbortedTransaction {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: -1,
        };
        later.iter().filter(|(_, first_offset, _)| *first_offset < to).map(transaction).collect()
    }

    pub fn set_producer_snapshot(&mut self, snapshot: &[u8]) {
        self.producers = BASE64_STANDARD.encode(snapshot);
    }

    /// The producer state at the end of the segment. None if the snapshot is damaged.
    pub fn producer_state(&self) -> Option<storage::ProducerState> {
        if self.producers.is_empty() {
            return Some(storage::ProducerState::default());
        }
        storage::ProducerState::from_snapshot(BASE64_STANDARD.decode(&self.producers).ok()?.into())
    }
}
