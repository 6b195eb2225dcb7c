//! The lag of the groups that this broker coordinates, in records and in time, and a verdict for each group.
//!
//! ```text
//!   lag      records from the committed offset to the high watermark; from local replicas, or requested from leaders
//!   age      since the first unread record was appended (`storage::AppendTime`), independent of client clocks
//!   verdict  from the progress since earlier samples
//! ```
//!
//! A measurement may wait for coordinators, disks and other brokers. `weir group lag` makes its own. Metrics show the
//! latest one of the background task.

mod backlog;
mod counts;
mod pace;
mod positions;
mod progress;
mod replicas;
mod shares;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::TopicPartition;
use host::Mutex;
use metadata::deliveries::group_of;
use metadata::ownership::delivery_of_group;
use protocol::{CollectMap, InternalTopic, Str, bounds};
use replica::partition::{Offsets, Rest, Unread};
use replica::replication::local_logs::LocalLogs;
use tokio::sync::Notify;
use wire::client::{ClientSecurity, TimeoutGrowth};

use crate::coordinators::locate;
use crate::group_coordinator::GroupCoordinator;
use crate::share_partitions::SharePartitions;
use backlog::{Backlog, GroupPosition};
use counts::Counts;
use pace::{Pace, Rhythm};
use positions::{Interest, UNKNOWN_POSITION};
pub use progress::Verdict;
use progress::{ProgressHistory, Sample};
pub use replicas::{LeaderOffsets, leader_offsets};
use shares::ShareKeys;

/// How long a backlog is cached. Retention runs at this interval, and writes extend a segment's lifetime.
const LOOKED_UP_FOR_MS: i64 = 300_000;

/// The lag of a group on a partition that it has assigned, or for which it has a committed offset.
#[derive(Clone, Debug, Default)]
pub struct PartitionLag {
    pub partition: TopicPartition,
    /// None if the start offset of a share group is unknown; `why_unknown` then has the reason.
    reader: Option<GroupPosition>,
    why_unknown: &'static str,
    /// `weir.share.delivery.delay.ms`
    delay_ms: i64,
    pace: Pace,
    interest: Interest,
    /// The time of the last commit.
    committed_ms: Option<i64>,
    /// None if unknown.
    pub offsets: Option<Offsets>,
    /// None if the log could not be read.
    backlog: Option<Backlog>,
    pub progress: ProgressHistory,
    pub verdict: Verdict,
}

impl PartitionLag {
    fn new(partition: TopicPartition, offset: i64) -> PartitionLag {
        PartitionLag {
            partition,
            reader: Some(GroupPosition { offset, ..GroupPosition::default() }),
            ..PartitionLag::default()
        }
    }

    /// For a share group, the start offset.
    pub fn committed(&self) -> Option<i64> {
        self.position().filter(|_| !self.is_uncommitted())
    }

    /// A member has the partition, but has committed no offset for it.
    pub fn is_uncommitted(&self) -> bool {
        self.interest == Interest::Uncommitted
    }

    /// The offset from which the lag counts.
    fn position(&self) -> Option<i64> {
        self.reader.as_ref().map(|reader| reader.offset)
    }

    /// The number of unread records, excluding those that retention deleted. If the log could not be read, every offset
    /// counts.
    pub fn lag(&self) -> Option<i64> {
        let offsets_left = self.offsets_left()?;
        Some(self.backlog.as_ref().map_or(offsets_left, |backlog| backlog.records))
    }

    fn offsets_left(&self) -> Option<i64> {
        Some(self.reader.as_ref()?.offsets_left(self.offsets.as_ref()?))
    }

    /// The first unread record; None if there is none or it is unknown. For a share group with a delay, its time is
    /// when it is due.
    pub fn unread(&self) -> Option<Unread> {
        match self.backlog.as_ref()?.rest? {
            Rest::Records(unread) => {
                Some(Unread { since_ms: unread.since_ms.saturating_add(self.delay_ms), ..unread })
            }
            Rest::Nothing => None,
        }
    }

    /// How long the first unread record has waited for the group; 0 if none is due.
    pub fn age_ms(&self, now_ms: i64) -> Option<i64> {
        if self.lag()? == 0 || self.backlog.as_ref()?.rest? == Rest::Nothing {
            return Some(0);
        }
        self.unread().map(|unread| now_ms.saturating_sub(unread.since_ms).max(0))
    }

    /// What keeps a share group from making progress apart from its members, or why the verdict is unknown. Usually empty.
    pub fn obstacle(&self) -> Str {
        if self.verdict == Verdict::Unknown && self.is_uncommitted() && self.backlog.is_some() {
            return Str::from_static("it has committed no offset there, so only new records count");
        }
        self.backlog.as_ref().map_or(Str::from_static(self.why_unknown), |backlog| backlog.obstacle.clone())
    }

    fn backlog_key(&self, now_ms: i64) -> Option<BacklogKey> {
        Some((self.position()?, self.offsets, now_ms / LOOKED_UP_FOR_MS))
    }

    /// None if the position of the group is unknown.
    fn sample(&self, now_ms: i64) -> Option<Sample> {
        let committed =
            self.position().filter(|offset| *offset != UNKNOWN_POSITION || self.committed().is_some())?;
        let end = self.offsets.map(|offsets| offsets.high_watermark.0);
        let lag = self.lag().unwrap_or_default();
        let offsets_left = self.offsets_left().unwrap_or_default();
        let age_ms = self.age_ms(now_ms);
        let since_commit_ms = self.committed_ms.map_or(0, |at_ms| now_ms.saturating_sub(at_ms));
        let waited_ms = since_commit_ms.clamp(0, age_ms.unwrap_or(0).min(now_ms.max(0)));
        Some(Sample { now_ms, committed, end, lag, offsets_left, is_idle: age_ms == Some(0), waited_ms })
    }
}

/// A group and its lags, ordered by topic and partition.
#[derive(Clone, Debug, Default)]
pub struct GroupLags {
    pub id: Str,
    pub kind: &'static str,
    pub state: &'static str,
    pub members: usize,
    pub partitions: Vec<PartitionLag>,
    /// Partitions are left out because of the limit, or because the coordinator does not respond.
    is_partial: bool,
    /// Its members have partitions, but it has never committed. It may store its positions elsewhere.
    has_no_commit: bool,
    /// It has never committed, although records have arrived for its members and are late.
    pub misses_first_commit: bool,
}

impl GroupLags {
    /// The worst verdict of the group's partitions.
    pub fn verdict(&self) -> Verdict {
        let best = if self.is_partial || self.has_no_commit { Verdict::Unknown } else { Verdict::Fine };
        self.partitions.iter().map(|lag| lag.verdict).fold(best, Verdict::max)
    }

    /// The lag of all partitions. None if one of them is unknown.
    pub fn lag(&self) -> Option<i64> {
        total_lag(&self.partitions).filter(|_| !self.is_partial)
    }

    /// The partitions, grouped by topic.
    pub fn by_topic(&self) -> impl Iterator<Item = &[PartitionLag]> {
        self.partitions.chunk_by(|one, next| one.partition.0 == next.partition.0)
    }
}

/// The sum of the lags. None if one of them is unknown.
pub fn total_lag(partitions: &[PartitionLag]) -> Option<i64> {
    partitions.iter().try_fold(0, |sum: i64, lag| Some(sum.saturating_add(lag.lag()?)))
}

/// The result of one measurement.
#[derive(Debug, Default)]
pub struct Lags {
    pub groups: Vec<GroupLags>,
    /// Committed offsets omitted because of the limit.
    pub omitted: usize,
    pub shards_serving: usize,
    pub shards_loading: usize,
    pub now_ms: i64,
    shares: ShareKeys,
}

/// What an earlier measurement found for a group and a partition.
#[derive(Debug, Default)]
struct Seen {
    progress: ProgressHistory,
    /// A backlog that stays valid while its key stays the same.
    backlog: Option<(BacklogKey, Backlog)>,
    /// The end of an uncommitted partition when it was first seen.
    first_end: Option<i64>,
    is_abandoned: bool,
}

#[derive(Debug, Default)]
struct SeenGroup {
    partitions: BTreeMap<TopicPartition, Seen>,
    rhythm: Rhythm,
}

/// The committed offset, the offsets of the log, and the period of the lookup.
type BacklogKey = (i64, Option<Offsets>, i64);

/// State kept between measurements.
#[derive(Debug, Default)]
struct Memory {
    groups: BTreeMap<Str, SeenGroup>,
    counts: Counts,
    /// By type of group.
    rebalances: BTreeMap<&'static str, u64>,
}

/// Measures the lag of the groups that this broker coordinates.
pub struct GroupLag {
    logs: LocalLogs,
    groups: Arc<GroupCoordinator>,
    shares: Arc<SharePartitions>,
    /// The credentials with which this broker connects to brokers.
    security: Option<ClientSecurity>,
    connect_growth: TimeoutGrowth,
    memory: Mutex<Memory>,
    latest: Mutex<Arc<Lags>>,
    is_wanted: Notify,
}

impl GroupLag {
    pub fn new(
        logs: LocalLogs,
        groups: Arc<GroupCoordinator>,
        shares: Arc<SharePartitions>,
        security: Option<ClientSecurity>,
    ) -> GroupLag {
        GroupLag {
            logs,
            groups,
            shares,
            security,
            connect_growth: TimeoutGrowth::default(),
            memory: Mutex::default(),
            latest: Mutex::default(),
            is_wanted: Notify::new(),
        }
    }

    /// Measures the named groups, or all groups of this coordinator if `wanted` is empty.
    pub async fn measure(&self, wanted: &[Str]) -> Lags {
        let mut lags = Lags::default();
        let is_wanted = |id: &Str| wanted.is_empty() || wanted.contains(id);
        let mut rows = 0;
        let clock = self.logs.host.clock();
        let visit = |measure: coordinator::GroupMeasure| {
            let mut memory = self.memory.lock();
            *memory.rebalances.entry(measure.kind).or_default() += measure.rebalances;
            if is_wanted(&measure.id) {
                let seen = memory.groups.entry(measure.id.clone()).or_insert_with(|| SeenGroup {
                    rhythm: Rhythm::of(&measure.replayed_gaps, clock.wall_ms()),
                    ..SeenGroup::default()
                });
                lags.take(measure, seen, &mut rows);
            }
            lags.groups.len() < bounds::METRICS_GROUPS_MAX
        };
        let (serving, silent) = self.groups.measure(clock, visit).await;
        lags.shards_serving = serving;
        lags.shards_loading = silent.len();
        shares::add(self, &mut lags).await;
        lags.now_ms = clock.wall_ms();
        replicas::fill_in(self, &mut lags.groups).await;
        let unknown = self.groups_of(&silent, &lags);
        self.judge(&mut lags);
        lags.groups.extend(unknown.into_iter().filter(|group| is_wanted(&group.id)));
        if wanted.is_empty() {
            let measured: BTreeSet<&Str> = lags.groups.iter().map(|group| &group.id).collect();
            let mut memory = self.memory.lock();
            memory.groups.retain(|id, _| measured.contains(id));
            memory.counts.expire(clock.now());
        }
        lags
    }

    /// The groups that these shards had in the latest measurement, and that `lags` lacks. Their lag is unknown.
    fn groups_of(&self, shards: &[i32], lags: &Lags) -> Vec<GroupLags> {
        if shards.is_empty() {
            return Vec::new();
        }
        let image = self.logs.metadata.current();
        let measured: BTreeSet<&Str> = lags.groups.iter().map(|group| &group.id).collect();
        let is_missing = |group: &&GroupLags| {
            let location = locate(&image, InternalTopic::ConsumerOffsets, &group.id);
            !measured.contains(&group.id) && location.is_some_and(|it| shards.contains(&it.partition))
        };
        let unknown =
            |it: &GroupLags| GroupLags { id: it.id.clone(), partitions: Vec::new(), is_partial: true, ..*it };
        self.latest().groups.iter().filter(is_missing).map(unknown).collect()
    }

    /// The latest measurement of all groups. It never waits.
    pub fn latest(&self) -> Arc<Lags> {
        Arc::clone(&self.latest.lock())
    }

    /// Like `latest`, and starts a new measurement for the next call.
    pub fn latest_then_refresh(&self) -> Arc<Lags> {
        self.is_wanted.notify_one();
        self.latest()
    }

    /// Measures all groups, and keeps the result for `latest`.
    pub async fn refresh(&self) {
        let lags = Arc::new(self.measure(&[]).await);
        *self.latest.lock() = lags;
    }

    /// Runs until shutdown.
    pub async fn run(&self) {
        loop {
            // Cancellation is safe: the measurement follows in any case.
            _ = self.logs.host.clock().timeout(bounds::GROUP_LAG_INTERVAL, self.is_wanted.notified()).await;
            self.refresh().await;
        }
    }

    /// The number of rebalances of one type of group, up to the last measurement.
    pub fn rebalances(&self, kind: &str) -> u64 {
        self.memory.lock().rebalances.get(kind).copied().unwrap_or(0)
    }

    /// Records the groups' positions and computes verdicts.
    fn judge(&self, lags: &mut Lags) {
        let readers = self.logs.replicas.holds.readers(&self.logs.metadata.current());
        let deliveries: BTreeMap<&str, _> =
            readers.iter().map(|it| (it.delivery.name.as_str(), it)).collect_map();
        let mut memory = self.memory.lock();
        for group in &mut lags.groups {
            let delivery = delivery_of_group(&group.id).and_then(|name| deliveries.get(name));
            if let Some(reader) = delivery.filter(|it| group.id == *group_of(&it.delivery.name)) {
                // The offsets of its former topics stay until they expire.
                group.partitions.retain(|lag| reader.selection.matches(&lag.partition.0));
            }
            let seen = memory.groups.entry(group.id.clone()).or_default();
            seen.note(group, lags.now_ms);
            let usual_pace = seen.rhythm.pace(lags.now_ms);
            for lag in &mut group.partitions {
                lag.pace = delivery.map_or(usual_pace, |it| Pace::of_delivery(it, &lag.partition.0));
                let progress = &mut seen.partitions.get_mut(&lag.partition).expect("it was noted").progress;
                progress.note_batch(lag, lags.now_ms);
                lag.progress = *progress;
                lag.verdict = progress::judge(lag, group.members, lags.now_ms);
            }
            if group.has_no_commit {
                group.misses_first_commit = group.verdict() > Verdict::Unknown;
                group.partitions = Vec::new();
            }
        }
    }

    /// The cached backlog, if it is recent and neither the group nor the log has moved.
    fn known_backlog(&self, group: &Str, lag: &PartitionLag, now_ms: i64) -> Option<Backlog> {
        let memory = self.memory.lock();
        let (key, backlog) = memory.groups.get(group)?.partitions.get(&lag.partition)?.backlog.clone()?;
        (Some(key) == lag.backlog_key(now_ms)).then_some(backlog)
    }
}

impl SeenGroup {
    /// Records a measurement, and forgets the partitions that it lacks.
    fn note(&mut self, group: &mut GroupLags, now_ms: i64) {
        let mut before = std::mem::take(&mut self.partitions);
        for lag in &mut group.partitions {
            let first_end = lag.settle_first_end();
            let mut progress = before.remove(&lag.partition).unwrap_or_default().progress;
            if let Some(sample) = lag.sample(now_ms) {
                self.rhythm.note(progress.note(&sample), now_ms);
            }
            let backlog = lag.backlog_key(now_ms).zip(lag.backlog.clone().filter(|backlog| backlog.is_final));
            let is_abandoned = lag.interest == Interest::Abandoned;
            self.partitions
                .insert(lag.partition.clone(), Seen { progress, backlog, first_end, is_abandoned });
        }
    }
}
