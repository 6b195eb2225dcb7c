//! The requests that wait at a partition. Producers wait for a commit, and fetches wait for records.
//!
//! ```text
//!   committed:  [offset 7]   [offset 9]      [offset 12]        woken in offset order, up to the high watermark
//!                                 ^ high watermark 10
//!   fetches:    beyond 10 at least 1 byte    beyond 10 at least 64 KiB
//! ```
//! **Invariant:** a waiter is woken only if it can continue. Waiters are checked under the lock that also protects the
//! high watermark, so no wake-up is lost. No request waits at a partition that cannot satisfy it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use host::Mutex;
use protocol::ids::Offset;
use tokio::sync::{Notify, oneshot};

use crate::partition::Offsets;

/// How a wait for a commit ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commit {
    Reached,
    /// This broker is no longer the leader, so it is unknown whether the records will be committed.
    Lost,
}

/// How far a client may read (Kafka's `FetchIsolation`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
    /// A follower.
    LogEnd,
}

/// When a parked fetch is woken.
#[derive(Clone, Copy, Debug)]
pub struct Wake {
    pub isolation: Isolation,
    /// Also without new records, for a follower whose clients wait for the high watermark.
    pub at_any_change: bool,
}

impl From<Isolation> for Wake {
    fn from(isolation: Isolation) -> Wake {
        Wake { isolation, at_any_change: false }
    }
}

/// A fetch that waits at several partitions for a total number of bytes.
#[derive(Debug)]
pub struct Parked {
    missing_bytes: AtomicI64,
    notify: Notify,
    /// The indexes of the partitions that changed after they were read. Only these are read again.
    moved: Mutex<Vec<usize>>,
}

impl Parked {
    pub fn new(missing_bytes: i64) -> Arc<Parked> {
        let missing_bytes = AtomicI64::new(missing_bytes);
        Arc::new(Parked { missing_bytes, notify: Notify::new(), moved: Mutex::default() })
    }

    /// Counts bytes that became readable, and wakes the fetch when they are enough.
    fn credit(&self, bytes: i64) -> bool {
        let before = self.missing_bytes.fetch_sub(bytes, Ordering::AcqRel);
        let is_enough = before <= bytes;
        if is_enough {
            self.notify.notify_one();
        }
        is_enough
    }

    /// Wakes the fetch even if bytes are still missing.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits for a wake-up. A wake-up before the call counts.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Records that the partition with this index changed after it was read.
    pub fn note(&self, place: usize) {
        self.moved.lock().push(place);
    }

    /// Takes the indexes of the changed partitions, sorted and without duplicates.
    pub fn take_moved(&self) -> Vec<usize> {
        let mut moved = std::mem::take(&mut *self.moved.lock());
        moved.sort_unstable();
        moved.dedup();
        moved
    }
}

/// A fetch at one of its partitions.
#[derive(Debug)]
struct ParkedFetch {
    parked: Arc<Parked>,
    /// The index of this partition in the fetch.
    place: usize,
    is_noted: bool,
    wake: Wake,
    /// The readable end offset when the fetch started to wait.
    beyond: Offset,
}

impl ParkedFetch {
    fn note(&mut self) {
        if !std::mem::replace(&mut self.is_noted, true) {
            self.parked.note(self.place);
        }
    }
}

/// The waiters of one partition.
#[derive(Debug, Default)]
pub struct Waiters {
    next_id: u64,
    commits: BTreeMap<(Offset, u64), oneshot::Sender<Commit>>,
    fetches: BTreeMap<u64, ParkedFetch>,
}

impl Waiters {
    fn id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Waits until the high watermark has passed `last_offset`.
    pub fn wait_for_commit(&mut self, last_offset: Offset) -> oneshot::Receiver<Commit> {
        let (sender, receiver) = oneshot::channel();
        let id = self.id();
        // Abandoned waits keep their entries until the offset is committed, so remove them as the map grows.
        if self.commits.len().is_power_of_two() {
            self.commits.retain(|_, waiting| !waiting.is_closed());
        }
        self.commits.insert((last_offset, id), sender);
        receiver
    }

    /// Parks a fetch until records after `beyond` are readable. Returns the id for `unpark`.
    pub fn park(
        &mut self,
        (parked, place): (&Arc<Parked>, usize),
        wake: impl Into<Wake>,
        beyond: Offset,
    ) -> u64 {
        let id = self.id();
        let fetch =
            ParkedFetch { parked: Arc::clone(parked), place, is_noted: false, wake: wake.into(), beyond };
        self.fetches.insert(id, fetch);
        id
    }

    pub fn unpark(&mut self, id: u64) {
        self.fetches.remove(&id);
    }

    /// Wakes the waiters that can continue at the new offsets. `bytes` became readable with the high watermark.
    pub fn advance(&mut self, offsets: &Offsets, bytes: u64) {
        while let Some(first) = self.commits.first_entry()
            && first.key().0 < offsets.high_watermark
        {
            // The receiver may have stopped waiting.
            let _ = first.remove().send(Commit::Reached);
        }
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.fetches.retain(|_, fetch| {
            fetch.note();
            if offsets.readable_end(fetch.wake.isolation) <= fetch.beyond && !fetch.wake.at_any_change {
                return true;
            }
            if fetch.wake.isolation == Isolation::ReadUncommitted {
                return !fetch.parked.credit(bytes);
            }
            // Bytes are not counted for read_committed consumers and followers. They wake up and read again.
            fetch.parked.wake();
            false
        });
    }

    /// Wakes all waiters, because this broker no longer leads the partition.
    pub fn lose(&mut self) {
        for (_, waiting) in std::mem::take(&mut self.commits) {
            let _ = waiting.send(Commit::Lost);
        }
        for (_, mut fetch) in std::mem::take(&mut self.fetches) {
            fetch.note();
            fetch.parked.wake();
        }
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.commits.len() + self.fetches.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advance(waiters: &mut Waiters, high_watermark: i64, last_stable: i64, bytes: u64) {
        let (high_watermark, last_stable) = (Offset(high_watermark), Offset(last_stable));
        let offsets = Offsets { log_start: Offset(0), last_stable, high_watermark, log_end: high_watermark };
        waiters.advance(&offsets, bytes);
    }

    fn is_woken(parked: &Parked) -> bool {
        let mut woken = std::pin::pin!(parked.woken());
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        woken.as_mut().poll(&mut context).is_ready()
    }

    #[test]
    fn a_commit_wakes_only_waiters_below_the_high_watermark() {
        let mut waiters = Waiters::default();
        let mut at: Vec<_> = [9, 7, 12].into_iter().map(|o| waiters.wait_for_commit(Offset(o))).collect();
        advance(&mut waiters, 10, 10, 1);
        assert_eq!(at[0].try_recv(), Ok(Commit::Reached));
        assert_eq!(at[1].try_recv(), Ok(Commit::Reached));
        assert!(at[2].try_recv().is_err(), "12 is not below 10");
        waiters.lose();
        assert_eq!(at[2].try_recv(), Ok(Commit::Lost));
        assert_eq!(waiters.len(), 0);
    }

    #[test]
    fn a_fetch_is_woken_when_its_bytes_are_there() {
        let mut waiters = Waiters::default();
        let parked = Parked::new(100);
        waiters.park((&parked, 0), Isolation::ReadUncommitted, Offset(5));
        advance(&mut waiters, 5, 5, 1000);
        assert!(!is_woken(&parked), "nothing beyond 5 is readable");
        advance(&mut waiters, 6, 5, 60);
        assert!(!is_woken(&parked), "60 of 100 bytes");
        advance(&mut waiters, 7, 5, 60);
        assert!(is_woken(&parked));
        assert_eq!(waiters.len(), 0, "who is woken is not kept");
    }

    #[test]
    fn a_fetch_is_notified_of_its_changed_partitions() {
        let (mut one, mut two) = (Waiters::default(), Waiters::default());
        let parked = Parked::new(100);
        one.park((&parked, 7), Isolation::ReadUncommitted, Offset(5));
        two.park((&parked, 8), Isolation::ReadUncommitted, Offset(5));
        advance(&mut one, 6, 6, 60);
        advance(&mut one, 7, 7, 30);
        assert!(!is_woken(&parked), "90 of 100 bytes");
        assert_eq!(parked.take_moved(), [7]);
        two.lose();
        assert!(is_woken(&parked), "it cannot be waited for any more");
        assert_eq!(parked.take_moved(), [8]);
    }

    #[test]
    fn a_follower_waits_for_the_log_end() {
        let mut waiters = Waiters::default();
        let parked = Parked::new(1);
        waiters.park((&parked, 0), Isolation::LogEnd, Offset(5));
        let mut offsets = Offsets {
            log_start: Offset(0),
            last_stable: Offset(5),
            high_watermark: Offset(5),
            log_end: Offset(5),
        };
        waiters.advance(&offsets, 0);
        assert!(!is_woken(&parked));
        offsets.log_end = Offset(6);
        waiters.advance(&offsets, 0);
        assert!(is_woken(&parked), "though nothing of it is committed");
    }

    #[test]
    fn a_read_committed_fetch_waits_for_the_last_stable_offset() {
        let mut waiters = Waiters::default();
        let parked = Parked::new(1);
        waiters.park((&parked, 0), Isolation::ReadCommitted, Offset(5));
        advance(&mut waiters, 9, 5, 100);
        assert!(!is_woken(&parked), "the transaction is still open");
        advance(&mut waiters, 10, 10, 10);
        assert!(is_woken(&parked));
    }

    #[test]
    fn producers_that_gave_up_do_not_pile_up() {
        let mut waiters = Waiters::default();
        for offset in 0..10_000 {
            drop(waiters.wait_for_commit(Offset(offset)));
        }
        assert!(waiters.len() <= 4, "{}", waiters.len());
    }
}
