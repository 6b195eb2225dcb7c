//! Reads and writes the local committed offsets of classic, consumer and streams groups.

use coordination::coordinators::response_of;
use coordinator::{Commit, Fetch, FetchedOffset, GroupOperation, OffsetAndMetadata, TopicPartition};
use metadata::Image;
use protocol::messages::OffsetCommitValue;
use protocol::{ApiKey, ErrorCode, Str};
use wire::client::CommittedOffset;

use super::{CommittedOffsets, LocalOffset, LocalOffsets, MirrorContext};
use crate::error::SyncError;

/// The group's local offsets for the same partitions, or for all.
pub(super) async fn here(
    context: &MirrorContext,
    group: &Str,
    requested: Option<&CommittedOffsets>,
) -> Result<LocalOffsets, SyncError> {
    let partitions = requested.map(|it| it.keys().cloned().collect());
    let fetch = Fetch { group: group.clone(), member: None, partitions, require_stable: false };
    let pending = context.groups.submit(group, |ticket| GroupOperation::Fetch(fetch, ticket));
    let fetched = response_of(pending).await.flatten();
    let committed = |fetched: FetchedOffset| {
        let OffsetAndMetadata { offset, leader_epoch, metadata, is_copied, .. } =
            fetched.committed.ok()??;
        let committed = CommittedOffset { offset, leader_epoch, metadata };
        Some((fetched.partition, LocalOffset { committed, is_copied }))
    };
    match fetched {
        Ok(fetched) => Ok(fetched.into_iter().filter_map(committed).collect()),
        Err(ErrorCode::GroupIdNotFound) => Ok(LocalOffsets::new()),
        Err(error) => Err(error.into()),
    }
}

/// Returns false if the group has members here, because only they may commit.
pub(super) async fn store(
    context: &MirrorContext,
    group: &Str,
    offsets: &CommittedOffsets,
) -> Result<bool, SyncError> {
    let commit = Commit {
        version: *ApiKey::OffsetCommit.stable_versions().end(),
        group: group.clone(),
        member_id: Str::default(),
        instance_id: None,
        generation: -1,
        offsets: values(&context.metadata.applied(), offsets, context.host.clock().latest_ms()),
    };
    let pending = context.groups.submit(group, |ticket| GroupOperation::Commit(commit, ticket));
    match response_of(pending).await {
        Ok(Ok(codes)) if codes.iter().all(|code| *code == ErrorCode::None) => Ok(true),
        Ok(Err(ErrorCode::UnknownMemberId)) => Ok(false),
        Ok(response) => Err(SyncError::Commit(response)),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn delete(
    context: &MirrorContext,
    group: &Str,
    partitions: Vec<TopicPartition>,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    context
        .groups
        .submit(group, |ticket| GroupOperation::DeleteOffsets { group: group.clone(), partitions, ticket })?
        .await?
}

fn values(
    image: &Image,
    offsets: &CommittedOffsets,
    now_ms: i64,
) -> Vec<(TopicPartition, OffsetCommitValue)> {
    let value = |(partition, committed): (&TopicPartition, &CommittedOffset)| {
        let value = OffsetCommitValue {
            offset: committed.offset,
            leader_epoch: committed.leader_epoch,
            metadata: committed.metadata.clone(),
            commit_timestamp: now_ms,
            expire_timestamp: -1,
            topic_id: image.topics.id(&partition.0).unwrap_or_default(),
            is_copied: image.features.has_weir_formats_4(),
            ..Default::default()
        };
        (partition.clone(), value)
    };
    offsets.iter().map(value).collect()
}
