//! Fetches, commits and deletes the offsets of a group.

use std::collections::BTreeMap;

use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest};
use protocol::{CollectMap, ErrorCode, Str, Uuid};
use wire::client::{CommittedOffset, NamedPartition};

use crate::AdminError;
use crate::client::Client;
use crate::offsets::Offsets;
use crate::ownership::check_group_change;

/// Every offset that a group has committed.
pub async fn committed(client: &Client, name: &str) -> Result<Offsets, AdminError> {
    let found = client.cluster.committed_offsets(&Str::from(name)).await?;
    Ok(found.into_iter().map(|(partition, committed)| (partition, committed.offset)).collect())
}

/// Commits offsets for a group without members. Returns the first error.
pub async fn commit(
    client: &Client,
    name: &str,
    offsets: &BTreeMap<NamedPartition, CommittedOffset>,
    topic_names: &BTreeMap<Uuid, Str>,
) -> Result<(), AdminError> {
    let code = send(client, &request(name, offsets, topic_names)).await?;
    check_group_change(name, &format!("cannot commit all offsets of group {name}"), code.code())
}

/// Deletes the offsets in partitions of a topic to which the group is not subscribed. Returns the first error.
pub async fn delete(client: &Client, name: &str, topic: &str, partitions: &[i32]) -> Result<(), AdminError> {
    let partition =
        |index: &i32| OffsetDeleteRequestPartition { partition_index: *index, ..Default::default() };
    let partitions = partitions.iter().map(partition).collect();
    let request = OffsetDeleteRequest {
        group_id: Str::from(name),
        topics: vec![OffsetDeleteRequestTopic { name: Str::from(topic), partitions, ..Default::default() }],
        ..Default::default()
    };
    let response = client.cluster.call_coordinator(&request.group_id, &request, |r| r.error_code).await?;
    let what = format!("cannot delete the offsets of topic {topic}");
    let codes = response.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
    [response.error_code].into_iter().chain(codes).try_for_each(|code| check_group_change(name, &what, code))
}

/// Offsets without leader epochs and metadata.
pub fn plain(offsets: Offsets) -> BTreeMap<NamedPartition, CommittedOffset> {
    let committed = |offset| CommittedOffset { offset, leader_epoch: -1, metadata: Str::default() };
    offsets.into_iter().map(|(partition, offset)| (partition, committed(offset))).collect_map()
}

/// A member of the group must add its id and epoch.
pub fn request(
    name: &str,
    offsets: &BTreeMap<NamedPartition, CommittedOffset>,
    topic_names: &BTreeMap<Uuid, Str>,
) -> OffsetCommitRequest {
    let ids: BTreeMap<&Str, Uuid> = topic_names.iter().map(|(id, name)| (name, *id)).collect_map();
    let mut topics: BTreeMap<Str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for ((topic, partition_index), committed) in offsets {
        let partition = OffsetCommitRequestPartition {
            partition_index: *partition_index,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            committed_metadata: Some(committed.metadata.clone()),
            ..Default::default()
        };
        topics.entry(topic.clone()).or_default().push(partition);
    }
    let topic = |(name, partitions): (Str, Vec<OffsetCommitRequestPartition>)| OffsetCommitRequestTopic {
        topic_id: ids.get(&name).copied().unwrap_or_default(),
        name,
        partitions,
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: Str::from(name),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Returns the first error of any partition.
pub async fn send(client: &Client, request: &OffsetCommitRequest) -> Result<ErrorCode, AdminError> {
    let code_of = |response: &OffsetCommitResponse| {
        let codes = response.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
        codes.into_iter().find(|code| *code != ErrorCode::None.code()).unwrap_or_default()
    };
    let response = client.cluster.call_coordinator(&request.group_id, request, code_of).await?;
    Ok(ErrorCode::from_code(code_of(&response)))
}
