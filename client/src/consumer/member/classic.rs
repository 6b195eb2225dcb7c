//! Membership with JoinGroup, SyncGroup and Heartbeat, for brokers without KIP-848.
//!
//! **Invariant:** the member joins again only after the consumer has released all its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use protocol::messages::consumer_protocol_assignment::TopicPartition;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use protocol::record_frame::{decode_versioned, encode_versioned};
use protocol::{CollectMap, ErrorCode, Str};
use wire::client::{CallError, ClusterError, Coordinator, Node};

use super::{Assignment, JOIN_EPOCH, Shared, UNASSIGNED_INTERVAL, is_fenced};

const SESSION_TIMEOUT_MS: i32 = 30_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How often the leader of the group looks for added partitions.
const METADATA_INTERVAL: Duration = Duration::from_secs(10);
/// Later versions name the member in a list.
const LEAVE_VERSION: i16 = 2;

/// The number of partitions of each topic that the leader has assigned. It is empty for other members.
type PartitionCounts = BTreeMap<Str, usize>;

/// Whether a ConsumerGroupHeartbeat failed because the broker lacks the request, or has it turned off.
pub(super) fn is_needed_after(error: &ClusterError) -> bool {
    matches!(error, ClusterError::Call(CallError::NoVersion { .. }))
        || error.code() == Some(ErrorCode::UnsupportedVersion)
}

/// Kafka's `range` assignor: the subscribers of a topic get consecutive partitions, in the order of their ids.
fn assign(
    subscriptions: &BTreeMap<Str, Vec<Str>>,
    counts: &PartitionCounts,
) -> BTreeMap<Str, Vec<TopicPartition>> {
    let mut assigned = subscriptions.keys().map(|id| (id.clone(), Vec::new())).collect_map();
    for (topic, count) in counts {
        let members: Vec<_> =
            assigned.iter_mut().filter(|(id, _)| subscriptions[*id].contains(topic)).collect();
        let (shares, mut indexes) = (members.len(), 0..*count as i32);
        for (at, (_, topics)) in members.into_iter().enumerate() {
            let partitions =
                indexes.by_ref().take(count / shares + usize::from(at < count % shares)).collect();
            topics.push(TopicPartition { topic: topic.clone(), partitions, ..Default::default() });
        }
    }
    assigned
}

impl Shared {
    pub(super) async fn run_classic(&self) -> Infallible {
        self.state().classic_id = Some(Str::default());
        self.state().interval = HEARTBEAT_INTERVAL;
        let coordinator = Coordinator::of_group(&self.connections.cluster, &self.group);
        loop {
            while self.state().is_lost {
                self.wake_task.notified().await;
            }
            let error = match coordinator.with_retries(|node| self.join_classic(node)).await {
                Ok((_, counts)) => {
                    self.stay(&counts).await;
                    continue;
                }
                Err(error) => error,
            };
            match error.code() {
                Some(ErrorCode::MemberIdRequired) => continue,
                Some(ErrorCode::UnknownMemberId) => self.state().classic_id = Some(Str::default()),
                Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {}
                _ => self.report(error),
            }
            self.connections.host.clock().sleep(UNASSIGNED_INTERVAL).await;
        }
    }

    fn classic_id(&self) -> Str {
        self.state().classic_id.clone().unwrap_or_default()
    }

    async fn join_classic(&self, coordinator: Node) -> Result<PartitionCounts, ClusterError> {
        // The response waits for all members, so it needs a connection of its own.
        let node = self.connections.fetch_node(coordinator.name());
        let session = node.session().await?;
        let subscription = ConsumerProtocolSubscription { topics: self.topics.clone(), ..Default::default() };
        let metadata = encode_versioned(&subscription, 0).map_err(CallError::Encode)?;
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: self.rebalance_timeout_ms(),
            member_id: self.classic_id(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                metadata,
                ..Default::default()
            }],
            ..Default::default()
        };
        let limit = self.rebalance_timeout + self.connections.cluster.options().node.request_timeout;
        let joined = session.call_within(limit, &request).await?;
        if !joined.member_id.is_empty() {
            self.state().classic_id = Some(joined.member_id.clone());
        }
        let what = || format!("cannot join group {}", self.group);
        ClusterError::check(what, joined.error_code, None)?;
        let (counts, assignments) = self.assign_members(&joined).await?;
        let request = SyncGroupRequest {
            group_id: request.group_id,
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            protocol_type: Some(request.protocol_type),
            protocol_name: joined.protocol_name,
            assignments,
            ..Default::default()
        };
        let synced = session.call_within(limit, &request).await?;
        ClusterError::check(what, synced.error_code, None)?;
        let target = self.resolve(synced.assignment).await?;
        self.state().epoch = request.generation_id;
        self.publish(&mut self.state(), target);
        Ok(counts)
    }

    /// Only the leader's response lists the members.
    async fn assign_members(
        &self,
        joined: &JoinGroupResponse,
    ) -> Result<(PartitionCounts, Vec<SyncGroupRequestAssignment>), ClusterError> {
        let mut subscriptions = BTreeMap::new();
        for member in &joined.members {
            let subscription: ConsumerProtocolSubscription =
                decode_versioned(member.metadata.clone()).unwrap_or_default();
            subscriptions.insert(member.member_id.clone(), subscription.topics);
        }
        let counts = self.count_partitions(subscriptions.values().flatten().cloned().collect()).await?;
        let mut assignments = Vec::new();
        for (member_id, assigned_partitions) in assign(&subscriptions, &counts) {
            let assignment = ConsumerProtocolAssignment { assigned_partitions, ..Default::default() };
            let assignment = encode_versioned(&assignment, 0).map_err(CallError::Encode)?;
            assignments.push(SyncGroupRequestAssignment { member_id, assignment, ..Default::default() });
        }
        Ok((counts, assignments))
    }

    async fn count_partitions(&self, topics: BTreeSet<Str>) -> Result<PartitionCounts, ClusterError> {
        if topics.is_empty() {
            return Ok(PartitionCounts::new());
        }
        let response = self.connections.cluster.refresh(Some(&Vec::from_iter(topics))).await?;
        Ok(response.topics.into_iter().filter_map(|it| Some((it.name?, it.partitions.len()))).collect_map())
    }

    /// Adds the ids of the topics. A member without partitions may get no bytes at all.
    async fn resolve(&self, assignment: Bytes) -> Result<Assignment, ClusterError> {
        let assignment: ConsumerProtocolAssignment = decode_versioned(assignment).unwrap_or_default();
        self.connections.cluster.refresh(Some(&self.topics)).await?;
        let (view, mut target) = (self.connections.cluster.view(), Assignment::new());
        for TopicPartition { topic, partitions, .. } in assignment.assigned_partitions {
            let id = view.topics.get(&topic).map(|topic| topic.id).unwrap_or_default();
            target.extend(partitions.into_iter().map(|index| ((topic.clone(), index), id)));
        }
        Ok(target)
    }

    /// Sends heartbeats until the member must join again, and may.
    async fn stay(&self, counts: &PartitionCounts) {
        let (cluster, clock) = (&self.connections.cluster, self.connections.host.clock());
        let (group_id, member_id) = (self.group.clone(), self.classic_id());
        let generation_id = self.state().epoch;
        let request = HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() };
        let (mut is_rebalancing, mut count_at) = (false, clock.now() + METADATA_INTERVAL);
        while !(is_rebalancing && self.state().held.is_empty()) {
            let _ = clock.timeout(HEARTBEAT_INTERVAL, self.wake_task.notified()).await;
            let response = cluster.call_coordinator(&self.group, &request, |it| it.error_code).await;
            let what = || format!("group {}", self.group);
            match response.and_then(|it| ClusterError::check(what, it.error_code, None)) {
                Ok(()) => {}
                Err(error) if error.code() == Some(ErrorCode::RebalanceInProgress) => is_rebalancing = true,
                Err(error) if error.code().is_some_and(is_fenced) => return self.lose_session(),
                Err(error) => self.report(error),
            }
            if clock.now() >= count_at {
                let present = self.count_partitions(counts.keys().cloned().collect()).await;
                is_rebalancing |= present.is_ok_and(|present| present != *counts);
                count_at = clock.now() + METADATA_INTERVAL;
            }
            if is_rebalancing {
                self.publish(&mut self.state(), Assignment::new());
            }
        }
        self.state().epoch = JOIN_EPOCH;
    }

    pub(super) async fn leave_classic(&self, member_id: Str) {
        let request = &LeaveGroupRequest { group_id: self.group.clone(), member_id, ..Default::default() };
        let leave =
            |node: Node| async move { Ok(node.session().await?.call_up_to(LEAVE_VERSION, request).await?) };
        let _ = Coordinator::of_group(&self.connections.cluster, &self.group).with_retries(leave).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_goes_to_one_subscriber_of_its_topic() {
        let subscriptions = [("a", vec!["t"]), ("b", vec!["t", "u"]), ("c", vec![])];
        let subscriptions =
            subscriptions.map(|(id, all)| (id.into(), all.into_iter().map(Str::from).collect()));
        let assigned = assign(&subscriptions.into(), &[("t".into(), 5), ("u".into(), 1)].into());
        let indexes =
            assigned.into_values().map(|topics| topics.into_iter().map(|it| it.partitions).collect());
        assert_eq!(
            indexes.collect::<Vec<Vec<_>>>(),
            [vec![vec![0, 1, 2]], vec![vec![3, 4], vec![0]], vec![]]
        );
    }
}
