//! Tracks a follower's position in the metadata log and when it was last caught up (Kafka's `ReplicaState`).
//!
//! ```text
//!   end     10        20        30
//!   has         10        22         it has reached the end seen at the previous check, so it was caught up then
//! ```
//!
//! **Invariant:** this module is pure. Under constant load a follower never reaches the current end of the log, but
//! that alone does not count as lag.

use host::Instant;

/// One follower's replication progress, as seen by one leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The follower's log end offset. None until it has reported one.
    pub(crate) has: Option<i64>,
    caught_up: Option<Instant>,
    /// The time of the last update, and the leader's log end offset at that time.
    last: Option<(Instant, i64)>,
}

impl Progress {
    /// Records that the follower's log ends at `has` and the leader's at `end`.
    pub(crate) fn update(&mut self, has: i64, end: i64, now: Instant) {
        if self.has.is_some_and(|before| has < before) {
            // The follower's disk was restored from a backup, so its earlier progress no longer applies.
            *self = Progress::default();
        }
        self.has = Some(has);
        if has >= end {
            self.caught_up = Some(now);
        } else if let Some((then, end_then)) = self.last
            && has >= end_then
        {
            self.caught_up = self.caught_up.max(Some(then));
        }
        self.last = Some((now, end));
    }

    /// When the follower was last caught up. None if this leader has never seen that.
    pub(crate) fn caught_up(&self) -> Option<Instant> {
        self.caught_up
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_start(Duration::from_secs(seconds))
    }

    #[test]
    fn the_caught_up_time_advances_only_while_a_follower_keeps_up() {
        let mut progress = Progress::default();
        progress.update(5, 10, at(1));
        assert_eq!(progress.caught_up(), None);
        progress.update(10, 20, at(2));
        assert_eq!(progress.caught_up(), Some(at(1)));
        progress.update(30, 30, at(3));
        assert_eq!(progress.caught_up(), Some(at(3)));
        progress.update(31, 40, at(4));
        progress.update(32, 50, at(5));
        assert_eq!((progress.caught_up(), progress.has), (Some(at(3)), Some(32)));
    }
    #[test]
    fn a_follower_that_returns_with_a_shorter_log_was_never_caught_up() {
        let mut progress = Progress::default();
        progress.update(30, 30, at(1));
        progress.update(10, 30, at(2));
        assert_eq!((progress.caught_up(), progress.has), (None, Some(10)));
        progress.update(29, 40, at(3));
        assert_eq!(progress.caught_up(), None, "the end of its former life does not count");
        progress.update(40, 40, at(4));
        assert_eq!(progress.caught_up(), Some(at(4)));
    }
}
