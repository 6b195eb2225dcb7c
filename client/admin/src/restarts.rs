//! The restart order of nodes, and the checks that decide whether a node is safe to stop.
//!
//! ```text
//! 1. nodes that are down    restarting them adds no risk
//! 2. controllers            before brokers: a newer broker may send requests that an older controller lacks
//!    the active one last    leadership moves only once, to a node that was already restarted
//! 3. brokers
//! ```
//!
//! A combined node counts as a controller.

use std::collections::BTreeMap;

use protocol::CollectMap;
use protocol::messages::DescribeQuorumResponse;

use crate::client::Client;
use crate::cluster_state::{BrokerState, ClusterState, PartitionState};
use crate::quorum::describe_quorum;
use crate::words::name_some;

/// A voter counts as caught up if it had the whole log within this time.
const CAUGHT_UP_WITHIN_MS: i64 = 10_000;
/// A voter counts as up if it responded within this time. Voters communicate several times per second.
const HEARD_WITHIN_MS: i64 = 3_000;

/// A broker, a controller, or both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterNode {
    pub id: i32,
    pub is_broker: bool,
    pub voter: Option<Voter>,
    pub is_up: bool,
    /// The address to probe: the broker listener if the node has one.
    pub host: String,
    pub port: i32,
}

/// A voter's state as reported by the active controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Voter {
    pub is_active: bool,
    /// Its metadata log has caught up with the majority.
    pub is_caught_up: bool,
}

impl ClusterNode {
    pub fn roles(&self) -> Vec<&'static str> {
        let controller = self.voter.map(|v| if v.is_active { "active controller" } else { "controller" });
        self.is_broker.then_some("broker").into_iter().chain(controller).collect()
    }

    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    fn turn(&self) -> (bool, bool, bool, i32) {
        let is_active = self.voter.is_some_and(|v| v.is_active);
        (self.is_up, self.voter.is_none(), is_active, self.id)
    }
}

impl std::fmt::Display for ClusterNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "node {} ({}, {})", self.id, self.roles().join(" and "), self.address())
    }
}

/// Every node, in the order in which they are restarted.
pub async fn read(client: &Client, brokers: &BTreeMap<i32, BrokerState>) -> Result<Vec<ClusterNode>, String> {
    let mut nodes = of(brokers, &describe_quorum(client).await?);
    nodes.sort_by_key(ClusterNode::turn);
    Ok(nodes)
}

/// Brokers and voters by their ids.
fn of(brokers: &BTreeMap<i32, BrokerState>, quorum: &DescribeQuorumResponse) -> Vec<ClusterNode> {
    let broker = |(id, b): (&i32, &BrokerState)| ClusterNode {
        id: *id,
        is_broker: true,
        is_up: !b.is_fenced,
        host: b.host.clone(),
        port: b.port,
        voter: None,
    };
    let mut nodes: BTreeMap<i32, ClusterNode> = brokers.iter().map(|b| (*b.0, broker(b))).collect_map();
    let Some(log) = quorum.topics.iter().flat_map(|t| &t.partitions).next() else {
        return nodes.into_values().collect();
    };
    // Use the active controller's clock.
    let now = log.current_voters.iter().map(|v| v.last_fetch_timestamp).max().unwrap_or(-1);
    for v in &log.current_voters {
        let listener =
            quorum.nodes.iter().find(|n| n.node_id == v.replica_id).and_then(|n| n.listeners.first());
        let node = nodes.entry(v.replica_id).or_insert_with(|| ClusterNode {
            id: v.replica_id,
            host: listener.map(|l| l.host.to_string()).unwrap_or_default(),
            port: listener.map_or(0, |l| i32::from(l.port)),
            ..Default::default()
        });
        let (heard, was) = (v.last_fetch_timestamp, v.last_caught_up_timestamp);
        if !node.is_broker {
            // Use the active controller's view, because this machine may be unable to reach a healthy controller.
            node.is_up = v.replica_id == log.leader_id || heard >= 0 && now - heard <= HEARD_WITHIN_MS;
        }
        let is_caught_up =
            v.log_end_offset >= log.high_watermark || was >= 0 && now - was <= CAUGHT_UP_WITHIN_MS;
        node.voter = Some(Voter { is_active: v.replica_id == log.leader_id, is_caught_up });
    }
    nodes.into_values().collect()
}

/// Why a node must not be stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Danger {
    /// The ISR of these partitions would fall below `min.insync.replicas`. Other replicas must catch up first.
    Isr(Vec<String>),
    /// These partitions need all their replicas to meet `min.insync.replicas`.
    Replicas { partitions: Vec<String>, topic: String },
    /// The quorum would lose its majority. Lists the voters that are down or lagging.
    Quorum(Vec<i32>),
}

impl Danger {
    /// Whether the problem clears when other nodes catch up.
    pub fn may_pass(&self) -> bool {
        !matches!(self, Danger::Replicas { .. })
    }
}

impl std::fmt::Display for Danger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Danger::Isr(partitions) => write!(
                f,
                "{} would have fewer replicas in sync than min.insync.replicas; `weir partition list --under-replicated` \
                 shows which are missing",
                name_some(partitions.iter().cloned())
            ),
            Danger::Replicas { partitions, topic } => write!(
                f,
                "{} would fall below min.insync.replicas or go offline; add replicas with `weir partition \
                 reassign {topic} --replication-factor N --execute`, or use --force to accept a short \
                 outage",
                name_some(partitions.iter().cloned())
            ),
            Danger::Quorum(missing) => write!(
                f,
                "the quorum would lose its majority, because these controllers are down or lagging: {}; \
                 see `weir cluster quorum`",
                name_some(missing.iter().map(i32::to_string))
            ),
        }
    }
}

/// All reasons not to stop a node now.
pub fn dangers(nodes: &[ClusterNode], state: &ClusterState, id: i32) -> Vec<Danger> {
    let mut dangers = Vec::new();
    let is_endangered = |p: &&PartitionState| p.isr.contains(&id) && p.isr.len() <= p.in_sync_min();
    let endangered = || state.partitions.iter().filter(is_endangered);
    let hopeless: Vec<&PartitionState> =
        endangered().filter(|p| p.replicas.len() <= p.in_sync_min()).collect();
    // Includes partitions with too few replicas: stopping now would remove their last complete replica.
    let transient: Vec<&PartitionState> = endangered().filter(|p| p.isr.len() < p.replicas.len()).collect();
    let names = |all: &[&PartitionState]| all.iter().map(ToString::to_string).collect();
    if let Some(first) = hopeless.first() {
        dangers.push(Danger::Replicas { partitions: names(&hopeless), topic: first.topic.to_string() });
    }
    if !transient.is_empty() {
        dangers.push(Danger::Isr(names(&transient)));
    }
    dangers.extend(quorum_danger(nodes, id));
    dangers
}

/// Skips quorums of one or two voters: they lose their majority during any restart, regardless of the order.
fn quorum_danger(nodes: &[ClusterNode], id: i32) -> Option<Danger> {
    let voters: Vec<&ClusterNode> = nodes.iter().filter(|node| node.voter.is_some()).collect();
    if voters.len() < 3 || !voters.iter().any(|node| node.id == id) {
        return None;
    }
    let is_there = |node: &&&ClusterNode| node.is_up && node.voter.is_some_and(|v| v.is_caught_up);
    let others: Vec<&ClusterNode> = voters.iter().copied().filter(|node| node.id != id).collect();
    let there = others.iter().filter(is_there).count();
    let missing = others.iter().filter(|node| !is_there(node)).map(|node| node.id).collect();
    (there < voters.len() / 2 + 1).then_some(Danger::Quorum(missing))
}

#[cfg(test)]
mod tests {
    use protocol::Str;
    use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState, TopicData};

    use super::*;

    fn node(id: i32, is_broker: bool, voter: Option<bool>) -> ClusterNode {
        let voter = voter.map(|is_active| Voter { is_active, is_caught_up: true });
        ClusterNode { id, is_broker, voter, is_up: true, host: format!("h{id}"), port: 9092 }
    }

    fn order(mut nodes: Vec<ClusterNode>) -> Vec<i32> {
        nodes.sort_by_key(ClusterNode::turn);
        nodes.into_iter().map(|node| node.id).collect()
    }

    #[test]
    fn controllers_come_before_brokers_and_the_active_one_last_of_them() {
        let voter = |id, is_active| node(id, false, Some(is_active));
        let apart =
            vec![voter(1, true), voter(2, false), voter(3, false), node(4, true, None), node(5, true, None)];
        assert_eq!(order(apart), [2, 3, 1, 4, 5]);
        let combined = |id, is_active| node(id, true, Some(is_active));
        let mixed = vec![combined(1, false), combined(2, true), combined(3, false), node(4, true, None)];
        assert_eq!(order(mixed), [1, 3, 2, 4]);
    }

    #[test]
    fn nodes_that_are_down_are_restarted_first() {
        let down = ClusterNode { is_up: false, ..node(3, true, None) };
        assert_eq!(order(vec![node(1, true, Some(true)), node(2, true, None), down]), [3, 1, 2]);
    }

    fn partition(index: i32, replicas: &[i32], isr: &[i32], min_isr: usize) -> PartitionState {
        PartitionState {
            topic: Str::from_static("t"),
            index,
            leader: isr.first().copied(),
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            min_isr,
            ..Default::default()
        }
    }

    fn state(partitions: Vec<PartitionState>) -> ClusterState {
        ClusterState { partitions, ..Default::default() }
    }

    #[test]
    fn a_node_is_not_stopped_when_a_partition_would_fall_below_min_insync_replicas() {
        let state = state(vec![
            partition(0, &[1, 2, 3], &[1, 2, 3], 2),
            partition(1, &[1, 2, 3], &[1, 2], 2),
            partition(2, &[2, 3, 4], &[2, 3], 2),
        ]);
        assert_eq!(dangers(&[], &state, 1), [Danger::Isr(vec!["t-1".to_owned()])]);
        assert_eq!(dangers(&[], &state, 2), [Danger::Isr(vec!["t-1".to_owned(), "t-2".to_owned()])]);
        assert_eq!(dangers(&[], &state, 4), [], "it is in no ISR");
        let message = dangers(&[], &state, 1)[0].to_string();
        assert!(message.contains("t-1") && message.contains("weir partition list"), "{message}");
    }

    #[test]
    fn partitions_without_a_spare_replica_are_reported_separately() {
        let state = state(vec![partition(0, &[1], &[1], 2), partition(1, &[1, 2], &[1, 2], 2)]);
        let found = dangers(&[], &state, 1);
        let expected =
            Danger::Replicas { partitions: vec!["t-0".to_owned(), "t-1".to_owned()], topic: "t".to_owned() };
        assert!(found == [expected] && !found[0].may_pass(), "{found:?}");
        assert!(found[0].to_string().contains("--replication-factor"), "{}", found[0]);
    }

    #[test]
    fn a_partition_without_a_spare_replica_is_awaited_while_another_replica_catches_up() {
        let state = state(vec![partition(0, &[1, 2], &[1], 2)]);
        let found = dangers(&[], &state, 1);
        assert!(found.len() == 2 && !found[0].may_pass() && found[1].may_pass(), "{found:?}");
    }

    #[test]
    fn a_controller_is_up_if_it_reaches_the_active_one() {
        let voter = |replica_id, last_fetch_timestamp| ReplicaState {
            replica_id,
            last_fetch_timestamp,
            ..Default::default()
        };
        let voters = vec![voter(1, 50_000), voter(2, 49_500), voter(3, 40_000), voter(4, -1)];
        let log = PartitionData { leader_id: 1, current_voters: voters, ..Default::default() };
        let topic = TopicData { partitions: vec![log], ..Default::default() };
        let quorum = DescribeQuorumResponse { topics: vec![topic], ..Default::default() };
        let up: Vec<bool> = of(&BTreeMap::new(), &quorum).iter().map(|node| node.is_up).collect();
        assert_eq!(up, [true, true, false, false]);
    }

    #[test]
    fn a_majority_of_the_controllers_keeps_running() {
        let mut nodes: Vec<ClusterNode> = (1..=3).map(|id| node(id, false, Some(id == 1))).collect();
        let nothing = ClusterState::default();
        assert_eq!(dangers(&nodes, &nothing, 2), []);
        nodes[2].is_up = false;
        assert_eq!(dangers(&nodes, &nothing, 2), [Danger::Quorum(vec![3])]);
        assert_eq!(dangers(&nodes, &nothing, 3), [], "it is down already");
        nodes[2] = ClusterNode { voter: Some(Voter::default()), ..node(3, false, None) };
        assert_eq!(dangers(&nodes, &nothing, 1), [Danger::Quorum(vec![3])], "it is behind");
        nodes.push(node(4, true, None));
        assert_eq!(dangers(&nodes, &nothing, 4), [], "a broker is none of the quorum");
        assert_eq!(dangers(&nodes[..1], &nothing, 1), [], "a sole controller has no majority to spare");
    }
}
