//! Copies the committed offsets of groups, and the start offsets of share groups, from the source cluster.
//!
//! Each broker copies the groups that it coordinates, every few seconds and when the first member joins. Offsets that
//! members have committed in this cluster take precedence (see `pass`).
//!
//! **Invariant:** a group does not start here while its offset is ahead of the copy, because it would read records again.

mod committed;
mod listing;
pub(super) mod pass;
pub(super) mod readers;
mod share;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::{GroupOperation, Presence, TopicPartition};
use metadata::configs::Values;
use metadata::mirrors::{TOPIC_END, TOPIC_MIRROR};
use metadata::{Image, Mirror, ResourceType};
use protocol::{ErrorCode, Str, bounds};
use settings::write_policy::CopyEnd;
use wire::client::{ClusterError, CommittedOffset};

use self::listing::Listing;
use self::pass::{Coverage, SourceGroup};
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
        let found = Box::pin(groups_at_source(&copying)).await;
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

/// The source's groups that this mirror copies and this broker coordinates, as far as they can be read.
async fn groups_at_source(copying: &Copying) -> Vec<SourceGroup> {
    let mirror = &copying.mirror.name;
    let is_wanted = |name: &Str| copying.context.groups.coordinates(name) && copying.mirror.has_group(name);
    let Listing { groups, error } = listing::read(&copying.source, is_wanted).await;
    logging::debug!(%mirror, groups = groups.len(), "listed the source groups to copy");
    match error {
        None => copying.status.groups.0.lock().retain(|group, _| groups.contains_key(group)),
        Some(error) if error.code().is_some_and(is_denied) => {
            logging::warn!(%mirror, "the source denied listing groups; grant DESCRIBE to the mirror's user there");
        }
        Some(error) => logging::debug!(%mirror, %error, "failed to list the groups of the source"),
    }
    let mut found = Vec::new();
    for (name, (listed, offsets)) in groups {
        match offsets {
            Ok(offsets) => found.push(SourceGroup { name, kind: listed.kind, offsets }),
            Err(error) => log_failure(copying, &name, &error.into()),
        }
    }
    found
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
