//! The lag of the groups that this broker coordinates, in records and in time, and a verdict for each group.
//!
//! ```text
//!   lag      committed offset to high watermark; from local replicas, or requested from leaders
//!   age      since the first unread record was appended (`storage::AppendTime`), independent of client clocks
//!   verdict  from the progress since earlier samples
//! ```
//!
//! Lag is computed on demand, for a scrape or `weir group lag`. If neither occurs, the broker takes samples itself.

mod progress;
mod replicas;
mod shares;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use coordinator::{GroupMeasure, TopicPartition};
use protocol::{Str, bounds};
use wire::client::ClientSecurity;

use crate::group_coordinator::{GroupCoordinator, share_key};
use crate::partition::{Offsets, Rest, Unread};
use crate::replication::local_logs::LocalLogs;
pub(crate) use progress::Verdict;
use progress::{Progress, Sample};
pub(crate) use replicas::{Reporter, high_watermarks};
use shares::SharePartitions;

/// The lag of a group on a partition for which it has a committed offset.
#[derive(Clone, Debug)]
pub(crate) struct PartitionLag {
    pub(crate) partition: TopicPartition,
    /// For a share group, the start offset.
    pub(crate) committed: i64,
    /// The number of records after the start offset that a share group has finished.
    finished: i64,
    /// None if unknown.
    pub(crate) offsets: Option<Offsets>,
    /// The first unread record; None if there is none or it is unknown.
    pub(crate) unread: Option<Unread>,
    /// No record follows the committed offset, but transaction markers may.
    pub(crate) is_read: bool,
    pub(crate) progress: Progress,
    pub(crate) verdict: Verdict,
}

impl PartitionLag {
    fn new(partition: TopicPartition, committed: i64) -> PartitionLag {
        let (progress, verdict) = (Progress::default(), Verdict::Fine);
        PartitionLag {
            partition,
            committed,
            finished: 0,
            offsets: None,
            unread: None,
            is_read: false,
            progress,
            verdict,
        }
    }

    /// The number of unread offsets, excluding those that retention deleted.
    pub(crate) fn lag(&self) -> Option<i64> {
        let offsets = self.offsets?;
        let done = self.first_unread().max(self.committed.saturating_add(self.finished));
        Some(if self.is_read { 0 } else { (offsets.high_watermark.0 - done).max(0) })
    }

    fn take_rest(&mut self, rest: Option<Rest>) {
        match rest {
            Some(Rest::Records(unread)) => self.unread = Some(unread),
            Some(Rest::Nothing) => self.is_read = true,
            None => {}
        }
    }

    /// The first unread offset. Retention may have deleted records after the committed offset.
    fn first_unread(&self) -> i64 {
        self.offsets.map_or(self.committed, |offsets| offsets.log_start.0.max(self.committed))
    }

    /// The age of the first unread record; 0 if there is no lag.
    pub(crate) fn age_ms(&self, now_ms: i64) -> Option<i64> {
        match (self.lag(), self.unread) {
            (Some(0), _) => Some(0),
            (_, unread) => unread.map(|unread| (now_ms - unread.since_ms).max(0)),
        }
    }
}

/// A group and its lags, ordered by topic and partition.
#[derive(Clone, Debug)]
pub(crate) struct GroupLags {
    pub(crate) id: Str,
    pub(crate) kind: &'static str,
    pub(crate) state: &'static str,
    pub(crate) members: usize,
    pub(crate) partitions: Vec<PartitionLag>,
}

impl GroupLags {
    /// The worst verdict of the group's partitions.
    pub(crate) fn verdict(&self) -> Verdict {
        self.partitions.iter().map(|lag| lag.verdict).max().unwrap_or(Verdict::Fine)
    }

    /// The partitions, grouped by topic.
    pub(crate) fn by_topic(&self) -> impl Iterator<Item = &[PartitionLag]> {
        self.partitions.chunk_by(|one, next| one.partition.0 == next.partition.0)
    }
}

/// The result of one measurement.
#[derive(Debug, Default)]
pub(crate) struct Lags {
    pub(crate) groups: Vec<GroupLags>,
    /// Committed offsets omitted because of the limit.
    pub(crate) omitted: usize,
    pub(crate) shards_serving: usize,
    pub(crate) shards_loading: usize,
    pub(crate) now_ms: i64,
    shares: SharePartitions,
}

/// State kept between measurements.
#[derive(Debug, Default)]
struct Memory {
    groups: BTreeMap<Str, BTreeMap<TopicPartition, Progress>>,
    looked_ms: i64,
    /// By type of group.
    rebalances: BTreeMap<&'static str, u64>,
}

/// Measures the lag of the groups that this broker coordinates.
pub(crate) struct GroupLag {
    logs: LocalLogs,
    groups: Arc<GroupCoordinator>,
    /// The credentials with which this broker connects to brokers.
    security: Option<ClientSecurity>,
    memory: Mutex<Memory>,
}

impl GroupLag {
    pub(crate) fn new(
        logs: LocalLogs,
        groups: Arc<GroupCoordinator>,
        security: Option<ClientSecurity>,
    ) -> GroupLag {
        GroupLag { logs, groups, security, memory: Mutex::default() }
    }

    /// Measures the named groups, or all groups of this coordinator if `wanted` is empty.
    pub(crate) async fn measure(&self, wanted: &[Str]) -> Lags {
        let mut lags = Lags::default();
        let is_wanted = |id: &Str| wanted.is_empty() || wanted.contains(id);
        let mut rows = 0;
        let (serving, loading) = self
            .groups
            .measure(|measure| {
                *self.memory().rebalances.entry(measure.kind).or_default() += measure.rebalances;
                if is_wanted(&measure.id) {
                    lags.take(measure, &mut rows);
                }
                lags.groups.len() < bounds::METRICS_GROUPS_MAX
            })
            .await;
        (lags.shards_serving, lags.shards_loading) = (serving, loading);
        shares::add(self, &mut lags).await;
        lags.now_ms = self.logs.host.clock().wall_ms();
        replicas::ask(self, &mut lags).await;
        self.judge(&mut lags, wanted.is_empty());
        lags
    }

    /// Takes samples when no client does, so that even the first query can identify stalled groups. Runs until
    /// shutdown.
    pub(crate) async fn run(&self) {
        let pause_ms = bounds::GROUP_LAG_INTERVAL.as_millis() as i64;
        loop {
            self.logs.host.clock().sleep(bounds::GROUP_LAG_INTERVAL).await;
            let passed_ms = self.logs.host.clock().wall_ms() - self.memory().looked_ms;
            if passed_ms.abs() >= pause_ms {
                self.measure(&[]).await;
            }
        }
    }

    /// The number of rebalances of one type of group, up to the last measurement.
    pub(crate) fn rebalances(&self, kind: &str) -> u64 {
        self.memory().rebalances.get(kind).copied().unwrap_or(0)
    }

    fn memory(&self) -> std::sync::MutexGuard<'_, Memory> {
        self.memory.lock().expect("no code that holds this lock panics")
    }

    /// Records the groups' positions and computes verdicts. With `is_all`, drops the entries that were not seen.
    fn judge(&self, lags: &mut Lags, is_all: bool) {
        let mut memory = self.memory();
        let now_ms = lags.now_ms;
        let mut seen = BTreeMap::new();
        for group in &mut lags.groups {
            let mut before = memory.groups.remove(&group.id).unwrap_or_default();
            let mut after = BTreeMap::new();
            for lag in &mut group.partitions {
                let mut progress = before.remove(&lag.partition).unwrap_or_default();
                let end = lag.offsets.map(|offsets| offsets.high_watermark.0);
                let (committed, first_unread) = (lag.committed, lag.first_unread());
                let sample =
                    Sample { now_ms, committed, first_unread, end, lag: lag.lag().unwrap_or_default() };
                progress.note(&sample, lag.unread);
                lag.progress = progress;
                lag.verdict = progress::judge(lag, group.members, now_ms);
                after.insert(lag.partition.clone(), progress);
            }
            seen.insert(group.id.clone(), after);
        }
        if is_all {
            memory.groups.clear();
            memory.looked_ms = now_ms;
        }
        memory.groups.append(&mut seen);
    }

    /// The cached lookup of the first unread record, if it is recent and that record is still the first.
    fn known_unread(&self, group: &Str, lag: &PartitionLag, now_ms: i64) -> Option<Unread> {
        self.memory().groups.get(group)?.get(&lag.partition)?.unread_at(lag.first_unread(), now_ms)
    }
}

impl Lags {
    fn take(&mut self, measure: GroupMeasure, rows: &mut usize) {
        let GroupMeasure { id, kind, state, members, mut offsets, share_partitions, .. } = measure;
        let room = bounds::METRICS_GROUP_OFFSETS_MAX - *rows;
        self.omitted += (offsets.len() + share_partitions.len()).saturating_sub(room);
        offsets.truncate(room);
        *rows += offsets.len();
        for partition in share_partitions.into_iter().take(room - offsets.len()) {
            self.shares.keys.push(share_key(&id, partition));
            self.shares.groups.push(self.groups.len());
            *rows += 1;
        }
        let partitions =
            offsets.into_iter().map(|(partition, offset)| PartitionLag::new(partition, offset)).collect();
        self.groups.push(GroupLags { id, kind, state, members, partitions });
    }
}
