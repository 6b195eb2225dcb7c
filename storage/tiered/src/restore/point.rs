//! Finds a point in time at which the bucket has a whole cluster: its topics, their records, and the offsets of groups.
//!
//! Each log either ends at the point, or names an earlier time that may be possible. The search repeats with the
//! earliest of these times until all logs agree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bucket::Bucket;
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::bounds::CLOCK_ERROR_MS;
use protocol::ids::PartitionId;
use protocol::{CollectMap, InternalTopic, Uuid};

use super::cut::Limit;
use super::log_copies::{LogCopies, Request};
use super::stored::Stored;
use super::{Plan, point_offsets};
use crate::backup::{
    Backup, BackupKeys, ClusterState, Coverage, GroupOffsets, Progress, PurgedTopics, SCHEMAS_TOPIC,
    SavedGroup, SavedTopic, has_backup, is_in_bucket, is_on,
};
use crate::bundles::Catalog;
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::Layout;

const LOGS_AT_ONCE: usize = 16;
const PASSES_MAX: usize = 100;

/// What to search for.
#[derive(Clone, Debug, Default)]
pub struct PointQuery {
    /// The latest acceptable time.
    pub time_ms: i64,
    pub includes_expired: bool,
    /// These topics do not limit the point. They are restored as far as the bucket has them.
    pub ignored_topics: BTreeSet<String>,
    /// With an id, the point has only this topic, and no groups.
    pub topic_id: Option<String>,
}

/// A cluster at one point in time.
#[derive(Debug)]
pub struct Point {
    pub time_ms: i64,
    pub backup: Backup<ClusterState>,
    pub groups: BTreeMap<String, SavedGroup>,
    /// By topic id and partition. Topics that are not in the bucket have none.
    pub plans: BTreeMap<String, Vec<Plan>>,
    /// The topics that do not limit the point and may be incomplete.
    pub ignored_topics: Vec<String>,
    /// The topics whose grace period has ended.
    pub purged_topics: Vec<String>,
    /// The share groups that existed, and whose offsets were not saved yet.
    pub unsaved_groups: Vec<String>,
}

/// What rules out a point.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The brokers have never written a history.
    NoHistory,
    /// The history of topics and settings begins at this time.
    HistoryBegins(i64),
    /// It is complete only until this time.
    HistoryEnds(i64),
    /// The bucket lacks records of this topic and partition.
    Log(String, i32),
    /// The bucket had these offsets of this topic and partition, and has lost their objects.
    Missing(String, i32, (i64, i64)),
}

/// The result of a search.
#[derive(Debug)]
pub struct Found {
    /// The latest point that is not after the requested time.
    pub point: Option<Point>,
    /// Why it is not later. None if it is the requested time.
    pub obstacle: Option<Obstacle>,
    /// The damaged objects without which the point may be earlier.
    pub errors: Vec<RemoteError>,
}

/// The latest time that may be possible if a point is not, and the reason.
type Earlier = (i64, Obstacle);

struct Search<'a> {
    bucket: &'a Bucket,
    catalog: Arc<Catalog>,
    layout: &'a Layout,
    keys: BackupKeys,
    query: &'a PointQuery,
    progress: Vec<Progress>,
    /// The times of the versions of the cluster's state.
    versions: Vec<i64>,
    purged: PurgedTopics,
    /// By topic id, partition, and whether it is compacted.
    logs: BTreeMap<(String, i32, bool), LogCopies>,
}

/// One log in one pass.
struct Visit<'a> {
    topic: &'a SavedTopic,
    partition: i32,
    request: Request,
    /// The partition is only in a later version of the cluster's state, so it may not exist yet.
    is_later: bool,
}

/// Only reads.
pub async fn find_point(
    bucket: &Bucket,
    layout: &Layout,
    lineage: &str,
    query: &PointQuery,
) -> Result<Found, RemoteError> {
    let keys = BackupKeys::new(layout, lineage);
    let (progress, errors) = Progress::read_all(bucket, &keys).await?;
    let versions = keys.cluster_history().times(bucket).await?;
    let purged =
        PurgedTopics::read(bucket, &keys.purged()).await?.map(|(found, _)| found).unwrap_or_default();
    let catalog = Catalog::for_restore(bucket, layout);
    let mut search =
        Search { bucket, catalog, layout, keys, query, progress, versions, purged, logs: BTreeMap::new() };
    let mut time_ms = query.time_ms;
    let mut obstacle = None;
    for _ in 0..PASSES_MAX {
        match search.pass(time_ms).await? {
            Ok(point) => return Ok(Found { point: Some(point), obstacle, errors }),
            Err((_, last @ (Obstacle::NoHistory | Obstacle::HistoryBegins(_)))) => {
                let first = obstacle.filter(|one| matches!(one, Obstacle::Log(..) | Obstacle::Missing(..)));
                return Ok(Found { point: None, obstacle: first.or(Some(last)), errors });
            }
            Err((earlier_ms, why)) => {
                time_ms = search.while_it_counts(&why, earlier_ms, time_ms).await?.min(time_ms - 1);
                // The loss of an object matters more than the limits of the points before it.
                obstacle = obstacle.filter(|one| matches!(one, Obstacle::Missing(..))).or(Some(why));
            }
        }
    }
    Ok(Found { point: None, obstacle, errors })
}

impl Search<'_> {
    async fn pass(&mut self, time_ms: i64) -> Result<Result<Point, Earlier>, RemoteError> {
        let complete_ms = self.progress.iter().map(|one| one.history_complete_ms).max().filter(|ms| *ms > 0);
        let (Some(first_ms), Some(complete_ms)) = (self.versions.first(), complete_ms) else {
            return Ok(Err((0, Obstacle::NoHistory)));
        };
        let Some(at) = self.versions.partition_point(|ms| *ms <= time_ms).checked_sub(1) else {
            return Ok(Err((0, Obstacle::HistoryBegins(*first_ms))));
        };
        if time_ms > complete_ms - CLOCK_ERROR_MS {
            return Ok(Err((complete_ms - CLOCK_ERROR_MS, Obstacle::HistoryEnds(complete_ms))));
        }
        let history = self.keys.cluster_history();
        let backup: Backup<ClusterState> = history.read(self.bucket, self.versions[at]).await?;
        // A version follows its changes by a second, so topics of the next one may have records already.
        let later = match self.versions.get(at + 1) {
            Some(next_ms) => self.topics_of(*next_ms).await?.unwrap_or_default(),
            None => Vec::new(),
        };
        let mut topics = with_later_topics(&backup.state.topics, later);
        topics.retain(|topic| self.query.topic_id.as_ref().is_none_or(|id| *id == topic.id));
        let mut groups = match self.groups(&topics, time_ms).await? {
            Ok(groups) => groups,
            Err(earlier) => return Ok(Err(earlier)),
        };
        let unsaved_groups =
            groups.extract_if(.., |_, group| group.offsets.is_empty()).map(|(id, _)| id).collect();
        let mut point = Point {
            time_ms,
            backup,
            groups,
            plans: BTreeMap::new(),
            ignored_topics: Vec::new(),
            purged_topics: Vec::new(),
            unsaved_groups,
        };
        Ok(self.add_topics(&mut point, topics).await?.map(|()| point))
    }

    /// None if that version is damaged.
    async fn topics_of(&self, version_ms: i64) -> Result<Option<Vec<SavedTopic>>, RemoteError> {
        match self.keys.cluster_history().read::<ClusterState>(self.bucket, version_ms).await {
            Err(RemoteError::Damaged { .. }) => Ok(None),
            read => Ok(Some(read?.state.topics)),
        }
    }

    /// Goes back from `time_ms` towards `earlier_ms`, but only until the log of an obstacle was not in the bucket yet.
    async fn while_it_counts(
        &self,
        obstacle: &Obstacle,
        earlier_ms: i64,
        time_ms: i64,
    ) -> Result<i64, RemoteError> {
        let (Obstacle::Log(name, partition) | Obstacle::Missing(name, partition, _)) = obstacle else {
            return Ok(earlier_ms);
        };
        let counts = |topic: &SavedTopic| {
            topic.name == *name && topic.partitions > *partition && is_in_bucket(&topic.configs)
        };
        let versions = &self.versions[..self.versions.partition_point(|ms| *ms <= time_ms)];
        let pairs = versions
            .windows(2)
            .rev()
            .take_while(|pair| pair[1] > earlier_ms && InternalTopic::of(name).is_none());
        for pair in pairs {
            if self.topics_of(pair[0]).await?.is_some_and(|topics| !topics.iter().any(counts)) {
                return Ok(pair[1] - 1);
            }
        }
        Ok(earlier_ms)
    }

    fn request(&self, time_ms: i64) -> Request {
        Request {
            time_ms,
            read_until: 0,
            includes_expired: self.query.includes_expired,
            may_be_incomplete: false,
        }
    }

    async fn groups(
        &mut self,
        topics: &[SavedTopic],
        time_ms: i64,
    ) -> Result<Result<BTreeMap<String, SavedGroup>, Earlier>, RemoteError> {
        if self.query.topic_id.is_some() {
            return Ok(Ok(BTreeMap::new()));
        }
        let name = InternalTopic::ConsumerOffsets.name().to_owned();
        let id = self.keys.lineage().to_owned();
        let topic = &SavedTopic { name, id, ..SavedTopic::default() };
        let shards = self.progress.iter().map(|one| one.offset_shards).max().unwrap_or(0);
        let may_be_incomplete = self.query.ignored_topics.contains(&topic.name);
        let request = Request { may_be_incomplete, ..self.request(time_ms) };
        let visits =
            (0..shards).map(|partition| Visit { topic, partition, request, is_later: false }).collect();
        let shards = match self.cut_all(visits).await? {
            Ok(shards) => shards,
            Err(earlier) => return Ok(Err(earlier)),
        };
        let bucket = self.bucket;
        let keys = &self.keys;
        let read = |(shard, stored)| async move {
            let mut groups = point_offsets::replay(bucket, stored, topics, time_ms).await?;
            let history = keys.share_history(shard);
            if let Some(ms) =
                history.times(bucket).await?.into_iter().rfind(|ms| *ms <= time_ms - CLOCK_ERROR_MS)
            {
                groups.extend(history.read::<GroupOffsets>(bucket, ms).await?.state.groups);
            }
            Ok::<_, RemoteError>(groups)
        };
        let reads: Vec<_> = (0..).zip(&shards).map(read).collect();
        let groups: Vec<_> = stream::iter(reads).buffered(LOGS_AT_ONCE).try_collect().await?;
        Ok(Ok(groups.into_iter().flatten().collect()))
    }

    /// Plans the partitions, and adds the later topics and partitions that have records to the point's state.
    async fn add_topics(
        &mut self,
        point: &mut Point,
        mut topics: Vec<SavedTopic>,
    ) -> Result<Result<(), Earlier>, RemoteError> {
        let known: BTreeMap<String, i32> =
            point.backup.state.topics.iter().map(|topic| (topic.id.clone(), topic.partitions)).collect_map();
        let known_partitions = |topic: &SavedTopic| known.get(&topic.id).copied().unwrap_or(0);
        let purged: BTreeSet<&String> = self.purged.ids.iter().collect();
        point.purged_topics =
            topics.extract_if(.., |topic| purged.contains(&topic.id)).map(|topic| topic.name).collect();
        let read_until = read_until(&point.groups);
        let mut visits = Vec::new();
        for topic in topics.iter().filter(|topic| is_in_bucket(&topic.configs)) {
            let may_be_incomplete = self.is_ignored(topic);
            point.ignored_topics.extend(may_be_incomplete.then(|| topic.name.clone()));
            visits.extend((0..topic.partitions).map(|partition| {
                let read_until = match topic.name.as_str() {
                    // A restored record needs its schema, even if the clock of that leader is ahead.
                    SCHEMAS_TOPIC => i64::MAX,
                    _ => read_until.get(&(topic.id.as_str(), partition)).copied().unwrap_or(0),
                };
                let request = Request { read_until, may_be_incomplete, ..self.request(point.time_ms) };
                Visit { topic, partition, request, is_later: partition >= known_partitions(topic) }
            }));
        }
        let ids: Vec<String> = visits.iter().map(|visit| visit.topic.id.clone()).collect();
        let cuts = match self.cut_all(visits).await? {
            Ok(cuts) => cuts,
            Err(earlier) => return Ok(Err(earlier)),
        };
        for (id, stored) in ids.into_iter().zip(cuts) {
            point.plans.entry(id).or_default().push(Plan { stored });
        }
        for topic in &mut topics {
            let known = known_partitions(topic);
            let mut none = Vec::new();
            let plans = point.plans.get_mut(&topic.id).unwrap_or(&mut none);
            if plans.iter().skip(known as usize).all(|plan| plan.stored.manifest.segments.is_empty()) {
                plans.truncate(known as usize);
                topic.partitions = known;
            }
        }
        topics.retain(|topic| topic.partitions > 0);
        point.backup.state.topics = topics;
        Ok(Ok(()))
    }

    /// The copy of a mirror or of an unfinished restore has the times of its source, and a topic that no longer copies never becomes complete.
    fn is_ignored(&self, topic: &SavedTopic) -> bool {
        self.query.ignored_topics.contains(&topic.name)
            || ["weir.mirror", "weir.remote.restored.from"]
                .iter()
                .any(|name| topic.configs.get(*name).is_some_and(|it| !it.is_empty()))
            || is_on(&topic.configs, "remote.log.copy.disable")
    }

    /// Cuts the logs. If one cannot be cut, returns the earliest time that a log names.
    async fn cut_all(&mut self, visits: Vec<Visit<'_>>) -> Result<Result<Vec<Stored>, Earlier>, RemoteError> {
        let key =
            |visit: &Visit<'_>| (visit.topic.id.clone(), visit.partition, has_backup(&visit.topic.configs));
        let taken: Vec<Option<LogCopies>> =
            visits.iter().map(|visit| self.logs.remove(&key(visit))).collect();
        let cuts: Vec<_> = visits.iter().zip(taken).map(|(visit, log)| self.cut(visit, log)).collect();
        let results: Vec<_> = stream::iter(cuts).buffered(LOGS_AT_ONCE).try_collect().await?;
        let (mut all, mut limits) = (Vec::new(), Vec::new());
        for (visit, (log, cut)) in visits.iter().zip(results) {
            self.logs.insert(key(visit), log);
            match cut {
                Ok(stored) => all.push(stored),
                Err(Limit { time_ms: None, missing })
                    if visit.is_later && missing.is_none() || visit.request.may_be_incomplete =>
                {
                    all.push(Stored::default())
                }
                Err(Limit { time_ms, missing }) => {
                    let (name, partition) = (visit.topic.name.clone(), visit.partition);
                    let obstacle = match missing {
                        Some(offsets) => Obstacle::Missing(name, partition, offsets),
                        None => Obstacle::Log(name, partition),
                    };
                    limits.push((time_ms.unwrap_or(i64::MIN), obstacle));
                }
            }
        }
        Ok(limits.into_iter().min().map_or(Ok(all), Err))
    }

    async fn cut(
        &self,
        visit: &Visit<'_>,
        log: Option<LogCopies>,
    ) -> Result<(LogCopies, Result<Stored, Limit>), RemoteError> {
        let mut log = match log {
            Some(log) => log,
            None => self.load(visit.topic, visit.partition).await?,
        };
        let cut = log.at(self.bucket, visit.request).await?;
        Ok((log, cut))
    }

    async fn load(&self, topic: &SavedTopic, partition: i32) -> Result<LogCopies, RemoteError> {
        let coverages: Vec<Coverage> =
            self.progress.iter().flat_map(|progress| progress.coverages_of(&topic.id, partition)).collect();
        let topic_id: Uuid = topic.id.parse().map_err(|error| RemoteError::damaged(&self.keys.dir, error))?;
        let id = PartitionId { topic_id, partition };
        if topic.id == self.keys.lineage() {
            LogCopies::compacted(self.bucket, &self.catalog, &self.keys.generations(partition), coverages)
                .await
        } else if has_backup(&topic.configs) {
            LogCopies::compacted(self.bucket, &self.catalog, &self.layout.generations(id), coverages).await
        } else {
            LogCopies::tiered(self.bucket, &self.catalog, &self.layout.partition(id), coverages).await
        }
    }
}

/// Adds the topics and partitions of a later state, unless another topic has the name.
fn with_later_topics(topics: &[SavedTopic], later: Vec<SavedTopic>) -> Vec<SavedTopic> {
    let mut by_name: BTreeMap<String, SavedTopic> =
        topics.iter().map(|topic| (topic.name.clone(), topic.clone())).collect_map();
    for topic in later {
        let id = topic.id.clone();
        let partitions = topic.partitions;
        let known = by_name.entry(topic.name.clone()).or_insert(topic);
        if known.id == id {
            known.partitions = known.partitions.max(partitions);
        }
    }
    by_name.into_values().collect()
}

/// The largest offset of any group, by topic id and partition.
fn read_until(groups: &BTreeMap<String, SavedGroup>) -> BTreeMap<(&str, i32), i64> {
    let mut largest = BTreeMap::new();
    for (topic_id, partitions) in groups.values().flat_map(|group| &group.offsets) {
        for (partition, (offset, _)) in partitions {
            let known = largest.entry((topic_id.as_str(), *partition)).or_insert(0);
            *known = (*offset).max(*known);
        }
    }
    largest
}
