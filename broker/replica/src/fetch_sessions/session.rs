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
use std::task::Waker;

use host::{Instant, Map};
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, Str, Uuid};
use tokio::sync::oneshot;

use super::ReadTerms;
use super::follower::Remembered;
use crate::partition::waiters::{Parked, Wake};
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
pub(super) struct CachedPartition {
    pub(super) requested: PartitionRequest,
    /// The value last sent. -1 after an error or a divergence, so that the partition is reported again.
    pub(super) high_watermark: i64,
    pub(super) log_start_offset: i64,
    /// Partitions are read in the order of their ranks.
    rank: u64,
    /// Always set while the partition is idle.
    parked: Option<ParkGuard>,
    /// Only in the session of a follower.
    pub(super) replica: Option<Remembered>,
}

impl CachedPartition {
    /// Returns whether the offsets differ from those last sent.
    pub(super) fn record_offsets(&mut self, high_watermark: i64, log_start_offset: i64) -> bool {
        let has_changed = self.high_watermark != high_watermark || self.log_start_offset != log_start_offset;
        self.high_watermark = high_watermark;
        self.log_start_offset = log_start_offset;
        has_changed
    }
}

/// Memory per partition, excluding its name: entry, key, positions and waiter, plus 50% for unused capacity in the maps.
const PARTITION_BYTES: usize = (size_of::<CachedPartition>() + size_of::<SessionKey>() + 64) * 3 / 2;

/// The partitions of a session. A partition that returns records is read last the next time, so none starves.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) epoch: i32,
    pub(super) uses_topic_ids: bool,
    /// By place. A partition keeps its place while it is in the session.
    partitions: BTreeMap<u64, CachedPartition>,
    places: Map<SessionKey, u64>,
    /// The places of the partitions that are not idle.
    active: BTreeSet<u64>,
    /// The parked partitions notify it.
    waiter: Arc<Parked>,
    /// The terms and the time of the last fetch that read all partitions.
    pub(super) full_read: Option<(ReadTerms, Instant)>,
    /// The newest fetch of a follower, while it waits.
    pub(super) waiting: Option<Waker>,
    /// Completes when the newest queued fetch has ended.
    pub(super) last_queued: Option<oneshot::Receiver<()>>,
    /// The next place or rank.
    next_number: u64,
    bytes: usize,
}

impl Session {
    /// Creates a session from a full fetch. The client's next request has epoch 1.
    pub(super) fn new(places: Map<SessionKey, u64>, uses_topic_ids: bool) -> Session {
        Session {
            epoch: 1,
            uses_topic_ids,
            partitions: BTreeMap::new(),
            places,
            active: BTreeSet::new(),
            waiter: Parked::new(0),
            full_read: None,
            waiting: None,
            last_queued: None,
            next_number: 0,
            bytes: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The approximate memory usage of this session.
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// The approximate memory usage of one partition.
    pub(super) fn size_bytes_of(requested: &PartitionRequest) -> usize {
        PARTITION_BYTES + requested.topic.name().map_or(0, |name| name.len())
    }

    pub(super) fn place_of(&self, requested: &PartitionRequest) -> Option<u64> {
        self.places.get(&SessionKey::new(&requested.topic, requested.partition)).copied()
    }

    pub(super) fn at(&mut self, place: u64) -> &mut CachedPartition {
        self.partitions.get_mut(&place).expect("every place has a partition")
    }

    /// Applies a request, and returns the place of its partition. New partitions are read last, and existing ones keep
    /// their rank.
    pub(super) fn update(&mut self, requested: &PartitionRequest) -> u64 {
        let place = match self.places.entry(SessionKey::new(&requested.topic, requested.partition)) {
            Entry::Occupied(place) => {
                let place = *place.get();
                let cached = self.at(place);
                // Keep the topic name that was already resolved.
                let topic = cached.requested.topic.clone();
                // A follower that has truncated its log has nothing in flight.
                let sent =
                    cached.requested.sent.filter(|_| requested.fetch_offset >= cached.requested.fetch_offset);
                // A response with a higher value may be in flight.
                let high_watermark = requested.high_watermark.max(cached.high_watermark);
                cached.requested = PartitionRequest { topic, sent, high_watermark, ..*requested };
                cached.parked = None;
                place
            }
            Entry::Vacant(place) => {
                let place = *place.insert(self.next_number);
                self.next_number += 1;
                self.bytes += Session::size_bytes_of(requested);
                let cached = CachedPartition {
                    requested: requested.clone(),
                    high_watermark: -1,
                    log_start_offset: -1,
                    rank: place,
                    parked: None,
                    replica: None,
                };
                self.partitions.insert(place, cached);
                place
            }
        };
        self.active.insert(place);
        place
    }

    pub(super) fn forget(&mut self, topic: &TopicRef, partition: i32) {
        let Some(place) = self.places.remove(&SessionKey::new(topic, partition)) else { return };
        let cached = self.partitions.remove(&place).expect("every place has a partition");
        self.active.remove(&place);
        self.bytes -= Session::size_bytes_of(&cached.requested);
    }

    /// Makes all partitions active, and forgets their replicas.
    pub(super) fn activate_all(&mut self) {
        for cached in self.partitions.values_mut() {
            cached.parked = None;
            cached.replica = None;
        }
        self.active = self.partitions.keys().copied().collect();
        self.waiter = Parked::new(0);
    }

    /// The places of the partitions whose offsets have changed since they were parked, in ascending order.
    pub(super) fn take_changed(&self) -> Vec<usize> {
        let mut changed = self.waiter.take_moved();
        changed.retain(|place| self.partitions.contains_key(&(*place as u64)));
        changed
    }

    /// Makes the parked partitions active whose offsets have changed, and passes each to `found`.
    pub(super) fn activate_changed(&mut self, mut found: impl FnMut(&PartitionRequest, ParkGuard)) {
        for place in self.take_changed().into_iter().map(|place| place as u64) {
            let cached = self.at(place);
            if let Some(parked) = cached.parked.take() {
                found(&cached.requested, parked);
                self.activate(place);
            }
        }
    }

    /// Returns whether the partition was idle.
    pub(super) fn activate(&mut self, place: u64) -> bool {
        self.at(place).parked = None;
        self.active.insert(place)
    }

    /// Lets a partition notify the waiter when its offsets differ from `seen`. Returns false if it has woken it already.
    pub(super) fn park(
        &mut self,
        place: u64,
        partition: &Arc<Partition>,
        wake: Wake,
        seen: &Offsets,
    ) -> bool {
        let parked = partition.park((&self.waiter, place as usize), wake, seen);
        let cached = self.at(place);
        cached.parked = parked;
        cached.parked.is_some()
    }

    /// Makes a parked partition idle.
    pub(super) fn deactivate(&mut self, place: u64) {
        self.active.remove(&place);
    }

    pub(super) fn waiter(&self) -> Arc<Parked> {
        Arc::clone(&self.waiter)
    }

    pub(super) fn active_count(&self) -> usize {
        self.active.len()
    }

    /// Visits the active partitions with their places, in read order.
    pub(super) fn for_each_active(&mut self, mut visit: impl FnMut(u64, &mut CachedPartition)) {
        if let (1, Some(&place)) = (self.active.len(), self.active.first()) {
            return visit(place, self.at(place));
        }
        let mut ranked: Vec<_> =
            self.active.iter().map(|place| (self.partitions[place].rank, *place)).collect();
        ranked.sort_unstable();
        ranked.into_iter().for_each(|(_, place)| visit(place, self.at(place)));
    }

    /// The active partitions in read order. Unknown topic ids are looked up again.
    pub(super) fn requested(&mut self, name_of: impl Fn(Uuid) -> Option<Str>) -> Vec<PartitionRequest> {
        let mut all = Vec::with_capacity(self.active.len());
        let mut name_bytes = 0;
        self.for_each_active(|_, cached| {
            if let TopicRef::Id(id, name @ None) = &mut cached.requested.topic {
                *name = name_of(*id);
                name_bytes += name.as_ref().map_or(0, |name| name.len());
            }
            all.push(cached.requested.clone());
        });
        self.bytes += name_bytes;
        all
    }

    /// Lets all other partitions be read before this one, which has returned records.
    pub(super) fn move_to_end(&mut self, place: u64) {
        let rank = self.next_number;
        self.next_number += 1;
        self.at(place).rank = rank;
    }

    /// Records what a consumer's response says about a partition. Returns whether an incremental one must include it.
    pub(super) fn record_for_consumer(&mut self, place: u64, response: &PartitionData) -> bool {
        // A diverging client only truncates, so it needs the high watermark again even if that has not changed.
        let is_taken =
            response.error_code == ErrorCode::None.code() && response.diverging_epoch.end_offset < 0;
        let high_watermark = if is_taken { response.high_watermark } else { -1 };
        let has_changed = self.at(place).record_offsets(high_watermark, response.log_start_offset);
        has_changed || !is_taken || has_records(response) || response.preferred_read_replica >= 0
    }
}

pub(super) fn has_records(response: &PartitionData) -> bool {
    response.records.as_ref().is_some_and(|records| !records.is_empty())
}
