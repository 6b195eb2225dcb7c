//! Measures the CPU time of requests, so that clients can be throttled by request quotas (KIP-124).
//!
//! Time that a handler spends waiting does not count.

use std::time::Duration;

use host::Instant;

use crate::context::Context;

/// The CPU time quotas of clients. No method may block.
pub trait RequestTimeQuotas: Send + Sync {
    /// Whether a quota applies to the request.
    fn is_limited(&self, context: &Context) -> bool;

    /// Records the time of a request, throttles the client if necessary, and returns the throttle time.
    fn charge(&self, context: &Context, taken: Duration) -> Duration;
}

/// Measures one request.
pub(crate) struct Meter {
    context: Context,
    taken: Duration,
}

impl Meter {
    /// Returns None if no quota applies.
    pub(crate) fn of(context: &Context) -> Option<Meter> {
        let is_limited = context.shared.request_time_quotas()?.is_limited(context);
        is_limited.then(|| Meter { context: context.clone(), taken: Duration::ZERO })
    }

    pub(crate) fn now(&self) -> Instant {
        self.context.shared.clock().now()
    }

    /// Adds the time of one poll of the handler.
    pub(crate) fn add_since(&mut self, started: Instant) {
        self.taken += self.now() - started;
    }

    /// Charges the measured time. Returns the throttle time in milliseconds.
    pub(crate) fn charge(&self) -> i32 {
        let Some(quotas) = self.context.shared.request_time_quotas() else { return 0 };
        i32::try_from(quotas.charge(&self.context, self.taken).as_millis()).unwrap_or(i32::MAX)
    }
}
