//! The follower side of an incremental fetch session (KIP-227): tracks what was sent and computes the next request.
//!
//! ```text
//!   session 0, epoch 0: all partitions, in rotating order   -> session 7, or 0 if there is no slot
//!   session 7, epoch 1: added, changed, removed partitions  -> partitions with changes
//!   no response:        session 7, epoch 0 with all partitions; the leader closes the old session
//! ```
//!
//! **Invariant:** either `sent` matches the leader's session, or the next request is a full fetch. This also holds when
//! a request is cancelled, because each request resets the epoch.

use std::collections::BTreeMap;

use protocol::ids::PartitionId;
use protocol::messages::FetchResponse;
use protocol::{ErrorCode, Uuid};

use crate::fetch_sessions::{INITIAL_EPOCH, next_epoch};

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchState {
    pub leader_epoch: i32,
    pub offset: i64,
    pub last_epoch: i32,
    pub log_start: i64,
    /// The leader's session tracks the value, so a new one alone is not sent.
    pub awaits_commits: bool,
}

/// The session between one fetcher and one leader.
#[derive(Debug, Default)]
pub struct FetchSession {
    /// 0 if there is no session.
    id: i32,
    epoch: i32,
    sent: BTreeMap<PartitionId, FetchState>,
    /// The first partition of a full request. Earlier partitions take priority when the response is full.
    first: usize,
}

/// The session fields of a request.
#[derive(Debug)]
pub struct SessionUpdate {
    pub session_id: i32,
    pub session_epoch: i32,
    /// Indexes into the wanted partitions, in request order.
    pub named: Vec<usize>,
    pub forgotten: BTreeMap<Uuid, Vec<i32>>,
}

impl FetchSession {
    /// Computes the update that makes the leader's session match `wanted`, which is sorted by id.
    pub fn next(&mut self, wanted: &[(PartitionId, FetchState)]) -> SessionUpdate {
        if !self.is_open() {
            self.sent = wanted.iter().copied().collect();
            let first = self.first % wanted.len().max(1);
            let named = (first..wanted.len()).chain(0..first).collect();
            let forgotten = BTreeMap::new();
            return SessionUpdate { session_id: self.id, session_epoch: INITIAL_EPOCH, named, forgotten };
        }
        let mut update = self.next_changed(wanted.iter().copied().enumerate());
        if self.sent.len() > wanted.len() {
            self.sent.retain(|id, _| {
                let stays = wanted.binary_search_by_key(id, |(id, _)| *id).is_ok();
                if !stays {
                    update.forgotten.entry(id.topic_id).or_default().push(id.partition);
                }
                stays
            });
        }
        update
    }

    /// Whether the next request is incremental.
    pub fn is_open(&self) -> bool {
        self.epoch != INITIAL_EPOCH
    }

    /// Computes the update of an open session that keeps all its partitions. `changed` lists those that may have
    /// changed, with their indexes.
    pub(crate) fn next_changed(
        &mut self,
        changed: impl Iterator<Item = (usize, (PartitionId, FetchState))>,
    ) -> SessionUpdate {
        assert!(self.is_open(), "a full fetch follows a request without a response");
        let session_epoch = std::mem::replace(&mut self.epoch, INITIAL_EPOCH);
        let named = changed.filter(|(_, (id, one))| self.sent.insert(*id, *one) != Some(*one));
        let named = named.map(|(place, _)| place).collect();
        SessionUpdate { session_id: self.id, session_epoch, named, forgotten: BTreeMap::new() }
    }

    /// Applies the response to the request with `session_epoch`. `is_full` means that the leader may have omitted
    /// records of other partitions.
    pub fn record_response(&mut self, session_epoch: i32, response: &FetchResponse, is_full: bool) {
        self.first = if is_full { self.first.wrapping_add(1) } else { 0 };
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.id = response.session_id;
                self.epoch = if self.id == 0 { INITIAL_EPOCH } else { next_epoch(session_epoch) };
            }
            ErrorCode::FetchSessionIdNotFound => self.id = 0,
            _ => {}
        }
    }

    /// Lets a request follow the incremental one with `session_epoch`, which has no response yet.
    pub(super) fn continue_after(&mut self, session_epoch: i32) {
        self.epoch = next_epoch(session_epoch);
    }

    /// Resets the session after a response was not applied, so that the leader sends its contents again.
    pub fn restart(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use host::sim::World;
    use protocol::messages::fetch_response::PartitionData;

    use super::*;
    use crate::fetch_sessions::{
        FetchSessions, PartitionRequest, PartitionResponse, ReadTerms, SessionRequest, TopicRef,
    };

    const TOPIC: Uuid = Uuid(7);

    fn id(partition: i32) -> PartitionId {
        PartitionId { topic_id: TOPIC, partition }
    }

    fn at(offset: i64) -> FetchState {
        FetchState { leader_epoch: 1, offset, last_epoch: 1, log_start: 0, awaits_commits: false }
    }

    fn fetch_response(session_id: i32, error: ErrorCode) -> FetchResponse {
        FetchResponse { session_id, error_code: error.code(), ..Default::default() }
    }

    #[test]
    fn only_added_changed_and_removed_partitions_are_sent() {
        let mut session = FetchSession::default();
        let all = session.next(&[(id(0), at(5)), (id(1), at(5)), (id(2), at(5))]);
        assert_eq!((all.session_id, all.session_epoch, all.named), (0, 0, vec![0, 1, 2]));
        session.record_response(0, &fetch_response(77, ErrorCode::None), false);
        let moved = session.next(&[(id(0), at(5)), (id(1), at(9)), (id(3), at(0))]);
        assert_eq!((moved.session_id, moved.session_epoch, moved.named), (77, 1, vec![1, 2]));
        assert_eq!(moved.forgotten, BTreeMap::from([(TOPIC, vec![2])]));
        session.record_response(1, &fetch_response(77, ErrorCode::None), false);
        let nothing = session.next(&[(id(0), at(5)), (id(1), at(9)), (id(3), at(0))]);
        assert_eq!((nothing.session_epoch, nothing.named.len(), nothing.forgotten.len()), (2, 0, 0));
    }

    #[test]
    fn without_a_session_the_first_partition_rotates_while_responses_are_full() {
        let (mut session, wanted) =
            (FetchSession::default(), [(id(0), at(5)), (id(1), at(5)), (id(2), at(5))]);
        for first in [0, 1, 2, 0] {
            assert_eq!(session.next(&wanted).named[0], first);
            session.record_response(0, &fetch_response(0, ErrorCode::None), true);
        }
        session.record_response(0, &fetch_response(0, ErrorCode::None), false);
        assert_eq!(session.next(&wanted).named[0], 0);
    }

    /// The sessions of a leader and a follower, with lost responses, lost sessions and ignored responses.
    #[test]
    fn the_leader_reads_exactly_the_wanted_partitions_despite_lost_messages() {
        let world = World::new(1);
        let host = world.node("leader").host();
        let mut leader = FetchSessions::new(&host, 2, Duration::MAX);
        let (mut session, mut seed, mut incremental) = (FetchSession::default(), 1u64, 0);
        let mut dice = |sides: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % sides
        };
        for _ in 0..5000 {
            let one = |partition| (dice(4) > 0).then(|| (id(partition), at(dice(3) as i64)));
            let wanted: Vec<_> = (0..4).filter_map(one).collect();
            if wanted.is_empty() {
                continue;
            }
            let update = session.next(&wanted);
            if dice(10) == 0 {
                continue; // The request is lost.
            }
            let requested = |place: &usize| {
                let (id, wanted) = wanted[*place];
                PartitionRequest {
                    topic: TopicRef::Id(id.topic_id, None),
                    partition: id.partition,
                    fetch_offset: wanted.offset,
                    current_leader_epoch: wanted.leader_epoch,
                    last_fetched_epoch: wanted.last_epoch,
                    log_start_offset: wanted.log_start,
                    sent: None,
                    high_watermark: i64::MAX,
                    partition_bytes_max: 1,
                }
            };
            let forgotten = update.forgotten.iter().flat_map(|(topic, partitions)| {
                partitions.iter().map(|partition| (TopicRef::Id(*topic, None), *partition))
            });
            let begun = leader.begin(
                SessionRequest {
                    session_id: update.session_id,
                    epoch: update.session_epoch,
                    uses_topic_ids: true,
                    terms: ReadTerms { follower: Some((2, 1)), ..Default::default() },
                    requested: update.named.iter().map(requested).collect(),
                    forgotten: forgotten.collect(),
                },
                |_| None,
            );
            let response = match begun {
                Ok((context, all)) => {
                    let mut read: Vec<_> = all.iter().map(|a| (a.partition, a.fetch_offset)).collect();
                    read.sort_unstable();
                    let expected: Vec<_> = wanted.iter().map(|(id, w)| (id.partition, w.offset)).collect();
                    assert_eq!(read, expected, "what the leader reads");
                    incremental += u32::from(update.session_epoch != INITIAL_EPOCH);
                    let data = |requested: PartitionRequest| {
                        let data =
                            PartitionData { partition_index: requested.partition, ..Default::default() };
                        PartitionResponse { requested, data }
                    };
                    let response = leader.finish(&context, all.into_iter().map(data).collect());
                    fetch_response(response.session_id, response.error)
                }
                Err(error) => {
                    assert_ne!(
                        update.session_epoch, INITIAL_EPOCH,
                        "a full request is always answered: {error}"
                    );
                    fetch_response(update.session_id, error)
                }
            };
            match dice(10) {
                0 => continue, // The response is lost.
                1 => session.restart(),
                _ => session.record_response(update.session_epoch, &response, false),
            }
            if dice(50) == 0 {
                leader = FetchSessions::new(&host, 2, Duration::MAX); // It lives again, and has lost all sessions.
            }
        }
        assert!(incremental > 500, "sessions are used: {incremental}");
    }
}
