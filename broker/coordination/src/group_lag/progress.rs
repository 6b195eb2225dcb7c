//! Compares a group's consumption rate with the produce rate, and derives a verdict.

use super::{Interest, Pace, PartitionLag};

/// A younger backlog is normal, because groups commit only periodically.
const LATE_MS: i64 = 60_000;
/// A group that will catch up within this time does not count as slow.
const CATCHES_UP_SECONDS: f64 = 3600.0;
/// Unread records that expire within this time count as being lost, once half of their time has passed.
const LOST_SOON_MS: i64 = 3600 * 1000;
/// The approximate averaging period of rates.
const RATE_MS: f64 = 60_000.0;
/// The interval between two samples that give a rate.
const RATE_STEP_MS: i64 = 5_000;
/// A group that can read its backlog within this time keeps up, even if the consume and produce rates fluctuate.
const KEEPS_UP_SECONDS: f64 = 60.0;
/// The peak drain time covers the current and the previous period of this length.
const PEAK_MS: i64 = 300_000;

/// The status of a group on a partition, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    #[default]
    Fine,
    /// The partition or the state of the group cannot be read, or the group has committed no position.
    Unknown,
    /// The group consumes more slowly than producers write.
    Slow,
    /// An open transaction blocks the group at read_committed.
    Blocked,
    /// The group has members but does not commit.
    Stalled,
    /// No consumer is reading.
    Stopped,
    /// The committed offset is beyond the end of the partition, so the next consumer applies `auto.offset.reset`.
    OutOfRange,
    /// Retention has deleted unread records, or will soon.
    LosingData,
}

impl Verdict {
    pub const fn name(self) -> &'static str {
        match self {
            Verdict::Fine => "fine",
            Verdict::Unknown => "unknown",
            Verdict::Slow => "slow",
            Verdict::Blocked => "blocked",
            Verdict::Stalled => "stalled",
            Verdict::Stopped => "stopped",
            Verdict::OutOfRange => "out-of-range",
            Verdict::LosingData => "losing-data",
        }
    }
}

/// The time to catch up at the current rates.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Drain {
    Seconds(f64),
    Never,
}

impl Drain {
    /// The value for metrics.
    pub fn seconds(self) -> f64 {
        match self {
            Drain::Seconds(seconds) => seconds,
            Drain::Never => f64::INFINITY,
        }
    }
}

/// The position of a group at one point in time.
pub(super) struct Sample {
    pub(super) now_ms: i64,
    pub(super) committed: i64,
    pub(super) end: Option<i64>,
    pub(super) lag: i64,
    /// The lag including the offsets without records.
    pub(super) offsets_left: i64,
    /// No record is due.
    pub(super) is_idle: bool,
    /// How long records have waited since the last commit.
    pub(super) waited_ms: i64,
}

/// The history of a group on a partition, from earlier samples.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProgressHistory {
    /// When the rates were last computed; 0 before the first sample.
    rated_ms: i64,
    committed_then: i64,
    end_then: i64,
    committed: i64,
    /// The part of the offsets that had no record in the last backlog. The rates count offsets.
    gap_ratio: f64,
    /// The committed offset has not changed since at least this time.
    pub unmoved_since_ms: i64,
    /// Whether it was seen to change at that time.
    has_moved: bool,
    /// How long the group has had unread records without committing a new offset.
    stopped_for_ms: i64,
    /// The last time that the group committed a new offset or had no lag.
    alive_ms: i64,
    /// In offsets per second; None until there are two samples.
    rates: Option<(f64, f64)>,
    /// The peak drain times of the current and the previous period.
    peaks: (f64, f64),
    peak_period: i64,
    /// Set while a delivery or a periodic group is on time.
    batch_ends_in_ms: Option<i64>,
}

impl ProgressHistory {
    /// Returns how long records had waited for a commit that this sample shows, or 0.
    pub(super) fn note(&mut self, sample: &Sample) -> i64 {
        let Sample { now_ms, committed, lag, offsets_left, is_idle, waited_ms, .. } = *sample;
        let mut pause_ms = 0;
        if self.rated_ms == 0 {
            self.unmoved_since_ms = now_ms - waited_ms;
            self.alive_ms = self.unmoved_since_ms;
        } else if committed != self.committed {
            self.has_moved = true;
            self.unmoved_since_ms = now_ms;
            pause_ms = now_ms - self.alive_ms;
        }
        if self.unmoved_since_ms == now_ms || lag == 0 || is_idle {
            self.alive_ms = now_ms;
        }
        self.stopped_for_ms = now_ms - self.alive_ms;
        self.committed = committed;
        if lag > 0 {
            self.gap_ratio = 1.0 - lag as f64 / offsets_left.max(lag) as f64;
        }
        self.note_rates(sample);
        pause_ms
    }

    fn note_rates(&mut self, sample: &Sample) {
        let Sample { now_ms, committed, end: Some(end), lag, .. } = *sample else { return };
        let passed_ms = now_ms - self.rated_ms;
        if self.rated_ms != 0 && (0..RATE_STEP_MS).contains(&passed_ms) {
            return;
        }
        if self.rated_ms != 0 && passed_ms > 0 {
            let per_second = |records: i64| records.max(0) as f64 * 1000.0 / passed_ms as f64;
            // A client can commit any number.
            let consumed = committed.saturating_sub(self.committed_then);
            let new = (per_second(consumed), per_second(end.saturating_sub(self.end_then)));
            let weight = 1.0 - (-(passed_ms as f64) / RATE_MS).exp();
            let mix = |old: f64, new: f64| old + (new - old) * weight;
            self.rates = Some(self.rates.map_or(new, |old| (mix(old.0, new.0), mix(old.1, new.1))));
        }
        self.rated_ms = now_ms;
        self.committed_then = committed;
        self.end_then = end;
        self.note_peak(now_ms, lag);
    }

    /// The rates say nothing between two batches of a delivery, or two commits of a periodic group.
    pub(super) fn note_batch(&mut self, lag: &PartitionLag, now_ms: i64) {
        self.batch_ends_in_ms = match (lag.pace, lag.age_ms(now_ms)) {
            (Pace::Batches(wait_ms) | Pace::Periodic(wait_ms), Some(age_ms))
                if age_ms < wait_ms + LATE_MS =>
            {
                Some((wait_ms - age_ms).max(0))
            }
            _ => None,
        };
    }

    fn note_peak(&mut self, now_ms: i64, lag: i64) {
        let period = now_ms / PEAK_MS;
        if period != self.peak_period {
            let former = if period == self.peak_period + 1 { self.peaks.0 } else { 0.0 };
            self.peaks = (0.0, former);
            self.peak_period = period;
        }
        if let Some(Drain::Seconds(seconds)) = self.drain(lag) {
            self.peaks.0 = self.peaks.0.max(seconds);
        }
    }

    fn record_rates(&self) -> Option<(f64, f64)> {
        let density = 1.0 - self.gap_ratio;
        self.rates.map(|(consumed, produced)| (consumed * density, produced * density))
    }

    pub fn consumed_per_second(&self) -> f64 {
        self.record_rates().map_or(0.0, |(consumed, _)| consumed)
    }

    pub fn produced_per_second(&self) -> f64 {
        self.record_rates().map_or(0.0, |(_, produced)| produced)
    }

    /// Estimates the time to catch up. Returns None if it is not known yet.
    pub fn drain(&self, lag: i64) -> Option<Drain> {
        if lag == 0 {
            return Some(Drain::Seconds(0.0));
        }
        if let Some(ms) = self.batch_ends_in_ms {
            return Some(Drain::Seconds(ms as f64 / 1000.0));
        }
        let (consumed, produced) = self.record_rates()?;
        // The average rate of a stopped group never reaches 0.
        if self.stopped_for_ms >= LATE_MS {
            return Some(Drain::Never);
        }
        let gained = consumed - produced;
        // Half a percent of the traffic is noise.
        let is_gaining = gained > produced * 0.005 && gained > 0.0;
        let backlog_seconds = lag as f64 / consumed;
        Some(match is_gaining {
            true => Drain::Seconds(lag as f64 / gained),
            false if backlog_seconds < KEEPS_UP_SECONDS => Drain::Seconds(backlog_seconds),
            false => Drain::Never,
        })
    }

    /// The peak drain time of the last few minutes.
    pub fn drain_peak(&self) -> f64 {
        self.peaks.0.max(self.peaks.1)
    }
}

pub(super) fn judge(lag: &PartitionLag, members: usize, now_ms: i64) -> Verdict {
    if lag.pace == Pace::OnRequest {
        return Verdict::Fine;
    }
    let verdict = judge_backlog(lag, members, now_ms);
    let has_older_records = lag.offsets.is_some_and(|it| Some(it.log_start.0) < lag.position());
    match lag.interest {
        Interest::Abandoned => Verdict::Fine,
        Interest::LeftBehind => verdict.min(Verdict::Stopped),
        Interest::Uncommitted if has_older_records => verdict.max(Verdict::Unknown),
        Interest::Uncommitted | Interest::Committed => verdict,
    }
}

fn judge_backlog(lag: &PartitionLag, members: usize, now_ms: i64) -> Verdict {
    let (Some(offsets), Some(committed)) = (lag.offsets, lag.position()) else { return Verdict::Unknown };
    if committed > offsets.high_watermark.0 {
        return Verdict::OutOfRange;
    }
    let Some(backlog) = &lag.backlog else { return Verdict::Unknown };
    if backlog.has_lost {
        return Verdict::LosingData;
    }
    let Some(age_ms) = lag.age_ms(now_ms) else { return Verdict::Unknown };
    let Some(unread) = lag.unread().filter(|_| backlog.records > 0) else { return Verdict::Fine };
    let expires_in_ms = unread.expires_ms.map_or(i64::MAX, |at_ms| at_ms.saturating_sub(now_ms));
    let expires_before_due =
        lag.delay_ms > 0 && unread.expires_ms.is_some_and(|at_ms| at_ms < unread.since_ms);
    if expires_in_ms < LOST_SOON_MS && expires_before_due {
        return Verdict::LosingData;
    }
    let late_ms = lag.pace.wait_ms() + LATE_MS;
    if age_ms < late_ms {
        return Verdict::Fine;
    }
    let is_unmoved = now_ms - lag.progress.unmoved_since_ms >= late_ms;
    // A group that has just begun has no rate yet.
    let read_ms = match lag.progress.consumed_per_second() {
        _ if is_unmoved => f64::INFINITY,
        0.0 => 0.0,
        per_second => backlog.records as f64 / per_second * 1000.0,
    };
    // The newest record expires one age after the oldest.
    if expires_in_ms < LOST_SOON_MS.min(age_ms) && read_ms > age_ms.saturating_add(expires_in_ms) as f64 {
        return Verdict::LosingData;
    }
    // Consumers that select their partitions themselves commit without being members.
    let has_consumers = members > 0 || lag.progress.has_moved && !is_unmoved;
    if !has_consumers && !matches!(lag.pace, Pace::Batches(_)) {
        return Verdict::Stopped;
    }
    match lag.progress.drain(backlog.records) {
        _ if is_unmoved && unread.offset >= offsets.last_stable.0 && backlog.obstacle.is_empty() => {
            Verdict::Blocked
        }
        _ if is_unmoved => Verdict::Stalled,
        Some(drain) if drain.seconds() > CATCHES_UP_SECONDS => Verdict::Slow,
        _ => Verdict::Fine,
    }
}

#[cfg(test)]
mod tests {
    use protocol::ids::Offset;
    use replica::partition::{Offsets, Rest, Unread};

    use super::*;
    use crate::group_lag::Backlog;

    const BEGIN_MS: i64 = 1_797_723_388_217;

    fn note(progress: &mut ProgressHistory, now_ms: i64, committed: i64, end: i64) {
        let lag = end.saturating_sub(committed).clamp(0, end);
        let end = Some(end);
        progress.note(&Sample {
            now_ms,
            committed,
            end,
            lag,
            offsets_left: lag,
            is_idle: false,
            waited_ms: 0,
        });
    }

    #[test]
    fn extreme_committed_offsets_give_a_finite_rate() {
        let mut progress = ProgressHistory::default();
        for (step, committed) in (0..).zip([5, i64::MIN, i64::MAX, -2]) {
            let now_ms = BEGIN_MS + step * RATE_STEP_MS;
            note(&mut progress, now_ms, committed, 9);
        }
        assert!(progress.consumed_per_second().is_finite());
    }

    /// A group that reads, and a partition that is written, so many records a second, looked at every 15 s for ten minutes; from
    /// `behind` records on.
    fn after_ten_minutes(
        consumed: i64,
        produced: i64,
        behind: i64,
        members: usize,
        expires_in_ms: Option<i64>,
    ) -> PartitionLag {
        let mut progress = ProgressHistory::default();
        let (mut committed, mut end, mut now_ms) = (1_000_000, 1_000_000 + behind, BEGIN_MS);
        for _ in 0..40 {
            (committed, end, now_ms) =
                ((committed + consumed * 15).min(end), end + produced * 15, now_ms + 15_000);
            note(&mut progress, now_ms, committed, end);
        }
        let age_ms = if produced > 0 { (end - committed) * 1000 / produced } else { 3_600_000 };
        let unread = Unread {
            offset: committed,
            since_ms: now_ms - age_ms,
            expires_ms: expires_in_ms.map(|in_ms| now_ms + in_ms),
        };
        let offsets = Offsets {
            log_start: Offset(0),
            last_stable: Offset(end),
            high_watermark: Offset(end),
            log_end: Offset(end),
        };
        let rest = Some(if committed < end { Rest::Records(unread) } else { Rest::Nothing });
        let backlog = Some(Backlog { records: end - committed, rest, ..Backlog::empty() });
        let mut lag = PartitionLag {
            offsets: Some(offsets),
            backlog,
            progress,
            ..PartitionLag::new(Default::default(), committed)
        };
        lag.verdict = judge(&lag, members, now_ms);
        lag
    }

    #[test]
    fn a_delivery_is_late_only_after_its_interval() {
        let now_ms = BEGIN_MS + 600_000;
        let waiting = |pace| PartitionLag { pace, ..after_ten_minutes(0, 100, 0, 0, None) };
        assert_eq!(judge(&waiting(Pace::Batches(300_000)), 0, now_ms), Verdict::Stalled);
        assert_eq!(judge(&waiting(Pace::OnRequest), 0, now_ms), Verdict::Fine);
        let on_time = waiting(Pace::Batches(900_000));
        assert_eq!(judge(&on_time, 0, now_ms), Verdict::Fine);
        let mut progress = on_time.progress;
        progress.note_batch(&on_time, now_ms);
        assert_eq!(progress.drain(1), Some(Drain::Seconds(300.0)));
    }

    #[test]
    fn the_status_of_a_group_follows_from_its_progress() {
        let judged = |consumed, produced, behind, members| {
            after_ten_minutes(consumed, produced, behind, members, None).verdict
        };
        assert_eq!(judged(100, 100, 300, 1), Verdict::Fine, "as far behind as always");
        assert_eq!(judged(100, 50, 60_000, 1), Verdict::Fine, "it catches up");
        assert_eq!(judged(50, 100, 0, 1), Verdict::Slow);
        assert_eq!(judged(0, 100, 0, 1), Verdict::Stalled);
        assert_eq!(judged(0, 0, 10, 1), Verdict::Stalled, "also where nothing is written any more");
        assert_eq!(judged(0, 100, 0, 0), Verdict::Stopped);
        assert_eq!(judged(0, 0, 0, 0), Verdict::Fine, "it has read everything");
    }

    #[test]
    fn records_that_expire_before_they_are_read_are_at_risk() {
        let judged = |consumed, expires_in_ms| {
            after_ten_minutes(consumed, 100, 100_000, 1, Some(expires_in_ms)).verdict
        };
        assert_eq!(judged(50, 600_000), Verdict::LosingData);
        assert_eq!(judged(50, 7 * 24 * 3_600_000), Verdict::Slow);
        assert_eq!(judged(250, 600_000), Verdict::Fine, "read in three minutes");
    }

    #[test]
    fn a_group_that_reads_from_the_start_faster_than_retention_deletes_loses_nothing() {
        let mut lag = after_ten_minutes(600, 100, 1_500_000, 1, Some(1000));
        assert_eq!(lag.verdict, Verdict::Fine);
        let now_ms = BEGIN_MS + 600_000;
        lag.progress = ProgressHistory::default();
        note(&mut lag.progress, now_ms, 0, 1_000_000);
        assert_eq!([0, LATE_MS].map(|ms| judge(&lag, 1, now_ms + ms)), [Verdict::Fine, Verdict::LosingData]);
    }

    #[test]
    fn a_short_retention_alone_is_no_loss() {
        let judged = |expires_in_ms| after_ten_minutes(0, 100, 0, 0, Some(expires_in_ms)).verdict;
        assert_eq!([judged(3_000_000), judged(500_000)], [Verdict::Stopped, Verdict::LosingData]);
    }

    #[test]
    fn a_group_is_judged_by_its_commits_even_without_members() {
        let now_ms = BEGIN_MS + 600_000;
        assert_eq!(after_ten_minutes(100, 50, 60_000, 0, None).verdict, Verdict::Fine);
        assert_eq!(after_ten_minutes(50, 100, 0, 0, None).verdict, Verdict::Slow);
        let waiting =
            |wait_ms| PartitionLag { pace: Pace::Periodic(wait_ms), ..after_ten_minutes(0, 100, 0, 0, None) };
        assert_eq!(
            [900_000, 300_000].map(|ms| judge(&waiting(ms), 0, now_ms)),
            [Verdict::Fine, Verdict::Stopped]
        );
    }

    #[test]
    fn an_abandoned_partition_is_fine_and_an_uncommitted_one_is_not() {
        let now_ms = BEGIN_MS + 600_000;
        let losing = |interest| PartitionLag { interest, ..after_ten_minutes(0, 100, 0, 0, Some(1000)) };
        let verdicts = [Interest::Committed, Interest::LeftBehind, Interest::Abandoned]
            .map(|it| judge(&losing(it), 0, now_ms));
        assert_eq!(verdicts, [Verdict::LosingData, Verdict::Stopped, Verdict::Fine]);
        let uncommitted = |produced| PartitionLag {
            interest: Interest::Uncommitted,
            ..after_ten_minutes(0, produced, 0, 1, None)
        };
        assert_eq!(
            [100, 0].map(|rate| judge(&uncommitted(rate), 1, now_ms)),
            [Verdict::Stalled, Verdict::Unknown]
        );
    }

    #[test]
    fn lost_records_and_records_behind_a_transaction_are_distinguished() {
        let mut lag = after_ten_minutes(0, 100, 0, 1, None);
        let now_ms = BEGIN_MS + 600_000;
        let committed = lag.committed().expect("told");
        lag.offsets.as_mut().expect("told").last_stable = Offset(committed);
        assert_eq!(judge(&lag, 1, now_ms), Verdict::Blocked);
        lag.backlog.as_mut().expect("told").has_lost = true;
        assert_eq!(judge(&lag, 1, now_ms), Verdict::LosingData);
    }

    #[test]
    fn the_time_to_drain_follows_from_the_rates() {
        let lag = after_ten_minutes(150, 100, 100_000, 1, None);
        let records = lag.lag().expect("told");
        let Some(Drain::Seconds(seconds)) = lag.progress.drain(records) else { panic!("it drains") };
        assert!((seconds - records as f64 / 50.0).abs() < 1.0, "{seconds} for {records}");
        assert!(lag.progress.drain_peak() >= seconds && lag.progress.drain_peak() < 2000.0);
        let falls_back = after_ten_minutes(50, 100, 0, 1, None);
        assert_eq!(falls_back.progress.drain(30_000), Some(Drain::Never));
        let keeps_up = after_ten_minutes(100, 100, 200, 1, None);
        assert_eq!(keeps_up.progress.drain(200), Some(Drain::Seconds(2.0)), "as far behind as always");
    }

    #[test]
    fn a_group_that_has_stopped_never_drains() {
        let mut progress = ProgressHistory::default();
        let (mut committed, mut now_ms) = (0, BEGIN_MS);
        for _ in 0..20 {
            (committed, now_ms) = (committed + 250, now_ms + 15_000);
            note(&mut progress, now_ms, committed, 20_000);
        }
        assert!(matches!(progress.drain(15_000), Some(Drain::Seconds(_))), "it reads");
        for checks in 1..200 {
            now_ms += 15_000;
            note(&mut progress, now_ms, committed, 20_000);
            let drain = progress.drain(15_000).expect("it is known");
            assert!(drain.seconds() == f64::INFINITY || checks < 4, "{drain:?} after {checks} checks");
        }
        note(&mut progress, now_ms + 15_000, 20_000, 20_000);
        assert_eq!(progress.drain(0), Some(Drain::Seconds(0.0)), "it has read everything");
    }

    #[test]
    fn a_record_that_comes_after_a_long_silence_is_no_sign_of_a_stopped_group() {
        let mut progress = ProgressHistory::default();
        (0..40).for_each(|check| note(&mut progress, BEGIN_MS + check * 15_000, 7, 7));
        note(&mut progress, BEGIN_MS + 600_000, 7, 8);
        assert_eq!(progress.stopped_for_ms, 15_000);
    }

    #[test]
    fn deleted_offsets_are_no_lag_and_an_offset_beyond_the_end_is_out_of_range() {
        let mut lag = PartitionLag { backlog: None, ..after_ten_minutes(0, 100, 900, 0, None) };
        let (now_ms, end) = (BEGIN_MS + 600_000, lag.offsets.expect("told").high_watermark);
        lag.offsets.as_mut().expect("told").log_start = Offset(end.0 - 400);
        assert_eq!(
            (lag.lag(), judge(&lag, 0, now_ms)),
            (Some(400), Verdict::Unknown),
            "the log was not read"
        );
        lag.reader.as_mut().expect("told").offset = end.0 + 990;
        assert_eq!((lag.lag(), judge(&lag, 1, now_ms)), (Some(0), Verdict::OutOfRange));
        lag.offsets = None;
        assert_eq!((lag.lag(), lag.age_ms(now_ms), judge(&lag, 1, now_ms)), (None, None, Verdict::Unknown));
    }

    #[test]
    fn a_delayed_record_is_late_only_after_it_is_due_and_lost_if_it_expires_before() {
        let now_ms = BEGIN_MS + 600_000;
        let judged = |delay_ms, expires_in_ms| {
            let lag = PartitionLag { delay_ms, ..after_ten_minutes(0, 0, 1, 1, expires_in_ms) };
            (lag.age_ms(now_ms).expect("told"), judge(&lag, 1, now_ms))
        };
        assert_eq!(judged(7_200_000, None), (0, Verdict::Fine));
        assert_eq!(judged(i64::MAX, None), (0, Verdict::Fine));
        assert_eq!(judged(3_500_000, None), (100_000, Verdict::Stalled));
        assert_eq!(judged(3_700_000, Some(200_000)), (0, Verdict::Fine));
        assert_eq!(judged(3_700_000, Some(50_000)), (0, Verdict::LosingData));
    }
}
