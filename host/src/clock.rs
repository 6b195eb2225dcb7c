//! The wall clock, the monotonic clock and timers.

use std::ops::{Add, Sub};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use crate::Mutex;
use crate::time_bounds::{ExpectedTime, Reading, TimeBounds, TimeReport, is_near};

/// A point on the host's monotonic clock, measured from the host's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(Duration);

impl Instant {
    pub fn from_start(since_start: Duration) -> Instant {
        Instant(since_start)
    }

    pub fn since_start(self) -> Duration {
        self.0
    }

    /// Zero if `earlier` is later.
    pub fn saturating_since(self, earlier: Instant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(duration))
    }
}

impl Sub<Instant> for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        self.saturating_since(earlier)
    }
}

/// The real or simulated implementation of a clock.
pub(crate) trait ClockSource: Send + Sync {
    fn wall_ms(&self) -> i64;
    fn now(&self) -> Instant;
    /// The time since boot, including time spent suspended.
    fn uptime(&self) -> Duration;
    /// An id that changes with every boot.
    fn boot(&self) -> String;
    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Future<Output = ()> + Send>>;
    /// How long after its deadline a timer expires on average.
    fn timer_delay(&self) -> Duration {
        Duration::ZERO
    }
}

/// The host's clock. In simulation it may run ahead, behind, too fast or too slow; timers do too.
#[derive(Clone)]
pub struct Clock {
    source: Arc<dyn ClockSource>,
    shared: Arc<Shared>,
}

struct Shared {
    expected: Mutex<ExpectedTime>,
    /// `ExpectedTime::steady_start_ms`, or `NOT_STEADY`. With it, requests read the time without the lock.
    steady_start_ms: AtomicI64,
}

const NOT_STEADY: i64 = i64::MIN;

/// A time-out expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed;

impl Clock {
    pub(crate) fn new(source: Arc<dyn ClockSource>) -> Clock {
        let shared = Shared { expected: Mutex::default(), steady_start_ms: AtomicI64::new(NOT_STEADY) };
        let clock = Clock { source, shared: Arc::new(shared) };
        // Initialize the expected time from the current reading.
        clock.bounds();
        clock
    }

    /// Milliseconds since 1970 by the wall clock, which may jump. For times shown to users or sent to clients.
    pub fn wall_ms(&self) -> i64 {
        self.source.wall_ms()
    }

    /// A lower bound of the current time in ms since 1970, for deciding whether data has expired. Forward jumps of the
    /// wall clock do not affect it. It is 0 until the time is confirmed, so nothing expires before then.
    pub fn earliest_ms(&self) -> i64 {
        self.bounds().earliest_ms
    }

    /// An upper bound of the current time, for timestamping data that expires later. Backward jumps of the wall clock
    /// do not affect it.
    pub fn latest_ms(&self) -> i64 {
        self.bounds().latest_ms
    }

    pub fn bounds(&self) -> TimeBounds {
        let now = self.reading();
        if is_near(self.shared.steady_start_ms.load(Ordering::Relaxed), now.start_ms()) {
            return TimeBounds { earliest_ms: now.wall_ms, latest_ms: now.wall_ms };
        }
        self.update(|expected| expected.bounds(self.reading()))
    }

    /// How far the wall clock is ahead of the expected time, or 0 if they agree.
    pub fn jumped_ms(&self) -> i64 {
        self.update(|expected| expected.jumped_ms(self.reading()))
    }

    /// The time to report to other nodes.
    pub fn report(&self) -> TimeReport {
        self.update(|expected| expected.report(self.reading()))
    }

    /// Adopts another node's upper time bound if this node's time is not confirmed.
    pub fn assume(&self, latest_ms: i64) {
        self.update(|expected| expected.assume(latest_ms, self.reading()));
    }

    /// Trusts the current wall-clock time. For use when no other node can confirm it.
    pub fn believe(&self) {
        self.update(|expected| expected.believe());
    }

    /// Adopts the time that most nodes agree on.
    pub fn hear(&self, time_ms: i64) {
        self.update(|expected| expected.hear(time_ms, self.reading()));
    }

    /// Serializes the time state, so that the next process can restore it with `recall`. None if the time is not
    /// confirmed.
    pub fn remember(&self) -> Option<String> {
        self.update(|expected| expected.remember(self.reading(), &self.source.boot()))
    }

    /// Restores the state from `remember`. Returns false and changes nothing if the text is corrupt or from a later
    /// release.
    pub fn recall(&self, text: &str) -> bool {
        self.update(|expected| expected.recall(text, self.reading(), &self.source.boot()))
    }

    fn update<T>(&self, change: impl FnOnce(&mut ExpectedTime) -> T) -> T {
        let mut expected = self.shared.expected.lock();
        let result = change(&mut expected);
        self.shared
            .steady_start_ms
            .store(expected.steady_start_ms().unwrap_or(NOT_STEADY), Ordering::Relaxed);
        result
    }

    fn reading(&self) -> Reading {
        // Read the uptime first, so that a pause between the two reads looks like a forward jump.
        let uptime_ms = self.source.uptime().as_millis() as i64;
        Reading { wall_ms: self.source.wall_ms(), uptime_ms }
    }

    /// The current time of the monotonic clock.
    pub fn now(&self) -> Instant {
        self.source.now()
    }

    pub async fn sleep(&self, duration: Duration) {
        self.sleep_until(self.now() + duration).await;
    }

    pub fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.source.sleep_until(deadline)
    }

    /// The deadline for a timer that should expire as close to `time` as possible, even if that is before it.
    pub fn deadline_near(&self, time: Instant) -> Instant {
        Instant(time.0.saturating_sub(self.source.timer_delay()))
    }

    /// Waits for `future`, but no longer than `limit`; then the future is dropped.
    pub async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Result<F::Output, Elapsed> {
        self.timeout_at(self.now() + limit, future).await
    }

    pub async fn timeout_at<F: Future>(&self, deadline: Instant, future: F) -> Result<F::Output, Elapsed> {
        let mut future = pin!(future);
        // Most futures are ready immediately, so the timer is registered only when needed.
        let mut sleep = None;
        std::future::poll_fn(|cx: &mut Context<'_>| {
            if let Poll::Ready(output) = future.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            let sleep = sleep.get_or_insert_with(|| self.sleep_until(deadline));
            sleep.as_mut().poll(cx).map(|()| Err(Elapsed))
        })
        .await
    }
}

impl std::fmt::Debug for Clock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Clock({:?})", self.now())
    }
}
