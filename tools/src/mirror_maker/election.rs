//! Selects the one process that runs a flow: the leader of a group at the target, which all processes join.
//!
//! **Invariant:** a process stops copying before its session can have expired. It stores a position only after the
//! records, so its successor may repeat records, but skips none.

use std::convert::Infallible;
use std::time::Duration;

use admin::client::Client;
use host::{Instant, Mutex};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::{HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest};
use protocol::{ErrorCode, Str};
use wire::client::{ClusterError, Coordinator, Node};

use super::plan::Flow;

const SESSION: Duration = Duration::from_secs(10);
/// Shorter than the session, so that the last records arrive before a successor begins.
const LEASE: Duration = Duration::from_secs(8);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const PROTOCOL: &str = "weir-mirror-run";
/// Later versions name the member in a list.
const LEAVE_VERSION: i16 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Waiting,
    Leading {
        until: Instant,
    },
    /// The user may not join the group, so nothing prevents a second process.
    Alone,
}

pub(super) struct Election {
    target: Client,
    group: Str,
    member: Mutex<Str>,
    role: Mutex<Role>,
}

impl Election {
    /// The name of the group begins with that of MirrorMaker's workers. Flows with other topics have their own groups.
    pub(super) fn new(target: Client, flow: &Flow) -> Election {
        let work = format!("{} {} {:?}", flow.topics.text(), flow.positions.name, flow.positions.connector);
        let number = client::producer::partition_for_key(work.as_bytes(), i32::MAX as usize);
        let group = Str::from(format!("{}-mm2-weir-{number}", flow.source.alias));
        Election { target, group, member: Mutex::default(), role: Mutex::new(Role::Waiting) }
    }

    pub(super) fn may_copy(&self) -> bool {
        match *self.role.lock() {
            Role::Leading { until } => self.target.host.clock().now() < until,
            role => role == Role::Alone,
        }
    }

    /// Cancellation is safe: the session then expires, unless `leave` ends it.
    pub(super) async fn run(&self) -> Infallible {
        let coordinator = Coordinator::of_group(&self.target.cluster, &self.group);
        let (clock, group) = (self.target.host.clock(), &self.group);
        loop {
            let error = match coordinator.with_retries(|node| self.join(node)).await {
                Ok((_, (generation, is_leader))) => self.stay(generation, is_leader).await,
                Err(error) => error,
            };
            match error.code() {
                Some(ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress) => continue,
                Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => {
                    *self.role.lock() = Role::Waiting;
                    *self.member.lock() = Str::default();
                }
                Some(ErrorCode::GroupAuthorizationFailed) => {
                    tracing::warn!(%group, "the user lacks READ on this group at the target; a second process would copy each record again");
                    *self.role.lock() = Role::Alone;
                    std::future::pending::<()>().await;
                }
                _ => {
                    tracing::warn!(%group, %error, "cannot join the group of the processes at the target; retrying")
                }
            }
            clock.sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    /// Returns the generation, and whether this process leads it. A leader stays the leader while it is a member.
    async fn join(&self, coordinator: Node) -> Result<(i32, bool), ClusterError> {
        let session = coordinator.session().await?;
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: SESSION.as_millis() as i32,
            rebalance_timeout_ms: SESSION.as_millis() as i32,
            member_id: self.member.lock().clone(),
            protocol_type: PROTOCOL.into(),
            protocols: vec![JoinGroupRequestProtocol { name: PROTOCOL.into(), ..Default::default() }],
            ..Default::default()
        };
        let joined = session.call(&request).await?;
        if !joined.member_id.is_empty() {
            *self.member.lock() = joined.member_id.clone();
        }
        let what = || format!("group {}", self.group);
        ClusterError::check(what, joined.error_code, None)?;
        let is_leader = joined.leader == joined.member_id;
        if !is_leader {
            *self.role.lock() = Role::Waiting;
            tracing::info!(group = %self.group, "another process runs this flow; waiting to take over");
        }
        let request = SyncGroupRequest {
            group_id: request.group_id,
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            protocol_type: Some(request.protocol_type),
            protocol_name: joined.protocol_name,
            ..Default::default()
        };
        ClusterError::check(what, session.call(&request).await?.error_code, None)?;
        Ok((joined.generation_id, is_leader))
    }

    /// Sends heartbeats until one fails. Each one extends the lease of the leader.
    async fn stay(&self, generation_id: i32, is_leader: bool) -> ClusterError {
        let clock = self.target.host.clock();
        let (group_id, member_id) = (self.group.clone(), self.member.lock().clone());
        let request = HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() };
        loop {
            let sent = clock.now();
            let response =
                self.target.cluster.call_coordinator(&self.group, &request, |it| it.error_code).await;
            let what = || format!("group {}", self.group);
            if let Err(error) = response.and_then(|it| ClusterError::check(what, it.error_code, None)) {
                return error;
            }
            if is_leader {
                *self.role.lock() = Role::Leading { until: sent + LEASE };
            }
            clock.sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    /// Lets another process take over at once. After a failure, that waits for the end of the session.
    pub(super) async fn leave(&self, other_connections: &Client) {
        let member_id = self.member.lock().clone();
        let request = LeaveGroupRequest { group_id: self.group.clone(), member_id, ..Default::default() };
        let left = async {
            let session = other_connections.cluster.coordinator(&self.group).await?.1.session().await?;
            Ok::<_, ClusterError>(session.call_up_to(LEAVE_VERSION, &request).await?)
        };
        drop(self.target.host.clock().timeout(2 * HEARTBEAT_INTERVAL, Box::pin(left)).await);
    }
}
