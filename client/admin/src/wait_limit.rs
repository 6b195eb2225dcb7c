//! Deadlines and polling intervals for commands that wait for the cluster.

use std::time::Duration;

use host::{Clock, Instant};
use protocol::ErrorCode;

use crate::AdminError;
use crate::client::Client;

/// The default for `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// The bounds of the polling interval.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The `--timeout` of a command that waits. It limits the whole wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitLimit {
    pub timeout: Option<Duration>,
}

impl WaitLimit {
    /// The deadline of a wait that starts now.
    pub fn deadline(&self, now: Instant) -> Deadline {
        let limit = self.timeout.unwrap_or(WAIT_MAX);
        Deadline { limit, at: Some(now + limit) }
    }

    /// Like `deadline`, but unlimited without `--timeout`, for operations without a typical duration.
    pub fn deadline_if_set(&self, now: Instant) -> Deadline {
        Deadline { limit: self.timeout.unwrap_or(Duration::MAX), at: self.timeout.map(|limit| now + limit) }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    pub limit: Duration,
    at: Option<Instant>,
}

impl Deadline {
    /// The deadline of a step that starts now and has a limit of its own.
    pub fn at_most(&self, limit: Duration, now: Instant) -> Deadline {
        Deadline {
            limit: limit.min(self.limit),
            at: Some(self.at.map_or(now + limit, |at| at.min(now + limit))),
        }
    }

    pub fn remaining(&self, now: Instant) -> Duration {
        self.at.map_or(Duration::MAX, |at| at.saturating_since(now))
    }

    /// Sleeps before the next poll, longer if the last poll was slow. Returns false at the deadline.
    pub async fn pause(&self, clock: &Clock, poll_took: Duration) -> bool {
        // Polling a large cluster is expensive for its brokers, so sleep most of the time.
        let wait = (poll_took * 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX);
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
    retried_for(client.host.clock(), client.timeout, attempt, is_transient).await
}

async fn retried_for<F: Future>(
    clock: &Clock,
    limit: Duration,
    attempt: impl Fn() -> F,
    is_transient: impl Fn(&F::Output) -> bool,
) -> F::Output {
    let deadline = WaitLimit { timeout: Some(limit) }.deadline(clock.now());
    loop {
        let begun = clock.now();
        let result = attempt().await;
        if !is_transient(&result) || !deadline.pause(clock, clock.now() - begun).await {
            return result;
        }
    }
}

/// Repeats `attempt` while the cluster replaces a failed broker.
///
/// A broker that hangs can use up the whole wait. If it is fenced by then, one more attempt follows.
pub(crate) async fn across_brokers<F: Future>(
    client: &Client,
    attempt: impl Fn() -> F,
    is_transient: impl Fn(&F::Output) -> bool,
) -> F::Output {
    let result = retried_for(client.host.clock(), client.failover_wait, &attempt, &is_transient).await;
    if is_transient(&result) && has_lost_broker(client).await { attempt().await } else { result }
}

/// Whether fewer brokers are live than the client has seen last.
async fn has_lost_broker(client: &Client) -> bool {
    let before = client.cluster.view().brokers.len();
    before > 0 && client.metadata(Some(&[])).await.is_ok_and(|metadata| metadata.brokers.len() < before)
}

/// Repeats an idempotent request while the active controller changes.
pub(crate) async fn across_controllers<T, F: Future<Output = Result<T, AdminError>>>(
    client: &Client,
    attempt: impl Fn() -> F,
) -> Result<T, AdminError> {
    Box::pin(retried(client, attempt, is_of_former_controller)).await
}

fn is_of_former_controller<T>(result: &Result<T, AdminError>) -> bool {
    result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::NotController))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_refusal_of_a_former_controller_is_retried() {
        let world = host::sim::World::new(1);
        let client = Client::with_options(world.host(), vec!["b:1".to_owned()], Default::default());
        let work = async move {
            let codes =
                host::Mutex::new(vec![ErrorCode::None, ErrorCode::InvalidConfig, ErrorCode::NotController]);
            let attempt =
                || std::future::ready(crate::error::check("it", codes.lock().pop().unwrap().code(), None));
            assert_eq!(
                across_controllers(&client, attempt).await.unwrap_err().code(),
                Some(ErrorCode::InvalidConfig)
            );
        };
        world.block_on(Duration::from_secs(60), work).expect("it ends");
    }

    #[test]
    fn an_attempt_that_timed_out_is_repeated_within_the_wait_for_a_failover() {
        let world = host::sim::World::new(1);
        let client = Client::with_options(world.host(), vec!["b:1".to_owned()], Default::default());
        let work = async move {
            for (wait_s, succeeds) in [(10, false), (30, true)] {
                let mut client = client.clone();
                client.failover_wait = Duration::from_secs(wait_s);
                let clock = client.host.clock();
                let replaced = clock.now() + Duration::from_secs(14);
                let attempt = || async {
                    let is_replaced = clock.now() >= replaced;
                    if !is_replaced {
                        clock.sleep(Duration::from_secs(10)).await;
                    }
                    is_replaced
                };
                assert_eq!(across_brokers(&client, attempt, |is_done| !is_done).await, succeeds);
            }
        };
        world.block_on(Duration::from_secs(120), work).expect("it ends");
    }

    #[test]
    fn slow_polls_lengthen_the_pause_until_the_deadline() {
        let world = host::sim::World::new(1);
        let clock = world.host().clock().clone();
        let work = async move {
            let begun = clock.now();
            // The simulated clock advances a little by itself.
            let passed = || (clock.now() - begun).as_millis() / 50 * 50;
            let deadline = WaitLimit { timeout: Some(Duration::from_secs(3)) }.deadline(begun);
            assert!(deadline.pause(&clock, Duration::ZERO).await);
            assert_eq!(passed(), 100);
            assert!(deadline.pause(&clock, Duration::from_millis(500)).await);
            assert_eq!(passed(), 2100);
            assert!(!deadline.pause(&clock, Duration::from_millis(500)).await, "the time is up");
            assert_eq!(passed(), 3000);
            let endless = WaitLimit { timeout: None }.deadline_if_set(begun);
            assert!(endless.pause(&clock, Duration::from_secs(3600)).await);
            assert_eq!(passed(), 8000, "however long a poll takes");
        };
        world.block_on(Duration::from_secs(60), work).expect("it ends");
    }
}
