//! Deadlines and polling intervals for commands that wait for the cluster.

use std::time::Duration;

use host::{Clock, Instant};

use crate::client::Client;

/// The default for `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// The bounds of the polling interval.
const LOOK_EVERY_MIN: Duration = Duration::from_millis(100);
const LOOK_EVERY_MAX: Duration = Duration::from_secs(5);

/// The `--timeout` of a command that waits. It limits the whole wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    pub asked: Option<Duration>,
}

impl Patience {
    /// The deadline of a wait that starts now.
    pub fn deadline(&self, now: Instant) -> Deadline {
        let limit = self.asked.unwrap_or(WAIT_MAX);
        Deadline { limit, at: Some(now + limit) }
    }

    /// Like `deadline`, but unlimited without `--timeout`, for operations without a typical duration.
    pub fn deadline_if_asked(&self, now: Instant) -> Deadline {
        Deadline { limit: self.asked.unwrap_or(Duration::MAX), at: self.asked.map(|limit| now + limit) }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    pub limit: Duration,
    at: Option<Instant>,
}

impl Deadline {
    /// Sleeps before the next poll, longer if the last poll was slow. Returns false at the deadline.
    pub async fn pause(&self, clock: &Clock, look_took: Duration) -> bool {
        // Polling a large cluster is expensive for its brokers, so sleep most of the time.
        let wait = (look_took * 4).clamp(LOOK_EVERY_MIN, LOOK_EVERY_MAX);
        let next = clock.now() + wait;
        match self.at {
            Some(at) if next > at => {
                clock.sleep_until(at).await;
                false
            }
            _ => {
                clock.sleep_until(next).await;
                true
            }
        }
    }
}

/// Repeats `attempt` while its result is transient, up to the client's time-out. Returns the last result.
pub(crate) async fn retried<F: Future>(
    client: &Client,
    attempt: impl Fn() -> F,
    is_transient: impl Fn(&F::Output) -> bool,
) -> F::Output {
    let clock = client.host.clock();
    let deadline = Patience { asked: Some(client.timeout) }.deadline(clock.now());
    loop {
        let begun = clock.now();
        let result = attempt().await;
        if !is_transient(&result) || !deadline.pause(clock, clock.now() - begun).await {
            return result;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looks_are_as_far_apart_as_they_are_long_and_end_in_time() {
        let world = host::sim::World::new(1);
        let clock = world.host().clock().clone();
        let work = async move {
            let begun = clock.now();
            // The simulated clock goes on a little by itself.
            let passed = || (clock.now() - begun).as_millis() / 50 * 50;
            let deadline = Patience { asked: Some(Duration::from_secs(3)) }.deadline(begun);
            assert!(deadline.pause(&clock, Duration::ZERO).await);
            assert_eq!(passed(), 100);
            assert!(deadline.pause(&clock, Duration::from_millis(500)).await);
            assert_eq!(passed(), 2100);
            assert!(!deadline.pause(&clock, Duration::from_millis(500)).await, "the time is up");
            assert_eq!(passed(), 3000);
            let endless = Patience { asked: None }.deadline_if_asked(begun);
            assert!(endless.pause(&clock, Duration::from_secs(3600)).await);
            assert_eq!(passed(), 8000, "however long a look takes");
        };
        world.block_on(Duration::from_secs(60), work).expect("it ends");
    }
}
