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
/// Fetches wait this long for a renewal, plus the time of two writes: the running one may grant too short a lease. After
/// that they serve their other partitions without waiting.
const RENEWAL_WAIT_MIN: Duration = Duration::from_secs(1);
const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Lease {
    ends: Option<Instant>,
    /// The end of the lease if the current write succeeds.
    pending_end: Option<Instant>,
    is_requested: bool,
    awaited_since: Option<Instant>,
    /// The durations of the last two successful writes. The shorter one counts, because one may include an election.
    write_times: [Duration; 2],
}

impl Lease {
    pub(super) fn covers(&self, time: Instant) -> bool {
        self.ends >= Some(time)
    }

    /// Requests a lease that covers `time`. Returns how long to wait for it.
    pub(super) fn request(&mut self, time: Instant, now: Instant) -> Instant {
        self.is_requested |= self.pending_end < Some(time);
        let write_time = self.write_times[0].min(self.write_times[1]);
        *self.awaited_since.get_or_insert(now) + RENEWAL_WAIT_MAX.min(RENEWAL_WAIT_MIN + 2 * write_time)
    }

    /// Whether the current write grants a lease that covers `time`.
    pub(super) fn is_pending(&self, time: Instant) -> bool {
        self.pending_end >= Some(time)
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    pub(super) fn begin_write(&mut self, now: Instant) {
        self.pending_end = Some(now + LEASE);
        self.is_requested = false;
    }

    pub(super) fn end_write(&mut self, has_succeeded: bool, now: Instant) {
        let end = self.pending_end.take();
        if has_succeeded {
            self.ends = end;
            self.awaited_since = None;
            self.write_times = [end.map_or(Duration::ZERO, |end| now + LEASE - end), self.write_times[0]];
        } else {
            self.is_requested = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_waits_long_enough_for_slow_writes() {
        let (mut lease, at) = (Lease::default(), |s| Instant::from_start(Duration::from_secs(s)));
        for (began, wait_s) in [(0, 1), (2, 1), (4, 5)] {
            assert_eq!(lease.request(at(began), at(began)), at(began + wait_s));
            lease.begin_write(at(began));
            lease.end_write(true, at(began + 2));
        }
    }
}
