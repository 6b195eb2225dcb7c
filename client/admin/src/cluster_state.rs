//! A snapshot of brokers, partitions and ISRs, as reported by one broker.
//!
//! Commands decide whether a partition is at risk or a broker has recovered with pure functions of this snapshot.

use std::collections::BTreeMap;

use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{
    DescribeClusterRequest, DescribeLogDirsRequest, DescribeLogDirsResponse,
    ListPartitionReassignmentsRequest, MetadataRequest, MetadataResponse,
};
use protocol::{CollectMap, ErrorCode, Str};
use wire::client::NamedPartition;

use crate::client::Client;
use crate::configs::{EntityKind, describe_request};
use crate::error::{check, check_about, check_resource};
use crate::wait_limit::across_controllers;
use crate::{AdminError, ErrorKind, by_key};

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerState {
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    /// The broker has stopped sending heartbeats or is still starting.
    pub is_fenced: bool,
}

impl BrokerState {
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    pub topic: Str,
    pub index: i32,
    pub leader: Option<i32>,
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// Replicas whose broker is down or whose disk has failed.
    pub offline: Vec<i32>,
    /// `min.insync.replicas` of the topic.
    pub min_isr: usize,
    /// Replicas that a reassignment adds. Filled in by `add_reassignments`.
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
    /// Filled in by `add_moves`.
    pub is_moved_by_balancer: bool,
}

impl std::fmt::Display for PartitionState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

impl PartitionState {
    pub fn key(&self) -> NamedPartition {
        (self.topic.clone(), self.index)
    }

    /// Whether the partition is being reassigned.
    pub fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    pub fn is_moved_by_operator(&self) -> bool {
        self.is_moving() && !self.is_moved_by_balancer
    }

    /// The replicas of the partition after any running reassignment completes.
    pub fn target_replicas(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect()
    }

    /// The number of replicas before any running reassignment.
    fn settled_replicas(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding.len())
    }

    /// The ISR size that a write with acks=all needs. If a topic has fewer replicas than `min.insync.replicas`, all of
    /// them must be in sync.
    pub fn in_sync_min(&self) -> usize {
        self.min_isr.min(self.settled_replicas()).max(1)
    }

    pub fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.settled_replicas()
    }

    pub fn is_available(&self) -> bool {
        self.leader.is_some()
    }

    pub fn is_under_min_isr(&self) -> bool {
        !self.is_available() || self.isr.len() < self.in_sync_min()
    }

    pub fn is_at_min_isr(&self) -> bool {
        self.is_available() && self.isr.len() == self.in_sync_min()
    }

    /// The name of the most severe state that applies.
    pub fn word(&self) -> &'static str {
        match self {
            p if !p.is_available() => "unavailable",
            p if p.is_under_min_isr() => "under-min-isr",
            p if p.is_under_replicated() && p.is_at_min_isr() => "at-min-isr",
            p if p.is_under_replicated() => "under-replicated",
            _ => "in-sync",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterState {
    /// Includes fenced brokers.
    pub brokers: BTreeMap<i32, BrokerState>,
    /// Sorted by topic and partition.
    pub partitions: Vec<PartitionState>,
}

impl ClusterState {
    /// Reads all topics, or the given ones, which must exist. `of` selects the broker to query.
    pub async fn read(
        client: &Client,
        names: Option<&[String]>,
        of: Option<i32>,
    ) -> Result<ClusterState, AdminError> {
        let brokers = brokers(client).await?;
        let topics = match of {
            None => client.metadata(names).await?.topics,
            Some(id) => {
                client.metadata(Some(&[])).await?; // Loads the broker's address.
                let request = MetadataRequest {
                    topics: None,
                    allow_auto_topic_creation: false,
                    steering: -1, // The true leaders.
                    ..MetadataRequest::default()
                };
                client.call_broker(id, &request).await?.topics
            }
        };
        if names.is_some() {
            check_topics(&topics)?;
        }
        ClusterState::of(client, brokers, topics).await
    }

    /// Reads the named topics, skipping those that no longer exist.
    pub async fn read_existing(client: &Client, names: &[String]) -> Result<ClusterState, AdminError> {
        let brokers = brokers(client).await?;
        let mut topics = client.metadata(Some(names)).await?.topics;
        topics.retain(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code());
        ClusterState::of(client, brokers, topics).await
    }

    /// Reads the named topics, which must exist, or all topics, without `min.insync.replicas`. That is faster, and
    /// needs no permission to describe configs.
    pub async fn without_configs(
        client: &Client,
        names: Option<&[String]>,
    ) -> Result<ClusterState, AdminError> {
        let (brokers, topics) = (brokers(client).await?, client.metadata(names).await?.topics);
        if names.is_some() {
            check_topics(&topics)?;
        }
        Ok(ClusterState::new(brokers, &topics, &BTreeMap::new()))
    }

    async fn of(
        client: &Client,
        brokers: BTreeMap<i32, BrokerState>,
        topics: Vec<MetadataResponseTopic>,
    ) -> Result<ClusterState, AdminError> {
        let min_isrs = min_isrs(client, topics.iter().filter_map(|t| t.name.clone()).collect()).await?;
        Ok(ClusterState::new(brokers, &topics, &min_isrs))
    }

    fn new(
        brokers: BTreeMap<i32, BrokerState>,
        topics: &[MetadataResponseTopic],
        min_isrs: &BTreeMap<Str, usize>,
    ) -> ClusterState {
        let mut partitions: Vec<PartitionState> =
            topics.iter().flat_map(|topic| partitions_of(topic, min_isrs)).collect();
        partitions.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
        ClusterState { brokers, partitions }
    }

    /// Adds the running reassignments, as reported by the controller.
    pub async fn add_reassignments(&mut self, client: &Client) -> Result<(), AdminError> {
        let mut ongoing = reassignments(client).await?;
        for p in &mut self.partitions {
            if let Some(moving) = ongoing.remove(&p.key()) {
                (p.adding, p.removing) = (moving.adding_replicas, moving.removing_replicas);
                // The controller's replica list is newer than the broker's.
                p.replicas = moving.replicas;
            }
        }
        Ok(())
    }

    /// Like `add_reassignments`, and marks those of the balancer.
    pub async fn add_moves(&mut self, client: &Client) -> Result<(), AdminError> {
        self.add_reassignments(client).await?;
        if self.partitions.iter().any(PartitionState::is_moving) {
            let moved = crate::balancer::moved_partitions(client).await;
            self.partitions.iter_mut().for_each(|p| p.is_moved_by_balancer = moved.contains(&p.key()));
        }
        Ok(())
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<&PartitionState> {
        let at = self.partitions.binary_search_by(|p| (p.topic.as_str(), p.index).cmp(&(topic, index)));
        at.ok().map(|at| &self.partitions[at])
    }

    /// Whether a broker is registered and not fenced.
    pub fn is_up(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| !broker.is_fenced)
    }

    /// The partitions that a broker has a replica of.
    pub fn replicas_of(&self, broker: i32) -> impl Iterator<Item = &PartitionState> {
        self.partitions.iter().filter(move |p| p.replicas.contains(&broker))
    }
}

/// The replica and leader counts of a broker.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Share {
    pub leaders: usize,
    /// The number of partitions for which it is the first replica.
    pub preferred_leaders: usize,
    pub replicas: usize,
    pub out_of_sync: usize,
}

pub fn share(state: &ClusterState, broker: i32) -> Share {
    let mut share = Share::default();
    for p in state.replicas_of(broker) {
        share.replicas += 1;
        share.leaders += usize::from(p.leader == Some(broker));
        share.preferred_leaders += usize::from(p.replicas.first() == Some(&broker));
        share.out_of_sync += usize::from(!p.isr.contains(&broker));
    }
    share
}

pub fn registered(state: &ClusterState, id: i32) -> Result<&BrokerState, AdminError> {
    let unknown = || {
        AdminError::new(ErrorKind::NotFound, format!("broker {id} is not registered"))
            .about(format!("broker {id}"))
            .with_advice("; see `weir broker list`")
    };
    state.brokers.get(&id).ok_or_else(unknown)
}

fn check_topics(topics: &[MetadataResponseTopic]) -> Result<(), AdminError> {
    topics.iter().try_for_each(|topic| {
        check_resource(
            &format!("topic {}", topic.name.as_deref().unwrap_or_default()),
            topic.error_code,
            None,
        )
    })
}

fn partitions_of(topic: &MetadataResponseTopic, min_isrs: &BTreeMap<Str, usize>) -> Vec<PartitionState> {
    let name = topic.name.clone().unwrap_or_default();
    let min_isr = min_isrs.get(&name).copied().unwrap_or(1);
    let partition = |p: &protocol::messages::metadata_response::MetadataResponsePartition| PartitionState {
        topic: name.clone(),
        index: p.partition_index,
        leader: (p.leader_id >= 0).then_some(p.leader_id),
        replicas: p.replica_nodes.clone(),
        isr: p.isr_nodes.clone(),
        offline: p.offline_replicas.clone(),
        min_isr,
        adding: Vec::new(),
        removing: Vec::new(),
        is_moved_by_balancer: false,
    };
    topic.partitions.iter().map(partition).collect()
}

/// Every broker that is registered.
pub async fn brokers(client: &Client) -> Result<BTreeMap<i32, BrokerState>, AdminError> {
    let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
    let response = client.cluster.call_any(&request, true).await?;
    check("cannot describe the cluster", response.error_code, response.error_message.as_ref())?;
    let state = |b: &protocol::messages::describe_cluster_response::DescribeClusterBroker| BrokerState {
        host: b.host.to_string(),
        port: b.port,
        rack: b.rack.as_ref().map(Str::to_string),
        is_fenced: b.is_fenced,
    };
    Ok(response.brokers.iter().map(|b| (b.broker_id, state(b))).collect_map())
}

/// The registered brokers that are down or still starting. Metadata responses omit them.
pub async fn fenced_brokers(client: &Client) -> Result<Vec<i32>, AdminError> {
    Ok(brokers(client).await?.into_iter().filter(|(_, broker)| broker.is_fenced).map(|(id, _)| id).collect())
}

/// The most replicas that a new partition can have. Brokers that are down count, unless the cluster cannot list them.
pub async fn broker_count(client: &Client, metadata: &MetadataResponse) -> usize {
    brokers(client).await.map_or(metadata.brokers.len(), |registered| registered.len())
}

/// All running reassignments in the cluster.
pub async fn reassignments(
    client: &Client,
) -> Result<BTreeMap<NamedPartition, OngoingPartitionReassignment>, AdminError> {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: client.timeout_ms(),
        topics: None,
        ..Default::default()
    };
    let attempt = || async {
        let response = client.call_controller(&request).await?;
        check("cannot list reassignments", response.error_code, response.error_message.as_ref())
            .map(|()| response)
    };
    let response = across_controllers(client, attempt).await?;
    let named =
        |topic: protocol::messages::list_partition_reassignments_response::OngoingTopicReassignment| {
            let name = topic.name;
            topic.partitions.into_iter().map(move |p| ((name.clone(), p.partition_index), p))
        };
    Ok(response.topics.into_iter().flat_map(named).collect_map())
}

/// `min.insync.replicas` by topic. Omits topics that were deleted meanwhile.
async fn min_isrs(client: &Client, topics: Vec<Str>) -> Result<BTreeMap<Str, usize>, AdminError> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = describe_request(EntityKind::Topic, topics, &["min.insync.replicas"]);
    let response = client.cluster.call_any(&request, true).await?;
    let mut found = BTreeMap::new();
    for result in response.results {
        let value = result.configs.first().and_then(|c| c.value.as_ref()?.parse::<usize>().ok());
        if let Some(value) = value {
            found.insert(result.resource_name, value);
        } else if ErrorCode::from_code(result.error_code) != ErrorCode::UnknownTopicOrPartition {
            let topic = format!("topic {}", result.resource_name);
            let what = format!("min.insync.replicas of {topic}");
            check_about(&topic, &what, result.error_code, result.error_message.as_ref())?;
        }
    }
    Ok(found)
}

/// Describes the log directories of a broker for the given partitions.
pub async fn log_dirs_with(
    client: &Client,
    broker: i32,
    keys: impl IntoIterator<Item = &NamedPartition>,
) -> Result<DescribeLogDirsResponse, AdminError> {
    let topics = by_key(keys.into_iter().cloned());
    let topic = |(topic, partitions)| DescribableLogDirTopic { topic, partitions, ..Default::default() };
    let topics = Some(topics.into_iter().map(topic).collect());
    client.call_broker(broker, &DescribeLogDirsRequest { topics, ..Default::default() }).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(replicas: &[i32], isr: &[i32], min_isr: usize) -> PartitionState {
        PartitionState {
            topic: Str::from_static("t"),
            leader: isr.first().copied(),
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            min_isr,
            ..Default::default()
        }
    }

    #[test]
    fn a_partition_reports_its_most_severe_state() {
        assert_eq!(partition(&[1, 2, 3], &[1, 2, 3], 2).word(), "in-sync");
        assert_eq!(partition(&[1, 2, 3, 4], &[1, 2, 3], 2).word(), "under-replicated");
        assert_eq!(partition(&[1, 2, 3], &[1, 2], 2).word(), "at-min-isr");
        assert_eq!(partition(&[1, 2, 3], &[1], 2).word(), "under-min-isr");
        assert_eq!(partition(&[1, 2, 3], &[], 2).word(), "unavailable");
    }

    #[test]
    fn fewer_replicas_than_min_insync_are_enough_when_all_are_in_sync() {
        let alone = partition(&[1], &[1], 2);
        assert!(alone.is_at_min_isr() && !alone.is_under_min_isr());
        assert_eq!(alone.word(), "in-sync");
    }

    #[test]
    fn a_replica_that_is_being_added_does_not_count_as_under_replicated() {
        let moving = PartitionState { adding: vec![4], ..partition(&[4, 1, 2], &[1, 2], 2) };
        assert!(!moving.is_under_replicated());
        assert!(PartitionState { adding: Vec::new(), ..moving }.is_under_replicated());
    }
}
