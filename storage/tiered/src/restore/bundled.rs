//! Presents the records in bundles as further segments of their log. A restore writes their objects.
//!
//! Only their indexes stay in memory. A running source may move the records to other bundles or to segments, so each
//! read searches for them again, and compares them with the checksum in the index.

use std::collections::BTreeMap;
use std::sync::Arc;

use bucket::Bucket;
use bytes::Bytes;

use super::listing;
use super::stored::read_block;
use crate::bundles::{Catalog, Floor};
use crate::error::RemoteError;
use crate::layout::{PartitionKeys, segment_name};
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::SegmentIndex;

/// A running source may copy a segment during each attempt.
const ATTEMPTS_MAX: usize = 5;

/// A segment that has no objects yet.
#[derive(Debug)]
pub(super) struct Bundled {
    pub(super) index: SegmentIndex,
    catalog: Arc<Catalog>,
    keys: PartitionKeys,
    /// It ends where the segment begins.
    floor: Floor,
    end: i64,
}

/// By the name of the segment.
pub(super) type BundledSegments = BTreeMap<String, Arc<Bundled>>;

/// Downloads the pieces that follow a manifest, and appends them to it. Lost ones become a segment without objects.
/// The catalog must have been loaded before the manifest was read.
pub(super) async fn complete(
    bucket: &Bucket,
    catalog: &Arc<Catalog>,
    keys: &PartitionKeys,
    manifest: &mut Manifest,
) -> Result<BundledSegments, RemoteError> {
    let mut attempts = 1;
    loop {
        let revision = manifest.revision;
        let found = append(catalog, keys, manifest).await?;
        if !catalog.has_lost_bundles() || attempts == ATTEMPTS_MAX {
            return Ok(found);
        }
        let newer = listing::read(bucket, keys, 0).await?.manifest;
        if newer.revision <= revision {
            return Ok(found);
        }
        (*manifest, attempts) = (newer, attempts + 1);
    }
}

async fn append(
    catalog: &Arc<Catalog>,
    keys: &PartitionKeys,
    manifest: &mut Manifest,
) -> Result<BundledSegments, RemoteError> {
    let (mut found, mut floor) = (BundledSegments::new(), Floor::of(manifest));
    let last = catalog.tail(&keys.dir, manifest).last.and_then(|mut last| last.segments.pop());
    let mut reader = catalog.reader(&keys.dir, floor, i64::MAX);
    while let Some(block) = reader.next_block().await? {
        // A restore that resumes must give the same records the same name.
        let identity = (u64::from(crc_fast::crc32_iscsi(&block.records)) << 32) | block.records.len() as u64;
        let name = segment_name(block.offsets.start, 0, identity);
        let (segment, index, _) = block.into_segment(name.clone())?;
        append_gap(manifest, segment.base_offset, segment.appended_ms.0);
        floor.end = segment.base_offset;
        let (catalog, keys, end) = (Arc::clone(catalog), keys.clone(), segment.end_offset);
        found.insert(name, Arc::new(Bundled { index, catalog, keys, floor, end }));
        let epochs = segment.epochs.clone();
        manifest.append(segment, &epochs);
    }
    if let Some(last) = last {
        append_gap(manifest, last.end_offset, last.appended_ms.1);
    }
    Ok(found)
}

fn append_gap(manifest: &mut Manifest, end_offset: i64, until_ms: i64) {
    let base_offset = manifest.end();
    if base_offset < end_offset {
        let appended_ms = (manifest.segments.last().map_or(0, |last| last.appended_ms.1), until_ms);
        let name = segment_name(base_offset, 0, 0);
        manifest
            .append(RemoteSegment { name, base_offset, end_offset, appended_ms, ..Default::default() }, &[]);
    }
}

impl Bundled {
    pub(super) async fn records(&self, bucket: &Bucket) -> Result<Bytes, RemoteError> {
        let Some(expected) = self.index.blocks.first() else { return Ok(Bytes::new()) };
        for attempt in 0..ATTEMPTS_MAX {
            let (mut records, mut floor) = (Vec::new(), self.floor);
            if attempt > 0 {
                floor.end = self.read_segments(bucket, &mut records).await?;
            }
            let mut reader = self.catalog.reader(&self.keys.dir, floor, self.end);
            while let Some(block) = reader.next_block().await? {
                records.extend_from_slice(&block.records);
            }
            if records.len() as u64 == expected.size_bytes && crc_fast::crc32_iscsi(&records) == expected.crc
            {
                return Ok(records.into());
            }
        }
        let why = format!("the bundles no longer have its offsets {} to {}", self.floor.end, self.end - 1);
        Err(RemoteError::damaged(&self.keys.dir, why))
    }

    /// Adds the first batches, as far as segments have them by now. Returns the offset after them.
    async fn read_segments(&self, bucket: &Bucket, records: &mut Vec<u8>) -> Result<i64, RemoteError> {
        let manifest = listing::read(bucket, &self.keys, 0).await?.manifest.with_expired();
        let mut from = self.floor.end;
        while let Some(segment) = manifest.segment_of(from).filter(|_| from < self.end) {
            let end = self.end.min(segment.end_offset);
            let index = SegmentIndex::load(bucket, &self.keys, &segment.name).await?;
            for block in index.blocks.iter().take(index.block_of(end - 1) + 1).skip(index.block_of(from)) {
                for batch in read_block(bucket, &self.keys.records(&segment.name), block).await? {
                    if batch.header.next_offset().0 > from && batch.header.base_offset.0 < end {
                        records.extend_from_slice(&batch.to_bytes());
                    }
                }
            }
            from = end;
        }
        Ok(from)
    }
}
