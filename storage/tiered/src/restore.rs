//! Restores partitions: copies their objects within the bucket, to the directory of a new topic.
//!
//!     topic entry -> segments -> markers for open transactions -> receipt -> manifest
//!
//! The leader of the new partition waits for the manifest. Every earlier step can be repeated, so an interrupted
//! restore resumes.
//!
//! **Invariant:** the objects of the source partition are only read.

mod markers;
mod sources;

use std::collections::BTreeMap;

use bucket::{Bucket, Condition, StoreError};
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::Uuid;
use protocol::ids::PartitionId;
use serde::{Deserialize, Serialize};

use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::{Layout, PartitionKeys};
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::SegmentIndex;
use crate::topic_entry::TopicEntry;

pub use sources::{
    ClusterSource, Entries, cluster_sources, entries, group_offsets, partition_count, postpone_purge,
};

/// The segments of one partition that are copied at the same time.
const COPIES_MAX: usize = 8;
/// Retention of a running source may delete a segment during the copy. The copy then continues with a newer manifest.
const ATTEMPTS_MAX: usize = 10;

/// The directory of a topic in the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDir {
    pub layout: Layout,
    pub id: Uuid,
}

impl TopicDir {
    fn partition(&self, partition: i32) -> PartitionKeys {
        self.layout.partition(PartitionId { topic_id: self.id, partition })
    }

    fn receipt(&self, partition: i32) -> String {
        format!("{}/restored-{partition}", self.layout.topic_dir(self.id))
    }
}

/// The value of `weir.remote.restored.from`.
impl std::fmt::Display for TopicDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.layout.root(), self.id)
    }
}

/// What was restored in one partition. The manifest cannot tell that later, because the new leader changes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The source topic, as in `weir.remote.restored.from`.
    pub source: String,
    pub start_offset: i64,
    /// The offset after the records and the added markers.
    pub end_offset: i64,
    pub size_bytes: u64,
    /// When the last batch was appended at the source. None without records.
    pub until_ms: Option<i64>,
    /// The number of committed transactions that may have had more records after the end.
    pub cut_transactions: usize,
}

impl Document for Receipt {
    const KIND: &'static str = "receipt";
}

impl Receipt {
    fn of(source: &TopicDir, manifest: &Manifest) -> Receipt {
        Receipt {
            source: source.to_string(),
            start_offset: manifest.start(),
            end_offset: manifest.end(),
            size_bytes: manifest.size_bytes(),
            until_ms: manifest.segments.last().map(|last| last.appended_ms.1),
            cut_transactions: 0,
        }
    }
}

/// What a restore of the partition would bring back now. It writes nothing.
pub async fn preview(bucket: &Bucket, source: &TopicDir, partition: i32) -> Result<Receipt, RemoteError> {
    Ok(Receipt::of(source, &manifest_of(bucket, &source.partition(partition)).await?))
}

/// The receipt of a partition whose copy is complete.
pub async fn receipt(
    bucket: &Bucket,
    target: &TopicDir,
    partition: i32,
) -> Result<Option<Receipt>, RemoteError> {
    if bucket.get(&target.partition(partition).manifest()).await?.is_none() {
        return Ok(None);
    }
    Ok(Receipt::read(bucket, &target.receipt(partition)).await?.map(|(receipt, _)| receipt))
}

/// Writes the entry of the new topic, unless a broker has done so. It must precede the topic's other objects.
pub async fn begin(bucket: &Bucket, target: &TopicDir, entry: &TopicEntry) -> Result<(), RemoteError> {
    entry.create(bucket, &target.layout.topic_entry(target.id)).await
}

/// Restores one partition. `copied` receives the size of each segment that is complete.
pub async fn partition(
    bucket: &Bucket,
    source: &TopicDir,
    target: &TopicDir,
    partition: i32,
    copied: &(dyn Fn(u64) + Sync),
) -> Result<Receipt, RemoteError> {
    let copy =
        PartitionCopy { bucket, from: source.partition(partition), to: target.partition(partition), copied };
    if let Some((manifest, _)) = Manifest::read(bucket, &copy.to.manifest()).await? {
        let receipt = Receipt::read(bucket, &target.receipt(partition)).await?;
        let receipt = receipt.map_or_else(|| Receipt::of(source, &manifest), |(receipt, _)| receipt);
        copied(receipt.size_bytes);
        return Ok(receipt);
    }
    let mut manifest = manifest_of(bucket, &copy.from).await?;
    let mut attempts = 1;
    let (manifest, cut_transactions) = loop {
        match copy.run(&manifest).await {
            Err(error @ RemoteError::Store(StoreError::NotFound(_))) if attempts < ATTEMPTS_MAX => {
                let newer = Manifest::read(bucket, &copy.from.manifest()).await?.map(|(newer, _)| newer);
                manifest = newer.filter(|newer| *newer != manifest).ok_or(error)?;
                attempts += 1;
            }
            result => break result?,
        }
    };
    let receipt = Receipt { cut_transactions, ..Receipt::of(source, &manifest) };
    receipt.write(bucket, &target.receipt(partition), Condition::Always).await?;
    manifest.create(bucket, &copy.to.manifest()).await?;
    Ok(receipt)
}

/// A partition whose leader has copied nothing may have no manifest.
async fn manifest_of(bucket: &Bucket, keys: &PartitionKeys) -> Result<Manifest, RemoteError> {
    Ok(Manifest::read(bucket, &keys.manifest()).await?.unwrap_or_default().0)
}

/// The copy of one partition.
struct PartitionCopy<'a> {
    bucket: &'a Bucket,
    from: PartitionKeys,
    to: PartitionKeys,
    copied: &'a (dyn Fn(u64) + Sync),
}

impl PartitionCopy<'_> {
    /// Writes all segments. Returns their manifest, and the number of transactions that got a commit marker.
    async fn run(&self, source: &Manifest) -> Result<(Manifest, usize), RemoteError> {
        let mut manifest = Manifest { revision: 1, leader_epoch: -1, ..source.live() };
        let Some(last) = source.segments.last() else { return Ok((manifest, 0)) };
        let listed = self.bucket.list(&self.to.dir).await?;
        let present = listed.into_iter().map(|object| (object.key, object.size_bytes)).collect();
        // The oldest segments come first, because the source deletes them first.
        let copies: Vec<_> = source.segments.iter().map(|segment| self.segment(segment, &present)).collect();
        stream::iter(copies).buffer_unordered(COPIES_MAX).try_collect::<()>().await?;

        // The new cluster gives the same producer ids to other producers, so none may have state at the end.
        let mut index = SegmentIndex::load(self.bucket, &self.from, &last.name).await?;
        let producers = markers::producers_at_end(self.bucket, &self.from, &source.segments).await?;
        index.producers.clear();
        index.write(self.bucket, &self.to.index(&last.name), Condition::Always).await?;
        let Some(markers) = markers::segment(source, &index, &producers) else { return Ok((manifest, 0)) };
        let name = &markers.segment.name;
        self.bucket.put(&self.to.records(name), markers.records, Condition::Always).await?;
        markers.index.write(self.bucket, &self.to.index(name), Condition::Always).await?;
        manifest.segments.push(markers.segment);
        Ok((manifest, markers.commits))
    }

    /// `present` has the sizes of the objects that an earlier attempt copied.
    async fn segment(
        &self,
        segment: &RemoteSegment,
        present: &BTreeMap<String, u64>,
    ) -> Result<(), RemoteError> {
        let (records, index) = (self.to.records(&segment.name), self.to.index(&segment.name));
        if present.get(&records) != Some(&segment.size_bytes) {
            self.bucket.copy(&self.from.records(&segment.name), &records).await?;
        }
        if !present.contains_key(&index) {
            self.bucket.copy(&self.from.index(&segment.name), &index).await?;
        }
        (self.copied)(segment.size_bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
