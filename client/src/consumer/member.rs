//! Membership in a consumer group (KIP-848) or a share group (KIP-932). A task sends the heartbeats.
//!
//! **Invariant:** a heartbeat reports every partition that the consumer holds or may still take. The coordinator
//! therefore gives a partition to another member only after the consumer has released it.

mod classic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::Mutex;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest};
use protocol::{CollectMap, ErrorCode, Str, Uuid};
use tokio::sync::Notify;
use wire::client::{ClusterError, NamedPartition};

use super::connections::Connections;
use super::job::Job;
use crate::ClientError;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The heartbeat interval of a member that waits for partitions. It is short, so that a consumer starts quickly.
pub(super) const UNASSIGNED_INTERVAL: Duration = Duration::from_millis(250);

/// Partitions with the ids of their topics.
pub(super) type Assignment = BTreeMap<NamedPartition, Uuid>;
type PartitionsById = BTreeMap<Uuid, BTreeSet<i32>>;

/// What a transactional producer needs to commit offsets for a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    pub group_id: Str,
    pub member_id: Str,
    /// The member epoch. A heartbeat may raise it at any time, so read it immediately before each commit.
    pub generation: i32,
}

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Consumer,
    Share,
}

/// What the consumer and the task exchange.
#[derive(Default)]
pub(super) struct State {
    epoch: i32,
    /// The member id that the coordinator has issued, if the group uses the classic protocol.
    classic_id: Option<Str>,
    pub(super) interval: Duration,
    /// The coordinator's assignment.
    pub(super) target: Assignment,
    /// Counts the changes of `target`.
    pub(super) version: u64,
    /// The partitions that the consumer has taken and not yet released.
    pub(super) held: Assignment,
    /// The session has expired. The member joins again after the consumer has cleared this and `held`.
    pub(super) is_lost: bool,
    pub(super) error: Option<ClientError>,
}

impl State {
    fn owned(&self) -> PartitionsById {
        let mut owned = PartitionsById::new();
        for ((_, index), topic_id) in self.held.iter().chain(&self.target) {
            owned.entry(*topic_id).or_default().insert(*index);
        }
        owned
    }
}

pub(super) struct Member {
    shared: Arc<Shared>,
    heartbeats: Job<()>,
}

struct Shared {
    connections: Connections,
    protocol: Protocol,
    group: Str,
    id: Str,
    topics: Vec<Str>,
    rebalance_timeout: Duration,
    state: Mutex<State>,
    /// Held during a heartbeat or a commit, so that the epoch does not change under a commit.
    request: tokio::sync::Mutex<()>,
    wake_consumer: Notify,
    wake_task: Notify,
}

/// The fields that the heartbeat responses of both protocols have.
struct Response {
    error_code: i16,
    error_message: Option<Str>,
    epoch: i32,
    interval_ms: i32,
    /// None if the assignment has not changed.
    assignment: Option<Vec<(Uuid, Vec<i32>)>>,
}

impl Member {
    pub(super) fn join(
        connections: Connections,
        protocol: Protocol,
        group: &str,
        topics: &[Str],
        rebalance_timeout: Duration,
    ) -> Member {
        let shared = Arc::new(Shared {
            protocol,
            group: Str::from(group),
            id: Str::from(Uuid::from_random(|| connections.host.entropy().u128()).to_string()),
            topics: topics.to_vec(),
            rebalance_timeout,
            state: Mutex::new(State { interval: UNASSIGNED_INTERVAL, ..State::default() }),
            request: tokio::sync::Mutex::new(()),
            wake_consumer: Notify::new(),
            wake_task: Notify::new(),
            connections,
        });
        let heartbeats =
            Job::spawn(&shared.connections.host, "consumer heartbeats", Arc::clone(&shared).run());
        Member { shared, heartbeats }
    }

    pub(super) fn group(&self) -> &Str {
        &self.shared.group
    }

    pub(super) fn id(&self) -> &Str {
        &self.shared.id
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state()
    }

    /// None while the member has no session.
    pub(super) fn metadata(&self) -> Option<GroupMetadata> {
        let generation = self.state().epoch;
        let member_id = self.state().classic_id.clone().unwrap_or_else(|| self.id().clone());
        let metadata = GroupMetadata { group_id: self.group().clone(), member_id, generation };
        (generation != JOIN_EPOCH).then_some(metadata)
    }

    /// Call it after a change of `held` or `is_lost`.
    pub(super) fn wake(&self) {
        self.shared.wake_task.notify_one();
    }

    /// Waits until the task may have changed the state.
    pub(super) async fn changed(&self) {
        self.shared.wake_consumer.notified().await;
    }

    pub(super) async fn suspend_heartbeats(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.shared.request.lock().await
    }

    pub(super) async fn leave(self) {
        // A heartbeat in flight may be the one that joins.
        let _request = self.shared.request.lock().await;
        drop(self.heartbeats);
        let classic_id = self.shared.state().classic_id.clone();
        if let Some(member_id) = classic_id {
            Box::pin(self.shared.leave_classic(member_id)).await;
        } else if self.shared.state().epoch != JOIN_EPOCH {
            // After an error, the coordinator removes the member when its session expires.
            let _ = self.shared.send(LEAVE_EPOCH, &PartitionsById::new()).await;
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        i32::try_from(self.rebalance_timeout.as_millis()).unwrap_or(i32::MAX)
    }

    fn may_become_classic(&self) -> bool {
        matches!(self.protocol, Protocol::Consumer) && self.state().epoch == JOIN_EPOCH
    }

    fn report(&self, error: ClusterError) {
        self.state().error = Some(error.into());
        self.wake_consumer.notify_one();
    }

    fn publish(&self, state: &mut State, target: Assignment) {
        if target != state.target {
            state.target = target;
            state.version += 1;
            self.wake_consumer.notify_one();
        }
    }

    fn lose_session(&self) {
        let mut state = self.state();
        state.epoch = JOIN_EPOCH;
        state.target.clear();
        state.version += 1;
        state.is_lost = true;
        self.wake_consumer.notify_one();
    }

    async fn run(self: Arc<Shared>) {
        let clock = self.connections.host.clock();
        let mut backoff = self.connections.backoff();
        // The last assignment, until the names of all its topics are known.
        let mut unresolved = None;
        loop {
            while self.state().is_lost {
                self.wake_task.notified().await;
            }
            let reported = match self.heartbeat(&mut unresolved).await {
                Ok(reported) => reported,
                Err(error) if self.may_become_classic() && classic::is_needed_after(&error) => {
                    match Box::pin(self.run_classic()).await {}
                }
                Err(error) => {
                    self.report(error);
                    clock.sleep(UNASSIGNED_INTERVAL + backoff.next_wait()).await;
                    continue;
                }
            };
            backoff.reset();
            let is_waiting = unresolved.is_some() || self.state().target.is_empty();
            let due = clock.now() + if is_waiting { UNASSIGNED_INTERVAL } else { self.state().interval };
            // A change is confirmed immediately, because other members may wait for it.
            while self.state().owned() == reported
                && clock.timeout_at(due, self.wake_task.notified()).await.is_ok()
            {}
        }
    }

    /// Returns the partitions that it has reported as owned.
    async fn heartbeat(
        &self,
        unresolved: &mut Option<Vec<(Uuid, Vec<i32>)>>,
    ) -> Result<PartitionsById, ClusterError> {
        let request = self.request.lock().await;
        let epoch = self.state().epoch;
        let owned = self.state().owned();
        let response = self.send(epoch, &owned).await?;
        if is_fenced(ErrorCode::from_code(response.error_code)) && epoch != JOIN_EPOCH {
            *unresolved = None;
            self.lose_session();
            return Ok(owned);
        }
        let what = || format!("cannot join group {}", self.group);
        ClusterError::check(what, response.error_code, response.error_message.as_ref())?;
        self.state().epoch = response.epoch;
        self.state().interval = Duration::from_millis(response.interval_ms.max(1) as u64);
        drop(request);
        if response.assignment.is_some() {
            *unresolved = response.assignment;
        }
        if let Some(assignment) = unresolved
            && (self.set_target(assignment) || {
                self.connections.cluster.refresh(Some(&self.topics)).await?;
                self.set_target(assignment)
            })
        {
            *unresolved = None;
        }
        Ok(owned)
    }

    /// Publishes the partitions whose topics are known by name. Returns whether these are all.
    fn set_target(&self, assignment: &[(Uuid, Vec<i32>)]) -> bool {
        let view = self.connections.cluster.view();
        let mut state = self.state();
        let mut names: BTreeMap<Uuid, &Str> =
            state.target.iter().map(|((name, _), id)| (*id, name)).collect_map();
        names.extend(self.topics.iter().filter_map(|name| Some((view.topics.get(name)?.id, name))));
        let mut target = Assignment::new();
        for (id, indexes) in assignment {
            if let Some(name) = names.get(id) {
                target.extend(indexes.iter().map(|index| ((Str::clone(name), *index), *id)));
            }
        }
        let is_complete = assignment.iter().all(|(id, _)| names.contains_key(id));
        self.publish(&mut state, target);
        is_complete
    }

    async fn send(&self, member_epoch: i32, owned: &PartitionsById) -> Result<Response, ClusterError> {
        let cluster = &self.connections.cluster;
        match self.protocol {
            Protocol::Consumer => {
                let owned = owned.iter().map(|(topic_id, indexes)| TopicPartitions {
                    topic_id: *topic_id,
                    partitions: indexes.iter().copied().collect(),
                    ..Default::default()
                });
                let request = ConsumerGroupHeartbeatRequest {
                    group_id: self.group.clone(),
                    member_id: self.id.clone(),
                    member_epoch,
                    subscribed_topic_names: Some(self.topics.clone()),
                    rebalance_timeout_ms: self.rebalance_timeout_ms(),
                    topic_partitions: Some(owned.collect()),
                    ..Default::default()
                };
                let response = cluster.call_coordinator(&self.group, &request, |it| it.error_code).await?;
                let topics = response.assignment.map(|assignment| assignment.topic_partitions.into_iter());
                Ok(Response {
                    error_code: response.error_code,
                    error_message: response.error_message,
                    epoch: response.member_epoch,
                    interval_ms: response.heartbeat_interval_ms,
                    assignment: topics
                        .map(|all| all.map(|topic| (topic.topic_id, topic.partitions)).collect()),
                })
            }
            Protocol::Share => {
                let request = ShareGroupHeartbeatRequest {
                    group_id: self.group.clone(),
                    member_id: self.id.clone(),
                    member_epoch,
                    subscribed_topic_names: Some(self.topics.clone()),
                    ..Default::default()
                };
                let response = cluster.call_coordinator(&self.group, &request, |it| it.error_code).await?;
                let topics = response.assignment.map(|assignment| assignment.topic_partitions.into_iter());
                Ok(Response {
                    error_code: response.error_code,
                    error_message: response.error_message,
                    epoch: response.member_epoch,
                    interval_ms: response.heartbeat_interval_ms,
                    assignment: topics
                        .map(|all| all.map(|topic| (topic.topic_id, topic.partitions)).collect()),
                })
            }
        }
    }
}

/// Whether the member has lost its partitions, for example because its process stalled for a whole session.
pub(super) fn is_fenced(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FencedMemberEpoch
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
    )
}
