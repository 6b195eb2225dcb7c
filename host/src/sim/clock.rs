//! A simulated node's clock and timers, with skew and drift.
//!
//!     local = local at the last change + time elapsed since then * (1 + drift)
//!
//! **Invariant:** the monotonic clock never goes backwards, and no timer fires early by that clock, even if the drift
//! changes.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::executor::{EventId, Executor, Life};
use crate::clock::ClockSource;
use crate::{Instant, Mutex};

/// The wall-clock time at which a simulation starts: 2026-01-01.
pub(crate) const WALL_START_MS: i64 = 1_767_225_600_000;

/// A machine's hardware clock, which persists across restarts.
#[derive(Default)]
pub(crate) struct Drift {
    wall_ms: i64,
    /// How often the machine was started.
    pub(crate) boots: u64,
    /// Parts per million by which the clock runs too fast.
    ppm: i64,
    /// The virtual time and the local time at which the current drift began.
    since: (Duration, Duration),
    /// Counts changes of `ppm`. Timers are rescheduled after each one.
    changes: u64,
    next_sleeper: u64,
    sleepers: BTreeMap<u64, Waker>,
}

pub(crate) type SharedDrift = Arc<Mutex<Drift>>;

impl Drift {
    pub(crate) fn set_wall_ms(&mut self, wall_ms: i64) {
        self.wall_ms = wall_ms;
    }

    pub(crate) fn set_ppm(&mut self, ppm: i64, now: Duration) {
        self.since = (now, self.local(now));
        self.ppm = ppm.max(-999_999);
        self.changes += 1;
        self.sleepers.values().for_each(Waker::wake_by_ref);
    }

    /// Converts virtual time to this machine's monotonic time.
    fn local(&self, now: Duration) -> Duration {
        let passed = now.saturating_sub(self.since.0).as_nanos() as i128;
        let local = passed + passed * i128::from(self.ppm) / 1_000_000;
        self.since.1 + Duration::from_nanos(local.max(0) as u64)
    }

    /// Converts this machine's monotonic time to virtual time, at the current drift.
    fn global(&self, local: Duration) -> Duration {
        let ahead = local.saturating_sub(self.since.1).as_nanos() as i128;
        let passed = ahead * 1_000_000 / (1_000_000 + i128::from(self.ppm));
        // Rounded up: a timer is never early.
        self.since.0.saturating_add(Duration::from_nanos(u64::try_from(passed + 1).unwrap_or(u64::MAX)))
    }
}

/// The clock of one incarnation.
#[derive(Clone)]
pub(crate) struct SimClock {
    pub(crate) executor: Arc<Executor>,
    pub(crate) life: Life,
    pub(crate) drift: SharedDrift,
}

impl ClockSource for SimClock {
    fn wall_ms(&self) -> i64 {
        let now = self.executor.now();
        let drift = self.drift.lock();
        WALL_START_MS + drift.local(now).as_millis() as i64 + drift.wall_ms
    }

    fn now(&self) -> Instant {
        let now = self.executor.now();
        Instant::from_start(self.drift.lock().local(now))
    }

    fn uptime(&self) -> Duration {
        self.now().since_start()
    }

    fn boot(&self) -> String {
        self.drift.lock().boots.to_string()
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let id = {
            let mut drift = self.drift.lock();
            drift.next_sleeper += 1;
            drift.next_sleeper
        };
        Box::pin(Sleep { clock: self.clone(), deadline: deadline.since_start(), id, set: None })
    }
}

/// A timer. A dropped one leaves no event behind.
struct Sleep {
    clock: SimClock,
    deadline: Duration,
    id: u64,
    /// The wake-up event, and the drift change count that it was computed for.
    set: Option<(EventId, u64)>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let executor = Arc::clone(&self.clock.executor);
        if !executor.is_alive(self.clock.life) {
            return Poll::Pending; // Time has ended for this node.
        }
        let now = executor.now();
        let (id, deadline) = (self.id, self.deadline);
        let (at, change) = {
            let mut drift = self.clock.drift.lock();
            if drift.local(now) >= deadline {
                drift.sleepers.remove(&id);
                return Poll::Ready(());
            }
            drift.sleepers.insert(id, cx.waker().clone());
            (drift.global(deadline), drift.changes)
        };
        if self.set.is_none_or(|(_, reckoned)| reckoned != change) {
            if let Some((event, _)) = self.set.take() {
                executor.cancel(event);
            }
            let drift = Arc::clone(&self.clock.drift);
            let wake = move || {
                let drift = drift.lock();
                if let Some(waker) = drift.sleepers.get(&id) {
                    waker.wake_by_ref();
                }
            };
            self.set = Some((executor.at(at, Some(self.clock.life), wake), change));
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let waker = self.clock.drift.lock().sleepers.remove(&self.id);
        drop(waker);
        if let Some((event, _)) = self.set.take() {
            self.clock.executor.cancel(event);
        }
    }
}
