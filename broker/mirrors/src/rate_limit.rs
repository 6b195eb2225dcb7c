//! Limits the rate of a mirror on one broker.
//!
//! All bytes count towards the limit, but only copies with a backlog wait for it. The others wait only if they exceed it
//! by themselves.

use host::Instant;
use protocol::bounds;

/// The copies that may fetch now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    All,
    WithoutBacklog,
    NoCopy,
}

#[derive(Debug)]
pub(super) struct RateLimit {
    all: Account,
    without_backlog: Account,
    /// The last time at which the limit was not exceeded.
    within_limit_at: Instant,
    bytes_per_second: f64,
}

impl RateLimit {
    pub(super) fn new(now: Instant) -> RateLimit {
        let account = Account { ahead_bytes: 0.0, counted_at: now };
        RateLimit { all: account, without_backlog: account, within_limit_at: now, bytes_per_second: 0.0 }
    }

    /// Counts the bytes that one copy has fetched.
    pub(super) fn count(&mut self, bytes: u64, has_backlog: bool, bytes_per_second: f64, now: Instant) {
        self.bytes_per_second = bytes_per_second;
        self.all.count(bytes, bytes_per_second, now);
        self.without_backlog.count(if has_backlog { 0 } else { bytes }, bytes_per_second, now);
        if !self.all.is_exceeded() {
            self.within_limit_at = now;
        }
    }

    /// Each time that the mirror is within its limit, every fetcher gets one turn. Otherwise the quickest would get all.
    pub(super) fn turn(&self, last_turn_ended_at: Instant) -> Turn {
        if !self.all.is_exceeded() || last_turn_ended_at < self.within_limit_at {
            Turn::All
        } else if self.without_backlog.is_exceeded() {
            Turn::NoCopy
        } else {
            Turn::WithoutBacklog
        }
    }

    pub(super) fn bytes_per_second(&self) -> u64 {
        (self.bytes_per_second as u64).max(1)
    }
}

/// Whether a copy needs more than a tenth of a second to catch up.
pub(super) fn is_backlog(lag_bytes: f64, bytes_per_second_max: u64) -> bool {
    lag_bytes > bytes_per_second_max as f64 / 10.0
}

/// The bytes of at most one second, so that a rate limit causes no long pauses.
///
/// The source fills a response with the beginning of a batch, which is useless. Large batches are therefore fetched one by
/// one: the source returns the first batch whole, even if it exceeds the size of the response.
pub(super) fn response_bytes_max(bytes_per_second_max: Option<u64>, batch_bytes: u64) -> i32 {
    let Some(of_second) = bytes_per_second_max else { return bounds::MIRROR_FETCH_BYTES_MAX };
    let bytes = if batch_bytes > of_second / 5 { of_second.div_ceil(10) } else { of_second };
    i32::try_from(bytes).unwrap_or(i32::MAX).min(bounds::MIRROR_FETCH_BYTES_MAX)
}

/// The bytes that were copied ahead of the limit. Unlike an average over a window, it also accounts for large responses.
#[derive(Clone, Copy, Debug)]
struct Account {
    /// Negative after an idle time, down to the bytes of one second.
    ahead_bytes: f64,
    counted_at: Instant,
}

impl Account {
    fn count(&mut self, bytes: u64, bytes_per_second: f64, now: Instant) {
        let allowed_bytes = now.saturating_since(self.counted_at).as_secs_f64() * bytes_per_second;
        self.ahead_bytes = (self.ahead_bytes - allowed_bytes).max(-bytes_per_second) + bytes as f64;
        self.counted_at = now;
    }

    fn is_exceeded(&self) -> bool {
        self.ahead_bytes > 0.0
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    /// The turn of a fetcher that has just fetched these bytes, under a limit of 10 bytes per second.
    fn turn_after(limit: &mut RateLimit, seconds: u64, bytes: u64, has_backlog: bool) -> Turn {
        limit.count(bytes, has_backlog, 10.0, at(seconds));
        limit.turn(at(seconds))
    }

    #[test]
    fn a_large_response_delays_the_next_fetch_by_its_whole_time_and_idle_time_saves_one_second() {
        let mut limit = RateLimit::new(at(0));
        let steps = [(0, 900), (89, 0), (90, 0), (1000, 10), (1000, 1)];
        let waits = steps.map(|(s, bytes)| turn_after(&mut limit, s, bytes, true) != Turn::All);
        assert_eq!(waits, [true, true, false, false, true]);
    }

    #[test]
    fn copies_without_a_backlog_wait_only_for_their_own_bytes_and_delay_the_backlog() {
        let mut limit = RateLimit::new(at(0));
        let mut count = |s, bytes, has_backlog| turn_after(&mut limit, s, bytes, has_backlog);
        assert_eq!(count(0, 100, true), Turn::WithoutBacklog);
        assert_eq!([count(1, 10, false), count(1, 10, false)], [Turn::WithoutBacklog, Turn::NoCopy]);
        assert_eq!([count(11, 0, true), count(12, 0, true)], [Turn::WithoutBacklog, Turn::All]);
    }

    #[test]
    fn a_fetcher_keeps_its_turn_when_another_is_quicker() {
        let mut limit = RateLimit::new(at(0));
        assert_eq!(turn_after(&mut limit, 5, 0, true), Turn::All);
        assert_eq!(turn_after(&mut limit, 6, 100, true), Turn::WithoutBacklog);
        assert_eq!(limit.turn(at(4)), Turn::All);
    }

    #[test]
    fn at_most_a_fifth_of_a_response_is_an_incomplete_batch() {
        for batch_bytes in (1..3000).step_by(7) {
            let bytes = (response_bytes_max(Some(1000), batch_bytes) as u64).max(batch_bytes);
            assert!(bytes % batch_bytes * 5 <= bytes, "batches of {batch_bytes} bytes");
        }
    }
}
