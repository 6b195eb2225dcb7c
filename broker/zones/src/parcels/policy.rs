//! Whether one connection uses the bucket: only while it keeps most of its rate and has no backlog. This code has no I/O.
//!
//! ```text
//!   direct --the bucket pays--> bucket --the rate moves, or a comparison is due--> direct --the rate is no higher--> bucket
//! ```
//! A period ends with the arrival of a batch. The first period after a switch is shorter and is not compared, because
//! the number of batches in flight changes in it. One comparison says little about an uneven producer, so a doubtful one
//! is soon repeated, and the shortfalls add up until they exceed the producer's own noise.
//!
//! A backlog shows in the age of the batches, if they were younger on the network. The mode `bucket` begins in the bucket,
//! and compares rates only while the batches are old, because a producer that replays records keeps their timestamps.

use std::time::Duration;

use host::Instant;

const RATE_KEPT_MIN: f64 = 0.8;
/// A trial ends after its first period if the rate is below this part of the usual limit.
const FIRST_PERIOD_FACTOR: f64 = 0.3;
/// A smaller difference between two rates, in standard deviations, may be chance.
const DEVIATIONS: f64 = 6.0;
/// The limit of a single comparison for the most uneven producers.
const UNEVEN_RATE_KEPT_MIN: f64 = 0.4;
/// A sum of shortfalls above this number of standard deviations is no chance.
const SHORTFALL_DEVIATIONS: f64 = 3.0;
const SLOT: Duration = Duration::from_millis(250);
const PERIOD: Duration = Duration::from_secs(2);
/// A trial takes less than a fifth of what even a short-lived connection sends.
const FIRST_TRIAL_AFTER: Duration = Duration::from_secs(5);
const RETRY_WAIT_MIN: Duration = Duration::from_secs(30);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(300);
/// The bucket hides that a producer could send more than before.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(120);
const DOUBTFUL_COMPARISON_INTERVAL: Duration = Duration::from_secs(6);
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
pub(super) struct Arrival {
    pub(super) bytes: usize,
    /// An earlier batch of the connection still waits.
    pub(super) has_queued: bool,
    /// The first record is older than the bucket's longest delay.
    pub(super) is_late: bool,
}

/// How the bytes of a period are spread over its slots.
#[derive(Default)]
struct Spread {
    slot: u128,
    slot_bytes: f64,
    bytes: f64,
    squares: f64,
    /// A batch has arrived in a later slot than its predecessor, which still waited.
    has_overlap: bool,
    late_bytes: f64,
}

impl Spread {
    fn add(&mut self, elapsed: Duration, Arrival { bytes, has_queued, is_late }: Arrival) {
        let bytes = bytes as f64;
        let slot = elapsed.as_millis() / SLOT.as_millis();
        if slot != self.slot {
            self.slot = slot;
            self.slot_bytes = 0.0;
            self.has_overlap |= has_queued;
        }
        self.squares += bytes * (2.0 * self.slot_bytes + bytes);
        self.slot_bytes += bytes;
        self.bytes += bytes;
        self.late_bytes += if is_late { bytes } else { 0.0 };
    }

    fn is_late(&self) -> bool {
        2.0 * self.late_bytes > self.bytes
    }

    /// An estimate of the relative variance of the period's rate.
    fn variance(&self, elapsed: Duration) -> f64 {
        (self.squares / self.bytes.powi(2).max(1.0) - 1.0 / elapsed.div_duration_f64(SLOT).floor()).max(0.0)
    }
}

#[derive(Clone, Copy)]
enum Phase {
    /// Direct, until the bucket pays.
    Waiting { until: Instant },
    Bucket {
        direct_rate: f64,
        /// A moving average.
        bucket_rate: Option<f64>,
        since: Instant,
    },
    /// Direct, to learn whether the bucket or the producer has limited the rate.
    Comparing { bucket_rate: f64 },
    /// Direct, because the bucket has limited the rate.
    Slowed { until: Instant },
}

pub(super) struct Policy {
    phase: Phase,
    meter: RateMeter,
    spread: Spread,
    /// A moving average over the direct periods.
    variance: Option<f64>,
    /// By how much the latest comparisons together have missed `RATE_KEPT_MIN`. None before the first one.
    shortfall: Option<f64>,
    /// The producer has waited for each response in its last period in the bucket.
    is_synchronous: bool,
    /// The batches were not late in the last period on the network, or at the beginning.
    was_punctual: bool,
    is_forced: bool,
    has_switched: bool,
    retry_wait: Duration,
}

impl Policy {
    pub(super) fn new(now: Instant) -> Policy {
        Policy {
            phase: Phase::Waiting { until: now + FIRST_TRIAL_AFTER },
            meter: RateMeter { since: now, ..RateMeter::default() },
            spread: Spread::default(),
            variance: None,
            shortfall: None,
            is_synchronous: false,
            was_punctual: false,
            is_forced: false,
            has_switched: false,
            retry_wait: RETRY_WAIT_MIN,
        }
    }

    /// For the mode `bucket`.
    pub(super) fn forced(now: Instant, first: Arrival) -> Policy {
        let phase = Phase::Bucket { direct_rate: 0.0, bucket_rate: None, since: now };
        Policy { phase, was_punctual: !first.is_late, is_forced: true, ..Policy::new(now) }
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
    pub(super) fn observe(&mut self, now: Instant, arrival: Arrival, delay_max: Duration, pays: bool) {
        let period = if self.has_switched { delay_max } else { PERIOD.max(2 * delay_max) };
        let elapsed = now.saturating_since(self.meter.since);
        if let Some(rate) = self.meter.end_period(now, period) {
            let used_bucket = self.uses_bucket();
            let spread = std::mem::take(&mut self.spread);
            if used_bucket {
                self.is_synchronous = !self.has_switched && !spread.has_overlap;
            } else if !self.has_switched {
                let variance = spread.variance(elapsed);
                self.variance = Some(self.variance.map_or(variance, |old| (2.0 * old + variance) / 3.0));
                self.was_punctual = !spread.is_late();
            }
            self.phase = self.next_phase(now, (rate, spread.is_late()), pays || self.is_forced);
            self.has_switched = used_bucket != self.uses_bucket();
        }
        self.meter.bytes += arrival.bytes;
        self.spread.add(now.saturating_since(self.meter.since), arrival);
    }

    fn deviation(&self) -> f64 {
        self.variance.filter(|_| !self.is_synchronous).unwrap_or(0.0).sqrt()
    }

    /// The lowest ratio of two rates that counts as no change.
    fn kept_min(&self) -> f64 {
        (1.0 / (1.0 + DEVIATIONS * self.deviation())).clamp(UNEVEN_RATE_KEPT_MIN, RATE_KEPT_MIN)
    }

    /// Records a comparison. Returns whether the bucket has limited the rate.
    fn compare(&mut self, bucket_rate: f64, direct_rate: f64) -> bool {
        let needed = RATE_KEPT_MIN * direct_rate;
        let limit = SHORTFALL_DEVIATIONS * self.deviation();
        let missed = (needed - bucket_rate) / needed.midpoint(bucket_rate).max(1.0);
        let shortfall = self.shortfall.unwrap_or(0.0).min(limit) + missed;
        self.shortfall = Some(shortfall.max(0.0));
        shortfall > limit || bucket_rate < self.kept_min() * direct_rate
    }

    fn slowed(&mut self, now: Instant) -> Phase {
        let until = now + self.retry_wait;
        self.retry_wait = (2 * self.retry_wait).min(RETRY_WAIT_MAX);
        Phase::Slowed { until }
    }

    fn next_phase(&mut self, now: Instant, (rate, is_late): (f64, bool), pays: bool) -> Phase {
        let kept_min = self.kept_min();
        let bucket = Phase::Bucket { direct_rate: rate, bucket_rate: None, since: now };
        let phase = self.phase;
        match phase {
            Phase::Bucket { .. } if is_late && self.was_punctual => self.slowed(now),
            Phase::Bucket { since, .. } if self.is_forced && !is_late => {
                if now >= since + COMPARISON_INTERVAL {
                    self.retry_wait = RETRY_WAIT_MIN;
                }
                phase
            }
            Phase::Bucket { direct_rate, .. } if rate < FIRST_PERIOD_FACTOR * kept_min * direct_rate => {
                Phase::Comparing { bucket_rate: rate }
            }
            phase if self.has_switched => phase,
            Phase::Bucket { direct_rate, bucket_rate, since } => {
                let earlier = bucket_rate.filter(|_| !self.is_synchronous);
                let mean = earlier.map_or(rate, |earlier| (3.0 * earlier + rate) / 4.0);
                let is_doubtful = self.shortfall.map_or(mean < RATE_KEPT_MIN * direct_rate, |sum| sum > 0.0);
                let interval = if is_doubtful { DOUBTFUL_COMPARISON_INTERVAL } else { COMPARISON_INTERVAL };
                // A producer that has become faster may now be at the limit of its requests in flight.
                if mean.min(direct_rate) < kept_min * mean.max(direct_rate) || !pays {
                    Phase::Comparing { bucket_rate: mean.max(rate) }
                } else if now >= since + interval {
                    Phase::Comparing { bucket_rate: mean }
                } else {
                    Phase::Bucket { direct_rate, bucket_rate: Some(mean), since }
                }
            }
            Phase::Comparing { bucket_rate } if self.compare(bucket_rate, rate) => self.slowed(now),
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
            policy.observe(
                now,
                Arrival { bytes: bytes(tick / 100, policy.uses_bucket()), has_queued: true, is_late: false },
                Duration::from_millis(750),
                pays,
            );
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

    /// Like `run`, in the mode `bucket`. `batch(second, uses_bucket)` gives the bytes, and whether they are late.
    fn run_forced(batch: impl Fn(u64, bool) -> (usize, bool)) -> usize {
        let arrival = |(bytes, is_late)| Arrival { bytes, has_queued: true, is_late };
        let mut policy = Policy::forced(Instant::default(), arrival(batch(0, true)));
        let ticks = (0..100_000).map(|tick| {
            let now = Instant::from_start(Duration::from_millis(10 * tick));
            let next = arrival(batch(tick / 100, policy.uses_bucket()));
            policy.observe(now, next, Duration::from_millis(750), false);
            policy.uses_bucket()
        });
        percent(&ticks.collect::<Vec<_>>())
    }

    #[test]
    fn the_mode_bucket_keeps_only_producers_without_a_backlog() {
        assert_eq!(run_forced(|second, _| (1 + second as usize % 20 * 100, false)), 100);
        assert!(run_forced(|second, uses_bucket| (100, second > 0 && uses_bucket)) <= 2);
        assert!(run_forced(|second, _| (100, (10..14).contains(&second))) >= 96, "after a burst");
    }

    #[test]
    fn the_mode_bucket_judges_records_with_old_timestamps_by_their_rate() {
        assert!(run_forced(|_, _| (100, true)) >= 96);
        assert!(run_forced(|_, uses_bucket| (if uses_bucket { 10 } else { 100 }, true)) <= 2);
    }

    /// Sends a batch after each `gap_ms(second, uses_bucket)` until `end_s`. Returns for each whether it used the bucket.
    fn run_gaps(end_s: u64, overlaps: bool, mut gap_ms: impl FnMut(u64, bool) -> u64) -> Vec<bool> {
        let (mut policy, mut ms, mut batches) = (Policy::new(Instant::default()), 0, Vec::new());
        while ms < end_s * 1000 {
            let now = Instant::from_start(Duration::from_millis(ms));
            policy.observe(
                now,
                Arrival { bytes: 100, has_queued: overlaps, is_late: false },
                Duration::from_millis(750),
                true,
            );
            batches.push(policy.uses_bucket());
            ms += gap_ms(ms / 1000, policy.uses_bucket());
        }
        batches
    }

    #[test]
    fn a_synchronous_producer_leaves_the_bucket_when_it_has_more_to_send() {
        let batches = run_gaps(30, false, |second, uses_bucket| match (second, uses_bucket) {
            (..20, _) => 1000,
            (_, true) => 350,
            (_, false) => 5,
        });
        assert!(batches[19] && !batches[32..].contains(&true));
    }

    #[test]
    fn chance_does_not_keep_an_uneven_producer_out_of_the_bucket() {
        let world = host::sim::World::new(1);
        let gap_ms = |mean_ms| gap_ms(&world, mean_ms);
        for mean_ms in [20.0, 50.0, 100.0] {
            assert!(percent(&run_gaps(10_000, true, |_, _| gap_ms(mean_ms))) >= 95, "{mean_ms}");
            let slowed = |_, uses_bucket| gap_ms(if uses_bucket { 4.0 * mean_ms } else { mean_ms });
            assert!(percent(&run_gaps(10_000, true, slowed)) <= 5, "{mean_ms}");
        }
    }

    #[test]
    fn an_uneven_producer_keeps_four_fifths_of_its_rate() {
        let world = host::sim::World::new(1);
        for mean_ms in [20.0, 50.0, 100.0, 250.0] {
            for kept in [0.4, 0.5, 0.6, 0.7, 0.75] {
                let slowed =
                    |_, uses_bucket| gap_ms(&world, if uses_bucket { mean_ms / kept } else { mean_ms });
                let share = run_gaps(10_000, true, slowed).len() as f64 * mean_ms / 10_000_000.0;
                assert!(share >= 0.8, "{share} with {mean_ms} ms and {kept}");
            }
        }
    }

    /// The time between two independent arrivals.
    fn gap_ms(world: &host::sim::World, mean_ms: f64) -> u64 {
        (-mean_ms * ((world.random() % 10_000 + 1) as f64 / 10_000.0).ln()).round() as u64
    }
}
