//! Decides when a follower sends another fetch while earlier ones are in flight.
//!
//! More fetches cost CPU time. They help only while records wait at a distant leader, and only if the follower stores
//! a response in much less than a round trip. The code is pure: callers pass in the time.

use std::time::Duration;

use host::Instant;

/// The resolution of timers.
const GAP_MIN: Duration = Duration::from_millis(1);
/// Fetches overlap for this many round trips after records have waited.
const BUSY_ROUND_TRIPS: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct FetchPace {
    /// The durations of the last fetches that did not wait at the leader. The shortest counts as the round trip.
    durations: [Duration; 8],
    records_waited_at: Instant,
    /// A moving average of the time to store a response.
    storing: Duration,
}

impl FetchPace {
    /// Notes a fetch that found records when it arrived.
    pub(super) fn records_waited(&mut self, sent_at: Instant, now: Instant) {
        self.durations.rotate_right(1);
        self.durations[0] = now - sent_at;
        self.records_waited_at = now;
    }

    pub(super) fn stored_in(&mut self, duration: Duration) {
        self.storing = (self.storing * 7 + duration) / 8;
    }

    /// When a fetch should follow the one of `sent_at`. None if it should wait for a response.
    pub(super) fn decide_next(&self, sent_at: Instant, in_flight_max: u32) -> Option<Instant> {
        let round_trip = *self.durations.iter().min()?;
        // A timer may drop the fraction of its resolution, and the fetches would then leave in bursts.
        let ticks = (round_trip / in_flight_max).as_micros().div_ceil(GAP_MIN.as_micros()).max(1);
        let gap = GAP_MIN.saturating_mul(ticks as u32).max(2 * self.storing);
        let is_busy = sent_at + gap < self.records_waited_at + BUSY_ROUND_TRIPS * round_trip;
        (is_busy && 3 * gap <= 2 * round_trip).then(|| sent_at + gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_start(Duration::from_millis(ms))
    }

    fn busy_at_100(round_trip_ms: u64) -> FetchPace {
        let mut pace = FetchPace::default();
        (0..8).for_each(|_| pace.records_waited(at(100 - round_trip_ms), at(100)));
        pace
    }

    #[test]
    fn fetches_are_spread_over_a_round_trip_while_records_wait() {
        assert_eq!(busy_at_100(32).decide_next(at(110), 8), Some(at(114)));
        assert_eq!(busy_at_100(15).decide_next(at(100), 8), Some(at(102)));
        assert_eq!(busy_at_100(2).decide_next(at(100), 8), Some(at(101)));
        assert_eq!(busy_at_100(32).decide_next(at(164), 8), None);
        assert_eq!(busy_at_100(32).decide_next(at(100), 1), None);
    }

    #[test]
    fn fetches_do_not_overlap_with_a_near_leader_or_a_slow_disk() {
        let mut near = busy_at_100(1);
        near.records_waited(at(50), at(100));
        assert_eq!(near.decide_next(at(100), 8), None);
        let mut slow = busy_at_100(8);
        (0..8).for_each(|_| slow.stored_in(Duration::from_millis(5)));
        assert_eq!(slow.decide_next(at(100), 8), None);
    }
}
