//! The mode `auto` for one connection: it uses the bucket only while it keeps most of its rate. This code has no I/O.
//!
//! ```text
//!   direct --the bucket pays--> bucket --the rate falls, or a comparison is due--> direct --the rate is no higher--> bucket
//! ```
//! A period ends with the arrival of a batch. The first period after a switch is shorter and is not compared, because
//! the number of batches in flight changes in it.

use std::time::Duration;

use host::Instant;

const RATE_KEPT_MIN: f64 = 0.8;
/// Below this, a trial ends after its first period.
const FIRST_RATE_KEPT_MIN: f64 = 0.25;
const PERIOD: Duration = Duration::from_secs(2);
/// A trial takes less than a fifth of what even a short-lived connection sends.
const FIRST_TRIAL_AFTER: Duration = Duration::from_secs(5);
const RETRY_WAIT_MIN: Duration = Duration::from_secs(30);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(300);
/// The bucket hides that a producer could send more than before.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(120);
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Bytes per second in the last complete period.
#[derive(Default)]
pub(super) struct RateMeter {
    since: Instant,
    bytes: usize,
    last_rate: f64,
}

impl RateMeter {
    /// Ends the period if it has lasted for `period`, and returns its rate.
    fn end_period(&mut self, now: Instant, period: Duration) -> Option<f64> {
        let elapsed = Some(now.saturating_since(self.since)).filter(|elapsed| *elapsed >= period)?;
        *self = RateMeter { since: now, bytes: 0, last_rate: self.bytes as f64 / elapsed.as_secs_f64() };
        Some(self.last_rate)
    }

    pub(super) fn rate(&mut self, now: Instant) -> f64 {
        self.end_period(now, PERIOD).unwrap_or(self.last_rate)
    }

    pub(super) fn add(&mut self, now: Instant, bytes: usize) {
        self.end_period(now, PERIOD);
        self.bytes += bytes;
    }
}

#[derive(Clone, Copy)]
enum Phase {
    /// Direct, until the bucket pays.
    Waiting {
        until: Instant,
    },
    Bucket {
        direct_rate: f64,
        until: Instant,
    },
    /// Direct, to learn whether the bucket or the producer has limited the rate.
    Comparing {
        bucket_rate: f64,
    },
    /// Direct, because the bucket has limited the rate.
    Slowed {
        until: Instant,
    },
}

pub(super) struct Policy {
    phase: Phase,
    meter: RateMeter,
    has_switched: bool,
    retry_wait: Duration,
}

impl Policy {
    pub(super) fn new(now: Instant) -> Policy {
        Policy {
            phase: Phase::Waiting { until: now + FIRST_TRIAL_AFTER },
            meter: RateMeter { since: now, ..RateMeter::default() },
            has_switched: false,
            retry_wait: RETRY_WAIT_MIN,
        }
    }

    pub(super) fn uses_bucket(&self) -> bool {
        matches!(self.phase, Phase::Bucket { .. })
    }

    pub(super) fn is_slowed(&self) -> bool {
        matches!(self.phase, Phase::Slowed { .. })
    }

    pub(super) fn is_idle(&self, now: Instant) -> bool {
        now.saturating_since(self.meter.since) > IDLE_MAX
    }

    /// Counts a batch. The bucket delays a batch by at most `delay_max`, and `pays` at the broker's current rate or not.
    pub(super) fn observe(&mut self, now: Instant, bytes: usize, delay_max: Duration, pays: bool) {
        let period = if self.has_switched { delay_max } else { PERIOD.max(2 * delay_max) };
        if let Some(rate) = self.meter.end_period(now, period) {
            let used_bucket = self.uses_bucket();
            self.phase = self.next_phase(now, rate, pays);
            self.has_switched = used_bucket != self.uses_bucket();
        }
        self.meter.bytes += bytes;
    }

    fn next_phase(&mut self, now: Instant, rate: f64, pays: bool) -> Phase {
        let kept_min = if self.has_switched { FIRST_RATE_KEPT_MIN } else { RATE_KEPT_MIN };
        let bucket = Phase::Bucket { direct_rate: rate, until: now + COMPARISON_INTERVAL };
        match self.phase {
            Phase::Bucket { direct_rate, .. } if rate < kept_min * direct_rate => {
                Phase::Comparing { bucket_rate: rate }
            }
            phase if self.has_switched => phase,
            Phase::Bucket { until, .. } if now >= until || !pays => Phase::Comparing { bucket_rate: rate },
            Phase::Comparing { bucket_rate } if bucket_rate < RATE_KEPT_MIN * rate => {
                let until = now + self.retry_wait;
                self.retry_wait = (2 * self.retry_wait).min(RETRY_WAIT_MAX);
                Phase::Slowed { until }
            }
            Phase::Comparing { .. } => {
                self.retry_wait = RETRY_WAIT_MIN;
                if pays { bucket } else { Phase::Waiting { until: now } }
            }
            Phase::Slowed { until } if now >= until => Phase::Waiting { until },
            Phase::Waiting { until } if now >= until && pays => bucket,
            phase => phase,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends `bytes(second, uses_bucket)` every 10 ms. Returns for each second whether it began in the bucket.
    fn run(pays: bool, bytes: impl Fn(u64, bool) -> usize) -> Vec<bool> {
        let mut policy = Policy::new(Instant::default());
        let ticks = (0..100_000).map(|tick| {
            let now = Instant::from_start(Duration::from_millis(10 * tick));
            policy.observe(now, bytes(tick / 100, policy.uses_bucket()), Duration::from_millis(750), pays);
            policy.uses_bucket()
        });
        ticks.collect::<Vec<_>>().into_iter().step_by(100).collect()
    }

    fn percent(seconds: &[bool]) -> usize {
        100 * seconds.iter().filter(|it| **it).count() / seconds.len()
    }

    #[test]
    fn a_producer_uses_the_bucket_only_if_that_pays_and_it_keeps_four_fifths_of_its_rate() {
        let keeping = |kept: usize| move |_: u64, uses_bucket: bool| if uses_bucket { kept } else { 100 };
        assert!(percent(&run(true, keeping(85))) >= 96);
        assert!(percent(&run(true, keeping(75))) <= 2);
        assert_eq!(percent(&run(true, keeping(1))), 0);
        assert!(!run(false, keeping(100)).contains(&true));
    }

    #[test]
    fn a_producer_that_has_less_to_send_returns_to_the_bucket() {
        let seconds = run(true, |second, _| if second < 50 { 100 } else { 10 });
        assert_eq!(percent(&seconds[58..150]), 100);
    }

    #[test]
    fn a_producer_that_outgrows_the_bucket_leaves_it() {
        let seconds = run(true, |second, uses_bucket| if second < 50 || uses_bucket { 100 } else { 200 });
        assert!(seconds[40] && percent(&seconds[130..]) <= 2);
    }
}
