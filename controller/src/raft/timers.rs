//! Sends a leader's heartbeats and starts elections.
//!
//! openraft's own timers are off, because their time-outs cannot change while it runs. Its time-outs for requests and
//! its leases are too long to matter. `timing.rs` has the ones that apply, and `service.rs` protects a live leader.

use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;

use super::timing::Timing;
use super::types::{RaftId, TypeConfig, Vote};
use crate::node::Node;
use crate::writer::quorum_silence;

/// A leader without other members needs no timer.
const IDLE: Duration = Duration::from_secs(3600);
/// A timer that is later than this shows that the process did not run.
const LATENESS_MAX: Duration = Duration::from_millis(100);
const WARNING_DELAY: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

type Stopped = Box<Fatal<TypeConfig>>;

struct Timers<'a> {
    node: &'a Node,
    timing: &'a Timing,
    vote: Option<Vote>,
    /// When the vote last changed, or this node last requested votes.
    since: Instant,
    /// The elections since the last contact with a leader.
    elections: u32,
    /// The random part of the current wait, in thousandths.
    jitter: u32,
    /// The last timer was late. An election is postponed only once in a row for that.
    was_late: bool,
    warn_at: Option<Instant>,
    /// The last heartbeat of a leader without a majority.
    probed_at: Option<Instant>,
}

/// Runs until Raft stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (clock, mut changes) = (node.host.clock(), node.raft.server_metrics());
    let mut due = clock.now();
    let mut timers = Timers {
        node: &node,
        timing: &node.access.timing,
        vote: None,
        since: due,
        elections: 0,
        jitter: 0,
        was_late: false,
        warn_at: None,
        probed_at: None,
    };
    while let Ok(next) = timers.act(due).await {
        due = next;
        // Cancellation is safe: this only watches.
        if let Ok(Err(_)) = clock.timeout_at(due, changes.changed()).await {
            return;
        }
    }
}

impl Timers<'_> {
    /// Returns the time of the next call.
    async fn act(&mut self, due: Instant) -> Result<Instant, Stopped> {
        // Unlike the metrics, this waits for a sync of the vote, so no election replaces one that is still starting.
        let (vote, state) =
            self.node.raft.with_raft_state(|state| (*state.vote_ref(), state.server_state)).await?;
        let now = self.node.host.clock().now();
        if self.vote.replace(vote) != Some(vote) {
            self.elections = self.elections.saturating_add(u32::from(!vote.committed));
            self.restart(now);
        }
        match state {
            ServerState::Leader => self.lead(now).await,
            _ => self.follow(vote, due, now).await,
        }
    }

    fn restart(&mut self, now: Instant) {
        (self.since, self.jitter) = (now, self.node.host.entropy().below(1000) as u32);
    }

    async fn lead(&mut self, now: Instant) -> Result<Instant, Stopped> {
        (self.elections, self.warn_at) = (0, None);
        let metrics = self.node.metrics();
        if metrics.membership_config.nodes().nth(1).is_none() {
            return Ok(now + IDLE);
        }
        let has_other_voters = metrics.membership_config.voter_ids().any(|id| id != self.node.id);
        let silence = quorum_silence(&metrics).unwrap_or(now - self.since);
        let is_due = if has_other_voters && silence > self.timing.member_timeout() {
            self.node.writer.wake();
            // Heartbeats would keep a reachable follower from voting for a candidate that has a majority.
            let probed_at = *self.probed_at.get_or_insert(now);
            now > probed_at + 2 * self.timing.leader_timeout_max()
        } else {
            true
        };
        if is_due {
            self.probed_at = None;
            self.node.raft.trigger().heartbeat().await?;
        }
        Ok(now + self.timing.heartbeat_interval())
    }

    async fn follow(&mut self, vote: Vote, due: Instant, now: Instant) -> Result<Instant, Stopped> {
        if vote.committed && self.timing.contact_at() >= Some(self.since) {
            (self.elections, self.warn_at) = (0, None);
        }
        let was_late = std::mem::take(&mut self.was_late);
        if now < self.deadline() {
            return Ok(self.deadline());
        }
        self.restart(now);
        // After a pause of this process, the leader's requests may be waiting unread.
        self.was_late = !was_late && now > due + LATENESS_MAX;
        if !self.was_late {
            self.warn(now);
            // A transfer to no member ends openraft's lease, which would prevent the pre-vote.
            let no_member = RaftId { node: -1, ..RaftId::default() };
            let transfer = TransferLeaderRequest::new(vote, no_member, None);
            let _ = self.node.raft.handle_transfer_leader(transfer).await?;
            // This does nothing on an observer.
            self.node.raft.trigger().elect(true).await?;
        }
        Ok(self.deadline())
    }

    /// When the next election starts unless a leader is heard.
    fn deadline(&self) -> Instant {
        let round = self.timing.election_timeout(self.elections.saturating_sub(1));
        let retry_at = self.since + round + round * self.jitter / 1000;
        let silence = self.timing.leader_timeout();
        let silence = silence + silence * self.jitter / 3000;
        self.timing.contact_at().map_or(retry_at, |at| retry_at.max(at + silence))
    }

    /// Logs why this voter wins no election.
    fn warn(&mut self, now: Instant) {
        let metrics = self.node.metrics();
        let voters: Vec<RaftId> = metrics.membership_config.voter_ids().collect();
        if !voters.contains(&self.node.id) || now < *self.warn_at.get_or_insert(now + WARNING_DELAY) {
            return;
        }
        self.warn_at = Some(now + WARNING_INTERVAL);
        let others = voters.iter().filter(|id| **id != self.node.id);
        let votes: Vec<String> =
            others.map(|id| format!("node {}: {}", id.node, self.node.addresses.last_vote(id))).collect();
        tracing::warn!(
            votes = votes.join("; "),
            slowest_response_ms = self.timing.response_time().as_millis() as u64,
            "no controller is elected; a majority of the voters must be running and reachable. For slow disks or \
             networks, raise controller.quorum.request.timeout.ms and controller.quorum.election.timeout.ms"
        );
    }
}
