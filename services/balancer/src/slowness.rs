//! Decides from the times of probes which broker is slow. Unlike the latency of clients, a probe does not depend on what
//! the broker leads, so it also shows the recovery.

use std::collections::BTreeMap;
use std::time::Duration;

/// A slow broker takes this many times as long as the median of the others, and at least `MARGIN` longer.
const FACTOR: u32 = 5;
const MARGIN: Duration = Duration::from_millis(100);
const ROUNDS_TO_DEMOTE: u32 = 3;
const ROUNDS_TO_RECOVER: u32 = 10;
pub(crate) const BROKERS_MIN: usize = 3;

#[derive(Clone, Debug, Default)]
pub(crate) struct Slowness {
    /// By broker: whether it was slow in the last round, and for how many rounds that has been so.
    streaks: BTreeMap<i32, (bool, u32)>,
}

impl Slowness {
    pub(crate) fn observe(&mut self, times: &BTreeMap<i32, Duration>) {
        let earlier = std::mem::take(&mut self.streaks);
        if times.len() < BROKERS_MIN {
            return;
        }
        let mut sorted: Vec<Duration> = times.values().copied().collect();
        sorted.sort_unstable();
        let median = sorted[sorted.len() / 2];
        for (id, time) in times {
            let is_slow = *time > (median * FACTOR).max(median + MARGIN);
            let rounds = earlier.get(id).filter(|(was_slow, _)| *was_slow == is_slow).map_or(0, |(_, n)| *n);
            self.streaks.insert(*id, (is_slow, rounds.saturating_add(1)));
        }
    }

    fn has_been(&self, id: i32, is_slow: bool, rounds_min: u32) -> bool {
        self.streaks.get(&id).is_some_and(|(state, rounds)| *state == is_slow && *rounds >= rounds_min)
    }

    pub(crate) fn slow_brokers(&self) -> impl Iterator<Item = i32> {
        self.streaks.keys().copied().filter(|id| self.has_been(*id, true, ROUNDS_TO_DEMOTE))
    }

    pub(crate) fn has_recovered(&self, id: i32) -> bool {
        self.has_been(id, false, ROUNDS_TO_RECOVER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slow_after(rounds: &[&[u64]]) -> Vec<i32> {
        let mut slowness = Slowness::default();
        for times in rounds {
            slowness.observe(&(1..).zip(times.iter().map(|ms| Duration::from_millis(*ms))).collect());
        }
        slowness.slow_brokers().collect()
    }

    #[test]
    fn only_a_lasting_and_large_difference_from_the_majority_is_slowness() {
        let slow: &[u64] = &[2, 500, 3];
        assert_eq!(slow_after(&[slow; 3]), [2]);
        assert!(slow_after(&[slow, slow, &[2, 2, 2], slow, slow]).is_empty());
        for times in [&[1, 90, 1][..], &[300, 900, 300], &[2, 500, 500], &[2, 500]] {
            assert!(slow_after(&[times; 5]).is_empty(), "{times:?}");
        }
    }
}
