//! Limits the rate of a mirror on one broker.

use host::Instant;

/// The bytes that were copied ahead of the limit. Unlike an average over a window, it also accounts for large responses.
#[derive(Debug)]
pub(super) struct RateLimit {
    /// Negative after an idle time, down to the bytes of one second.
    ahead_bytes: f64,
    counted_at: Instant,
}

impl RateLimit {
    pub(super) fn new(now: Instant) -> RateLimit {
        RateLimit { ahead_bytes: 0.0, counted_at: now }
    }

    /// Counts copied bytes, and returns whether the next fetch must wait.
    pub(super) fn count(&mut self, bytes: u64, bytes_per_second: f64, now: Instant) -> bool {
        let allowed_bytes = now.saturating_since(self.counted_at).as_secs_f64() * bytes_per_second;
        self.ahead_bytes = (self.ahead_bytes - allowed_bytes).max(-bytes_per_second) + bytes as f64;
        self.counted_at = now;
        self.ahead_bytes > 0.0
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_large_response_delays_the_next_fetch_by_its_whole_time_and_idle_time_saves_one_second() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut limit = RateLimit::new(at(0));
        let steps = [(0, 900), (89, 0), (90, 0), (1000, 10), (1000, 1)];
        assert_eq!(steps.map(|(s, bytes)| limit.count(bytes, 10.0, at(s))), [true, true, false, false, true]);
    }
}
