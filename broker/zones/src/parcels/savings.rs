//! Whether the steering of a topic in the mode `auto` saves bytes between zones. This code has no I/O.
//!
//! Steering keeps a batch from crossing zones once or twice, but each batch then needs a call to the leader and further
//! fetches. So it pays only for batches above a certain size.

use std::time::Duration;

use host::Instant;

/// With batches of this size, steered and other clients caused the same traffic between zones.
const BREAK_EVEN_BATCH_BYTES: usize = 500;
const GAIN_BYTES_MIN: i64 = 8 << 10;
/// A change moves all clients, and other brokers may get larger batches. So steering is slow to end.
const LOSS_BYTES_MIN: i64 = 16 << 20;
const STEERED_MIN: Duration = Duration::from_secs(3600);
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// What steering saves for one batch. A batch that alone pays for an upload always saves.
pub(super) fn gain_bytes(batch_bytes: usize, upload_break_even_bytes: usize) -> i64 {
    batch_bytes as i64 - BREAK_EVEN_BATCH_BYTES.min(upload_break_even_bytes) as i64
}

/// What one broker has seen of a topic since its steering has begun or ended.
pub(super) struct Savings {
    is_steered: bool,
    /// The bytes that a change would have saved recently.
    missed_bytes: i64,
    next_request: Instant,
}

impl Savings {
    pub(super) fn new(now: Instant, is_steered: bool) -> Savings {
        let wait = if is_steered { STEERED_MIN } else { Duration::ZERO };
        Savings { is_steered, missed_bytes: 0, next_request: now + wait }
    }

    /// Counts a batch. Returns whether the broker must now request a change.
    pub(super) fn observe(&mut self, now: Instant, is_steered: bool, gain: i64) -> bool {
        if is_steered != self.is_steered {
            *self = Savings::new(now, is_steered);
        }
        let (missed, limit) = if is_steered { (-gain, LOSS_BYTES_MIN) } else { (gain, GAIN_BYTES_MIN) };
        self.missed_bytes = (self.missed_bytes + missed).clamp(0, limit);
        let is_due = self.missed_bytes == limit && now >= self.next_request;
        if is_due {
            self.next_request = now + REQUEST_INTERVAL;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second of the first request, with 100 batches a second for two hours.
    fn first_request(is_steered: bool, batch_bytes: impl Fn(u64) -> usize) -> Option<u64> {
        let mut savings = Savings::new(Instant::default(), is_steered);
        let at = |tick| Instant::from_start(Duration::from_millis(10 * tick));
        (0..720_000)
            .find(|tick| savings.observe(at(*tick), is_steered, gain_bytes(batch_bytes(*tick), usize::MAX)))
            .map(|it| it / 100)
    }

    #[test]
    fn steering_begins_soon_with_large_batches_and_ends_after_an_hour_with_small_ones() {
        let rarely_large = |tick: u64| if tick.is_multiple_of(50) { 5000 } else { 200 };
        assert_eq!([first_request(false, |_| 1000), first_request(true, |_| 1000)], [Some(0), None]);
        assert_eq!(
            [first_request(false, rarely_large), first_request(true, rarely_large)],
            [None, Some(3600)]
        );
    }
}
