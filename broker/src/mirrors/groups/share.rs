//! Reads and writes the start offsets of share groups. No request exposes the state of the records above them.

use std::collections::BTreeSet;

use coordinator::{ShareOperation, ShareStateChange, StartOffsets, TopicPartition};
use protocol::ids::PartitionId;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use protocol::{ApiKey, ErrorCode, Str, Uuid};
use wire::client::{Cluster, ClusterError, CommittedOffset};

use super::{MirrorContext, Offsets};
use crate::coordinators::response_of;

/// A source without share groups has no offsets.
pub(super) async fn at_source(source: &Cluster, group: &Str) -> Result<Offsets, ClusterError> {
    let mut offsets = Offsets::new();
    let (_, coordinator) = source.coordinator(group).await?;
    if coordinator.session().await?.version(ApiKey::DescribeShareGroupOffsets).is_err() {
        return Ok(offsets);
    }
    let all =
        DescribeShareGroupOffsetsRequestGroup { group_id: group.clone(), topics: None, ..Default::default() };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![all], ..Default::default() };
    let response = source.call_coordinator(group, &request, error_code).await?;
    if error_code(&response) != ErrorCode::UnsupportedVersion.code() {
        ClusterError::check(|| format!("group {group}"), error_code(&response), None)?;
    }
    for topic in response.groups.iter().flat_map(|group| &group.topics) {
        for partition in &topic.partitions {
            let (name, index) = (topic.topic_name.detached(), partition.partition_index);
            ClusterError::check(|| format!("{name}-{index}"), partition.error_code, None)?;
            offsets.extend(started((name, index), partition.start_offset));
        }
    }
    Ok(offsets)
}

fn error_code(response: &DescribeShareGroupOffsetsResponse) -> i16 {
    response.groups.first().map_or(0, |group| group.error_code)
}

fn started(partition: TopicPartition, offset: i64) -> Option<(TopicPartition, CommittedOffset)> {
    (offset >= 0).then(|| (partition, CommittedOffset { offset, leader_epoch: -1, metadata: Str::default() }))
}

/// The group's local start offsets for the same partitions.
pub(super) async fn here(context: &MirrorContext, group: &Str, asked: &Offsets) -> Result<Offsets, String> {
    context
        .groups
        .check_serves_shares()
        .map_err(|_| "share groups are disabled: set the feature share.version")?;
    let states = context.groups.share_calls().summaries(group, &ids(context, asked)).await;
    let mut offsets = Offsets::new();
    for (partition, state) in asked.keys().zip(states) {
        offsets.extend(started(partition.clone(), state.map_err(|error| error.to_string())?.start_offset));
    }
    Ok(offsets)
}

/// Returns false if the group has members here.
pub(super) async fn store(context: &MirrorContext, group: &Str, offsets: &Offsets) -> Result<bool, String> {
    let ids = ids(context, offsets);
    let mut starts = unstarted(context, group, &ids).await.map_err(|error| error.to_string())?;
    starts.extend(ids.into_iter().zip(offsets.values().map(|start| start.offset)));
    let pending = context
        .groups
        .submit_share(group, |ticket| ShareOperation::AlterOffsets(group.clone(), starts, ticket));
    match response_of(pending).await.map_err(|error| error.to_string())? {
        Ok(errors) => errors.values().next().map_or(Ok(true), |error| Err(error.to_string())),
        Err(refusal) if refusal.code == ErrorCode::NonEmptyGroup => Ok(false),
        Err(refusal) => Err(refusal.message),
    }
}

/// All partitions of the topics that are new to the group, without offsets. A partition that is left out would count as
/// added later, and would start at offset 0.
async fn unstarted(
    context: &MirrorContext,
    group: &Str,
    ids: &[PartitionId],
) -> Result<StartOffsets, ErrorCode> {
    let mut new: BTreeSet<Uuid> = ids.iter().map(|id| id.topic_id).collect();
    for known in context
        .groups
        .submit_share(group, |ticket| ShareOperation::Partitions(group.clone(), ticket))?
        .await?
    {
        new.remove(&known.topic_id);
    }
    let (image, mut offsets) = (context.metadata.applied(), StartOffsets::new());
    for topic in new.into_iter().filter_map(|id| image.topics.by_id(id)) {
        let partitions =
            (0..topic.partition_count()).map(|partition| PartitionId { topic_id: topic.id, partition });
        offsets.extend(partitions.map(|id| (id, ShareStateChange::NO_OFFSET)));
    }
    Ok(offsets)
}

/// A topic that was just deleted gets the zero id, which the share coordinator rejects.
fn ids(context: &MirrorContext, offsets: &Offsets) -> Vec<PartitionId> {
    let image = context.metadata.applied();
    let id = |(topic, partition): &TopicPartition| PartitionId {
        topic_id: image.topics.id(topic).unwrap_or_default(),
        partition: *partition,
    };
    offsets.keys().map(id).collect()
}
