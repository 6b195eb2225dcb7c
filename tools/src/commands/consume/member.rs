//! Membership in a consumer group (KIP-848) or a share group (KIP-932), with a subscription to one topic.

use std::collections::BTreeSet;
use std::time::Duration;

use admin::client::{Client, check_code, to_message};
use host::Instant;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest};
use protocol::{ErrorCode, Str, Uuid};
use wire::client::{ClusterError, NamedPartition};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The default of `max.poll.interval.ms` in Kafka's consumer.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
/// The heartbeat interval of a member without partitions. It is short, so that the command starts quickly.
pub(super) const UNASSIGNED_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Consumer,
    Share,
}

pub(super) struct Member {
    /// For requests to the coordinator.
    pub(super) client: Client,
    pub(super) group: Str,
    pub(super) id: Str,
    pub(super) epoch: i32,
    pub(super) topic: Str,
    pub(super) topic_id: Uuid,
    pub(super) assigned: BTreeSet<i32>,
    protocol: Protocol,
    next_heartbeat: Instant,
}

/// The fields that the heartbeat responses of both protocols have.
struct Response {
    error: (i16, Option<Str>),
    epoch: i32,
    interval_ms: i32,
    /// None if the assignment has not changed.
    assignment: Option<Vec<(Uuid, Vec<i32>)>>,
}

impl Member {
    /// The first heartbeat joins the group.
    pub(super) fn new(
        client: Client,
        protocol: Protocol,
        group: &str,
        topic: &MetadataResponseTopic,
    ) -> Member {
        Member {
            group: Str::from(group),
            id: Str::from(Uuid::from_random(|| client.host.entropy().u128()).to_string()),
            epoch: JOIN_EPOCH,
            topic: topic.name.clone().unwrap_or_default(),
            topic_id: topic.topic_id,
            assigned: BTreeSet::new(),
            protocol,
            next_heartbeat: client.host.clock().now(),
            client,
        }
    }

    pub(super) fn partition(&self, index: i32) -> NamedPartition {
        (self.topic.clone(), index)
    }

    pub(super) fn is_heartbeat_due(&self) -> bool {
        self.client.host.clock().now() >= self.next_heartbeat
    }

    /// Returns whether the assignment has changed. The next heartbeat confirms that revoked partitions are released.
    pub(super) async fn heartbeat(&mut self) -> Result<bool, String> {
        let Response { error: (code, message), epoch, interval_ms, assignment } =
            self.send().await.map_err(to_message)?;
        if is_fenced(ErrorCode::from_code(code)) && self.epoch != JOIN_EPOCH {
            (self.epoch, self.assigned) = (JOIN_EPOCH, BTreeSet::new());
            return Ok(true);
        }
        check_code(&format!("cannot join group {}", self.group), code, message.as_ref())?;
        self.epoch = epoch;
        if let Some(topics) = assignment {
            if topics.iter().any(|(id, _)| *id != self.topic_id) {
                return Err(format!("topic {} was deleted and created again", self.topic));
            }
            let assigned: BTreeSet<i32> = topics.into_iter().flat_map(|(_, partitions)| partitions).collect();
            if assigned != self.assigned {
                self.assigned = assigned;
                return Ok(true);
            }
        }
        let interval = match self.assigned.is_empty() {
            true => UNASSIGNED_INTERVAL,
            false => Duration::from_millis(interval_ms.max(1) as u64),
        };
        self.next_heartbeat = self.client.host.clock().now() + interval;
        Ok(false)
    }

    pub(super) async fn leave(mut self) {
        if std::mem::replace(&mut self.epoch, LEAVE_EPOCH) != JOIN_EPOCH {
            // After an error, the coordinator removes the member when its session expires.
            let _ = self.send().await;
        }
    }

    async fn send(&self) -> Result<Response, ClusterError> {
        let (group_id, member_id, member_epoch) = (self.group.clone(), self.id.clone(), self.epoch);
        let subscribed_topic_names = Some(vec![self.topic.clone()]);
        let cluster = &self.client.cluster;
        Ok(match self.protocol {
            Protocol::Consumer => {
                let owned = TopicPartitions {
                    topic_id: self.topic_id,
                    partitions: self.assigned.iter().copied().collect(),
                    ..Default::default()
                };
                let request = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    subscribed_topic_names,
                    rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
                    topic_partitions: Some(if self.assigned.is_empty() { Vec::new() } else { vec![owned] }),
                    ..Default::default()
                };
                let r = cluster.call_coordinator(&self.group, &request, |r| r.error_code).await?;
                let topics = r.assignment.map(|assignment| assignment.topic_partitions.into_iter());
                Response {
                    error: (r.error_code, r.error_message),
                    epoch: r.member_epoch,
                    interval_ms: r.heartbeat_interval_ms,
                    assignment: topics.map(|all| all.map(|t| (t.topic_id, t.partitions)).collect()),
                }
            }
            Protocol::Share => {
                let request = ShareGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    subscribed_topic_names,
                    ..Default::default()
                };
                let r = cluster.call_coordinator(&self.group, &request, |r| r.error_code).await?;
                let topics = r.assignment.map(|assignment| assignment.topic_partitions.into_iter());
                Response {
                    error: (r.error_code, r.error_message),
                    epoch: r.member_epoch,
                    interval_ms: r.heartbeat_interval_ms,
                    assignment: topics.map(|all| all.map(|t| (t.topic_id, t.partitions)).collect()),
                }
            }
        })
    }
}

/// Whether the member has lost its partitions, for example because standard output blocked for a whole session.
pub(super) fn is_fenced(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::FencedMemberEpoch | ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId)
}
