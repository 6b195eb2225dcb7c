//! Makes a copy continue the log of its source again, with the remedy that `divergence.rs` selects.

use protocol::bounds;
use protocol::ids::{Offset, PartitionId};

use super::copying::Copying;
use super::divergence::{Divergence, Remedy};
use super::fetch::CopyItem;
use super::replaced_records::first_replaced;
use super::status::CopyState;
use crate::error::NotCopied;
use crate::local_copy;

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const WAIT_DOUBLINGS_MAX: u32 = 8;

/// The offset at which a copy resumes after a gap.
pub(super) type Skip = Option<(PartitionId, Offset)>;

/// Empties an outdated copy, whose source begins at `start`.
pub(super) async fn copy_again(copying: &Copying, item: &CopyItem, start: Offset) -> Result<Skip, NotCopied> {
    if !item.followed.partition.has_all_followers() {
        return Err(NotCopied::ReplicaMissing);
    }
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
    mut divergence: Divergence,
    source_start: Offset,
) -> Result<Skip, NotCopied> {
    let partition = &item.followed.partition;
    let epoch = item.followed.leader_epoch;
    // A truncation helps only if the records before it are those of the source.
    if let Divergence::Cut { end, .. } = divergence
        && let Some(at) = Box::pin(first_replaced(&copying.source, partition, end)).await?
    {
        divergence = Divergence::Replaced { at };
    }
    let remedy = match copying.standby {
        Some(_) => divergence.remedy_in_pair(source_start),
        None => divergence.remedy(copying.mirror.on_divergence, source_start),
    };
    let remedy = remedy.map_err(|state| NotCopied::Stopped(state, bounds::MIRROR_DIVERGED_WAIT))?;
    let topic = &partition.topic;
    let index = partition.id.partition;
    logging::info!(%topic, index, why = divergence.to_message(), ?remedy, "realigning a mirrored partition with its source");
    match remedy {
        Remedy::ResumeAt(_) => {}
        Remedy::CutTo(end) => local_copy::cut(partition, epoch, end).await?,
        Remedy::RestartAt(start) => local_copy::restart(partition, epoch, start).await?,
        Remedy::CopyAgainFrom(start) => local_copy::copy_again(partition, epoch, start).await?,
    }
    Ok(Some((partition.id, remedy.skips_to())))
}
