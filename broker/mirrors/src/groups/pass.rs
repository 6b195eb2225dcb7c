//! Stores the offsets that a mirror or a standby has read from its source. Records have the same offsets in both clusters,
//! so nothing is translated.
//!
//! **Invariant:** a copied offset never exceeds the end of the copy, nor the offset at which it has diverged.

use std::collections::{BTreeMap, BTreeSet};

use coordination::group_lag::{self, LeaderOffsets};
use coordinator::{Presence, TopicPartition};
use futures_util::{StreamExt, stream};
use metadata::mirrors::TOPIC_END;
use metadata::{ConfigResource, Image, Mirror};
use protocol::{CollectMap, ErrorCode, Str};
use settings::write_policy::CopyEnd;
use wire::client::CommittedOffset;

use super::{CommittedOffsets, LocalOffset, OffsetKind, presence};
use crate::copying::Copying;
use crate::error::SyncError;
use crate::group_progress::LastSync;

/// Leaves room for clients in the queues of the coordinator.
pub(crate) const GROUPS_AT_ONCE: usize = 128;

/// A group as its source has it.
pub(crate) struct SourceGroup {
    pub(crate) name: Str,
    pub(crate) kind: OffsetKind,
    pub(crate) offsets: CommittedOffsets,
}

/// How completely the offsets of a group were copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coverage {
    All,
    /// Only up to the ends of the copied partitions. The sum of these ends shows whether the copy makes progress.
    UpTo(i64),
}

/// Returns a result for each group, in their order. Cancellation is safe: the offsets committed so far are correct.
pub(crate) async fn copy(copying: &Copying, groups: &[SourceGroup]) -> Vec<Result<Coverage, SyncError>> {
    let image = copying.context.metadata.applied();
    let partitions: BTreeSet<&TopicPartition> =
        groups.iter().flat_map(|group| group.offsets.keys()).collect();
    let copied = partitions.into_iter().filter(|it| is_copy(&image, &copying.mirror, it)).cloned();
    let ends = group_lag::leader_offsets(&copying.context.group_lag, Vec::from_iter(copied)).await;
    let ends = ends.into_iter().map(|(partition, offsets)| (partition, shared_end(&offsets))).collect_map();
    // Boxed because each future holds a request and its response.
    let copies: Vec<_> =
        groups.iter().map(|group| Box::pin(copy_group(copying, &image, group, &ends))).collect();
    stream::iter(copies).buffered(GROUPS_AT_ONCE).collect().await
}

/// The end of the records that both clusters have. A consumer below the log start could jump to the latest offset.
fn shared_end(offsets: &LeaderOffsets) -> i64 {
    let end = offsets.log.high_watermark;
    offsets.diverged_at.map_or(end, |at| at.max(offsets.log.log_start).min(end)).0
}

async fn copy_group(
    copying: &Copying,
    image: &Image,
    group: &SourceGroup,
    ends: &BTreeMap<TopicPartition, i64>,
) -> Result<Coverage, SyncError> {
    let (mut wanted, mut is_behind, mut has_ends) = (CommittedOffsets::new(), false, true);
    for (partition, there) in &group.offsets {
        match ends.get(partition) {
            Some(end) => {
                is_behind |= *end < there.offset;
                wanted.insert(partition.clone(), there.clone().limited_to(*end));
            }
            None if is_copy(image, &copying.mirror, partition) => has_ends = false,
            None => is_behind |= is_awaited(image, &copying.mirror, partition),
        }
    }
    let progress = wanted.keys().map(|partition| ends[partition]).fold(0, i64::wrapping_add);
    if !wanted.is_empty() {
        store(copying, group, wanted).await?;
    }
    match is_behind {
        _ if !has_ends => Err(SyncError::UnknownEnds),
        true => Ok(Coverage::UpTo(progress)),
        false => Ok(Coverage::All),
    }
}

/// `wanted` is limited to the ends of the copies.
async fn store(
    copying: &Copying,
    group: &SourceGroup,
    mut wanted: CommittedOffsets,
) -> Result<(), SyncError> {
    let (context, SourceGroup { name, kind, offsets }) = (&copying.context, group);
    let here = kind.here(context, name, &wanted).await?;
    // No client commits in a standby, so the offsets of its primary replace all others.
    let mut seen = None;
    if copying.standby.is_none() {
        let seen = seen.insert(copying.status.groups.0.lock().get(name).cloned().unwrap_or_default());
        let is_unmarked_own = copying.mirror.marks_all_offsets
            || (here.keys().any(|it| !seen.contains_key(it))
                && presence(context, name).await? != Presence::None);
        wanted.retain(|partition, there| {
            let (source, own) = (offsets[partition].offset, here.get(partition));
            let is_replaced = replaces((there, source), own, seen.get(partition), is_unmarked_own);
            // A client's commit that only equals the limited offset must survive when the limit rises.
            let is_equal = own.is_some_and(|own| own.committed == offsets[partition]);
            let left = (is_replaced || is_equal).then(|| there.clone());
            seen.insert(partition.clone(), LastSync { source, left });
            is_replaced
        });
    }
    wanted.retain(|partition, there| here.get(partition).is_none_or(|own| own.committed != *there));
    if !wanted.is_empty() && !kind.store(context, name, &wanted).await? {
        return Err(ErrorCode::NonEmptyGroup.into());
    }
    copying.status.groups.0.lock().extend(seen.map(|seen| (name.clone(), seen)));
    Ok(())
}

/// Whether the source's offset replaces the local one. `source` is limited to the end of the copy.
/// `is_unmarked_own` says that a local offset without the mark of a mirror was committed by a client.
fn replaces(
    (source, source_offset): (&CommittedOffset, i64),
    here: Option<&LocalOffset>,
    seen: Option<&LastSync>,
    is_unmarked_own: bool,
) -> bool {
    let Some(LocalOffset { committed: here, is_copied }) = here else { return true };
    match seen {
        // Only the mirror has committed here, so it also follows a reset at the source.
        Some(LastSync { left: Some(left), .. }) if left == here => true,
        // The group has consumed here. If its offset at the source changes, it has resumed there.
        Some(seen) => source_offset != seen.source && source.offset > here.offset,
        None => *is_copied || (!is_unmarked_own && source.offset >= here.offset),
    }
}

/// Whether the mirror is about to copy a partition that is not here yet.
fn is_awaited(image: &Image, mirror: &Mirror, (topic, partition): &TopicPartition) -> bool {
    match image.topics.by_name(topic) {
        None => mirror.has_topic(topic),
        Some(there) => {
            there.partition(*partition).is_none() && Mirror::of_topic(image, topic) == Some(&mirror.name)
        }
    }
}

/// Excludes topics that are returning to their source, because groups are further ahead here.
pub(crate) fn is_copy(image: &Image, mirror: &Mirror, (topic, partition): &TopicPartition) -> bool {
    let is_there = image.topics.by_name(topic).is_some_and(|topic| topic.partition(*partition).is_some());
    let end = image.configs.value(&ConfigResource::topic(topic), TOPIC_END);
    let goes_back = end.is_some_and(|end| CopyEnd::parse(end).is_return());
    is_there && !goes_back && Mirror::of_topic(image, topic) == Some(&mirror.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: i64) -> CommittedOffset {
        CommittedOffset { offset, leader_epoch: 1, metadata: Str::default() }
    }

    #[test]
    fn a_group_that_has_read_here_is_not_sent_back_to_its_offset_at_the_source() {
        let takes = |source: i64, here: i64, seen: Option<(i64, Option<i64>)>, is_unmarked_own| {
            let seen = seen.map(|(source, left)| LastSync { source, left: left.map(at) });
            let here = LocalOffset { committed: at(here), is_copied: false };
            replaces((&at(source), source), Some(&here), seen.as_ref(), is_unmarked_own)
        };
        assert!(replaces((&at(5), 5), None, None, true), "it has no offset here");
        assert!(takes(9, 5, Some((5, Some(5))), false), "it reads at the source");
        assert!(takes(0, 5, Some((5, Some(5))), false), "it was reset at the source");
        assert!(!takes(5, 9, Some((5, Some(5))), true), "it has moved here and stopped");
        assert!(!takes(5, 0, Some((5, Some(5))), true), "it was reset here");
        assert!(!takes(5, 0, Some((5, None)), true), "also at the next look");
        assert!(takes(12, 9, Some((5, None)), true), "it has gone back to the source");
        assert!(!takes(7, 9, Some((5, None)), true), "and is not that far there");
        // This broker has not synchronized the group before.
        assert!(!takes(5, 0, None, true) && !takes(5, 9, None, true));
        assert!(takes(9, 5, None, false) && !takes(5, 9, None, false));
        let copied = LocalOffset { committed: at(9), is_copied: true };
        assert!(replaces((&at(5), 5), Some(&copied), None, true), "it was reset at the source meanwhile");
    }
}
