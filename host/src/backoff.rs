//! The waits between the attempts of a retry loop.

use std::time::Duration;

use crate::Entropy;

/// The largest part of a wait that is left out at random, in thousandths.
const JITTER_PER_MILLE: u32 = 200;

/// Waits that double from a minimum to a maximum. Each is up to a fifth shorter, so that callers that failed together
/// do not retry together.
#[derive(Clone, Debug)]
pub struct Backoff {
    entropy: Entropy,
    wait_min: Duration,
    wait_max: Duration,
    next: Duration,
}

impl Backoff {
    pub fn new(entropy: &Entropy, wait_min: Duration, wait_max: Duration) -> Backoff {
        let wait_min = wait_min.min(wait_max);
        Backoff { entropy: entropy.clone(), wait_min, wait_max, next: wait_min }
    }

    /// The wait before the next attempt.
    pub fn next_wait(&mut self) -> Duration {
        let wait = self.next;
        self.next = wait.saturating_mul(2).min(self.wait_max);
        wait - wait / 1000 * self.entropy.below(u64::from(JITTER_PER_MILLE) + 1) as u32
    }

    /// Starts again with the shortest wait. Call it after a success.
    pub fn reset(&mut self) {
        self.next = self.wait_min;
    }

    /// Whether the waits have stopped growing.
    pub fn is_at_max(&self) -> bool {
        self.next == self.wait_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backoff(seed: u64) -> Backoff {
        Backoff::new(&Entropy::seeded(seed), Duration::from_millis(100), Duration::from_millis(500))
    }

    #[test]
    fn waits_double_up_to_the_maximum_and_restart_after_a_reset() {
        let mut backoff = backoff(1);
        for _ in 0..100 {
            for full_ms in [100, 200, 400, 500, 500] {
                assert_eq!(backoff.is_at_max(), full_ms == 500);
                let wait_ms = backoff.next_wait().as_millis();
                assert!((full_ms * 4 / 5..=full_ms).contains(&wait_ms), "{wait_ms} for {full_ms}");
            }
            backoff.reset();
        }
    }

    #[test]
    fn callers_wait_for_different_times() {
        let waits: std::collections::BTreeSet<_> = (0..20).map(|seed| backoff(seed).next_wait()).collect();
        assert!(waits.len() > 10, "{waits:?}");
    }

    #[test]
    fn the_longest_duration_does_not_overflow() {
        let mut backoff = Backoff::new(&Entropy::seeded(1), Duration::MAX, Duration::MAX);
        assert!(backoff.next_wait() > Duration::MAX / 2 && backoff.is_at_max());
    }
}
