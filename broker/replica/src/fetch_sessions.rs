//! Incremental fetch sessions (KIP-227): a client lists its partitions once, and later fetches carry only changes.
//!
//! ```text
//!   epoch 0: all partitions                    -> all partitions, session 7
//!   epoch 1: changed and forgotten partitions  -> partitions with records, errors or new offsets
//!   epoch -1, or 0 again: closes the session
//! ```
//!
//! Eviction follows Kafka's `FetchSessionCache`. A new session first evicts one that has been unused for two minutes.
//! Otherwise, a follower's session evicts the smallest consumer session. Otherwise, it evicts one that is no larger and
//! is more than two minutes old. A client that gets no slot uses full fetches.
//!
//! An incremental fetch reads only the partitions that may have changed (`session.rs`). It reads all of them if its
//! [`ReadTerms`] differ, and once a second, which also shows the leader that a follower is still caught up.
//!
//! **Invariant:** the cache lock and a session lock are never held together. Slots and bytes are bounded.

pub mod follower;
mod session;

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Entropy, Host, Instant, Map, Mutex};
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, Str, Uuid, bounds};

use follower::FollowerSession;
pub use session::{PartitionRequest, SentRecords, TopicRef};
use session::{Session, SessionKey, has_records};

use crate::partition::read_set::PartitionRead;
use crate::partition::waiters::{Isolation, Parked};
use crate::partition::{Offsets, Partition};

/// `INITIAL_EPOCH` requests a new session. `FINAL_EPOCH` requests a fetch without a session.
pub const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// A session's last use is updated at most this often, because all fetches share the lock of the cache.
const USE_PRECISION: Duration = Duration::from_secs(1);

/// The parts of a Fetch request that sessions use.
#[derive(Debug)]
pub struct SessionRequest {
    pub session_id: i32,
    pub epoch: i32,
    pub uses_topic_ids: bool,
    pub terms: ReadTerms,
    pub requested: Vec<PartitionRequest>,
    pub forgotten: Vec<(TopicRef, i32)>,
}

/// Everything besides its own state and parameters that decides the response for a partition without new records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadTerms {
    pub metadata_end_offset: i64,
    /// Stands for the client's principal and address.
    pub connection_id: u64,
    pub version: i16,
    /// The broker id and epoch of a follower.
    pub follower: Option<(i32, i64)>,
    pub isolation_level: i8,
    pub has_invalid_bytes_max: bool,
}

/// The request and response of one partition.
#[derive(Debug)]
pub struct PartitionResponse {
    pub requested: PartitionRequest,
    pub data: PartitionData,
}

/// Whether the fetch of a consumer is sessionless, full or incremental.
#[derive(Debug)]
pub struct FetchContext(FetchKind);

#[derive(Debug)]
enum FetchKind {
    Sessionless,
    /// A full fetch that requests a new session.
    Full {
        uses_topic_ids: bool,
    },
    Incremental {
        session_id: i32,
        session: Arc<Mutex<Session>>,
        /// The epoch that the session has while this fetch is the newest.
        epoch: i32,
        idle: Option<Arc<Parked>>,
    },
}

impl FetchContext {
    /// The waiter of the partitions that this fetch leaves out.
    pub fn idle(&self) -> Option<Arc<Parked>> {
        let FetchKind::Incremental { idle, .. } = &self.0 else { return None };
        idle.clone()
    }

    /// The idle partitions that have changed since the fetch began.
    pub fn take_changed(&self) -> Vec<PartitionRead<PartitionRequest>> {
        let mut reads = Vec::new();
        if let Some(mut session) = self.session() {
            session.activate_changed(|requested, parked| {
                let partition = parked.partition().ok_or(ErrorCode::NotLeaderOrFollower);
                reads.push(PartitionRead { request: requested.clone(), partition });
            });
        }
        reads
    }

    /// Lets later fetches leave out these partitions until their offsets change. Call this just before `finish`.
    pub fn set_idle<'a>(
        &self,
        isolation: Isolation,
        partitions: impl Iterator<Item = (&'a PartitionRequest, &'a Arc<Partition>, &'a Offsets)>,
    ) {
        let Some(mut session) = self.session() else { return };
        for (requested, partition, seen) in partitions {
            if let Some(place) = session.place_of(requested)
                && session.park(place, partition, isolation.into(), seen)
            {
                session.deactivate(place);
            }
        }
    }

    /// The session, if this is its newest fetch.
    fn session(&self) -> Option<MutexGuard<'_, Session>> {
        let FetchKind::Incremental { session, epoch, .. } = &self.0 else { return None };
        Some(session.lock()).filter(|session| session.epoch == *epoch)
    }
}

/// The session's result for a whole fetch.
#[derive(Debug)]
pub struct SessionResponse {
    pub error: ErrorCode,
    /// 0: no session.
    pub session_id: i32,
    pub responses: Vec<PartitionResponse>,
}

/// The broker's cache of fetch sessions.
pub struct FetchSessions {
    host: Host,
    slots: usize,
    bytes_max: usize,
    full_read_interval: Duration,
    cache: Mutex<Cache>,
    /// The number of evicted sessions.
    pub evictions: AtomicU64,
}

/// The slots and their eviction order.
struct Cache {
    sessions: Map<i32, Slot>,
    /// All sessions, ordered by their last use.
    by_use: BTreeSet<(Instant, i32)>,
    evictable_by_all: BTreeSet<Priority>,
    evictable_by_followers: BTreeSet<Priority>,
    partitions: usize,
    bytes: usize,
}

/// A session's priority: followers rank above consumers, and larger sessions above smaller ones.
type Priority = (bool, usize, i32);

struct Slot {
    session: Arc<Mutex<Session>>,
    is_follower: bool,
    created: Instant,
    used: Instant,
    partitions: usize,
    bytes: usize,
}

impl FetchSessions {
    /// `slots`: `max.incremental.fetch.session.cache.slots`. `lag_max`: `replica.lag.time.max.ms`.
    pub fn new(host: &Host, slots: usize, lag_max: Duration) -> FetchSessions {
        let cache = Cache {
            sessions: host.map(),
            by_use: BTreeSet::new(),
            evictable_by_all: BTreeSet::new(),
            evictable_by_followers: BTreeSet::new(),
            partitions: 0,
            bytes: 0,
        };
        FetchSessions {
            host: host.clone(),
            slots,
            bytes_max: bounds::FETCH_SESSION_BYTES_MAX,
            full_read_interval: bounds::FETCH_SESSION_FULL_READ_INTERVAL_MAX.min(lag_max / 10),
            cache: Mutex::new(cache),
            evictions: AtomicU64::new(0),
        }
    }

    /// The number of cached sessions.
    pub fn len(&self) -> usize {
        self.cache.lock().sessions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of partitions in all sessions.
    pub fn partitions(&self) -> usize {
        self.cache.lock().partitions
    }

    /// Starts the fetch of a consumer and returns the partitions to read, in order. `name_of` resolves a known topic id to its name.
    ///
    /// # Errors
    ///
    /// FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH, FETCH_SESSION_TOPIC_ID_ERROR.
    pub fn begin(
        &self,
        request: SessionRequest,
        name_of: impl Fn(Uuid) -> Option<Str>,
    ) -> Result<(FetchContext, Vec<PartitionRequest>), ErrorCode> {
        let Some(shared) = self.advance(&request)? else {
            let kind = match request.epoch {
                INITIAL_EPOCH => FetchKind::Full { uses_topic_ids: request.uses_topic_ids },
                _ => FetchKind::Sessionless,
            };
            return Ok((FetchContext(kind), last_of_each(request.requested)));
        };
        let mut session = shared.lock();
        session.activate_changed(|_, _| {});
        let active = session.requested(name_of);
        let idle = (active.len() < session.len()).then(|| session.waiter());
        drop(session);
        let epoch = next_epoch(request.epoch);
        let kind = FetchKind::Incremental { session_id: request.session_id, session: shared, epoch, idle };
        Ok((FetchContext(kind), active))
    }

    /// Starts the fetch of a follower, which always has a session. The errors are those of `begin`.
    pub fn begin_for_follower(&self, request: &SessionRequest) -> Result<FollowerSession, ErrorCode> {
        if let Some(session) = self.advance(request)? {
            let epoch = next_epoch(request.epoch);
            return Ok(FollowerSession { id: request.session_id, wants_slot: false, session, epoch });
        }
        let mut session = Session::new(self.host.map(), request.uses_topic_ids);
        for requested in &request.requested {
            session.update(requested);
        }
        let epoch = session.epoch;
        let session = Arc::new(Mutex::new(session));
        Ok(FollowerSession { id: 0, wants_slot: request.epoch == INITIAL_EPOCH, session, epoch })
    }

    /// Applies a request to the session that it names. None if that ends: at a full fetch, or without partitions.
    fn advance(&self, request: &SessionRequest) -> Result<Option<Arc<Mutex<Session>>>, ErrorCode> {
        let &SessionRequest { session_id, epoch, uses_topic_ids, terms, .. } = request;
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            self.cache.lock().remove(session_id);
            return Ok(None);
        }
        let listed = |slot: &Slot| (Arc::clone(&slot.session), slot.used, (slot.partitions, slot.bytes));
        let slot = self.cache.lock().sessions.get(&session_id).map(listed);
        let (shared, used, listed_size) = slot.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut session = shared.lock();
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        for requested in &request.requested {
            session.update(requested);
        }
        for (topic, partition) in &request.forgotten {
            session.forget(topic, *partition);
        }
        if session.is_empty() {
            drop(session);
            self.cache.lock().remove(session_id);
            return Ok(None);
        }
        session.epoch = next_epoch(epoch);
        if let Some(superseded) = session.waiting.take() {
            superseded.wake();
        }
        let now = self.host.clock().now();
        if session.full_read.is_none_or(|(before, at)| before != terms || now - at >= self.full_read_interval)
        {
            session.activate_all();
            session.full_read = Some((terms, now));
        }
        let size = (session.len(), session.size_bytes());
        drop(session);
        let is_outdated = size != listed_size || now - used >= USE_PRECISION;
        if is_outdated && !self.cache.lock().touch(session_id, now, size, self.bytes_max) {
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok(Some(shared))
    }

    /// Completes the fetch of a consumer. May create a session, and omits unchanged partitions from an incremental
    /// response.
    pub fn finish(&self, context: &FetchContext, mut responses: Vec<PartitionResponse>) -> SessionResponse {
        match &context.0 {
            FetchKind::Sessionless => SessionResponse { error: ErrorCode::None, session_id: 0, responses },
            FetchKind::Full { uses_topic_ids } => {
                let mut session = Session::new(self.host.map(), *uses_topic_ids);
                for PartitionResponse { requested, data } in &responses {
                    let place = session.update(requested);
                    session.record_for_consumer(place, data);
                }
                let session_id = self.insert(&Arc::new(Mutex::new(session)), false);
                SessionResponse { error: ErrorCode::None, session_id, responses }
            }
            &FetchKind::Incremental { session_id, .. } => {
                let Some(mut session) = context.session() else {
                    let error = ErrorCode::InvalidFetchSessionEpoch;
                    return SessionResponse { error, session_id, responses: Vec::new() };
                };
                responses.retain(|PartitionResponse { requested, data }| {
                    let Some(place) = session.place_of(requested) else { return false };
                    if has_records(data) {
                        session.move_to_end(place);
                    }
                    session.record_for_consumer(place, data)
                });
                SessionResponse { error: ErrorCode::None, session_id, responses }
            }
        }
    }

    /// Gives a new session a slot, and returns its id. That is 0 if there is no slot.
    fn insert(&self, session: &Arc<Mutex<Session>>, is_follower: bool) -> i32 {
        let new = session.lock();
        let size = (new.len(), new.size_bytes());
        drop(new);
        let now = self.host.clock().now();
        let mut cache = self.cache.lock();
        while cache.sessions.len() >= self.slots || cache.bytes + size.1 > self.bytes_max {
            if !cache.evict((is_follower, size.0, 0), now) {
                return 0;
            }
            self.evictions.fetch_add(1, Ordering::Relaxed);
        }
        let id = cache.free_id(self.host.entropy());
        let session = Arc::clone(session);
        let slot = Slot { session, is_follower, created: now, used: now, partitions: 0, bytes: 0 };
        cache.sessions.insert(id, slot);
        cache.touch(id, now, size, self.bytes_max);
        id
    }
}

impl Cache {
    fn free_id(&self, entropy: &Entropy) -> i32 {
        loop {
            let id = (entropy.u64() >> 33) as i32;
            if id != 0 && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    /// Evicts a session in favor of a new one of this value, if the rules allow it.
    fn evict(&mut self, new: Priority, now: Instant) -> bool {
        let is_follower = new.0;
        let Some((used, oldest)) = self.by_use.first().copied() else { return false };
        if now - used > bounds::FETCH_SESSION_EVICTION_AGE_MIN {
            self.remove(oldest);
            return true;
        }
        let order = if is_follower { &self.evictable_by_followers } else { &self.evictable_by_all };
        match order.first().copied() {
            Some(least) if least <= new => {
                self.remove(least.2);
                true
            }
            _ => false,
        }
    }

    fn remove(&mut self, id: i32) {
        if let Some(slot) = self.sessions.remove(&id) {
            self.unlist(id, &slot);
        }
    }

    fn unlist(&mut self, id: i32, slot: &Slot) {
        self.by_use.remove(&(slot.used, id));
        let value = (slot.is_follower, slot.partitions, id);
        self.evictable_by_all.remove(&value);
        self.evictable_by_followers.remove(&value);
        self.partitions -= slot.partitions;
        self.bytes -= slot.bytes;
    }

    /// Records a session's last use and size. Returns false if it was removed or exceeds the size limit.
    fn touch(
        &mut self,
        id: i32,
        now: Instant,
        (partitions, bytes): (usize, usize),
        bytes_max: usize,
    ) -> bool {
        let Some(mut slot) = self.sessions.remove(&id) else { return false };
        self.unlist(id, &slot);
        if self.bytes + bytes > bytes_max {
            return false;
        }
        slot.used = now;
        slot.partitions = partitions;
        slot.bytes = bytes;
        self.by_use.insert((now, id));
        let is_old = now - slot.created > bounds::FETCH_SESSION_EVICTION_AGE_MIN;
        let value = (slot.is_follower, partitions, id);
        if is_old || !slot.is_follower {
            self.evictable_by_followers.insert(value);
        }
        if is_old {
            self.evictable_by_all.insert(value);
        }
        self.partitions += partitions;
        self.bytes += bytes;
        self.sessions.insert(id, slot);
        true
    }
}

/// The epoch wraps to 1, because 0 requests a new session.
pub fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// A duplicate partition is read once, at its first position and with its last parameters.
fn last_of_each(requested: Vec<PartitionRequest>) -> Vec<PartitionRequest> {
    if requested.len() < 2 {
        return requested;
    }
    let mut places = BTreeMap::new();
    let mut unique: Vec<PartitionRequest> = Vec::with_capacity(requested.len());
    for one in requested {
        match places.entry(SessionKey::new(&one.topic, one.partition)) {
            btree_map::Entry::Occupied(place) => unique[*place.get()] = one,
            btree_map::Entry::Vacant(place) => {
                place.insert(unique.len());
                unique.push(one);
            }
        }
    }
    unique
}

#[cfg(test)]
mod tests;
