//! Finds what a bucket can restore: deleted topics, and the backups of clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bucket::{Bucket, Condition, StoreError};
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::Uuid;
use protocol::bounds::CLOCK_ERROR_MS;

use super::{Selection, TopicDir, log_copies, point_offsets, restored_source};
use crate::backup::{
    Backup, BackupKeys, ClusterState, Coverage, GroupOffsets, PURGING, Progress, SavedGroup, SavedTopic,
    has_backup, is_in_bucket,
};
use crate::bundles::Catalog;
use crate::document::Document;
use crate::error::{RemoteError, repeated};
use crate::layout::Layout;
use crate::manifest::Manifest;
use crate::topic_entry::TopicEntry;

/// How often an entry is read again if a broker changes it at the same time.
const ATTEMPTS_MAX: usize = 5;
/// The summary of a cluster reads this many partitions of each topic, and this many topics at the same time.
const SUMMARY_PARTITIONS_MAX: i32 = 8;
const SUMMARY_TOPICS_AT_ONCE: usize = 16;

/// The topic entries that were read, and the errors of the others.
#[derive(Debug, Default)]
pub struct Entries {
    pub found: Vec<(Uuid, TopicEntry)>,
    pub errors: Vec<RemoteError>,
}

/// The entries of a cluster's topics whose id is wanted.
pub async fn entries(
    bucket: &Bucket,
    layout: &Layout,
    is_wanted: impl Fn(Uuid) -> bool,
) -> Result<Entries, RemoteError> {
    let dirs = bucket.list_dirs(&layout.topics_dir()).await?;
    let ids: Vec<Uuid> = dirs.iter().filter_map(|dir| dir.parse().ok()).filter(|id| is_wanted(*id)).collect();
    let read = |id| async move { (id, TopicEntry::read(bucket, &layout.topic_entry(id)).await) };
    let mut entries = Entries::default();
    // The bucket limits how many requests run at once.
    for (id, result) in join_all(ids.into_iter().map(read)).await {
        match result {
            Ok(entry) => entries.found.extend(entry.map(|(entry, _)| (id, entry))),
            Err(error) => entries.errors.push(error),
        }
    }
    Ok(entries)
}

/// The number of partitions that the objects show. An entry lacks partitions that were added just before the deletion.
pub async fn partition_count(
    bucket: &Bucket,
    catalog: &Catalog,
    topic: &TopicDir,
) -> Result<i32, RemoteError> {
    catalog.load().await?;
    let dir = topic.layout.topic_dir(topic.id);
    let mut dirs = bucket.list_dirs(&dir).await?;
    dirs.extend(catalog.logs_below(&dir).iter().map(|log| log[dir.len() + 1..].to_owned()));
    let number = |dir: &String| dir.parse::<i32>().ok()?.checked_add(1);
    Ok(dirs.iter().filter_map(number).max().unwrap_or(0))
}

/// Restarts the grace period of a deleted topic. Returns false if a broker has begun to delete its objects.
///
/// The broker marks the entry with a conditional write before it deletes anything, so only one of the two succeeds.
pub async fn postpone_purge(bucket: &Bucket, topic: &TopicDir, now_ms: i64) -> Result<bool, RemoteError> {
    let key = topic.layout.topic_entry(topic.id);
    for _ in 0..ATTEMPTS_MAX {
        let Some((mut entry, version)) = TopicEntry::read(bucket, &key).await? else { return Ok(false) };
        entry.deleted_ms = match entry.deleted_ms {
            Some(PURGING) => return Ok(false),
            Some(deleted_ms) => Some(now_ms.max(deleted_ms.saturating_add(1))),
            // The grace period has not begun. Only a broker can detect that the topic is deleted.
            None => return Ok(true),
        };
        match entry.write(bucket, &key, Condition::Unchanged(version)).await {
            Err(RemoteError::Store(StoreError::Changed(_))) => {}
            result => return result.map(|_| true),
        }
    }
    Err(StoreError::Changed(key).into())
}

/// The backup of one lineage of a cluster.
#[derive(Debug)]
pub struct ClusterSource {
    pub layout: Layout,
    pub lineage: String,
    /// An unreadable backup must not prevent the restore of another cluster.
    pub backup: Result<Backup<ClusterState>, RemoteError>,
    /// What stands in for the object `cluster`, if that is missing or damaged.
    pub substitute: Option<&'static str>,
}

/// What distinguishes a backup from the others in its bucket.
#[derive(Debug, Default)]
pub struct Summary {
    /// The ids of the topics from which its topics were restored.
    pub restored_from: BTreeSet<String>,
    /// When the newest record in the first partitions of its topics was appended.
    pub records_until_ms: Option<i64>,
    /// When a broker last confirmed that the backup is current.
    pub running_until_ms: Option<i64>,
}

impl ClusterSource {
    pub async fn summary(&self, bucket: &Bucket) -> Result<Summary, RemoteError> {
        let (progress, _) = Progress::read_all(bucket, &BackupKeys::new(&self.layout, &self.lineage)).await?;
        let running_until_ms = progress.iter().map(|one| one.history_complete_ms).max().filter(|ms| *ms > 0);
        let catalog = Catalog::new(bucket, &self.layout);
        catalog.load().await?;
        let topics = self.backup.iter().flat_map(|backup| &backup.state.topics);
        let reads: Vec<_> = topics
            .filter(|one| is_in_bucket(&one.configs))
            .map(|one| self.topic(bucket, &catalog, one))
            .collect();
        let topics: Vec<_> = stream::iter(reads).buffered(SUMMARY_TOPICS_AT_ONCE).try_collect().await?;
        Ok(Summary {
            records_until_ms: topics.iter().filter_map(|(_, until_ms)| *until_ms).max(),
            restored_from: topics.into_iter().filter_map(|(from, _)| from).collect(),
            running_until_ms,
        })
    }

    /// The id of the topic from which a topic was restored, and the time of its newest record.
    async fn topic(
        &self,
        bucket: &Bucket,
        catalog: &Catalog,
        topic: &SavedTopic,
    ) -> Result<(Option<String>, Option<i64>), RemoteError> {
        let Ok(id) = topic.id.parse() else { return Ok((None, None)) };
        let (dir, mut until_ms) = (TopicDir { layout: self.layout.clone(), id }, None);
        let end_of = |manifest: &Manifest| manifest.segments.last().map(|last| last.appended_ms.1);
        for partition in 0..topic.partitions.min(SUMMARY_PARTITIONS_MAX) {
            until_ms = until_ms.max(match has_backup(&topic.configs) {
                true => dir
                    .generations(partition)
                    .list(bucket)
                    .await?
                    .iter()
                    .filter_map(|one| end_of(one.intact()?))
                    .max(),
                false => end_of(&super::listing::read(bucket, &dir.partition(partition), 0).await?.manifest),
            });
        }
        for log in catalog.logs_below(&self.layout.topic_dir(id)) {
            until_ms = until_ms.max(catalog.tail(&log, &Manifest::default()).last.as_ref().and_then(end_of));
        }
        let source = restored_source(bucket, &dir).await?;
        let from = source.as_deref().and_then(|text| text.split(' ').next()?.rsplit_once('/'));
        Ok((from.map(|(_, id)| id.to_owned()), until_ms))
    }
}

/// How far its last leader had copied each log, by topic id and partition.
pub async fn last_coverages(
    bucket: &Bucket,
    keys: &BackupKeys,
) -> Result<BTreeMap<(String, i32), Coverage>, RemoteError> {
    let mut newest: BTreeMap<(String, i32), Coverage> = BTreeMap::new();
    for (topic_id, coverages) in
        Progress::read_all(bucket, keys).await?.0.into_iter().flat_map(|one| one.coverages)
    {
        for (partition, coverage) in coverages {
            let known = newest.entry((topic_id.clone(), partition)).or_insert(coverage);
            *known = std::cmp::max_by_key(*known, coverage, |one| (one.complete_ms, one.end_offset));
        }
    }
    Ok(newest)
}

/// The state of a cluster without its object `cluster`, and where that state is from.
async fn substitute(
    bucket: &Bucket,
    layout: &Layout,
    keys: &BackupKeys,
) -> Result<Option<(Backup<ClusterState>, &'static str)>, RemoteError> {
    let history = keys.cluster_history();
    for written_ms in history.times(bucket).await?.into_iter().rev() {
        match repeated(|| history.read(bucket, written_ms)).await {
            Err(RemoteError::Damaged { .. }) => {}
            read => return Ok(Some((read?, "the newest intact version of its history"))),
        }
    }
    let mut found = entries(bucket, layout, |_| true).await?.found;
    found.retain(|(_, entry)| entry.lineage.as_deref() == Some(keys.lineage()) && entry.deleted_ms.is_none());
    found.sort_by_key(|(_, entry)| (entry.name.clone(), std::cmp::Reverse(entry.metadata_offset)));
    found.dedup_by_key(|(_, entry)| entry.name.clone());
    let topic =
        |(id, TopicEntry { name, partitions, replication_factor, configs, .. }): (Uuid, TopicEntry)| {
            SavedTopic { name, id: id.to_string(), partitions, replication_factor, configs }
        };
    let topics: Vec<SavedTopic> = found.into_iter().map(topic).collect();
    let state = ClusterState { cluster_id: layout.root().to_owned(), topics, ..ClusterState::default() };
    let what = "the descriptions of its topics, so only the topics in the bucket and the offsets of groups come back";
    Ok((!state.topics.is_empty()).then(|| (Backup { state, ..Backup::default() }, what)))
}

/// The backups of all clusters in the bucket.
pub async fn cluster_sources(bucket: &Bucket) -> Result<Vec<ClusterSource>, RemoteError> {
    let mut sources = Vec::new();
    for root in bucket.list_dirs("").await? {
        let layout = Layout::of_dir(&root);
        for lineage in bucket.list_dirs(&layout.backups_dir()).await? {
            let keys = BackupKeys::new(&layout, &lineage);
            let key = keys.cluster();
            let read =
                repeated(|| Backup::read(bucket, &key)).await.map(|found| found.map(|(backup, _)| backup));
            let other = match read {
                Ok(None) | Err(RemoteError::Damaged { .. }) => substitute(bucket, &layout, &keys).await,
                _ => Ok(None),
            };
            let (read, substitute) = match other {
                Ok(Some((backup, what))) => (Ok(Some(backup)), Some(what)),
                Ok(None) => (read, None),
                Err(error) => (Err(error), None),
            };
            if let Some(backup) = read.transpose() {
                sources.push(ClusterSource { layout: layout.clone(), lineage, backup, substitute });
            }
        }
    }
    Ok(sources)
}

/// The newest offsets of all groups.
#[derive(Debug, Default)]
pub struct SavedGroups {
    pub groups: BTreeMap<String, SavedGroup>,
    /// When the offsets of each group were saved.
    pub saved_ms: BTreeMap<String, i64>,
    /// Why shards could not be read.
    pub errors: Vec<RemoteError>,
}

/// A shard whose object is missing or may lag is replayed from the backup of its log, for these topics.
pub async fn group_offsets(
    bucket: &Bucket,
    layout: &Layout,
    keys: &BackupKeys,
    topics: &[SavedTopic],
) -> Result<SavedGroups, RemoteError> {
    let (mut shards, mut errors) = (Vec::new(), Vec::new());
    let catalog = Catalog::for_restore(bucket, layout);
    catalog.load().await?;
    let objects = bucket.list(&keys.dir).await?;
    let mut unsaved: BTreeSet<i32> =
        objects.iter().filter_map(|object| keys.shard_of_records(&object.key)).collect();
    unsaved.extend(catalog.logs_below(&keys.dir).iter().filter_map(|log| keys.shard_of_log(log)));
    unsaved.retain(|shard| {
        let key = keys.offsets(*shard);
        objects.iter().all(|object| object.key != key)
    });
    for shard in unsaved {
        let mut replayed = Backup::default();
        errors.extend(catch_up(&mut replayed, (bucket, &catalog), (keys, shard), topics).await.err());
        shards.push(replayed);
    }
    for object in objects {
        if let Some(shard) = keys.shard_of_offsets(&object.key) {
            match Backup::<GroupOffsets>::read(bucket, &object.key).await {
                Ok(Some((mut saved, _))) if saved.state.may_lag => {
                    errors
                        .extend(catch_up(&mut saved, (bucket, &catalog), (keys, shard), topics).await.err());
                    shards.push(saved);
                }
                Ok(shard) => shards.extend(shard.map(|(shard, _)| shard)),
                Err(error) => errors.push(error),
            }
        }
    }
    // A group is in two shards if partitions were added to `__consumer_offsets`. The later backup counts.
    shards.sort_by_key(|shard| shard.written_ms);
    let mut saved = SavedGroups { errors, ..SavedGroups::default() };
    for shard in shards {
        saved.saved_ms.extend(shard.state.groups.keys().map(|id| (id.clone(), shard.written_ms)));
        saved.groups.extend(shard.state.groups);
    }
    Ok(saved)
}

/// Takes the committed offsets from the backup of the shard's log, if that is newer. It has none of share groups.
async fn catch_up(
    saved: &mut Backup<GroupOffsets>,
    (bucket, catalog): (&Bucket, &Arc<Catalog>),
    (keys, shard): (&BackupKeys, i32),
    topics: &[SavedTopic],
) -> Result<(), RemoteError> {
    let log =
        log_copies::whole_generation(bucket, catalog, &keys.generations(shard), Selection::Live).await?;
    let written_ms = log.manifest.segments.last().map_or(0, |last| last.appended_ms.1);
    if written_ms < saved.written_ms - CLOCK_ERROR_MS {
        return Ok(());
    }
    let replayed = point_offsets::replay(bucket, &log, topics, i64::MAX).await?;
    let gap = log.gaps().first().copied();
    let is_certain = gap.is_none() && written_ms > saved.written_ms + CLOCK_ERROR_MS;
    saved.state.groups.retain(|_, group| group.is_share || !is_certain);
    for (id, group) in replayed.into_iter().filter(|(_, group)| !group.is_share) {
        let offsets = &mut saved.state.groups.entry(id).or_default().offsets;
        for (topic_id, partitions) in group.offsets {
            offsets.entry(topic_id).or_default().extend(partitions);
        }
    }
    saved.written_ms = saved.written_ms.max(written_ms);
    let lost = |(from, to): (i64, i64)| {
        RemoteError::damaged(&log.dir, format!("it lacks the offsets {from} to {}", to - 1))
    };
    gap.map(lost).map_or(Ok(()), Err)
}
