//! The lag of the groups that this broker coordinates, in records and in time, and a verdict for each group.
//!
//! ```text
//!   lag      records from the committed offset to the high watermark; from local replicas, or requested from leaders
//!   age      since the first unread record was appended (`storage::AppendTime`), independent of client clocks
//!   verdict  from the progress since earlier samples
//! ```
//!
//! Lag is computed on demand, for a scrape or `weir group lag`. If neither occurs, the broker takes samples itself.

mod backlog;
mod counts;
mod pace;
mod progress;
mod replicas;
mod shares;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::{GroupMeasure, TopicPartition};
use host::Mutex;
use metadata::deliveries::group_of;
use metadata::ownership::delivery_of_group;
use protocol::{CollectMap, Str, bounds};
use replica::partition::{Offsets, Rest, Unread};
use replica::replication::local_logs::LocalLogs;
use wire::client::{ClientSecurity, TimeoutGrowth};

use crate::group_coordinator::{GroupCoordinator, share_key};
use crate::share_partitions::SharePartitions;
use backlog::{Backlog, GroupPosition};
use counts::Counts;
use pace::Pace;
pub use progress::Verdict;
use progress::{ProgressHistory, Sample};
pub use replicas::{high_watermarks, leader_offsets};
use shares::ShareKeys;

/// How long a backlog is cached. Retention runs at this interval, and writes extend a segment's lifetime.
const LOOKED_UP_FOR_MS: i64 = 300_000;

/// The lag of a group on a partition for which it has a committed offset.
#[derive(Clone, Debug, Default)]
pub struct PartitionLag {
    pub partition: TopicPartition,
    /// None if the start offset of a share group is unknown; `why_unknown` then has the reason.
    reader: Option<GroupPosition>,
    why_unknown: &'static str,
    /// `weir.share.delivery.delay.ms`
    delay_ms: i64,
    pace: Pace,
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

    /// What keeps a share group from making progress, apart from its members. Usually empty.
    pub fn obstacle(&self) -> Str {
        self.backlog.as_ref().map_or(Str::from_static(self.why_unknown), |backlog| backlog.obstacle.clone())
    }

    fn backlog_key(&self, now_ms: i64) -> Option<BacklogKey> {
        Some((self.committed()?, self.offsets, now_ms / LOOKED_UP_FOR_MS))
    }

    /// None if the position of the group is unknown.
    fn sample(&self, now_ms: i64) -> Option<Sample> {
        let committed = self.committed()?;
        let end = self.offsets.map(|offsets| offsets.high_watermark.0);
        let lag = self.lag().unwrap_or_default();
        let offsets_left = self.offsets_left().unwrap_or_default();
        let is_idle = self.age_ms(now_ms) == Some(0);
        Some(Sample { now_ms, committed, end, lag, offsets_left, is_idle })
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
    /// Partitions are left out because of the limit.
    is_partial: bool,
}

impl GroupLags {
    /// The worst verdict of the group's partitions.
    pub fn verdict(&self) -> Verdict {
        let best = if self.is_partial { Verdict::Unknown } else { Verdict::Fine };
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
}

/// The committed offset, the offsets of the log, and the period of the lookup.
type BacklogKey = (i64, Option<Offsets>, i64);

/// State kept between measurements.
#[derive(Debug, Default)]
struct Memory {
    groups: BTreeMap<Str, BTreeMap<TopicPartition, Seen>>,
    counts: Counts,
    looked_ms: i64,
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
        }
    }

    /// Measures the named groups, or all groups of this coordinator if `wanted` is empty.
    pub async fn measure(&self, wanted: &[Str]) -> Lags {
        let mut lags = Lags::default();
        let is_wanted = |id: &Str| wanted.is_empty() || wanted.contains(id);
        let mut rows = 0;
        let (serving, loading) = self
            .groups
            .measure(|measure| {
                *self.memory.lock().rebalances.entry(measure.kind).or_default() += measure.rebalances;
                if is_wanted(&measure.id) {
                    lags.take(measure, &mut rows);
                }
                lags.groups.len() < bounds::METRICS_GROUPS_MAX
            })
            .await;
        lags.shards_serving = serving;
        lags.shards_loading = loading;
        shares::add(self, &mut lags).await;
        lags.now_ms = self.logs.host.clock().wall_ms();
        replicas::fill_in(self, &mut lags.groups).await;
        self.judge(&mut lags, wanted.is_empty());
        lags
    }

    /// Takes samples when no client does, so that even the first query can identify stalled groups. Runs until
    /// shutdown.
    pub async fn run(&self) {
        let pause_ms = bounds::GROUP_LAG_INTERVAL.as_millis() as i64;
        loop {
            self.logs.host.clock().sleep(bounds::GROUP_LAG_INTERVAL).await;
            let passed_ms = self.logs.host.clock().wall_ms() - self.memory.lock().looked_ms;
            if passed_ms.abs() >= pause_ms {
                self.measure(&[]).await;
            }
        }
    }

    /// The number of rebalances of one type of group, up to the last measurement.
    pub fn rebalances(&self, kind: &str) -> u64 {
        self.memory.lock().rebalances.get(kind).copied().unwrap_or(0)
    }

    /// Records the groups' positions and computes verdicts. With `is_all`, drops the entries that were not seen.
    fn judge(&self, lags: &mut Lags, is_all: bool) {
        let readers = self.logs.replicas.holds.readers(&self.logs.metadata.current());
        let deliveries: BTreeMap<&str, _> =
            readers.iter().map(|it| (it.delivery.name.as_str(), it)).collect_map();
        let mut memory = self.memory.lock();
        let now_ms = lags.now_ms;
        let mut seen = BTreeMap::new();
        for group in &mut lags.groups {
            let mut before = memory.groups.remove(&group.id).unwrap_or_default();
            let mut after = BTreeMap::new();
            let delivery = delivery_of_group(&group.id).and_then(|name| deliveries.get(name));
            if let Some(reader) = delivery.filter(|it| group.id == *group_of(&it.delivery.name)) {
                // The offsets of its former topics stay until they expire.
                group.partitions.retain(|lag| reader.selection.matches(&lag.partition.0));
            }
            for lag in &mut group.partitions {
                lag.pace = delivery.map_or(Pace::OfMembers, |it| Pace::of_delivery(it, &lag.partition.0));
                let mut progress = before.remove(&lag.partition).unwrap_or_default().progress;
                if let Some(sample) = lag.sample(now_ms) {
                    progress.note(&sample);
                }
                progress.note_batch(lag, now_ms);
                lag.progress = progress;
                lag.verdict = progress::judge(lag, group.members, now_ms);
                let backlog =
                    lag.backlog_key(now_ms).zip(lag.backlog.clone().filter(|backlog| backlog.is_final));
                after.insert(lag.partition.clone(), Seen { progress, backlog });
            }
            seen.insert(group.id.clone(), after);
        }
        if is_all {
            memory.groups.clear();
            memory.counts.expire(self.logs.host.clock().now());
            memory.looked_ms = now_ms;
        }
        memory.groups.append(&mut seen);
    }

    /// The cached backlog, if it is recent and neither the group nor the log has moved.
    fn known_backlog(&self, group: &Str, lag: &PartitionLag, now_ms: i64) -> Option<Backlog> {
        let (key, backlog) = self.memory.lock().groups.get(group)?.get(&lag.partition)?.backlog.clone()?;
        (Some(key) == lag.backlog_key(now_ms)).then_some(backlog)
    }
}

impl Lags {
    fn take(&mut self, measure: GroupMeasure, rows: &mut usize) {
        let GroupMeasure { id, kind, state, members, mut offsets, share_partitions, .. } = measure;
        // In Kafka, a commit of -1 means that there is no position.
        offsets.retain(|(_, offset)| *offset != -1);
        let room = bounds::METRICS_GROUP_OFFSETS_MAX - *rows;
        let omitted = (offsets.len() + share_partitions.len()).saturating_sub(room);
        self.omitted += omitted;
        offsets.truncate(room);
        *rows += offsets.len();
        for partition in share_partitions.into_iter().take(room - offsets.len()) {
            self.shares.keys.push(share_key(&id, partition));
            self.shares.groups.push(self.groups.len());
            *rows += 1;
        }
        let partitions =
            offsets.into_iter().map(|(partition, offset)| PartitionLag::new(partition, offset)).collect();
        self.groups.push(GroupLags { id, kind, state, members, partitions, is_partial: omitted > 0 });
    }
}
