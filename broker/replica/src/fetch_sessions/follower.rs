//! The session of a follower, on its leader. It remembers what the metadata says about each partition, so a steady
//! fetch looks nothing up. It also knows the records that are in flight, and orders overlapping fetches.
//!
//! ```text
//!   due --> the handler reads --> enough? yes: finish
//!                 ^                       no:  park, and wait
//!                 '--------- replace_changed ---------'
//! ```
//! **Invariant:** an idle partition has nothing that the follower lacks. So a fetch that is dropped loses nothing.

use std::sync::{Arc, MutexGuard, Weak};
use std::task::Poll;

use host::Mutex;
use protocol::ErrorCode;
use tokio::sync::oneshot;

use super::session::{CachedPartition, Session};
use super::{FetchSessions, PartitionRequest, SentRecords};
use crate::partition::waiters::{Isolation, Parked, Wake};
use crate::partition::{Fetched, Partition};

/// Whether a follower may join the ISR of a partition, according to the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eligibility {
    Eligible,
    NotEligible,
    /// The metadata lacks this incarnation of the follower, so its fetches do not count as progress.
    Unknown,
}

/// The local replica that a follower fetches from.
pub type Resolved = (Arc<Partition>, Eligibility);

/// Weak, because an abandoned session must not keep the files of a deleted partition open.
pub(super) type Remembered = (Weak<Partition>, Eligibility);

/// One partition of a fetch, and its latest result.
#[derive(Debug)]
pub struct FollowerRead {
    place: u64,
    is_parked: bool,
    pub request: PartitionRequest,
    /// The handler also stores the error of the read here.
    pub replica: Result<Resolved, ErrorCode>,
    /// None until the read has succeeded.
    pub fetched: Option<Fetched>,
}

impl FollowerRead {
    /// The size of the records, including those that are sent as references.
    pub fn bytes(&self) -> u64 {
        self.fetched.as_ref().map_or(0, |fetched| fetched.records.len() + fetched.referenced_bytes)
    }

    /// The result, unless the read has failed or the follower must truncate its log.
    fn continuation(&self) -> Option<&Fetched> {
        self.fetched.as_ref().filter(|fetched| fetched.diverging.is_none())
    }

    /// Whether the follower needs this result even if the response has fewer than `min_bytes`.
    pub fn ends_wait(&self) -> bool {
        self.continuation().is_none_or(|fetched| {
            let has_commit = fetched.offsets.high_watermark.0 > self.request.high_watermark;
            fetched.is_final || has_commit && self.request.unsent_offset().is_some()
        })
    }

    fn is_at_end(&self) -> bool {
        self.continuation().is_some_and(|fetched| self.request.fetch_offset >= fetched.offsets.log_end.0)
    }

    /// The high watermark and the log start offset that the follower takes from this result. After an error or a
    /// truncation it takes none, and needs them again even if they have not changed.
    fn offsets(&self) -> (i64, i64) {
        self.continuation().map_or((-1, -1), |it| (it.offsets.high_watermark.0, it.offsets.log_start.0))
    }

    fn sent(&self) -> Option<SentRecords> {
        let fetched = self.fetched.as_ref().filter(|_| self.bytes() > 0)?;
        match fetched.completes_epoch {
            true => Some(SentRecords::EndAt(fetched.offsets.log_end.0)),
            false => self.request.unsent_offset().map(SentRecords::BeginAt),
        }
    }
}

/// A session, as one fetch of a follower uses it. Only the newest fetch of a session can read or change it.
#[derive(Debug)]
pub struct FollowerSession {
    /// 0 in a full fetch.
    pub id: i32,
    /// The session gets a slot in the cache when its first response is complete. A follower that gives the fetch up
    /// never learns the id, and could not close it.
    pub(super) wants_slot: bool,
    pub(super) session: Arc<Mutex<Session>>,
    /// The epoch that the session has while this fetch is the newest.
    pub(super) epoch: i32,
}

impl FollowerSession {
    fn lock(&self) -> Option<MutexGuard<'_, Session>> {
        Some(self.session.lock()).filter(|session| session.epoch == self.epoch)
    }

    /// Records that the follower has applied all earlier responses.
    pub fn forget_records_in_flight(&self) {
        if let Some(mut session) = self.lock() {
            session.for_each_active(|_, cached| cached.requested.sent = None);
        }
    }

    /// The partitions that may have something for the follower, in read order. `resolve` runs only for those that the
    /// session does not remember. It forgets them when the terms of the fetches change, and once a second.
    pub fn due(
        &self,
        resolve: impl Fn(&PartitionRequest) -> Result<Resolved, ErrorCode>,
    ) -> Vec<FollowerRead> {
        let Some(mut session) = self.lock() else { return Vec::new() };
        session.activate_changed(|_, _| {});
        let mut reads = Vec::with_capacity(session.active_count());
        session.for_each_active(|place, cached| reads.push(cached.begin_read(place, &resolve)));
        reads
    }

    /// Waits at the partitions of `reads`, and drops those that become idle. Returns the waiter of all partitions.
    pub fn park(&self, reads: &mut Vec<FollowerRead>) -> Option<Arc<Parked>> {
        let mut session = self.lock()?;
        reads.retain_mut(|read| {
            std::mem::replace(&mut read.is_parked, true) || session.park_for_follower(read)
        });
        Some(session.waiter())
    }

    /// Puts a new read into `reads` for each partition that has changed since it was parked.
    pub fn replace_changed(
        &self,
        reads: &mut Vec<FollowerRead>,
        resolve: impl Fn(&PartitionRequest) -> Result<Resolved, ErrorCode>,
    ) {
        let Some(mut session) = self.lock() else { return };
        let changed = session.take_changed();
        for read in reads.iter_mut().filter(|read| changed.binary_search(&(read.place as usize)).is_ok()) {
            *read = session.at(read.place).begin_read(read.place, &resolve);
        }
        for place in changed.into_iter().map(|place| place as u64) {
            if session.activate(place) {
                reads.push(session.at(place).begin_read(place, &resolve));
            }
        }
    }

    /// Keeps the reads that belong in the response, and records that they were sent. Returns the id of the session, or 0
    /// if it ends.
    ///
    /// # Errors
    ///
    /// INVALID_FETCH_SESSION_EPOCH if a newer fetch has begun.
    pub fn finish(
        &self,
        sessions: &FetchSessions,
        reads: &mut Vec<FollowerRead>,
        can_overlap: bool,
    ) -> Result<i32, ErrorCode> {
        let mut session = self.lock().ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
        session.waiting = None;
        // A partition without an unsent offset is reported when the follower has stated its log end.
        reads.retain(|read| {
            read.request.unsent_offset().is_some() && session.record_for_follower(read, can_overlap)
        });
        drop(session);
        Ok(if self.wants_slot { sessions.insert(&self.session, true) } else { self.id })
    }

    /// Completes when the next fetch of the session has begun.
    pub fn superseded(&self) -> impl Future<Output = ()> {
        std::future::poll_fn(|cx| {
            let Some(mut session) = self.lock() else { return Poll::Ready(()) };
            session.waiting = Some(cx.waker().clone());
            Poll::Pending
        })
    }

    /// Queues this fetch. The receiver completes when the previous fetch drops its sender.
    pub fn enqueue(&self) -> (Option<oneshot::Receiver<()>>, oneshot::Sender<()>) {
        let (turn, ended) = oneshot::channel();
        (self.session.lock().last_queued.replace(ended), turn)
    }

    /// Lets a queued fetch act as the newest one.
    pub fn resume(&mut self) {
        self.epoch = self.session.lock().epoch;
    }
}

impl CachedPartition {
    fn begin_read(
        &mut self,
        place: u64,
        resolve: impl Fn(&PartitionRequest) -> Result<Resolved, ErrorCode>,
    ) -> FollowerRead {
        let remembered =
            self.replica.as_ref().and_then(|(it, eligibility)| Some((it.upgrade()?, *eligibility)));
        let replica = remembered.map(Ok).unwrap_or_else(|| {
            let (partition, eligibility) = resolve(&self.requested)?;
            self.replica = Some((Arc::downgrade(&partition), eligibility));
            Ok((partition, eligibility))
        });
        FollowerRead { place, is_parked: false, request: self.requested.clone(), replica, fetched: None }
    }
}

impl Session {
    /// Returns whether the partition stays active. It becomes idle if the follower has all of its records and offsets.
    fn park_for_follower(&mut self, read: &FollowerRead) -> bool {
        let (Ok((partition, _)), Some(fetched)) = (&read.replica, &read.fetched) else { return true };
        let at_any_change = read.request.high_watermark != i64::MAX;
        let wake = Wake { isolation: Isolation::LogEnd, at_any_change };
        let cached = self.at(read.place);
        let has_all = read.is_at_end() && (cached.high_watermark, cached.log_start_offset) == read.offsets();
        let is_idle = self.park(read.place, partition, wake, &fetched.offsets) && has_all;
        if is_idle {
            self.deactivate(read.place);
        }
        !is_idle
    }

    /// Returns whether the response must include the partition.
    fn record_for_follower(&mut self, read: &FollowerRead, can_overlap: bool) -> bool {
        let (high_watermark, log_start_offset) = read.offsets();
        let cached = self.at(read.place);
        let has_changed = cached.record_offsets(high_watermark, log_start_offset);
        if cached.requested.high_watermark != i64::MAX {
            cached.requested.high_watermark = high_watermark;
        }
        if read.fetched.is_none() {
            // The broker may have replaced the replica without a change of the metadata.
            cached.replica = None;
        }
        let sent = read.sent();
        if sent.is_some() {
            cached.requested.sent = sent.filter(|_| can_overlap);
            self.move_to_end(read.place);
        } else if read.is_at_end() {
            self.park_for_follower(read);
        }
        has_changed || sent.is_some() || read.continuation().is_none()
    }
}
