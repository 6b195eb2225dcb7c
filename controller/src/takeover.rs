//! Replaces an active controller that most brokers cannot reach.
//!
//! Raft only shows that the leader can connect to the other voters. Brokers need the opposite direction. A broker that
//! gets no response tries the other controllers, and reports how long it has waited. A voter starts an election if
//! more brokers are stranded in this way than the active controller still serves.
//!
//! **Invariant:** the candidate is reachable for more brokers than the leader, so two voters do not take turns. Dead
//! brokers send nothing, and therefore cause no election.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Instant;
use openraft::raft::TransferLeaderRequest;

use crate::node::Node;
use crate::raft::types::{Metrics, Vote};

/// Stranded brokers repeat their heartbeats at least this often.
const REPORT_AGE_MAX: Duration = Duration::from_secs(2);
/// A broker that is still registering waits for the time-out of each controller in turn.
const INACTIVE_REPORT_AGE_MAX: Duration = Duration::from_secs(20);
/// The election must still begin before the first session ends.
const CANDIDATE_DELAY_MS_MAX: u64 = 1000;

/// The brokers that reach this voter, but not its leader.
#[derive(Debug, Default)]
pub(crate) struct StrandedBrokers {
    /// The leader's vote, and since when this voter has followed it.
    leader: Option<(Vote, Instant)>,
    reported_at: BTreeMap<i32, Instant>,
}

impl StrandedBrokers {
    /// The stranded brokers, if they outnumber the other active ones.
    fn majority(&mut self, active: &[i32], now: Instant) -> Option<Vec<i32>> {
        let age_max = |id: &i32| if active.contains(id) { REPORT_AGE_MAX } else { INACTIVE_REPORT_AGE_MAX };
        self.reported_at.retain(|id, at| now - *at < age_max(id));
        let served = active.iter().filter(|id| !self.reported_at.contains_key(id)).count();
        (self.reported_at.len() > served).then(|| self.reported_at.keys().copied().collect())
    }
}

/// Records a request of a broker that has had no response from an active controller for `silence_ms`.
pub(crate) fn report(node: &Node, broker: i32, silence_ms: i64) {
    // Half a session leaves time for an election before the leader fences the brokers.
    let limit = (node.liveness.lock().timeout() / 2).max(node.access.timing.member_timeout());
    let now = node.host.clock().now();
    let mut stranded = node.stranded_brokers.lock();
    if silence_ms > limit.as_millis() as i64 && stranded.leader.is_some_and(|(_, since)| now > since + limit)
    {
        stranded.reported_at.insert(broker, now);
    }
}

/// Starts an election if most brokers are stranded. Call it regularly.
pub(crate) async fn consider(node: &Node, metrics: &Metrics) {
    if stranded_majority(node, metrics).is_none() {
        return;
    }
    // Other voters get the same reports, and simultaneous candidates would split the votes.
    node.host.clock().sleep(Duration::from_millis(node.host.entropy().below(CANDIDATE_DELAY_MS_MAX))).await;
    let metrics = node.metrics();
    let Some(brokers) = stranded_majority(node, &metrics) else { return };
    tracing::warn!(
        ?brokers,
        controller = metrics.current_leader.map(|leader| leader.node),
        "most brokers cannot reach the active controller; starting an election. Check the network and its firewall"
    );
    // A transfer lets the other voters grant their votes although they have a leader. It fails only if Raft has stopped.
    let _ = node.raft.handle_transfer_leader(TransferLeaderRequest::new(metrics.vote, node.id, None)).await;
}

fn stranded_majority(node: &Node, metrics: &Metrics) -> Option<Vec<i32>> {
    let now = node.host.clock().now();
    let follows = metrics.current_leader.is_some_and(|leader| leader != node.id)
        && metrics.membership_config.voter_ids().any(|id| id == node.id)
        && node.service.silence() < node.access.timing.member_timeout();
    let vote = follows.then_some(metrics.vote);
    let image = node.publisher.committed().image;
    let active: Vec<i32> = image.cluster.brokers().filter(|it| it.is_active()).map(|it| it.id).collect();
    let mut stranded = node.stranded_brokers.lock();
    if stranded.leader.map(|(vote, _)| vote) != vote {
        *stranded = StrandedBrokers { leader: vote.map(|vote| (vote, now)), ..Default::default() };
    }
    stranded.majority(&active, now)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn majority(reporting: &[i32], age_seconds: u64, active: &[i32]) -> Option<Vec<i32>> {
        let mut stranded = StrandedBrokers::default();
        stranded.reported_at.extend(reporting.iter().map(|id| (*id, Instant::default())));
        stranded.majority(active, Instant::from_start(Duration::from_secs(age_seconds)))
    }

    #[test]
    fn a_voter_takes_over_only_for_more_brokers_than_the_leader_serves() {
        assert_eq!(majority(&[2, 3], 1, &[1, 2, 3]), Some(vec![2, 3]));
        assert_eq!(majority(&[2], 1, &[1, 2, 3]), None);
        assert_eq!(majority(&[3, 4], 1, &[1, 2, 3, 4]), None, "a tie changes nothing");
        assert_eq!(majority(&[], 1, &[]), None, "all brokers are down");
        assert_eq!(majority(&[2, 3], 10, &[1, 2, 3]), None, "they have reached the leader since");
        assert_eq!(majority(&[2, 3], 10, &[1]), Some(vec![2, 3]), "they are still fenced");
    }
}
