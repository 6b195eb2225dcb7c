//! What the dispatcher remembers about one delivery, beyond the latest reports of its jobs.

use std::collections::VecDeque;
use std::time::Duration;

use admin::deliveries::{Counts, Gap, LastWrite, Rates, State};
use host::Instant;

use super::messages::Report;

const GAPS_MAX: usize = 100;
const RATE_WINDOW_MIN: Duration = Duration::from_secs(60);
const SAMPLES_MAX: u32 = 60;
/// The chart of the rate covers four hours.
const CHART_INTERVAL: Duration = Duration::from_secs(10);
const CHART_POINTS_MAX: usize = 1440;

#[derive(Default)]
pub(super) struct History {
    pub(super) began: Instant,
    pub(super) counts: Counts,
    pub(super) gaps: Vec<Gap>,
    pub(super) last_error: Option<(String, Instant)>,
    /// It still applies while a job has no worker.
    pub(super) oldest_undelivered_ms: Option<i64>,
    /// It still applies while task 0 cannot count them.
    pub(super) waiting_dead_letters: u64,
    pub(super) last_write: Option<LastWrite>,
    /// The newest first.
    rates: VecDeque<f32>,
    next_rate_at: Instant,
    window: Duration,
    /// Delivered records, the oldest first.
    samples: VecDeque<(Instant, u64)>,
}

impl History {
    pub(super) fn new(now: Instant) -> History {
        History { began: now, next_rate_at: now, window: RATE_WINDOW_MIN, ..History::default() }
    }

    pub(super) fn set_interval(&mut self, interval: Duration) {
        self.window = RATE_WINDOW_MIN.max(interval * 2);
    }

    /// `former` is the previous report of the same run.
    pub(super) fn apply(&mut self, former: Option<&Report>, report: &Report, now: Instant) {
        let before = former.map(|it| it.counts).unwrap_or_default();
        let after = report.counts;
        let add = |total: &mut u64, before: u64, after: u64| {
            *total = total.saturating_add(after.saturating_sub(before))
        };
        add(&mut self.counts.records, before.records, after.records);
        add(&mut self.counts.dead_letters, before.dead_letters, after.dead_letters);
        add(&mut self.counts.lost_offsets, before.lost_offsets, after.lost_offsets);
        add(&mut self.counts.changed_batches, before.changed_batches, after.changed_batches);
        add(&mut self.counts.calls, before.calls, after.calls);
        add(&mut self.counts.failed_calls, before.failed_calls, after.failed_calls);
        // A first report may cover the hours before this dispatcher.
        if former.is_some() && after.records > before.records {
            self.add_sample(after.records - before.records, now);
        }
        if after.lost_offsets > before.lost_offsets {
            self.gaps.retain(|gap| !report.gaps.contains(gap));
            self.gaps.extend_from_slice(&report.gaps);
            self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
        }
        let time_of = |write: &Option<LastWrite>| write.as_ref().map(|it| it.time_ms);
        // A change within one run is the latest write, also if the worker's clock is behind.
        if former.is_some_and(|it| it.last_write != report.last_write && report.last_write.is_some())
            || former.is_none() && time_of(&report.last_write) > time_of(&self.last_write)
        {
            self.last_write.clone_from(&report.last_write);
        }
        let of_call = report.last_call_error.as_ref().filter(|_| after.failed_calls > before.failed_calls);
        if let Some(error) = report.error.as_ref().or(of_call) {
            self.last_error = Some((error.clone(), now));
        }
    }

    /// `report` is that of task 0. A task that has not opened its topics reports 0 without counting.
    pub(super) fn apply_dead_letters(&mut self, report: &Report) {
        let has_counted = matches!(report.state, State::Running | State::Paused)
            || report.waiting_dead_letters > 0
            || !report.stopped_records.is_empty()
            || !report.topics.is_empty();
        if has_counted {
            self.waiting_dead_letters = report.waiting_dead_letters;
        }
    }

    fn add_sample(&mut self, records: u64, now: Instant) {
        match self.samples.back_mut() {
            Some((time, sum)) if now.saturating_since(*time) < self.window / SAMPLES_MAX => *sum += records,
            _ => self.samples.push_back((now, records)),
        }
        self.samples.retain(|(time, _)| now.saturating_since(*time) < self.window);
    }

    /// Adds the points of the chart that are due.
    pub(super) fn sample_rate(&mut self, now: Instant) {
        while self.next_rate_at <= now {
            self.rates.truncate(CHART_POINTS_MAX - 1);
            self.rates.push_front(self.records_per_second(now) as f32);
            self.next_rate_at = self.next_rate_at + CHART_INTERVAL;
        }
    }

    pub(super) fn rates(&self) -> Rates {
        Rates { interval_ms: CHART_INTERVAL.as_millis() as i64, newest_first: self.rates.clone().into() }
    }

    pub(super) fn records_per_second(&self, now: Instant) -> f64 {
        let recent = self.samples.iter().filter(|(time, _)| now.saturating_since(*time) < self.window);
        let time = now.saturating_since(self.began).clamp(Duration::from_secs(1), self.window);
        recent.map(|(_, records)| records).sum::<u64>() as f64 / time.as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_covers_the_last_minute_but_not_the_time_before_this_dispatcher() {
        let at = |seconds| Instant::from_start(Duration::from_secs(seconds));
        let with = |records| Report { counts: Counts { records, ..Counts::default() }, ..Report::default() };
        let mut history = History::new(at(0));
        history.apply(None, &with(5000), at(0));
        history.apply(Some(&with(5000)), &with(5600), at(30));
        assert_eq!(history.counts.records, 5600);
        assert_eq!([30, 80, 90].map(|seconds| history.records_per_second(at(seconds))), [20.0, 10.0, 0.0]);
    }

    #[test]
    fn the_chart_is_bounded_and_the_last_write_outlasts_its_task() {
        let at = |seconds| Instant::from_start(Duration::from_secs(seconds));
        let written = Report {
            counts: Counts { records: 50, ..Counts::default() },
            last_write: Some(LastWrite { time_ms: 7, records: 50, place: None }),
            ..Report::default()
        };
        let mut history = History::new(at(0));
        history.sample_rate(at(0));
        history.apply(Some(&Report::default()), &written, at(5));
        history.apply(None, &Report::default(), at(6));
        history.sample_rate(at(10));
        assert_eq!(history.rates().newest_first, [5.0, 0.0]);
        assert_eq!(history.last_write, written.last_write);
        history.sample_rate(at(100_000));
        assert_eq!(history.rates().newest_first, [0.0; CHART_POINTS_MAX]);
    }
}
