//! What the dispatcher remembers about one delivery, beyond the latest reports of its jobs.

use std::collections::VecDeque;
use std::time::Duration;

use admin::deliveries::{Counts, Gap, State};
use host::Instant;

use super::messages::Report;

const GAPS_MAX: usize = 100;
const RATE_WINDOW_MIN: Duration = Duration::from_secs(60);
const SAMPLES_MAX: u32 = 60;

pub(super) struct History {
    pub(super) began: Instant,
    pub(super) counts: Counts,
    pub(super) gaps: Vec<Gap>,
    pub(super) last_error: Option<(String, Instant)>,
    /// It still applies while a job has no worker.
    pub(super) oldest_undelivered_ms: Option<i64>,
    /// It still applies while task 0 cannot count them.
    pub(super) waiting_dead_letters: u64,
    window: Duration,
    /// Delivered records, the oldest first.
    samples: VecDeque<(Instant, u64)>,
}

impl History {
    pub(super) fn new(now: Instant) -> History {
        History {
            began: now,
            counts: Counts::default(),
            gaps: Vec::new(),
            last_error: None,
            oldest_undelivered_ms: None,
            waiting_dead_letters: 0,
            window: RATE_WINDOW_MIN,
            samples: VecDeque::new(),
        }
    }

    pub(super) fn set_interval(&mut self, interval: Duration) {
        self.window = RATE_WINDOW_MIN.max(interval * 2);
    }

    /// `former` is the previous report of the same run.
    pub(super) fn apply(&mut self, former: Option<&Report>, report: &Report, now: Instant) {
        let (before, after) = (former.map(|it| it.counts).unwrap_or_default(), report.counts);
        let add = |total: &mut u64, before: u64, after: u64| {
            *total = total.saturating_add(after.saturating_sub(before))
        };
        add(&mut self.counts.records, before.records, after.records);
        add(&mut self.counts.dead_letters, before.dead_letters, after.dead_letters);
        add(&mut self.counts.lost_offsets, before.lost_offsets, after.lost_offsets);
        add(&mut self.counts.changed_batches, before.changed_batches, after.changed_batches);
        // A first report may cover the hours before this dispatcher.
        if former.is_some() && after.records > before.records {
            self.add_sample(after.records - before.records, now);
        }
        if after.lost_offsets > before.lost_offsets {
            self.gaps.retain(|gap| !report.gaps.contains(gap));
            self.gaps.extend_from_slice(&report.gaps);
            self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
        }
        if let Some(error) = &report.error {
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
}
