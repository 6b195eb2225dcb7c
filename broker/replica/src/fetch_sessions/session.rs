//! One fetch session: the request parameters of each partition, and the offsets last sent to the client.
//!
//! ```text
//!   active --- a fetch ends with the client at the end of the log ---> idle: parked at its partition, and not read
//!   active <-- its offsets change, the client names it, or a full read is due --- idle
//! ```
//! A fetch therefore costs nothing for idle partitions.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host::{Instant, Map};
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, Str, Uuid};
use tokio::sync::oneshot;

use super::ReadTerms;
use crate::partition::waiters::{Isolation, Parked, Wake};
use crate::partition::{Offsets, ParkGuard, Partition};

/// The fetch parameters of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRequest {
    pub topic: TopicRef,
    pub partition: i32,
    pub fetch_offset: i64,
    pub current_leader_epoch: i32,
    pub last_fetched_epoch: i32,
    /// A follower's log start offset; -1 for consumers.
    pub log_start_offset: i64,
    pub partition_bytes_max: i32,
    /// A higher high watermark ends the wait of a follower (KIP-1166). `i64::MAX` if only records do.
    pub high_watermark: i64,
    /// The last records that the session has sent, if they may still be in flight.
    pub sent: Option<SentRecords>,
}

/// Records that were sent to a follower whose fetches can overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SentRecords {
    EndAt(i64),
    /// Only the follower knows their end, for example because the last batch is incomplete.
    BeginAt(i64),
}

impl PartitionRequest {
    pub fn wake(&self, isolation: Isolation) -> Wake {
        Wake { isolation, at_any_change: self.high_watermark != i64::MAX }
    }

    /// The first offset that the client neither has nor is about to get. None until the client reports it.
    pub fn unsent_offset(&self) -> Option<i64> {
        match self.sent {
            None => Some(self.fetch_offset),
            Some(SentRecords::EndAt(end)) => Some(end.max(self.fetch_offset)),
            Some(SentRecords::BeginAt(begin)) => (self.fetch_offset > begin).then_some(self.fetch_offset),
        }
    }
}

/// Identifies a topic in a fetch. Names do not refer to the request frame, because sessions are long-lived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRef {
    /// Below version 13.
    Name(Str),
    /// Version 13 and later. The name is None until the id is known. It is kept after the topic is deleted, to detect a
    /// topic with the same name and a different id.
    Id(Uuid, Option<Str>),
}

impl TopicRef {
    pub fn name(&self) -> Option<&Str> {
        match self {
            TopicRef::Name(name) => Some(name),
            TopicRef::Id(_, name) => name.as_ref(),
        }
    }

    pub fn id(&self) -> Option<Uuid> {
        match self {
            TopicRef::Name(_) => None,
            TopicRef::Id(id, _) => Some(*id),
        }
    }

    /// Whether both name the same topic: by id if they have ids, otherwise by name.
    pub fn is_same(&self, other: &TopicRef) -> bool {
        match (self, other) {
            (TopicRef::Name(a), TopicRef::Name(b)) => a == b,
            (TopicRef::Id(a, _), TopicRef::Id(b, _)) => a == b,
            _ => false,
        }
    }
}

/// Identifies a partition within a session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct SessionKey {
    topic: TopicKey,
    partition: i32,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum TopicKey {
    Name(Str),
    Id(Uuid),
}

impl SessionKey {
    pub(super) fn new(topic: &TopicRef, partition: i32) -> SessionKey {
        let topic = match topic {
            TopicRef::Name(name) => TopicKey::Name(name.clone()),
            TopicRef::Id(id, _) => TopicKey::Id(*id),
        };
        SessionKey { topic, partition }
    }
}

/// A partition of a session.
#[derive(Debug)]
struct CachedPartition {
    requested: PartitionRequest,
    /// The value last sent. -1 after an error or a divergence, so that the partition is reported again.
    high_watermark: i64,
    log_start_offset: i64,
    /// Set while the partition is idle.
    parked: Option<ParkGuard>,
}

impl CachedPartition {
    fn record_offsets(&mut self, response: &PartitionData) {
        self.high_watermark = known_high_watermark(response);
        self.log_start_offset = response.log_start_offset;
        if self.requested.high_watermark != i64::MAX {
            self.requested.high_watermark = self.high_watermark;
        }
    }
}

/// Memory per partition, excluding its name: entry, key, positions and waiter, plus 50% for unused capacity in the maps.
const PARTITION_BYTES: usize = (size_of::<CachedPartition>() + size_of::<SessionKey>() + 64) * 3 / 2;

/// The partitions of a session in read order. A partition that returns records moves to the end, so none starves.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) epoch: i32,
    pub(super) uses_topic_ids: bool,
    order: BTreeMap<u64, CachedPartition>,
    places: Map<SessionKey, u64>,
    /// The places of the partitions that are not idle.
    active: BTreeSet<u64>,
    /// The waiter of the idle partitions.
    idle: Arc<Parked>,
    /// The terms and the time of the last fetch that read all partitions.
    pub(super) full_read: Option<(ReadTerms, Instant)>,
    /// Dropping this ends the wait of the newest fetch.
    pub(super) waiting: Option<oneshot::Sender<()>>,
    /// Completes when the newest queued fetch has ended.
    pub(super) last_queued: Option<oneshot::Receiver<()>>,
    next_place: u64,
    bytes: usize,
}

impl Session {
    /// Creates a session after its first response. The client's next request has epoch 1.
    pub(super) fn new(places: Map<SessionKey, u64>, uses_topic_ids: bool) -> Session {
        Session {
            epoch: 1,
            uses_topic_ids,
            order: BTreeMap::new(),
            places,
            active: BTreeSet::new(),
            idle: Parked::new(0),
            full_read: None,
            waiting: None,
            last_queued: None,
            next_place: 0,
            bytes: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// The approximate memory usage of this session.
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// The approximate memory usage of one partition.
    pub(super) fn size_bytes_of(requested: &PartitionRequest) -> usize {
        PARTITION_BYTES + requested.topic.name().map_or(0, |name| name.len())
    }

    /// Applies a request. New partitions go to the end, and existing ones keep their position.
    pub(super) fn update(&mut self, requested: PartitionRequest) {
        let key = SessionKey::new(&requested.topic, requested.partition);
        match self.places.entry(key) {
            Entry::Occupied(place) => {
                let cached = self.order.get_mut(place.get()).expect("every place is in the order");
                // Keep the topic name that was already resolved.
                let topic = cached.requested.topic.clone();
                // A follower that has truncated its log has nothing in flight.
                let sent =
                    cached.requested.sent.filter(|_| requested.fetch_offset >= cached.requested.fetch_offset);
                // A response with a higher value may be in flight.
                let high_watermark = requested.high_watermark.max(cached.high_watermark);
                cached.requested = PartitionRequest { topic, sent, high_watermark, ..requested };
                cached.parked = None;
                self.active.insert(*place.get());
            }
            Entry::Vacant(place) => {
                place.insert(self.next_place);
                self.bytes += Session::size_bytes_of(&requested);
                let cached =
                    CachedPartition { requested, high_watermark: -1, log_start_offset: -1, parked: None };
                self.active.insert(self.next_place);
                self.order.insert(self.next_place, cached);
                self.next_place += 1;
            }
        }
    }

    pub(super) fn forget(&mut self, topic: &TopicRef, partition: i32) {
        let Some(place) = self.places.remove(&SessionKey::new(topic, partition)) else { return };
        let cached = self.order.remove(&place).expect("every place is in the order");
        self.active.remove(&place);
        self.bytes -= Session::size_bytes_of(&cached.requested);
    }

    /// Makes all partitions active.
    pub(super) fn activate_all(&mut self) {
        self.order.values_mut().for_each(|cached| cached.parked = None);
        self.active = self.order.keys().copied().collect();
        self.idle = Parked::new(0);
    }

    /// Makes the idle partitions active whose offsets have changed, and passes each to `found`.
    pub(super) fn activate_changed(&mut self, mut found: impl FnMut(&PartitionRequest, ParkGuard)) {
        for place in self.idle.take_moved() {
            if let Some(cached) = self.order.get_mut(&(place as u64))
                && let Some(parked) = cached.parked.take()
            {
                self.active.insert(place as u64);
                found(&cached.requested, parked);
            }
        }
    }

    /// Makes a partition idle until its offsets differ from `seen`.
    pub(super) fn set_idle(
        &mut self,
        requested: &PartitionRequest,
        partition: &Arc<Partition>,
        isolation: Isolation,
        seen: &Offsets,
    ) {
        let Some(place) = self.places.get(&SessionKey::new(&requested.topic, requested.partition)) else {
            return;
        };
        let cached = self.order.get_mut(place).expect("every place is in the order");
        cached.parked = partition.park((&self.idle, *place as usize), requested.wake(isolation), seen);
        if cached.parked.is_some() {
            self.active.remove(place);
        }
    }

    /// The waiter of the idle partitions, if there are any.
    pub(super) fn idle(&self) -> Option<Arc<Parked>> {
        (self.active.len() < self.order.len()).then(|| Arc::clone(&self.idle))
    }

    /// The active partitions in order. Unknown topic ids are looked up again.
    pub(super) fn requested(&mut self, name_of: impl Fn(Uuid) -> Option<Str>) -> Vec<PartitionRequest> {
        let mut all = Vec::with_capacity(self.active.len());
        for place in &self.active {
            let cached = self.order.get_mut(place).expect("every place is in the order");
            if let TopicRef::Id(id, name @ None) = &mut cached.requested.topic {
                *name = name_of(*id);
                self.bytes += name.as_ref().map_or(0, |name| name.len());
            }
            all.push(cached.requested.clone());
        }
        all
    }

    /// Records what a full response reported for a partition that `update` added.
    pub(super) fn record_sent(&mut self, requested: &PartitionRequest, response: &PartitionData) {
        let place = self.places.get(&SessionKey::new(&requested.topic, requested.partition));
        if let Some(cached) = place.and_then(|place| self.order.get_mut(place)) {
            cached.record_offsets(response);
        }
    }

    /// Whether an incremental response must include this partition. Records the values sent, and moves the partition to
    /// the end if it returns records.
    pub(super) fn record_if_changed(
        &mut self,
        requested: &PartitionRequest,
        response: &PartitionData,
    ) -> bool {
        let key = SessionKey::new(&requested.topic, requested.partition);
        let Some(place) = self.places.get_mut(&key) else { return false };
        let cached = self.order.get_mut(place).expect("every place is in the order");
        let is_error = response.error_code != ErrorCode::None.code();
        let diverges = response.diverging_epoch.end_offset >= 0;
        let has_records = response.records.as_ref().is_some_and(|records| !records.is_empty())
            || !response.references.is_empty();
        let has_changed = cached.high_watermark != response.high_watermark
            || cached.log_start_offset != response.log_start_offset;
        cached.record_offsets(response);
        cached.requested.sent = requested.sent;
        if has_records {
            let cached = self.order.remove(place).expect("it was there");
            self.active.remove(place);
            self.active.insert(self.next_place);
            *place = self.next_place;
            self.order.insert(self.next_place, cached);
            self.next_place += 1;
        }
        has_records || has_changed || is_error || diverges || response.preferred_read_replica >= 0
    }
}

/// The high watermark that the client knows after a response. A diverging follower only truncates and ignores the rest,
/// so it needs the value again even if it has not changed.
fn known_high_watermark(response: &PartitionData) -> i64 {
    let is_taken = response.error_code == ErrorCode::None.code() && response.diverging_epoch.end_offset < 0;
    if is_taken { response.high_watermark } else { -1 }
}
