//! Copies the committed offsets of groups, and the start offsets of share groups, from the source cluster.
//!
//! Each broker copies the groups that it coordinates, every few seconds and when the first member joins. Offsets that
//! members have committed in this cluster take precedence (see `replaces`). Records have the same offsets in both
//! clusters, so nothing is translated. The leader epoch and the metadata of a commit are copied, too.
//!
//! **Invariant:** a copied offset never exceeds the end of the copied records, because the consumer would then apply
//! its reset policy. A group does not start here while its offset is ahead of the copy, because it would read records
//! again.

mod committed;
mod share;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordination::group_lag;
use coordinator::{GroupOperation, Presence, TopicPartition};
use futures_util::{StreamExt, stream};
use metadata::configs::Values;
use metadata::mirrors::{TOPIC_END, TOPIC_MIRROR};
use metadata::{ConfigResource, Image, Mirror, ResourceType};
use protocol::messages::ListGroupsRequest;
use protocol::{ErrorCode, Str, bounds};
use settings::write_policy::CopyEnd;
use wire::client::{ClusterError, CommittedOffset};

use super::MirrorContext;
use super::copying::Copying;
use super::group_progress::LastSync;
use super::source::{is_denied, to_message};
use crate::error::SyncError;

const GROUPS_AT_ONCE: usize = 32;

/// The offsets of one group, by partition.
pub(super) type CommittedOffsets = BTreeMap<TopicPartition, CommittedOffset>;

/// How a type of group stores its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetKind {
    Committed,
    Share,
}

impl OffsetKind {
    /// Other protocols, such as those of Connect workers and the schema registry, have no offsets.
    pub(super) fn of_protocol(protocol_type: &str) -> Option<OffsetKind> {
        match protocol_type {
            "consumer" | "streams" | "" => Some(OffsetKind::Committed),
            "share" => Some(OffsetKind::Share),
            _ => None,
        }
    }

    async fn at_source(self, copying: &Copying, group: &Str) -> Result<CommittedOffsets, ClusterError> {
        match self {
            OffsetKind::Committed => copying.source.committed_offsets(group).await,
            OffsetKind::Share => share::at_source(&copying.source, group).await,
        }
    }

    async fn here(
        self,
        context: &MirrorContext,
        group: &Str,
        requested: &CommittedOffsets,
    ) -> Result<CommittedOffsets, SyncError> {
        match self {
            OffsetKind::Committed => committed::here(context, group, Some(requested)).await,
            OffsetKind::Share => share::here(context, group, requested).await,
        }
    }

    pub(super) async fn all_here(
        self,
        context: &MirrorContext,
        group: &Str,
    ) -> Result<CommittedOffsets, SyncError> {
        match self {
            OffsetKind::Committed => committed::here(context, group, None).await,
            OffsetKind::Share => share::all_here(context, group).await,
        }
    }

    /// A share group loses the offsets of the whole topics.
    pub(super) async fn delete(
        self,
        context: &MirrorContext,
        group: &Str,
        partitions: Vec<TopicPartition>,
    ) -> Result<(), SyncError> {
        let codes = match self {
            OffsetKind::Committed => committed::delete(context, group, partitions).await?,
            OffsetKind::Share => share::delete(context, group, &partitions).await?,
        };
        codes.into_iter().find(|code| *code != ErrorCode::None).map_or(Ok(()), |code| Err(code.into()))
    }

    pub(super) async fn store(
        self,
        context: &MirrorContext,
        group: &Str,
        offsets: &CommittedOffsets,
    ) -> Result<bool, SyncError> {
        match self {
            OffsetKind::Committed => committed::store(context, group, offsets).await,
            OffsetKind::Share => share::store(context, group, offsets).await,
        }
    }
}

/// Runs until it is aborted.
pub(super) async fn run(copying: Arc<Copying>) {
    if !copying.mirror.syncs_groups {
        return;
    }
    let clock = copying.context.host.clock();
    loop {
        clock.sleep(bounds::MIRROR_GROUPS_INTERVAL).await;
        let groups = groups_at_source(&copying).await;
        logging::debug!(mirror = %copying.mirror.name, groups = groups.len(), "listed the source groups to copy");
        copying.groups.0.lock().retain(|group, _| groups.contains_key(group));
        let committed = groups.iter().filter(|(_, (kind, _))| *kind == OffsetKind::Committed);
        let committed: Vec<_> = committed.map(|(group, (_, broker))| (group.clone(), *broker)).collect();
        let mut read = Box::pin(copying.source.committed_offsets_of(&committed)).await;
        // Boxed because each future holds a request and its response.
        let copies = groups
            .iter()
            .map(|(group, (kind, _))| Box::pin(copy(&copying, group, *kind, read.remove(group))));
        stream::iter(Vec::from_iter(copies)).buffer_unordered(GROUPS_AT_ONCE).count().await;
    }
}

async fn copy(
    copying: &Copying,
    group: &Str,
    kind: OffsetKind,
    read: Option<Result<CommittedOffsets, ClusterError>>,
) {
    let at_source = match read {
        Some(read) => read,
        None => Box::pin(kind.at_source(copying, group)).await,
    };
    if let Err(why) = Box::pin(copy_offsets(copying, group, kind, at_source)).await {
        logging::info!(mirror = %copying.mirror.name, %group, why = why.to_string(), "failed to copy the offsets of a group");
    }
}

/// The source's groups that this mirror copies and this broker coordinates, each with its coordinator there.
async fn groups_at_source(copying: &Copying) -> BTreeMap<Str, (OffsetKind, i32)> {
    let mut found = BTreeMap::new();
    // A broker that leads no mirrored partition has no metadata of the source yet.
    if let Err(error) = copying.source.refresh(Some(&[])).await {
        logging::debug!(mirror = %copying.mirror.name, %error, "failed to list the brokers of the source");
        return found;
    }
    for id in copying.source.view().brokers.keys() {
        let Some(node) = copying.source.broker(*id) else { continue };
        let response = match node.call(&ListGroupsRequest::default()).await {
            Ok(response) => response,
            Err(error) => {
                logging::debug!(mirror = %copying.mirror.name, %error, "failed to list the groups of the source");
                continue;
            }
        };
        if is_denied(ErrorCode::from_code(response.error_code)) {
            logging::warn!(
                mirror = %copying.mirror.name,
                "the source denied listing groups; grant DESCRIBE to the mirror's user there"
            );
        }
        for group in response.groups {
            if let Some(kind) = OffsetKind::of_protocol(&group.protocol_type)
                && copying.context.groups.coordinates(&group.group_id)
                && copying.mirror.has_group(&group.group_id)
            {
                found.insert(group.group_id.detached(), (kind, *id));
            }
        }
    }
    found
}

/// Whether the source's offset replaces the local one. `source` is limited to the end of the copy.
fn replaces(
    (source, source_offset): (&CommittedOffset, i64),
    here: Option<&CommittedOffset>,
    seen: Option<&LastSync>,
    has_lived_here: bool,
) -> bool {
    let Some(here) = here else { return true };
    match seen {
        // Only the mirror has committed here, so it also follows a reset at the source.
        Some(LastSync { left: Some(left), .. }) if left == here => true,
        // The group has consumed here. If its offset at the source changes, it has resumed there.
        Some(seen) => source_offset != seen.source && source.offset > here.offset,
        None => !has_lived_here && source.offset >= here.offset,
    }
}

/// How completely the offsets of a group were copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Coverage {
    All,
    /// Only up to the ends of the copied partitions. The sum of these ends shows whether the copy makes progress.
    UpTo(i64),
    /// The source denies the mirror's user access to the group.
    Denied,
}

async fn copy_offsets(
    copying: &Copying,
    group: &Str,
    kind: OffsetKind,
    at_source: Result<CommittedOffsets, ClusterError>,
) -> Result<Coverage, SyncError> {
    let context = &copying.context;
    let mirror = &copying.mirror;
    let mut committed = match at_source {
        Ok(committed) => committed,
        Err(error) if error.code().is_some_and(is_denied) => {
            logging::info!(
                mirror = %mirror.name,
                %group,
                why = to_message(&error),
                "failed to copy the offsets of a group"
            );
            return Ok(Coverage::Denied);
        }
        Err(error) => return Err(error.into()),
    };
    let image = context.metadata.applied();
    let is_awaited = committed.keys().any(|partition| is_awaited(&image, mirror, partition));
    committed.retain(|partition, _| is_copy(&image, mirror, partition));
    let ends = group_lag::high_watermarks(&context.group_lag, committed.keys().cloned()).await;
    let is_ahead =
        committed.iter().any(|(partition, c)| ends.get(partition).is_none_or(|end| end.0 < c.offset));
    let coverage = match is_awaited || is_ahead {
        true => Coverage::UpTo(ends.values().map(|end| end.0).fold(0, i64::wrapping_add)),
        false => Coverage::All,
    };
    if committed.is_empty() {
        return Ok(coverage);
    }
    let here = kind.here(context, group, &committed).await?;
    let mut seen = copying.groups.0.lock().get(group).cloned().unwrap_or_default();
    let has_lived_here =
        here.keys().any(|p| !seen.contains_key(p)) && presence(context, group).await? != Presence::None;
    let mut offsets = CommittedOffsets::new();
    for (partition, mut there) in committed {
        let Some(end) = ends.get(&partition) else { continue };
        let source_offset = there.offset;
        there.offset = source_offset.min(end.0);
        let own = here.get(&partition);
        let known = seen.get(&partition);
        let is_replaced = replaces((&there, source_offset), own, known, has_lived_here);
        let left = (is_replaced || own == Some(&there)).then(|| there.clone());
        if is_replaced && own != Some(&there) {
            offsets.insert(partition.clone(), there);
        }
        seen.insert(partition, LastSync { source: source_offset, left });
    }
    if offsets.is_empty() || kind.store(context, group, &offsets).await? {
        copying.groups.0.lock().insert(group.clone(), seen);
    }
    Ok(coverage)
}

async fn presence(context: &MirrorContext, group: &Str) -> Result<Presence, ErrorCode> {
    context.groups.submit(group, |ticket| GroupOperation::Presence(group.clone(), ticket))?.await
}

/// Delays the first member of a group until the group's offsets are copied from the source. The group starts without
/// them only if the copy makes no progress or the source does not respond.
///
/// # Errors
/// A retriable error if the wait is too long for one request. The client retries.
///
/// Cancellation is safe: the offsets committed so far are correct.
pub(super) async fn admit(copying: &Copying, group: &Str, kind: OffsetKind) -> Result<(), ErrorCode> {
    let clock = copying.context.host.clock();
    let deadline = clock.now() + bounds::MIRROR_GROUP_RESPONSE_WAIT;
    if !has_copies(&copying.context.metadata.applied(), &copying.mirror) {
        // After the cut-over the source may be gone.
        return Ok(());
    }
    loop {
        match presence(&copying.context, group).await {
            Ok(Presence::None) => {}
            // If another broker coordinates the group, the coordinator's response reports that.
            Ok(Presence::Former | Presence::Members) | Err(_) => return Ok(()),
        }
        let at_source = Box::pin(kind.at_source(copying, group)).await;
        let coverage = Box::pin(copy_offsets(copying, group, kind, at_source)).await;
        let (copied, why) = match coverage {
            Ok(Coverage::All | Coverage::Denied) => {
                copying.arrivals.forget(group);
                return Ok(());
            }
            Ok(Coverage::UpTo(copied)) => {
                (copied, "the records that the group has consumed are not copied yet".to_owned())
            }
            Err(why) => (-1, why.to_string()),
        };
        if copying.arrivals.is_given_up(group, copied, clock.now()) {
            logging::warn!(
                mirror = %copying.mirror.name,
                %group,
                why,
                "a group starts without its offsets from the source"
            );
            return Ok(());
        }
        if clock.now() >= deadline {
            logging::info!(mirror = %copying.mirror.name, %group, why, "a group waits for its offsets from the source");
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        clock.sleep(bounds::MIRROR_RETRY_WAIT_MIN).await;
    }
}

/// Whether the mirror copies any topic that is not returning to its source.
fn has_copies(image: &Image, mirror: &Mirror) -> bool {
    let is_copy = |values: &Values| {
        let end = values.get(TOPIC_END).map_or(CopyEnd::Never, |end| CopyEnd::parse(end));
        values.get(TOPIC_MIRROR) == Some(&mirror.name) && !end.is_return()
    };
    image.configs.iter().any(|(resource, values)| resource.kind == ResourceType::TOPIC && is_copy(values))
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
fn is_copy(image: &Image, mirror: &Mirror, (topic, partition): &TopicPartition) -> bool {
    let is_there = image.topics.by_name(topic).is_some_and(|topic| topic.partition(*partition).is_some());
    let end = image.configs.value(&ConfigResource::topic(topic), TOPIC_END);
    let goes_back = end.is_some_and(|end| CopyEnd::parse(end).is_return());
    is_there && !goes_back && Mirror::of_topic(image, topic) == Some(&mirror.name)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use host::Instant;

    use super::*;
    use crate::group_progress::Arrivals;

    fn at(offset: i64) -> CommittedOffset {
        CommittedOffset { offset, leader_epoch: 1, metadata: Str::default() }
    }

    #[test]
    fn a_group_that_has_read_here_is_not_sent_back_to_its_offset_at_the_source() {
        let takes = |source: i64, here: i64, seen: Option<(i64, Option<i64>)>, has_lived_here| {
            let seen = seen.map(|(source, left)| LastSync { source, left: left.map(at) });
            replaces((&at(source), source), Some(&at(here)), seen.as_ref(), has_lived_here)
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
    }

    #[test]
    fn a_group_waits_while_copies_make_progress() {
        let (arrivals, group, begun) = (Arrivals::default(), Str::from("g"), Instant::default());
        let is_given_up = |copied: i64, seconds: u64| {
            arrivals.is_given_up(&group, copied, begun + Duration::from_secs(seconds))
        };
        let seconds = bounds::MIRROR_GROUP_WAIT_MAX.as_secs();
        assert!(!is_given_up(100, 0) && !is_given_up(100, seconds - 1));
        assert!(!is_given_up(200, seconds), "more was copied");
        assert!(!is_given_up(200, seconds + 10) && is_given_up(200, 2 * seconds));
        assert!(!is_given_up(200, 9 * seconds), "it comes again much later");
    }
}
