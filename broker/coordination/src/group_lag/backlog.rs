//! Finds the backlog of a reader in a replica of this broker.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use protocol::{Str, Uuid, bounds};
use replica::partition::{Offsets, Partition, Rest, Survey};

use super::GroupLag;
use super::counts::PartialCount;
use crate::share_partitions::ShareStatus;

/// Beyond this many scans of 1 MiB, every offset of a backlog counts as a record.
const SCANS_PER_BACKLOG_MAX: u32 = 1024;
/// One measurement scans for this long, but at least this often. The next one continues.
const SCAN_TIME_MAX: Duration = Duration::from_millis(200);
const SCANS_MIN: usize = 256;

/// The position of a group in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupPosition {
    /// The committed offset, or the start offset of a share group.
    pub(super) offset: i64,
    pub(super) share_group: Option<Str>,
    /// The number of offsets after the start offset that a share group has finished.
    pub(super) finished: i32,
}

/// The records that a reader has not finished.
#[derive(Clone, Debug)]
pub(super) struct Backlog {
    pub(super) records: i64,
    /// The first record that waits for the group. None if it is unknown.
    pub(super) rest: Option<Rest>,
    /// Records were deleted before the group had read them.
    pub(super) has_lost: bool,
    /// What keeps a share group from finishing records. Usually empty.
    pub(super) obstacle: Str,
    /// A later lookup at the same offsets would find the same.
    pub(super) is_final: bool,
}

impl Backlog {
    pub(super) fn empty() -> Backlog {
        Backlog {
            records: 0,
            rest: Some(Rest::Nothing),
            has_lost: false,
            obstacle: Str::default(),
            is_final: false,
        }
    }
}

impl GroupPosition {
    /// The number of unfinished offsets. It is the lag if each of them has a record.
    pub(super) fn offsets_left(&self, offsets: &Offsets) -> i64 {
        let done = self.offset.saturating_add(self.finished.into()).max(offsets.log_start.0);
        offsets.high_watermark.0.saturating_sub(done).max(0)
    }
}

/// The lookups of one measurement, or of one request of another broker.
pub(super) struct Lookups<'a> {
    pub(super) group_lag: &'a GroupLag,
    pub(super) now_ms: i64,
    timeout: Duration,
    left: usize,
    scans: usize,
    scan_time: Duration,
    /// A lookup in these log directories has timed out, so later ones are left out.
    slow_dirs: BTreeSet<Uuid>,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(group_lag: &'a GroupLag, timeout: Duration) -> Lookups<'a> {
        let now_ms = group_lag.logs.host.clock().wall_ms();
        let left = bounds::GROUP_LAG_LOOK_UPS_MAX;
        Lookups {
            group_lag,
            now_ms,
            timeout,
            left,
            scans: 0,
            scan_time: Duration::ZERO,
            slow_dirs: BTreeSet::new(),
        }
    }

    /// Returns None if the log cannot be read in time. For a share group, the replica must be the leader.
    pub(super) async fn backlog(
        &mut self,
        replica: &Arc<Partition>,
        offsets: &Offsets,
        reader: &GroupPosition,
    ) -> Option<Backlog> {
        let Some(group) = &reader.share_group else {
            // The broker does not know the isolation level, and no application needs aborted records.
            return self.backlog_from(replica, offsets, reader.offset, true).await;
        };
        let shares = &self.group_lag.shares;
        let ShareStatus { loaded, has_lost, obstacle } = shares.status(group, replica.id);
        let skips_aborted = shares.settings(group).reads_committed;
        // A queue with other offsets is about to store them, or is left from before a reset.
        let stored = (reader.offset, i64::from(reader.finished));
        let remainder =
            loaded.filter(|(start, left)| (*start, left.finished) == stored).map(|(_, left)| left);
        let (unfinished, untouched_from, first_due) = match remainder {
            Some(left) => (left.unfinished, left.untouched_from, left.first_due),
            // The finished offsets may include markers, so they cannot be subtracted from a count of records.
            None if reader.finished > 0 => (1, stored.0.saturating_add(1 + stored.1), reader.offset),
            None => (0, reader.offset, reader.offset),
        };
        let mut backlog = self.backlog_from(replica, offsets, untouched_from, skips_aborted).await?;
        if first_due < untouched_from {
            let first = self.survey(replica, first_due, skips_aborted).await?;
            // A member may still hold a deleted record.
            backlog.rest = first.rest;
            backlog.has_lost |= first.has_lost && remainder.is_none();
        }
        let records = backlog.records.saturating_add(unfinished).min(reader.offsets_left(offsets));
        Some(Backlog {
            records,
            has_lost: has_lost || backlog.has_lost,
            obstacle,
            is_final: false,
            ..backlog
        })
    }

    /// The backlog of a reader that has finished nothing from `offset` on.
    async fn backlog_from(
        &mut self,
        replica: &Arc<Partition>,
        offsets: &Offsets,
        offset: i64,
        skips_aborted: bool,
    ) -> Option<Backlog> {
        let end = offsets.high_watermark.0;
        if offset >= end {
            return Some(Backlog::empty());
        }
        let survey = self.survey(replica, offset, skips_aborted).await?;
        let Survey { rest, from, has_lost, .. } = survey;
        let backlog =
            Backlog { records: (end - from).max(0), rest, has_lost, is_final: true, ..Backlog::empty() };
        if survey.is_dense || from >= end {
            return Some(backlog);
        }
        let walk = self.count(replica, from..end, &survey, skips_aborted).await;
        let rest = match rest {
            None if walk.records == 0 && walk.rest.is_empty() => Some(Rest::Nothing),
            None => self.survey(replica, walk.empty_until, skips_aborted).await.and_then(|again| again.rest),
            found => found,
        };
        let records = walk.records + (walk.rest.end - walk.rest.start);
        Some(Backlog { records, rest, is_final: walk.rest.is_empty() && rest.is_some(), ..backlog })
    }

    async fn survey(&mut self, replica: &Arc<Partition>, offset: i64, skips_aborted: bool) -> Option<Survey> {
        self.left = self.left.checked_sub(1)?;
        self.in_time(replica, replica.survey(offset, skips_aborted, self.now_ms)).await
    }

    /// Counts as far as the limits allow.
    async fn count(
        &mut self,
        replica: &Arc<Partition>,
        offsets: Range<i64>,
        survey: &Survey,
        skips_aborted: bool,
    ) -> PartialCount {
        let group_lag = self.group_lag;
        let key = (replica.id, skips_aborted);
        let clock = group_lag.logs.host.clock();
        let stable = replica.offsets().last_stable.0;
        let mut walk = PartialCount::new(offsets);
        loop {
            let began = clock.now();
            let next = walk.advance(group_lag.memory.lock().counts.of(key, survey.generation), began);
            let may_scan = self.scans < SCANS_MIN || self.scan_time < SCAN_TIME_MAX;
            let Some(mut next) = next.filter(|_| may_scan && walk.scans < SCANS_PER_BACKLOG_MAX) else {
                return walk;
            };
            let is_stable = next.start < stable;
            if is_stable {
                next.end = next.end.min(stable);
            }
            let span = self.in_time(replica, replica.count_records(next, skips_aborted)).await;
            self.scans += 1;
            self.scan_time += clock.now() - began;
            let Some(span) = span else { return walk };
            let mut memory = group_lag.memory.lock();
            walk.scanned(span, is_stable.then(|| memory.counts.of(key, survey.generation)), began);
        }
    }

    async fn in_time<T>(&mut self, replica: &Partition, job: impl Future<Output = Option<T>>) -> Option<T> {
        let dir = replica.place().directory_id;
        if self.slow_dirs.contains(&dir) {
            return None;
        }
        let result = self.group_lag.logs.host.clock().timeout(self.timeout, job).await;
        self.slow_dirs.extend(result.is_err().then_some(dir));
        result.ok()?
    }
}
