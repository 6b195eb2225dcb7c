//! The followers in one log dir that have no space for their leader's records, and when each tries again.
//!
//! A paused follower still fetches now and then, because the response has the leader's log start offset. That is how
//! DeleteRecords frees its space.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::{Instant, Mutex};
use protocol::ids::PartitionId;

const PAUSE_MIN: Duration = Duration::from_secs(5);
/// Limits the traffic for records that are discarded to 10 MB a second.
const DISCARDED_BYTES_PER_MS_MAX: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct PausedFollowers {
    /// Fetchers take no lock while it is false.
    is_used: AtomicBool,
    state: Mutex<Pauses>,
}

#[derive(Debug, Default)]
struct Pauses {
    until: BTreeMap<PartitionId, Instant>,
    /// The end of the latest pause. Pauses end together, because each attempt restarts the session of its fetcher.
    latest: Instant,
}

impl PausedFollowers {
    pub(crate) fn pause(&self, id: PartitionId, discarded_bytes: u64, now: Instant) {
        let mut state = self.state.lock();
        let base = if state.latest > now { state.latest } else { now + PAUSE_MIN };
        let until = base + Duration::from_millis(discarded_bytes / DISCARDED_BYTES_PER_MS_MAX);
        state.latest = until;
        state.until.insert(id, until);
        self.is_used.store(true, Ordering::Relaxed);
    }

    pub(crate) fn contains(&self, id: PartitionId, now: Instant) -> bool {
        self.is_used.load(Ordering::Relaxed)
            && self.state.lock().until.get(&id).is_some_and(|until| now < *until)
    }

    /// Forgets the pauses that have ended. Returns whether any is left.
    pub(crate) fn expire(&self, now: Instant) -> bool {
        let mut state = self.state.lock();
        state.until.retain(|_, until| now < *until);
        self.is_used.store(!state.until.is_empty(), Ordering::Relaxed);
        !state.until.is_empty()
    }

    pub(super) fn resume_all(&self) {
        *self.state.lock() = Pauses::default();
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    #[test]
    fn the_more_is_discarded_the_longer_followers_pause() {
        let (paused, at) =
            (PausedFollowers::default(), |seconds| Instant::from_start(Duration::from_secs(seconds)));
        let id = |partition| PartitionId { topic_id: Uuid(1), partition };
        for partition in 0..100 {
            paused.pause(id(partition), 1_000_000, at(0));
        }
        let count =
            |seconds| (0..100).filter(|partition| paused.contains(id(*partition), at(seconds))).count();
        assert_eq!([5, 10, 15].map(count), [100, 50, 0]);
        assert!(paused.expire(at(14)) && !paused.expire(at(15)));
    }
}
