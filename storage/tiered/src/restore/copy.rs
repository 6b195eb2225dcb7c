//! Copies the segments of one tiered partition, and checks the copies.

use std::collections::BTreeMap;

use bucket::{Bucket, Condition, StoreError};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::bundled::BundledSegments;
use super::cut::Tail;
use super::markers::{self, Ending, MarkerSegment};
use super::stored::{Stored, sizes};
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::PartitionKeys;
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::SegmentIndex;

/// The segments of one partition that are copied at the same time.
const COPIES_MAX: usize = 8;
/// How often an object is copied if the store confirms the copy, but then does not list it.
const ATTEMPTS_MAX: usize = 3;

/// What a restore writes for one partition.
#[derive(Default)]
pub(super) struct Blueprint {
    /// The manifest of the new partition.
    pub(super) manifest: Manifest,
    /// The number of transactions that get a commit marker at the end.
    pub(super) commits: usize,
    pub(super) has_transactions: bool,
    /// The segments of the source that are copied.
    copied: Vec<RemoteSegment>,
    /// The indexes that differ from those of the source.
    indexes: Vec<SegmentIndex>,
    markers: Vec<MarkerSegment>,
    bundled: BundledSegments,
}

impl Blueprint {
    /// Leaves out the missing segments. It only reads.
    pub(super) async fn of(bucket: &Bucket, source: &Stored) -> Result<Blueprint, RemoteError> {
        let manifest =
            Manifest { revision: 1, leader_epoch: -1, segments: Vec::new(), ..source.manifest.clone() };
        let mut blueprint = Blueprint { manifest, bundled: source.bundled.clone(), ..Blueprint::default() };
        blueprint.copied = source.manifest.segments.iter().filter(|one| source.has(one)).cloned().collect();
        let Some(last) = blueprint.copied.last().cloned() else {
            (blueprint.manifest.log_start, blueprint.manifest.epochs) = (source.manifest.start(), Vec::new());
            return Ok(blueprint);
        };
        let tail_end = source.tail.as_ref().and_then(|tail| tail.batches.last());
        let end = tail_end.map_or(last.end_offset, |batch| batch.header.next_offset().0);
        blueprint.manifest.epochs.retain(|(_, start)| *start < end);
        for segment in blueprint.copied.clone() {
            blueprint.append(bucket, source, segment).await?;
        }
        let start = blueprint.manifest.start();
        blueprint.manifest.advance_start(start);

        let tail = match &source.tail {
            Some(tail) => tail.clone(),
            None => open_transactions(bucket, source, &blueprint.copied).await?,
        };
        blueprint.has_transactions = tail.has_transactions;
        blueprint.commits = tail.endings.iter().filter(|ending| ending.is_commit).count();
        let endings: Vec<(i64, &Ending)> = (end..).zip(&tail.endings).collect();
        let markers = markers::segment(&blueprint.manifest, &last, &tail, &endings);
        let aborted = markers.as_ref().map_or(&[][..], |markers| &markers.index.aborted);
        blueprint.change_indexes(bucket, source, &last, aborted).await?;
        blueprint.add_markers(markers);
        Ok(blueprint)
    }

    /// Makes the indexes list the transactions that are aborted after `last`, instead of those that the source aborted
    /// there.
    async fn change_indexes(
        &mut self,
        bucket: &Bucket,
        source: &Stored,
        last: &RemoteSegment,
        aborted: &[(i64, i64, i64)],
    ) -> Result<(), RemoteError> {
        let first = aborted.iter().map(|(_, first, _)| *first).fold(last.end_offset - 1, i64::min);
        let (changed, others): (Vec<_>, Vec<_>) = self.copied.iter().partition(|one| one.end_offset > first);
        self.indexes
            .extend(others.iter().filter_map(|segment| source.index_in_memory(&segment.name)).cloned());
        for segment in changed {
            let mut index = source.index(bucket, &segment.name).await?;
            index.aborted.retain(|(.., marker)| *marker < last.end_offset);
            index.aborted.extend(aborted.iter().filter(|(_, first, _)| *first < segment.end_offset));
            if segment == last {
                // No producer of the source may have state in the new partition.
                index.producers.clear();
                // A manifest that is rebuilt from the indexes must end here too.
                index.segment = Some(last.clone());
            }
            self.indexes.push(index);
        }
        Ok(())
    }

    /// Adds a segment to the manifest. If missing ones precede it, their abort markers are written again. Consumers
    /// would otherwise skip the later transactions of those producers.
    async fn append(
        &mut self,
        bucket: &Bucket,
        source: &Stored,
        mut segment: RemoteSegment,
    ) -> Result<(), RemoteError> {
        if let Some(before) = self.manifest.segments.last().filter(|one| one.end_offset < segment.base_offset)
        {
            let index = source.index(bucket, &before.name).await?;
            let gap = before.end_offset..segment.base_offset;
            let lost =
                index.aborted.iter().filter(|(_, first, marker)| *first < gap.start && gap.contains(marker));
            let abort = |&(producer_id, first_offset, marker): &(i64, i64, i64)| {
                (
                    marker,
                    Ending { producer_id, epoch: 0, coordinator_epoch: 0, first_offset, is_commit: false },
                )
            };
            let endings: Vec<(i64, Ending)> = lost.map(abort).collect();
            let endings: Vec<(i64, &Ending)> =
                endings.iter().map(|(offset, ending)| (*offset, ending)).collect();
            let markers = markers::segment(&self.manifest, before, &Tail::default(), &endings);
            self.add_markers(markers);
            segment.base_offset = self.manifest.end();
        }
        self.manifest.segments.push(segment);
        Ok(())
    }

    fn add_markers(&mut self, markers: Option<MarkerSegment>) {
        self.manifest.segments.extend(markers.iter().map(|markers| markers.segment.clone()));
        self.markers.extend(markers);
    }
}

/// The transactions that are open after the segments, with the outcome that they had at the source.
async fn open_transactions(
    bucket: &Bucket,
    source: &Stored,
    segments: &[RemoteSegment],
) -> Result<Tail, RemoteError> {
    let Some(last) = segments.last() else { return Ok(Tail::default()) };
    let index = source.index(bucket, &last.name).await?;
    let producers = markers::producers_at_end(bucket, source, segments).await?;
    let endings = markers::endings(&producers, &index, last.end_offset);
    let has_markers = producers.producers().values().any(|one| one.coordinator_epoch >= 0);
    Ok(Tail { has_transactions: has_markers || !endings.is_empty(), endings, ..Tail::default() })
}

/// The copy of one partition.
pub(super) struct PartitionCopy<'a> {
    pub(super) bucket: &'a Bucket,
    pub(super) from: PartitionKeys,
    pub(super) to: PartitionKeys,
    pub(super) copied: &'a (dyn Fn(u64) + Sync),
}

impl PartitionCopy<'_> {
    /// Writes all objects except the manifest.
    pub(super) async fn run(&self, blueprint: &Blueprint) -> Result<(), RemoteError> {
        for index in blueprint.indexes.iter().chain(blueprint.markers.iter().map(|markers| &markers.index)) {
            index.write(self.bucket, &self.to.index(&index.name), Condition::Always).await?;
        }
        for MarkerSegment { segment, records, .. } in &blueprint.markers {
            self.bucket.put(&self.to.records(&segment.name), records.clone(), Condition::Always).await?;
        }
        for segment in &blueprint.copied {
            if let Some(bundled) = blueprint.bundled.get(&segment.name) {
                let records = bundled.records(self.bucket).await?;
                self.bucket.put(&self.to.records(&segment.name), records, Condition::Always).await?;
            }
        }
        self.segments(&blueprint.copied).await
    }

    /// Copies the objects that the manifest of a finished restore lists, and that only the source has.
    pub(super) async fn repair(&self, manifest: &Manifest) -> Result<(), RemoteError> {
        if manifest.segments.is_empty() {
            return Ok(());
        }
        let source = sizes(self.bucket, &self.from).await?;
        let mut segments = manifest.segments.clone();
        segments.retain(|segment| source.contains_key(&self.from.records(&segment.name)));
        PartitionCopy { from: self.from.clone(), to: self.to.clone(), copied: &|_| {}, ..*self }
            .segments(&segments)
            .await
    }

    /// Returns when the store lists all objects of the segments. A store may confirm a copy that has failed.
    async fn segments(&self, segments: &[RemoteSegment]) -> Result<(), RemoteError> {
        if segments.is_empty() {
            return Ok(());
        }
        let mut present = sizes(self.bucket, &self.to).await?;
        let mut absent = String::new();
        for attempt in 0..ATTEMPTS_MAX {
            // The oldest segments come first, because the source deletes them first.
            let copies: Vec<_> =
                segments.iter().map(|one| self.segment(one, &present, attempt == 0)).collect();
            stream::iter(copies).buffer_unordered(COPIES_MAX).try_collect::<()>().await?;
            present = sizes(self.bucket, &self.to).await?;
            match segments.iter().flat_map(|segment| self.absent(segment, &present)).next() {
                Some((_, to)) => absent = to,
                None => return Ok(()),
            }
        }
        let why = format!(
            "the store confirmed the copy to {absent}, but the object is missing or has another size"
        );
        Err(StoreError::Failed(why).into())
    }

    /// The source and the target of each object of a segment that is not among `present`.
    fn absent(&self, segment: &RemoteSegment, present: &BTreeMap<String, u64>) -> Vec<(String, String)> {
        let name = &segment.name;
        let mut absent = Vec::new();
        if present.get(&self.to.records(name)).is_none_or(|size_bytes| *size_bytes < segment.size_bytes) {
            absent.push((self.from.records(name), self.to.records(name)));
        }
        if present.get(&self.to.index(name)).is_none_or(|size_bytes| *size_bytes == 0) {
            absent.push((self.from.index(name), self.to.index(name)));
        }
        absent
    }

    async fn segment(
        &self,
        segment: &RemoteSegment,
        present: &BTreeMap<String, u64>,
        is_counted: bool,
    ) -> Result<(), RemoteError> {
        for (from, to) in self.absent(segment, present) {
            self.bucket.copy(&from, &to).await?;
        }
        (self.copied)(if is_counted { segment.size_bytes } else { 0 });
        Ok(())
    }
}
