//! Keeps a former leader from delivering records that its successor has finished.
//!
//! A broker may not know yet that it has lost a partition, but the share coordinator rejects its writes as soon as the
//! successor has read the state. Each successful write therefore grants a lease, and a successor waits for one lease
//! before it delivers. Acknowledgements renew the lease of a busy queue; other queues make an empty write.

use std::time::Duration;

use host::Instant;

pub(super) const LEASE: Duration = Duration::from_millis(250);
/// Longer than the lease, because the clocks of two brokers run at slightly different rates.
pub(super) const SUCCESSOR_WAIT: Duration = Duration::from_millis(300);
/// Fetches wait this long for a renewal. After that they serve their other partitions without waiting.
const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Lease {
    ends: Option<Instant>,
    /// The end of the lease if the current write succeeds.
    pending_end: Option<Instant>,
    is_requested: bool,
    awaited_since: Option<Instant>,
}

impl Lease {
    pub(super) fn covers(&self, time: Instant) -> bool {
        self.ends >= Some(time)
    }

    /// Requests a lease that covers `time`. Returns how long to wait for it.
    pub(super) fn request(&mut self, time: Instant, now: Instant) -> Instant {
        self.is_requested |= self.pending_end < Some(time);
        *self.awaited_since.get_or_insert(now) + RENEWAL_WAIT_MAX
    }

    /// Whether the current write grants a lease that covers `time`.
    pub(super) fn is_pending(&self, time: Instant) -> bool {
        self.pending_end >= Some(time)
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    pub(super) fn begin_write(&mut self, now: Instant) {
        (self.pending_end, self.is_requested) = (Some(now + LEASE), false);
    }

    pub(super) fn end_write(&mut self, has_succeeded: bool) {
        let end = self.pending_end.take();
        if has_succeeded {
            (self.ends, self.awaited_since) = (end, None);
        } else {
            self.is_requested = true;
        }
    }
}
