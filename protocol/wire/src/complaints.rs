//! Rate-limited warnings about misbehaving peers.

use std::time::Duration;

use host::{Clock, WarningLimiter};

/// The number of lines per window. Further lines are counted, and the next logged line reports the count.
const LINES_PER_WINDOW: u32 = protocol::bounds::REFUSALS_LOGGED_PER_SECOND;
const WINDOW: Duration = Duration::from_secs(1);

/// Limits the rate of warnings, so that a peer cannot fill the disk with them.
#[derive(Debug)]
pub(crate) struct Complaints {
    limiter: WarningLimiter,
}

impl Complaints {
    pub(crate) fn new(clock: &Clock) -> Complaints {
        Complaints { limiter: WarningLimiter::new(clock, LINES_PER_WINDOW, WINDOW) }
    }

    /// Logs a warning unless the rate limit is reached.
    pub(crate) fn warn(&self, line: impl FnOnce() -> String) {
        match self.limiter.admit() {
            Some(0) => tracing::warn!("{}", line()),
            Some(n) => tracing::warn!("{} ({n} similar messages were suppressed)", line()),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_warnings_are_suppressed_until_the_next_window() {
        let world = host::sim::World::new(1);
        let complaints = Complaints::new(world.host().clock());
        let logged = || (0..1000).filter_map(|_| complaints.limiter.admit()).collect::<Vec<_>>();
        assert_eq!(logged(), [0; LINES_PER_WINDOW as usize]);
        world.run_for(WINDOW);
        assert_eq!(logged()[..2], [1000 - u64::from(LINES_PER_WINDOW), 0]);
    }
}
