//! Limits how often a repeated warning is logged, so that a lasting fault or a peer cannot fill the disk.

use std::time::Duration;

use crate::{Clock, Instant, Mutex};

/// Admits a number of lines in each window of time, and counts the others.
#[derive(Debug)]
pub struct WarningLimiter {
    clock: Clock,
    lines_per_window: u32,
    window: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// None before the first line.
    window_start: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

impl WarningLimiter {
    pub fn new(clock: &Clock, lines_per_window: u32, window: Duration) -> WarningLimiter {
        WarningLimiter { clock: clock.clone(), lines_per_window, window, state: Mutex::default() }
    }

    /// Returns the number of lines suppressed since the last admitted one, or None to suppress this line too. The
    /// caller logs the line, so that it has the caller's target.
    pub fn admit(&self) -> Option<u64> {
        let now = self.clock.now();
        let mut state = self.state.lock();
        if state.window_start.is_none_or(|start| now - start >= self.window) {
            state.window_start = Some(now);
            state.lines = 0;
        }
        if state.lines == self.lines_per_window {
            state.suppressed += 1;
            return None;
        }
        state.lines += 1;
        Some(std::mem::take(&mut state.suppressed))
    }

    /// Admits the next line immediately. Call it when the fault has ended, so that a new one is reported.
    pub fn reset(&self) {
        *self.state.lock() = State::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_above_the_limit_are_counted_and_reported_in_the_next_window() {
        let world = crate::sim::World::new(1);
        let window = Duration::from_secs(1);
        let limiter = WarningLimiter::new(world.host().clock(), 3, window);
        let logged = || (0..1000).filter_map(|_| limiter.admit()).collect::<Vec<_>>();
        assert_eq!(logged(), [0, 0, 0]);
        world.run_for(window);
        assert_eq!(logged(), [997, 0, 0]);
        limiter.reset();
        assert_eq!(limiter.admit(), Some(0));
    }
}
