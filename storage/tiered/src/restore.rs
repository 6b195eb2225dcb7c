//! Restores partitions: copies their objects within the bucket, to the directory of a new topic.
//!
//!     topic entry -> segments -> markers for open transactions -> check of the copies -> receipt -> manifest
//!
//! The leader of the new partition waits for the manifest. Every earlier step can be repeated, so an interrupted
//! restore resumes.
//!
//! **Invariant:** the objects of the source partition are only read.

mod bundled;
mod copy;
mod cut;
mod listing;
mod log_copies;
mod markers;
mod point;
mod point_offsets;
mod sources;
mod stored;

use std::sync::Arc;

use bucket::{Bucket, Condition, StoreError};
use protocol::Uuid;
use protocol::calendar::in_utc;
use protocol::ids::PartitionId;
use serde::{Deserialize, Serialize};

use crate::backup::Generations;
use crate::bundles::Catalog;
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::{Layout, PartitionKeys};
use crate::manifest::Manifest;
use crate::topic_entry::TopicEntry;
use copy::{Blueprint, PartitionCopy};
use stored::Stored;

pub use point::{Found, Obstacle, Point, PointQuery, find_point};
pub use sources::{
    ClusterSource, Entries, SavedGroups, Summary, cluster_sources, entries, group_offsets, last_coverages,
    partition_count, postpone_purge,
};
pub use stored::Selection;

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

    fn generations(&self, partition: i32) -> Generations {
        self.layout.generations(PartitionId { topic_id: self.id, partition })
    }

    fn receipt(&self, partition: i32) -> String {
        format!("{}/restored-{partition}", self.layout.topic_dir(self.id))
    }
}

impl std::fmt::Display for TopicDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.layout.root(), self.id)
    }
}

/// A topic in the bucket, and which of its records to restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub dir: TopicDir,
    pub selection: Selection,
    /// The point in time, if one was requested.
    pub time_ms: Option<i64>,
    /// The topic is compacted and has a backup. Its leaders load the restored records onto their disks.
    pub is_compacted: bool,
}

impl Source {
    /// Where the restored objects of a partition go.
    fn target_keys(&self, target: &TopicDir, partition: i32) -> PartitionKeys {
        if self.is_compacted { target.generations(partition).restored() } else { target.partition(partition) }
    }
}

/// The value of `weir.remote.restored.from`. A restore resumes only with the same one.
impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.selection {
            Selection::Live => write!(f, "{}", self.dir)?,
            Selection::Expired => write!(f, "{} --expired", self.dir)?,
            Selection::SetAside(number) => write!(f, "{} --set-aside {number}", self.dir)?,
        }
        self.time_ms.map_or(Ok(()), |time_ms| write!(f, " --time {}", in_utc(time_ms)))
    }
}

/// The segments of a partition that a restore uses.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    stored: Stored,
}

/// What was restored in one partition. The manifest cannot show that later, because the new leader changes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Receipt {
    /// The source topic, as in `weir.remote.restored.from`.
    pub source: String,
    pub start_offset: i64,
    /// The offset after the records and the added markers.
    pub end_offset: i64,
    pub size_bytes: u64,
    /// When the last batch was appended at the source. None without records.
    pub until_ms: Option<i64>,
    /// The number of transactions that were committed, and may have had more records after the end.
    pub cut_transactions: usize,
    pub has_transactions: bool,
    /// The offsets whose objects are missing.
    pub gaps: Vec<(i64, i64)>,
    /// The offsets that were deleted before they were copied.
    pub uncopied: Vec<(i64, i64)>,
    /// Records were deleted after the point in time and before they were copied.
    pub may_lack_records: bool,
    /// The source also has records that were set aside.
    pub has_set_aside: bool,
    /// The number of offsets that the bucket has after the point in time.
    pub omitted_offsets: i64,
    /// The number of transactions that are aborted, because they were committed after the point in time.
    pub undone_transactions: usize,
    /// The keys of the missing or damaged manifests and indexes, which were rebuilt from the other objects.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rebuilt: Vec<String>,
    /// Transactions are aborted because the index with their outcome is lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_doubtful_transactions: bool,
    /// Where the source's records in the bucket end. None in a stored receipt, because a running source continues.
    #[serde(skip)]
    pub source_end: Option<i64>,
}

impl Document for Receipt {
    const KIND: &'static str = "receipt";
}

impl Receipt {
    fn of(source: &Source, manifest: &Manifest) -> Receipt {
        Receipt {
            source: source.to_string(),
            start_offset: manifest.start(),
            end_offset: manifest.end(),
            size_bytes: manifest.size_bytes(),
            until_ms: manifest.segments.last().map(|last| last.appended_ms.1),
            ..Receipt::default()
        }
    }
}

impl Plan {
    /// Plans to restore every record that the bucket has. It checks that the objects exist. The catalog is that of the
    /// source's cluster.
    pub async fn all(
        bucket: &Bucket,
        catalog: &Arc<Catalog>,
        source: &Source,
        partition: i32,
    ) -> Result<Plan, RemoteError> {
        let Source { dir, selection, .. } = source;
        let stored = if source.is_compacted {
            log_copies::whole_generation(bucket, catalog, &dir.generations(partition), *selection).await?
        } else {
            Stored::checked(bucket, catalog, &dir.partition(partition), *selection).await?
        };
        Ok(Plan { stored })
    }

    /// The offsets whose objects are missing.
    pub fn gaps(&self) -> Vec<(i64, i64)> {
        self.stored.gaps()
    }

    /// The size of the objects to copy.
    pub fn size_bytes(&self) -> u64 {
        self.stored
            .manifest
            .segments
            .iter()
            .filter(|one| self.stored.has(one))
            .map(|one| one.size_bytes)
            .sum()
    }

    /// Downloads all records. Returns the offsets of those whose checksum is wrong.
    pub async fn damage(&self, bucket: &Bucket) -> Result<Vec<(i64, i64)>, RemoteError> {
        self.stored.damage(bucket).await
    }

    /// What a restore would bring back. It writes nothing.
    pub async fn preview(&self, bucket: &Bucket, source: &Source) -> Result<Receipt, RemoteError> {
        Ok(self.receipt(source, &Blueprint::of(bucket, &self.stored).await?))
    }

    fn receipt(&self, source: &Source, blueprint: &Blueprint) -> Receipt {
        let tail = self.stored.tail.as_ref();
        Receipt {
            cut_transactions: if source.time_ms.is_some() { 0 } else { blueprint.commits },
            omitted_offsets: tail.map_or(0, |tail| tail.omitted),
            undone_transactions: tail.map_or(0, |tail| tail.undone),
            has_transactions: blueprint.has_transactions,
            gaps: self.gaps(),
            source_end: self.stored.source_end,
            may_lack_records: tail.is_some_and(|tail| tail.may_lack_records),
            uncopied: self.stored.uncopied(),
            has_set_aside: self.stored.has_set_aside,
            rebuilt: self.stored.rebuilt_keys(),
            has_doubtful_transactions: self.stored.reindexed.values().any(|rebuilt| rebuilt.is_doubtful),
            ..Receipt::of(source, &blueprint.manifest)
        }
    }

    /// Restores a partition without its missing segments. `copied` receives the size of each complete segment.
    pub async fn copy(
        &self,
        bucket: &Bucket,
        (source, target): (&Source, &TopicDir),
        partition: i32,
        copied: &(dyn Fn(u64) + Sync),
    ) -> Result<Receipt, RemoteError> {
        let copy = PartitionCopy {
            bucket,
            from: self.stored.keys(),
            to: source.target_keys(target, partition),
            copied,
        };
        if let Some(receipt) = repair(&copy, source, target, partition).await? {
            copied(receipt.size_bytes);
            return Ok(receipt);
        }
        let mut plan = self.clone();
        if source.is_compacted {
            // Its leader serves nothing until it has loaded every segment.
            plan.stored.leave_out_damaged(bucket).await?;
        }
        let mut attempts = 1;
        let blueprint = loop {
            let attempt = async {
                let blueprint = Blueprint::of(bucket, &plan.stored).await?;
                copy.run(&blueprint).await.map(|()| blueprint)
            };
            match attempt.await {
                Err(error @ (RemoteError::Store(StoreError::NotFound(_)) | RemoteError::Damaged { .. }))
                    if attempts < ATTEMPTS_MAX && plan.stored.tail.is_none() =>
                {
                    let catalog = Arc::new(Catalog::new(bucket, &source.dir.layout));
                    let Stored { manifest: newer, bundled, .. } =
                        Stored::unchecked(bucket, &catalog, &copy.from, source.selection).await?;
                    // A purged topic has no manifest.
                    if newer == plan.stored.manifest || newer == Manifest::default() {
                        return Err(error);
                    }
                    (plan.stored.manifest, plan.stored.bundled, attempts) = (newer, bundled, attempts + 1);
                }
                result => break result?,
            }
        };
        let receipt = plan.receipt(source, &blueprint);
        receipt.write(bucket, &target.receipt(partition), Condition::Always).await?;
        blueprint.manifest.create(bucket, &copy.to.manifest()).await?;
        Ok(receipt)
    }
}

/// The receipt of a partition whose copy is complete. The leader of a compacted one may have replaced that copy.
pub async fn receipt(
    bucket: &Bucket,
    source: &Source,
    target: &TopicDir,
    partition: i32,
) -> Result<Option<Receipt>, RemoteError> {
    if !source.is_compacted && bucket.get(&target.partition(partition).manifest()).await?.is_none() {
        return Ok(None);
    }
    stored_receipt(bucket, target, partition).await
}

/// The source from which a topic was restored, as in `weir.remote.restored.from`. None if it was not restored.
pub async fn restored_source(bucket: &Bucket, target: &TopicDir) -> Result<Option<String>, RemoteError> {
    Ok(stored_receipt(bucket, target, 0).await?.map(|receipt| receipt.source))
}

async fn stored_receipt(
    bucket: &Bucket,
    target: &TopicDir,
    partition: i32,
) -> Result<Option<Receipt>, RemoteError> {
    Ok(Receipt::read(bucket, &target.receipt(partition)).await?.map(|(receipt, _)| receipt))
}

/// The receipt of a tiered partition that has its manifest. Objects that the partition lacks are copied again.
pub async fn repaired(
    bucket: &Bucket,
    source: &Source,
    target: &TopicDir,
    partition: i32,
) -> Result<Option<Receipt>, RemoteError> {
    let from = source.dir.partition(partition);
    let to = target.partition(partition);
    repair(&PartitionCopy { bucket, from, to, copied: &|_| {} }, source, target, partition).await
}

async fn repair(
    copy: &PartitionCopy<'_>,
    source: &Source,
    target: &TopicDir,
    partition: i32,
) -> Result<Option<Receipt>, RemoteError> {
    let bucket = copy.bucket;
    let Some((manifest, _)) = Manifest::read(bucket, &copy.to.manifest()).await? else { return Ok(None) };
    copy.repair(&manifest).await?;
    Ok(Some(
        stored_receipt(bucket, target, partition).await?.unwrap_or_else(|| Receipt::of(source, &manifest)),
    ))
}

/// Writes the entry of the new topic, unless a broker has done so. It must precede the topic's other objects.
pub async fn begin(bucket: &Bucket, target: &TopicDir, entry: &TopicEntry) -> Result<(), RemoteError> {
    entry.create(bucket, &target.layout.topic_entry(target.id)).await
}

#[cfg(test)]
mod tests;
