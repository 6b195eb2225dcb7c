//! Decides whether and when a failed request is sent again.

use std::time::Duration;

use crate::failure::Cause;

/// Every temporary failure gets this many retries.
const RETRIES_MIN: u32 = 3;
const BACKOFF_FIRST: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 100 });
/// Above a second, because some stores allow one write per second and key.
const BACKOFF_MAX: Duration = Duration::from_millis(if cfg!(test) { 30 } else { 3000 });

tokio::task_local! {
    /// The library has no way to pass a value from each operation to the transport.
    static POLICY: RetryPolicy;
}

/// How long the requests of an operation are repeated, from the shortest to the longest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RetryPolicy {
    /// A client is waiting, or the next round repeats the operation at no cost.
    Brief,
    /// A small write. It may be the last step of an upload.
    Write,
    Command,
    /// A failure discards the parts that were sent.
    Upload,
}

impl RetryPolicy {
    pub(crate) fn scope<F: Future>(self, operation: F) -> impl Future<Output = F::Output> {
        POLICY.scope(self, operation)
    }

    pub(crate) fn current() -> RetryPolicy {
        POLICY.try_with(|it| *it).unwrap_or(RetryPolicy::Brief)
    }

    /// The pause before the next attempt, or None to give up. `failing_for` counts from the first failure, and
    /// `jitter` is a random value.
    pub(crate) fn pause(
        self,
        cause: &Cause,
        retries: u32,
        failing_for: Duration,
        jitter: u8,
    ) -> Option<Duration> {
        let is_upload = self == RetryPolicy::Upload;
        let (is_lasting, retry_after) = match cause {
            Cause::Response(it) if it.is_temporary() => (self != RetryPolicy::Brief, it.retry_after),
            // An unknown error within a response 200.
            Cause::Response(it) if it.status.is_success() && !it.code.is_empty() => (false, None),
            Cause::Connection(_) => (is_upload, None),
            Cause::Stalled(_) if is_upload => (true, None),
            _ => return None,
        };
        let backoff = BACKOFF_FIRST.saturating_mul(3_u32.saturating_pow(retries)).min(BACKOFF_MAX);
        let backoff = backoff - backoff / 512 * u32::from(jitter);
        let pause = backoff.max(retry_after.unwrap_or_default());
        let limit = Duration::from_secs(match self {
            RetryPolicy::Brief => 10,
            RetryPolicy::Write => 30,
            RetryPolicy::Command | RetryPolicy::Upload => 120,
        });
        ((is_lasting || retries < RETRIES_MIN) && failing_for.saturating_add(pause) <= limit).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Rejection;

    fn response(status: u16, retry_after: Option<Duration>) -> Cause {
        Cause::Response(Rejection { status: status.try_into().unwrap(), retry_after, ..Default::default() })
    }

    #[test]
    fn retries_end_at_the_limit_of_the_operation() {
        let (throttled, broken) = (response(503, None), Cause::Connection(String::new()));
        for (policy, cause, seconds) in [
            (RetryPolicy::Write, &throttled, 30),
            (RetryPolicy::Command, &throttled, 120),
            (RetryPolicy::Upload, &broken, 120),
        ] {
            let pause_after = |seconds| policy.pause(cause, u32::MAX, Duration::from_secs(seconds), 255);
            assert!(pause_after(seconds - 1).is_some() && pause_after(seconds).is_none(), "{policy:?}");
        }
        assert_eq!(RetryPolicy::Command.pause(&broken, RETRIES_MIN, Duration::ZERO, 0), None);
        assert_eq!(RetryPolicy::Upload.pause(&response(403, None), 0, Duration::ZERO, 0), None);
    }

    #[test]
    fn a_retry_waits_for_the_delay_that_the_store_requests() {
        let pause =
            |wanted| RetryPolicy::Upload.pause(&response(429, Some(wanted)), 0, Duration::from_secs(1), 0);
        assert_eq!(pause(Duration::from_secs(7)), Some(Duration::from_secs(7)));
        assert_eq!(pause(Duration::MAX), None);
    }
}
