//! What the bucket really has of a partition: the segments of its manifest, and which of them are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bucket::{Bucket, StoreError};
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::CollectMap;
use protocol::batch::{Batch, batches};

use super::bundled::{self, BundledSegments};
use super::cut::Tail;
use super::listing::{self, Listing};
use crate::bundles::Catalog;
use crate::error::{RemoteError, repeated};
use crate::layout::{PartitionKeys, base_offset_of};
use crate::manifest::{Manifest, RemoteSegment};
use crate::reindex::{Neighbours, Reindexed, reindex};
use crate::segment_index::{Block, SegmentIndex};

/// The objects of one partition that are read at the same time.
pub(super) const READS_MAX: usize = 8;
/// A running source may delete a segment during the check. The check then starts again with the newer manifest.
const ATTEMPTS_MAX: usize = 10;

/// Which records of a partition to restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Selection {
    #[default]
    Live,
    /// Also those that retention or DeleteRecords removed within the grace period.
    Expired,
    /// The records that were set aside with this number, from 1.
    SetAside(usize),
}

/// The selected segments of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Stored {
    pub(super) dir: String,
    pub(super) manifest: Manifest,
    /// The stored manifest is missing or damaged.
    pub(super) is_rebuilt: bool,
    /// The segments whose records are absent, or unreadable together with their index.
    pub(super) missing: BTreeSet<String>,
    /// What stands in for the indexes that are absent or unreadable, by the name of the segment.
    pub(super) reindexed: BTreeMap<String, Arc<Reindexed>>,
    /// The segments whose records are in bundles.
    pub(super) bundled: BundledSegments,
    /// The end of the log in the bucket, whichever records are selected.
    pub(super) source_end: Option<i64>,
    /// What follows the segments. None if they end where the source's copies end.
    pub(super) tail: Option<Tail>,
    /// The partition also has records that were set aside and are not selected.
    pub(super) has_set_aside: bool,
}

impl Stored {
    /// A partition whose objects were not checked. A partition whose leader has copied nothing may have no
    /// manifest.
    pub(super) async fn unchecked(
        bucket: &Bucket,
        catalog: &Arc<Catalog>,
        keys: &PartitionKeys,
        selection: Selection,
    ) -> Result<Stored, RemoteError> {
        catalog.load().await?;
        let Listing { mut manifest, is_rebuilt } = listing::read(bucket, keys, i64::MAX).await?;
        let bundled = bundled::complete(bucket, catalog, keys, &mut manifest).await?;
        let source_end = Some(manifest.end());
        let has_set_aside = !manifest.abandoned.is_empty() && !matches!(selection, Selection::SetAside(_));
        let manifest = match selection {
            Selection::Live => manifest.live(),
            Selection::Expired => manifest.as_of(i64::MIN),
            Selection::SetAside(number) => {
                let run = manifest.set_aside().into_iter().nth(number.saturating_sub(1));
                run.map(|run| run.manifest).unwrap_or_default()
            }
        };
        Ok(Stored {
            dir: keys.dir.clone(),
            manifest,
            is_rebuilt,
            has_set_aside,
            bundled,
            source_end,
            ..Stored::default()
        })
    }

    pub(super) async fn checked(
        bucket: &Bucket,
        catalog: &Arc<Catalog>,
        keys: &PartitionKeys,
        selection: Selection,
    ) -> Result<Stored, RemoteError> {
        let mut stored = Stored::unchecked(bucket, catalog, keys, selection).await?;
        for _ in 0..ATTEMPTS_MAX {
            stored.check(bucket).await?;
            if stored.missing.is_empty() && stored.reindexed.is_empty() {
                return Ok(stored);
            }
            match Stored::unchecked(bucket, catalog, keys, selection).await? {
                newer if newer.manifest != stored.manifest => stored = newer,
                _ => return Ok(stored),
            }
        }
        stored.check(bucket).await?;
        Ok(stored)
    }

    pub(super) fn keys(&self) -> PartitionKeys {
        PartitionKeys { dir: self.dir.clone() }
    }

    /// Finds the missing segments. It compares the sizes of the records, and reads the indexes.
    pub(super) async fn check(&mut self, bucket: &Bucket) -> Result<(), RemoteError> {
        let listed: Vec<&RemoteSegment> =
            self.manifest.segments.iter().filter(|one| !self.bundled.contains_key(&one.name)).collect();
        if listed.is_empty() {
            return Ok(());
        }
        let keys = self.keys();
        let sizes = sizes(bucket, &keys).await?;
        let checks: Vec<_> = listed.iter().map(|one| is_intact(bucket, &keys, one, &sizes)).collect();
        let intact: Vec<bool> = stream::iter(checks).buffered(READS_MAX).try_collect().await?;
        let all = listed.into_iter().zip(intact);
        let flawed: Vec<RemoteSegment> =
            all.filter(|(_, is_intact)| !is_intact).map(|(one, _)| one.clone()).collect();
        self.missing = flawed.iter().map(|one| one.name.clone()).collect();
        for segment in flawed {
            let Some(size_bytes) = sizes.get(&keys.records(&segment.name)) else { continue };
            if intact_index(bucket, &keys, &segment.name).await?.is_some() {
                continue;
            }
            let neighbours = Neighbours {
                before: self.index_at(bucket, segment.base_offset - 1).await?,
                after: self.index_at(bucket, segment.end_offset).await?.map(|index| index.aborted),
            };
            let rebuilt = match reindex(bucket, (&keys, &segment), *size_bytes, &neighbours).await {
                // A running source is deleting the segment.
                Err(RemoteError::Store(StoreError::NotFound(_))) => None,
                rebuilt => rebuilt?,
            };
            if let Some(rebuilt) = rebuilt {
                self.missing.remove(&segment.name);
                self.reindexed.insert(segment.name, Arc::new(rebuilt));
            }
        }
        Ok(())
    }

    /// The index of a segment that has no intact one in the bucket.
    pub(super) fn index_in_memory(&self, name: &str) -> Option<&SegmentIndex> {
        self.reindexed
            .get(name)
            .map(|one| &one.index)
            .or_else(|| self.bundled.get(name).map(|one| &one.index))
    }

    /// Downloads and verifies a block of a segment.
    pub(super) async fn batches(
        &self,
        bucket: &Bucket,
        name: &str,
        block: &Block,
    ) -> Result<Vec<Batch>, RemoteError> {
        match self.bundled.get(name) {
            Some(bundled) => Ok(batches(bundled.records(bucket).await?).map_while(Result::ok).collect()),
            None => read_block(bucket, &self.keys().records(name), block).await,
        }
    }

    /// The index of a segment that is not missing.
    pub(super) async fn index(&self, bucket: &Bucket, name: &str) -> Result<SegmentIndex, RemoteError> {
        match self.index_in_memory(name) {
            Some(index) => Ok(index.clone()),
            None => SegmentIndex::load(bucket, &self.keys(), name).await,
        }
    }

    /// The index of the segment with an offset, if there is one.
    async fn index_at(&self, bucket: &Bucket, offset: i64) -> Result<Option<SegmentIndex>, RemoteError> {
        let Some(segment) = self.manifest.segment_of(offset) else { return Ok(None) };
        match self.index_in_memory(&segment.name) {
            Some(index) => Ok(Some(index.clone())),
            None => intact_index(bucket, &self.keys(), &segment.name).await,
        }
    }

    /// The keys of the missing or damaged objects whose content was rebuilt.
    pub(super) fn rebuilt_keys(&self) -> Vec<String> {
        let keys = self.keys();
        let indexes = self.reindexed.keys().map(|name| keys.index(name));
        self.is_rebuilt.then(|| keys.manifest()).into_iter().chain(indexes).collect()
    }

    pub(super) fn has(&self, segment: &RemoteSegment) -> bool {
        !self.missing.contains(&segment.name)
    }

    /// The offsets of the missing segments.
    pub(super) fn gaps(&self) -> Vec<(i64, i64)> {
        let missing = self.manifest.segments.iter().filter(|one| !self.has(one));
        merged(missing.map(|one| (one.base_offset, one.end_offset)))
    }

    /// The offsets before segments whose objects begin later than their entries. Their records were deleted from the
    /// disks before they were copied.
    pub(super) fn uncopied(&self) -> Vec<(i64, i64)> {
        let before = |one: &RemoteSegment| Some((one.base_offset, base_offset_of(&one.name)?));
        self.manifest.segments.iter().filter_map(before).filter(|(from, to)| from < to).collect()
    }

    /// Downloads the batches that begin in `offsets`, and passes each to `visit` with the index of its segment.
    pub(super) async fn visit(
        &self,
        bucket: &Bucket,
        offsets: Range<i64>,
        mut visit: impl FnMut(Batch, &SegmentIndex),
    ) -> Result<(), RemoteError> {
        for segment in self.manifest.segments_from(offsets.start).iter().filter(|one| self.has(one)) {
            let own = offsets.start.max(segment.base_offset)..offsets.end.min(segment.end_offset);
            if own.is_empty() {
                break;
            }
            let index = self.index(bucket, &segment.name).await?;
            let blocks =
                index.blocks.iter().take(index.block_of(own.end - 1) + 1).skip(index.block_of(own.start));
            for block in blocks {
                let batches = self.batches(bucket, &segment.name, block).await?.into_iter();
                batches
                    .filter(|one| own.contains(&one.header.base_offset.0))
                    .for_each(|one| visit(one, &index));
            }
        }
        Ok(())
    }

    /// Downloads the records, and counts the segments with a wrong checksum as missing.
    pub(super) async fn leave_out_damaged(&mut self, bucket: &Bucket) -> Result<(), RemoteError> {
        for (from, to) in self.damage(bucket).await? {
            let damaged = self.manifest.segments_from(from).iter().take_while(|one| one.base_offset < to);
            self.missing.extend(damaged.map(|one| one.name.clone()));
        }
        Ok(())
    }

    /// Downloads the records. Returns the offsets of the blocks whose checksum is wrong.
    pub(super) async fn damage(&self, bucket: &Bucket) -> Result<Vec<(i64, i64)>, RemoteError> {
        let keys = self.keys();
        let mut damaged = Vec::new();
        for segment in self.manifest.segments.iter().filter(|one| self.has(one)) {
            if self.bundled.contains_key(&segment.name) {
                // Its records were verified when they were found.
                continue;
            }
            let key = keys.records(&segment.name);
            let mut from = segment.base_offset;
            for block in self.index(bucket, &segment.name).await?.blocks {
                if from >= segment.end_offset {
                    break;
                }
                match read_block(bucket, &key, &block).await {
                    Err(RemoteError::Damaged { .. }) => damaged.push((from, block.end_offset)),
                    result => drop(result?),
                }
                from = block.end_offset;
            }
        }
        Ok(merged(damaged.into_iter()))
    }
}

fn merged(ranges: impl Iterator<Item = (i64, i64)>) -> Vec<(i64, i64)> {
    let mut merged: Vec<(i64, i64)> = Vec::new();
    for (from, to) in ranges {
        match merged.last_mut() {
            Some(last) if last.1 == from => last.1 = to,
            _ => merged.push((from, to)),
        }
    }
    merged
}

/// The sizes of a partition's objects, by key.
pub(super) async fn sizes(
    bucket: &Bucket,
    keys: &PartitionKeys,
) -> Result<BTreeMap<String, u64>, RemoteError> {
    Ok(bucket.list(&keys.dir).await?.into_iter().map(|object| (object.key, object.size_bytes)).collect_map())
}

async fn is_intact(
    bucket: &Bucket,
    keys: &PartitionKeys,
    segment: &RemoteSegment,
    sizes: &BTreeMap<String, u64>,
) -> Result<bool, RemoteError> {
    let Some(size_bytes) = sizes.get(&keys.records(&segment.name)) else { return Ok(false) };
    // An entry is smaller than its object if a leader has copied its end again.
    let has_blocks = |index: SegmentIndex| {
        index.blocks.last().map_or(0, |last| last.position.saturating_add(last.size_bytes)) == *size_bytes
    };
    Ok(*size_bytes >= segment.size_bytes
        && intact_index(bucket, keys, &segment.name).await?.is_some_and(has_blocks))
}

/// None if the index is missing or damaged.
pub(super) async fn intact_index(
    bucket: &Bucket,
    keys: &PartitionKeys,
    name: &str,
) -> Result<Option<SegmentIndex>, RemoteError> {
    match repeated(|| SegmentIndex::load(bucket, keys, name)).await {
        Err(RemoteError::Damaged { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Downloads and verifies a block. It is read twice before it counts as damaged.
pub(super) async fn read_block(bucket: &Bucket, key: &str, block: &Block) -> Result<Vec<Batch>, RemoteError> {
    for _ in 0..2 {
        let bytes =
            bucket.get_range(key, block.position..block.position.saturating_add(block.size_bytes)).await?;
        if crc_fast::crc32_iscsi(&bytes) == block.crc {
            return batches(bytes)
                .map(|batch| batch.map_err(|error| RemoteError::damaged(key, error)))
                .collect();
        }
    }
    Err(RemoteError::damaged(key, "its checksum is wrong"))
}
