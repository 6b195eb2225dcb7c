//! Makes a copy continue the log of its source again, with the remedy that `divergence.rs` selects.
//!
//! **Invariant:** an offset gets another record only while no group has passed it, and while all replicas take part.

use std::time::Duration;

use protocol::ids::{Offset, PartitionId};
use protocol::{ErrorCode, bounds};
use wire::client::ClusterError;

use super::copying::Copying;
use super::divergence::{Divergence, Remedy, groups_in_the_way};
use super::fetch::CopyItem;
use super::groups::readers;
use super::replaced_records::{equal_until, first_replaced};
use super::source::to_message;
use super::status::CopyState;
use crate::local_copy::{self, MirrorError};

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const WAIT_DOUBLINGS_MAX: u32 = 8;

/// The offset at which a copy resumes after a gap.
pub(super) type Skip = Option<(PartitionId, Offset)>;

/// Why a copy made no progress.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotCopied {
    #[error("the source returned {0}")]
    Refused(ErrorCode),
    #[error("{}", to_message(.0))]
    NoResponse(#[from] ClusterError),
    #[error("the source returned no offsets")]
    NoOffsets,
    #[error(transparent)]
    Local(#[from] MirrorError),
    /// With the time until the next attempt.
    #[error("{}", .0.obstacle())]
    Stopped(CopyState, Duration),
    #[error(
        "cannot determine how long the copy was paused: the time is not confirmed or the log is unreadable"
    )]
    UnknownPause,
    #[error("the copy has outdated records, and they are copied again when all its replicas are back")]
    ReplicaMissing,
}

/// Empties an outdated copy, whose source begins at `start`.
pub(super) async fn copy_again(copying: &Copying, item: &CopyItem, start: Offset) -> Result<Skip, NotCopied> {
    let skip = mend(copying, item, Divergence::Outdated { here: item.log_end }, start).await?;
    let (topic, index) = (&item.followed.partition.topic, item.id().partition);
    logging::warn!(%topic, index, "copying a partition again, because it may lack tombstones; a stray log has its records");
    let Some(doublings) = copying.status.begin_again(item.id()).checked_sub(1) else { return Ok(skip) };
    // Each attempt leaves a stray log, so the attempts become rare.
    let wait = bounds::MIRROR_DIVERGED_WAIT * 2u32.pow(doublings.min(WAIT_DOUBLINGS_MAX));
    let why = format!(
        "the copy starts again after {} s, because it lags by more than delete.retention.ms; if that repeats, \
         raise that setting at the source, then pause and resume the mirror",
        wait.as_secs()
    );
    Err(NotCopied::Stopped(CopyState::Waiting(why), wait))
}

/// Handles an out-of-range fetch offset by requesting the source's offsets.
pub(super) async fn out_of_range(copying: &Copying, item: &CopyItem) -> Result<Skip, NotCopied> {
    let partition = &item.followed.partition;
    let named = || [(partition.topic.clone(), partition.id.partition)];
    let offset = async |timestamp: i64| {
        let found = copying.source.offsets_for(named(), timestamp).await.into_values().next();
        Ok::<_, NotCopied>(Offset(found.ok_or(NotCopied::NoOffsets)??))
    };
    let start = offset(EARLIEST).await?;
    let end = offset(LATEST).await?;
    let skip = mend(copying, item, Divergence::of(item.position, start, end), start).await?;
    // No record of an empty source would move the end of the copy across the gap.
    if start == end && partition.offsets().log_end < end {
        let now_ms = copying.context.host.clock().latest_ms();
        local_copy::end_gap(partition, item.followed.leader_epoch, end, now_ms).await?;
    }
    Ok(skip)
}

pub(super) async fn mend(
    copying: &Copying,
    item: &CopyItem,
    divergence: Divergence,
    source_start: Offset,
) -> Result<Skip, NotCopied> {
    let partition = &item.followed.partition;
    let epoch = item.followed.leader_epoch;
    let divergence = Box::pin(locate(copying, item, divergence)).await?;
    let remedy = match copying.standby {
        Some(_) => divergence.remedy_in_pair(source_start),
        None => divergence.remedy(copying.mirror.on_divergence, source_start),
    };
    let remedy = remedy.map_err(stopped)?;
    if remedy.reuses_offsets() {
        Box::pin(check_groups(copying, item, source_start)).await?;
        if !partition.has_all_followers() {
            return Err(NotCopied::ReplicaMissing);
        }
    }
    let topic = &partition.topic;
    let index = partition.id.partition;
    logging::info!(%topic, index, why = divergence.to_message(), ?remedy, "realigning a mirrored partition with its source");
    match remedy {
        Remedy::ResumeAt(_) => {}
        Remedy::CutTo(end) => local_copy::cut(partition, epoch, end).await?,
        Remedy::RestartAt(start) => local_copy::restart(partition, epoch, start).await?,
        Remedy::CopyAgainFrom(start) => local_copy::copy_again(partition, epoch, start).await?,
    }
    partition.set_diverged_at(epoch, None);
    Ok(Some((partition.id, remedy.skips_to())))
}

fn stopped(state: CopyState) -> NotCopied {
    NotCopied::Stopped(state, bounds::MIRROR_DIVERGED_WAIT)
}

/// Notes in the partition where it begins to differ from its source, if it does. Returns the more exact divergence.
async fn locate(copying: &Copying, item: &CopyItem, divergence: Divergence) -> Result<Divergence, NotCopied> {
    let (source, partition) = (&copying.source, &item.followed.partition);
    let earliest = |offset: Offset| partition.diverged_at().map_or(offset, |known| known.min(offset));
    let search = async |end: Offset| equal_until(source, partition, earliest(end)).await;
    let (divergence, diverged_at) = match divergence {
        // A truncation helps only if the records before it are those of the source.
        Divergence::Cut { end, .. } => match first_replaced(source, partition, end).await? {
            Some(at) => (Divergence::Replaced { at }, search(at).await?),
            None => (divergence, earliest(end)),
        },
        Divergence::Replaced { at: end } | Divergence::Unrelated { here: end, .. } => {
            (divergence, search(end).await?)
        }
        Divergence::BeginsLater { .. } | Divergence::Overtaken { .. } | Divergence::Outdated { .. } => {
            return Ok(divergence);
        }
    };
    partition.set_diverged_at(item.followed.leader_epoch, Some(diverged_at));
    Ok(divergence)
}

/// Fails while a group would skip the records that replace those of the copy. The source may give them the same leader
/// epochs, so no consumer could notice the change. `groups::pass` moves back the offsets that it has copied.
async fn check_groups(copying: &Copying, item: &CopyItem, source_start: Offset) -> Result<(), NotCopied> {
    let partition = &item.followed.partition;
    let Some(at) = partition.diverged_at().map(|at| at.max(source_start)) else { return Ok(()) };
    let key = (partition.topic.clone(), partition.id.partition);
    let why = match readers::beyond(copying, &key, at, item.requested_at).await.as_deref() {
        Some([]) => return Ok(()),
        Some(groups) => groups_in_the_way(groups, at, partition.offsets().log_start),
        None => format!(
            "the records from offset {at} on are replaced when all groups of this cluster can be read"
        ),
    };
    Err(stopped(CopyState::Diverged(why)))
}
