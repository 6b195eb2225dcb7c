//! A member of a share group (KIP-932), which acquires records and acknowledges each one.
//!
//! The consumer fetches from one leader at a time and does not prefetch, so it never locks more records than were requested.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use host::Instant;
use protocol::Str;
use wire::client::{ClusterError, NamedPartition};

use super::connections::Connections;
use super::member::{Assignment, Member, Protocol, UNASSIGNED_INTERVAL};
use super::share_session::{Acknowledgement, AcquiredRecords, ShareSession};
use crate::ClientError;

/// How long all leaders together may wait for records after a poll without any. Also the pause after an error.
const IDLE_WAIT: Duration = Duration::from_millis(300);
const LEADER_SEARCH_INTERVAL: Duration = Duration::from_secs(2);

/// The result of a poll.
#[derive(Debug)]
pub enum SharePoll {
    /// The records of one leader. There are none if the acquired offsets were all gaps.
    Records(Vec<AcquiredRecords>),
    /// No leader has an available record.
    Empty,
    /// The member has no partitions, or will retry after an error.
    NotReady,
}

pub struct ShareConsumer {
    connections: Connections,
    member: Member,
    assignment: Assignment,
    version: u64,
    /// The first is the next to fetch from.
    sessions: VecDeque<ShareSession>,
    is_idle: bool,
    failing_since: Option<Instant>,
    /// The error of a partition in a response that also had records. The next poll handles it.
    deferred_error: Option<ClusterError>,
    /// Reads the other partitions while some have no leader, instead of failing.
    pub skips_leaderless: bool,
    /// The skipped partitions, and when to look for their leaders.
    leaderless: (Vec<NamedPartition>, Instant),
}

impl ShareConsumer {
    /// Joins the group in the background. Call `close` to leave it.
    pub fn subscribe(connections: Connections, group: &str, topics: &[Str]) -> ShareConsumer {
        ShareConsumer {
            member: Member::join(connections.clone(), Protocol::Share, group, topics, Duration::ZERO),
            connections,
            assignment: Assignment::new(),
            version: 0,
            sessions: VecDeque::new(),
            is_idle: true,
            failing_since: None,
            deferred_error: None,
            skips_leaderless: false,
            leaderless: Default::default(),
        }
    }

    /// The assigned partitions with the ids of their topics, as of the last poll.
    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// Acquires up to `records_max` records. It waits only briefly. After an error or a change of the assignment, it
    /// releases the records of earlier polls that are not acknowledged.
    ///
    /// If it is cancelled, the records of the response stay locked until their lock expires or the consumer closes.
    pub async fn poll(&mut self, records_max: usize) -> Result<SharePoll, ClientError> {
        if self.follow_assignment()? || Box::pin(self.finds_missing_leader()).await {
            self.release_all().await;
            return Ok(SharePoll::NotReady);
        }
        let clock = self.connections.host.clock().clone();
        if self.assignment.is_empty() {
            let _ = clock.timeout(UNASSIGNED_INTERVAL, self.member.changed()).await;
            return Ok(SharePoll::NotReady);
        }
        let error = match self.poll_leaders(i32::try_from(records_max).unwrap_or(i32::MAX)).await {
            Ok(polled) => {
                if self.deferred_error.is_none() {
                    self.failing_since = None;
                }
                return Ok(polled);
            }
            Err(error) => error,
        };
        let now = clock.now();
        let failing_for = now - *self.failing_since.get_or_insert(now);
        self.release_all().await;
        if !self.connections.may_retry(&error, failing_for) {
            self.failing_since = None;
            return Err(error.into());
        }
        clock.sleep(IDLE_WAIT).await;
        Ok(SharePoll::NotReady)
    }

    /// Notes the result for a record. `commit` sends it. Returns false if the consumer does not hold the record.
    pub fn acknowledge(&mut self, partition: &NamedPartition, offset: i64, kind: Acknowledgement) -> bool {
        self.sessions.iter_mut().any(|session| session.acknowledge(partition, offset, kind))
    }

    /// Sends the acknowledgements to all leaders. After an error, their records may be delivered again.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let mut result = Ok(());
        for session in &mut self.sessions {
            result = result.and(session.commit(&self.member).await);
        }
        Ok(result?)
    }

    /// How long the leaders lock an acquired record. None before their first response.
    pub fn lock_duration(&self) -> Option<Duration> {
        self.sessions.iter().filter_map(|session| session.lock_duration).min()
    }

    /// Extends the locks of all records that the consumer holds (KIP-1222).
    pub async fn renew(&mut self) -> Result<(), ClientError> {
        let mut result = Ok(());
        for session in &mut self.sessions {
            result = result.and(session.renew(&self.member).await);
        }
        Ok(result?)
    }

    /// Sends the remaining acknowledgements, releases the other records, and leaves the group.
    pub async fn close(mut self) {
        self.release_all().await;
        self.member.leave().await;
    }

    /// Returns whether the assignment has changed.
    fn follow_assignment(&mut self) -> Result<bool, ClientError> {
        let mut state = self.member.state();
        if let Some(error) = state.error.take() {
            return Err(error);
        }
        if std::mem::take(&mut state.is_lost) {
            self.member.wake();
        }
        if state.version == self.version {
            return Ok(false);
        }
        self.version = state.version;
        self.assignment = state.target.clone();
        Ok(true)
    }

    async fn finds_missing_leader(&mut self) -> bool {
        let ((partitions, due_at), now) = (&mut self.leaderless, self.connections.host.clock().now());
        if partitions.is_empty() || now < *due_at {
            return false;
        }
        *due_at = now + LEADER_SEARCH_INTERVAL;
        !self
            .connections
            .cluster
            .by_leader::<()>(partitions.clone(), true, &mut BTreeMap::new())
            .await
            .is_empty()
    }

    async fn open_sessions(&mut self) -> Result<(), ClusterError> {
        let mut leaderless = BTreeMap::new();
        let partitions = self.assignment.keys().cloned().collect();
        let by_leader = self.connections.cluster.by_leader::<()>(partitions, true, &mut leaderless).await;
        self.leaderless.0 = leaderless
            .extract_if(.., |_, _| self.skips_leaderless && !by_leader.is_empty())
            .map(|(partition, _)| partition)
            .collect();
        leaderless.into_values().collect::<Result<(), _>>()?;
        for (leader, partitions) in by_leader.into_values() {
            let node = self.connections.fetch_node(leader.node.name());
            let led =
                partitions.into_iter().map(|partition| (partition.clone(), self.assignment[&partition]));
            self.sessions.push_back(ShareSession::new(node, led.collect()));
        }
        Ok(())
    }

    /// Releases the records that are not acknowledged. Their delivery counts towards the group's limit.
    pub async fn release_all(&mut self) {
        for session in std::mem::take(&mut self.sessions) {
            session.close(&self.member).await;
        }
    }

    /// Fetches from the leaders in turn until one has records.
    async fn poll_leaders(&mut self, records_max: i32) -> Result<SharePoll, ClusterError> {
        if let Some(error) = self.deferred_error.take() {
            return Err(error);
        }
        if self.sessions.is_empty() {
            self.open_sessions().await?;
        }
        let count = self.sessions.len();
        for _ in 0..count {
            let wait = if self.is_idle { IDLE_WAIT / count as u32 } else { Duration::ZERO };
            self.sessions.rotate_left(1);
            let response = self.sessions[count - 1].fetch(&self.member, records_max, wait).await?;
            if !response.acquired.is_empty() {
                self.is_idle = false;
                self.deferred_error = response.error;
                return Ok(SharePoll::Records(response.acquired));
            }
            if let Some(error) = response.error {
                return Err(error);
            }
        }
        self.is_idle = true;
        Ok(SharePoll::Empty)
    }
}
