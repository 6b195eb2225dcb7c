//! Copies the committed offsets of groups, and the start offsets of share groups, from the source cluster.
//!
//! Each broker copies the groups that it coordinates, every few seconds and when the first member joins. Offsets that
//! members have committed in this cluster take precedence (see `pass`).
//!
//! **Invariant:** a group does not start here while its offset is ahead of the copy, because it would read records again.

mod committed;
pub(super) mod pass;
mod share;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::{GroupOperation, Presence, TopicPartition};
use futures_util::{StreamExt, stream};
use metadata::configs::Values;
use metadata::mirrors::{TOPIC_END, TOPIC_MIRROR};
use metadata::{Image, Mirror, ResourceType};
use protocol::messages::ListGroupsRequest;
use protocol::{ErrorCode, Str, bounds};
use settings::write_policy::CopyEnd;
use wire::client::{ClusterError, CommittedOffset};

use self::pass::{Coverage, GROUPS_AT_ONCE, SourceGroup};
use super::MirrorContext;
use super::copying::Copying;
use super::source::is_denied;
use crate::error::SyncError;

/// The offsets of one group, by partition.
pub(super) type CommittedOffsets = BTreeMap<TopicPartition, CommittedOffset>;

/// An offset of a group in this cluster.
struct LocalOffset {
    committed: CommittedOffset,
    /// Whether it is known that a mirror has stored it, and no consumer has committed since.
    is_copied: bool,
}

type LocalOffsets = BTreeMap<TopicPartition, LocalOffset>;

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
    ) -> Result<LocalOffsets, SyncError> {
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
        let all = match self {
            OffsetKind::Committed => committed::here(context, group, None).await?,
            OffsetKind::Share => share::all_here(context, group).await?,
        };
        Ok(all.into_iter().map(|(partition, local)| (partition, local.committed)).collect())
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
        let (groups, is_complete) = groups_at_source(&copying).await;
        logging::debug!(mirror = %copying.mirror.name, groups = groups.len(), "listed the source groups to copy");
        if is_complete {
            copying.status.groups.0.lock().retain(|group, _| groups.contains_key(group));
        }
        let committed = groups.iter().filter(|(_, (kind, _))| *kind == OffsetKind::Committed);
        let committed: Vec<_> = committed.map(|(group, (_, broker))| (group.clone(), *broker)).collect();
        let mut read = Box::pin(copying.source.committed_offsets_of(&committed)).await;
        let shares = groups.iter().filter(|(_, (kind, _))| *kind == OffsetKind::Share);
        let read_share = async |name: &Str| (name.clone(), share::at_source(&copying.source, name).await);
        let reads: Vec<_> = shares.map(|(name, _)| Box::pin(read_share(name))).collect();
        read.extend(stream::iter(reads).buffer_unordered(GROUPS_AT_ONCE).collect::<Vec<_>>().await);
        let mut found = Vec::new();
        for (name, offsets) in read {
            match offsets {
                Ok(offsets) => found.push(SourceGroup { kind: groups[&name].0, name, offsets }),
                Err(error) => log_failure(&copying, &name, &error.into()),
            }
        }
        for (group, result) in found.iter().zip(pass::copy(&copying, &found).await) {
            match result {
                Ok(_) | Err(SyncError::Coordinator(ErrorCode::NonEmptyGroup)) => {}
                Err(why) => log_failure(&copying, &group.name, &why),
            }
        }
    }
}

fn log_failure(copying: &Copying, group: &Str, why: &SyncError) {
    logging::info!(mirror = %copying.mirror.name, %group, why = why.to_string(), "failed to copy the offsets of a group");
}

/// The source's groups that this mirror copies and this broker coordinates, each with its coordinator there.
/// Also returns whether all brokers have listed their groups.
async fn groups_at_source(copying: &Copying) -> (BTreeMap<Str, (OffsetKind, i32)>, bool) {
    let (mut found, mut is_complete) = (BTreeMap::new(), true);
    // A broker that leads no mirrored partition has no metadata of the source yet.
    if let Err(error) = copying.source.refresh(Some(&[])).await {
        logging::debug!(mirror = %copying.mirror.name, %error, "failed to list the brokers of the source");
        return (found, false);
    }
    for id in copying.source.view().brokers.keys() {
        let Some(node) = copying.source.broker(*id) else { continue };
        let response = match node.call(&ListGroupsRequest::default()).await {
            Ok(response) => response,
            Err(error) => {
                logging::debug!(mirror = %copying.mirror.name, %error, "failed to list the groups of the source");
                is_complete = false;
                continue;
            }
        };
        is_complete &= response.error_code == ErrorCode::None.code();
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
    (found, is_complete)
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
        let (copied, why) = match Box::pin(copy_now(copying, group, kind)).await {
            Ok(Coverage::All) => {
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

/// A group that the source hides from the mirror's user has nothing to wait for.
async fn copy_now(copying: &Copying, name: &Str, kind: OffsetKind) -> Result<Coverage, SyncError> {
    match kind.at_source(copying, name).await {
        Ok(offsets) => {
            pass::copy(copying, &[SourceGroup { name: name.clone(), kind, offsets }]).await.remove(0)
        }
        Err(error) if error.code().is_some_and(is_denied) => {
            log_failure(copying, name, &error.into());
            Ok(Coverage::All)
        }
        Err(error) => Err(error.into()),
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use host::Instant;

    use super::*;
    use crate::group_progress::Arrivals;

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
