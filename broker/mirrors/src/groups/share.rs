//! Reads and writes the start offsets of share groups. The state of the records above them is not copied.

use std::collections::BTreeSet;

use coordination::coordinators::response_of;
use coordinator::{Presence, ShareOperation, ShareStateChange, StartOffsets, TopicPartition};
use protocol::ids::PartitionId;
use protocol::{ErrorCode, Str, Uuid};
use wire::client::{Cluster, ClusterError, CommittedOffset};

use super::{CommittedOffsets, LocalOffset, LocalOffsets, MirrorContext};
use crate::error::SyncError;

/// A source without share groups has no offsets.
pub(super) async fn at_source(source: &Cluster, group: &Str) -> Result<CommittedOffsets, ClusterError> {
    let starts = source.share_starts(group).await?;
    Ok(starts.into_iter().filter_map(|(partition, start)| started(partition, start)).collect())
}

fn started(partition: TopicPartition, offset: i64) -> Option<(TopicPartition, CommittedOffset)> {
    (offset >= 0).then(|| (partition, CommittedOffset { offset, leader_epoch: -1, metadata: Str::default() }))
}

/// The group's local start offsets for the same partitions.
pub(super) async fn here(
    context: &MirrorContext,
    group: &Str,
    requested: &CommittedOffsets,
) -> Result<LocalOffsets, SyncError> {
    context.groups.check_serves_shares().map_err(|_| SyncError::NoShareGroups)?;
    let states = context.groups.share_calls().summaries(group, &ids(context, requested)).await;
    // The state does not say who wrote it, but no consumer can move a start offset without joining.
    let is_copied = super::presence(context, group).await? == Presence::None;
    let mut offsets = LocalOffsets::new();
    for (partition, state) in requested.keys().zip(states) {
        if let Some((partition, committed)) = started(partition.clone(), state?.start_offset) {
            offsets.insert(partition, LocalOffset { committed, is_copied });
        }
    }
    Ok(offsets)
}

pub(super) async fn all_here(context: &MirrorContext, group: &Str) -> Result<LocalOffsets, SyncError> {
    let ids = context
        .groups
        .submit_share(group, |ticket| ShareOperation::Partitions(group.clone(), ticket))?
        .await?;
    let image = context.metadata.applied();
    let named = |id: &PartitionId| started((image.topics.by_id(id.topic_id)?.name.clone(), id.partition), 0);
    let known: CommittedOffsets = ids.iter().filter_map(named).collect();
    here(context, group, &known).await
}

pub(super) async fn delete(
    context: &MirrorContext,
    group: &Str,
    partitions: &[TopicPartition],
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let image = context.metadata.applied();
    let topics = partitions.iter().filter_map(|(topic, _)| image.topics.id(topic)).collect();
    let deleted = context
        .groups
        .submit_share(group, |ticket| ShareOperation::DeleteOffsets(group.clone(), topics, ticket))?
        .await?;
    Ok(deleted.map_err(|refusal| refusal.code)?.into_values().collect())
}

/// Returns false if the group has members here.
pub(super) async fn store(
    context: &MirrorContext,
    group: &Str,
    offsets: &CommittedOffsets,
) -> Result<bool, SyncError> {
    let ids = ids(context, offsets);
    let mut starts = unstarted(context, group, &ids).await?;
    starts.extend(ids.into_iter().zip(offsets.values().map(|start| start.offset)));
    let pending = context
        .groups
        .submit_share(group, |ticket| ShareOperation::AlterOffsets(group.clone(), starts, ticket));
    match response_of(pending).await? {
        Ok(errors) => errors.values().next().map_or(Ok(true), |error| Err((*error).into())),
        Err(refusal) if refusal.code == ErrorCode::NonEmptyGroup => Ok(false),
        Err(refusal) => Err(SyncError::ShareOffsets(refusal.message)),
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
    let image = context.metadata.applied();
    let mut offsets = StartOffsets::new();
    for topic in new.into_iter().filter_map(|id| image.topics.by_id(id)) {
        let partitions =
            (0..topic.partition_count()).map(|partition| PartitionId { topic_id: topic.id, partition });
        offsets.extend(partitions.map(|id| (id, ShareStateChange::NO_OFFSET)));
    }
    Ok(offsets)
}

/// A topic that was just deleted gets the zero id, which the share coordinator rejects.
fn ids(context: &MirrorContext, offsets: &CommittedOffsets) -> Vec<PartitionId> {
    let image = context.metadata.applied();
    let id = |(topic, partition): &TopicPartition| PartitionId {
        topic_id: image.topics.id(topic).unwrap_or_default(),
        partition: *partition,
    };
    offsets.keys().map(id).collect()
}
