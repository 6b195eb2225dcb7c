//! The requests that read and commit the offsets of a consumer group.

use std::collections::BTreeMap;

use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use protocol::{Str, Uuid};
use wire::client::{CallError, ClusterError, CommittedOffset, NamedPartition};

use super::{Connections, GroupMetadata, Positions};

/// None if a partition has no topic id.
pub(super) fn commit_request(
    metadata: GroupMetadata,
    positions: &Positions,
    topic_id: impl Fn(&NamedPartition) -> Option<Uuid>,
) -> Option<OffsetCommitRequest> {
    let mut topics: BTreeMap<&Str, OffsetCommitRequestTopic> = BTreeMap::new();
    for (partition, position) in positions {
        let topic = topics.entry(&partition.0).or_default();
        topic.name = partition.0.clone();
        topic.topic_id = topic_id(partition)?;
        topic.partitions.push(OffsetCommitRequestPartition {
            partition_index: partition.1,
            committed_offset: position.offset,
            committed_leader_epoch: position.leader_epoch,
            committed_metadata: Some(position.metadata.clone()),
            ..Default::default()
        });
    }
    Some(OffsetCommitRequest {
        group_id: metadata.group_id,
        member_id: metadata.member_id,
        generation_id_or_member_epoch: metadata.generation,
        topics: topics.into_values().collect(),
        ..Default::default()
    })
}

/// Returns the first error code, or 0.
pub(super) async fn send_commit(
    connections: &Connections,
    request: &OffsetCommitRequest,
) -> Result<i16, ClusterError> {
    let code_of = |response: &OffsetCommitResponse| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or_default()
    };
    Ok(code_of(&connections.cluster.call_coordinator(&request.group_id, request, code_of).await?))
}

/// Commits offsets of one topic. The coordinator accepts that only while the group has no members.
pub async fn commit_before_joining(
    connections: &Connections,
    group: &Str,
    topic_id: Uuid,
    positions: &Positions,
) -> Result<(), ClusterError> {
    let metadata = GroupMetadata { group_id: group.clone(), member_id: Str::default(), generation: -1 };
    let request = commit_request(metadata, positions, |_| Some(topic_id)).expect("each partition has the id");
    ClusterError::check(|| format!("group {group}"), send_commit(connections, &request).await?, None)
}

/// With `require_stable`, it fails while an open transaction is committing one of the offsets.
pub async fn fetch_committed(
    connections: &Connections,
    group: &Str,
    partitions: &BTreeMap<NamedPartition, Uuid>,
    require_stable: bool,
) -> Result<Positions, ClusterError> {
    let mut topics: BTreeMap<Uuid, OffsetFetchRequestTopics> = BTreeMap::new();
    for ((name, index), topic_id) in partitions {
        let topic = topics.entry(*topic_id).or_default();
        topic.name = name.clone();
        topic.topic_id = *topic_id;
        topic.partition_indexes.push(*index);
    }
    let wanted = OffsetFetchRequestGroup {
        group_id: group.clone(),
        topics: Some(topics.values().cloned().collect()),
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: vec![wanted], require_stable, ..Default::default() };
    let code_of =
        |response: &OffsetFetchResponse| response.groups.first().map_or(0, |group| group.error_code);
    let response = match connections.cluster.call_coordinator(group, &request, code_of).await {
        Err(ClusterError::Call(CallError::Encode(_))) => {
            return Box::pin(fetch_before_kafka_3(connections, group, partitions, require_stable)).await;
        }
        response => response?,
    };
    ClusterError::check(|| format!("group {group}"), code_of(&response), None)?;
    let Some(found) = response.groups.first() else {
        return Err(ClusterError::Incomplete(format!("the coordinator of group {group}")));
    };
    let mut positions = Positions::new();
    for topic in &found.topics {
        // Depending on its version, the response has either names or ids.
        let name = topics.get(&topic.topic_id).map_or(&topic.name, |wanted| &wanted.name);
        for partition in &topic.partitions {
            let index = partition.partition_index;
            ClusterError::check(|| format!("{name}-{index}"), partition.error_code, None)?;
            if partition.committed_offset >= 0 {
                let position = CommittedOffset {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.metadata.clone().unwrap_or_default(),
                };
                positions.insert((name.clone(), index), position);
            }
        }
    }
    Ok(positions)
}

/// The request has no list of groups, and before Kafka 2.5 it cannot require stable offsets.
async fn fetch_before_kafka_3(
    connections: &Connections,
    group: &Str,
    partitions: &BTreeMap<NamedPartition, Uuid>,
    require_stable: bool,
) -> Result<Positions, ClusterError> {
    if require_stable {
        let topic = |(name, index): &NamedPartition| OffsetFetchRequestTopic {
            name: name.clone(),
            partition_indexes: vec![*index],
            ..Default::default()
        };
        let topics = Some(partitions.keys().map(topic).collect());
        let request =
            OffsetFetchRequest { group_id: group.clone(), topics, require_stable, ..Default::default() };
        match connections.cluster.call_coordinator(group, &request, |it| it.error_code).await {
            Err(ClusterError::Call(CallError::Encode(_))) => {}
            response => {
                let mut found = response?.topics.into_iter().flat_map(|topic| topic.partitions);
                found.try_for_each(|it| {
                    ClusterError::check(|| format!("group {group}"), it.error_code, None)
                })?;
            }
        }
    }
    let mut positions = connections.cluster.committed_offsets(group).await?;
    positions.retain(|partition, _| partitions.contains_key(partition));
    Ok(positions)
}
