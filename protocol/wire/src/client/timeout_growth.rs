//! Lets a time-out grow after it has expired, so that a peer that is slow but alive is eventually heard.

use std::time::Duration;

use host::{Instant, Mutex};

/// One doubling is undone after each such period without a time-out. A success undoes nothing, because quick requests
/// would then starve slow ones.
const MEMORY: Duration = Duration::from_secs(60);

/// How often the time-outs for one peer are doubled.
#[derive(Debug, Default)]
pub struct TimeoutGrowth {
    /// The doublings after the last time-out, and its time.
    state: Mutex<(u32, Instant)>,
}

impl TimeoutGrowth {
    fn doublings(&self, now: Instant) -> u32 {
        let (doublings, at) = *self.state.lock();
        let periods = now.saturating_since(at).as_secs() / MEMORY.as_secs();
        doublings.saturating_sub(u32::try_from(periods).unwrap_or(u32::MAX))
    }

    /// The time-out to use instead of `initial`.
    pub fn apply(&self, initial: Duration, now: Instant) -> Duration {
        initial.saturating_mul(2u32.saturating_pow(self.doublings(now)))
    }

    /// Records an expired time-out.
    pub fn timed_out(&self, doublings_max: u32, now: Instant) {
        let doublings = doublings_max.min(self.doublings(now) + 1);
        *self.state.lock() = (doublings, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_doubles_up_to_its_bound_and_shrinks_with_time() {
        let (growth, at) = (TimeoutGrowth::default(), |s| Instant::from_start(Duration::from_secs(s)));
        let seconds = |now| growth.apply(Duration::from_secs(2), at(now)).as_secs();
        for expected in [2, 4, 8, 8] {
            assert_eq!(seconds(10), expected);
            growth.timed_out(2, at(10));
        }
        assert_eq!([69, 70, 130, 1000].map(seconds), [8, 4, 2, 2]);
    }
}
