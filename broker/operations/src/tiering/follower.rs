//! A follower's round. It reads the manifest only if it must start from the bucket or has segments to delete.
//!
//! **Invariant:** a follower never writes to the bucket, and deletes segments only by a manifest that it has just read.

use protocol::ids::Offset;
use tiered::RemoteError;

use super::round::{Next, Round, RoundError};

pub(super) async fn run(round: &Round<'_>) -> Result<Next, RoundError> {
    if let Some(leader_local_start) = round.partition.redirect(round.role.1) {
        return start_from_bucket(round, leader_local_start).await;
    }
    // The leader may have replaced an object that a consumer could not read.
    if !round.remote.take_suspects().is_empty() {
        round.remote.load().await?;
    }
    if let Some(expired) = round.locally_expired().await?
        && let Some((manifest, _)) = round.remote.load().await?
    {
        round.partition.compare_with(manifest.clone()).await?;
        if let Some(end) = round.partition.deletable_end(manifest.clone(), expired).await? {
            return match round.delete_checked(&manifest, end).await?.into_iter().next() {
                Some((_, flaw)) => Err(RoundError::Flaw(flaw)),
                None => Ok(round.after_deletion(&manifest, end, expired)),
            };
        }
    }
    Ok(Next::Regular)
}

/// Restarts the log at the end of a remote segment, because only there the producer state is known.
async fn start_from_bucket(round: &Round<'_>, leader_local_start: Offset) -> Result<Next, RoundError> {
    let (partition, leader_epoch) = (round.partition, round.role.1);
    let missing = || RemoteError::Missing { from: partition.offsets().log_end.0, to: leader_local_start.0 };
    let (manifest, _) = round.remote.load().await?.ok_or_else(missing)?;
    if manifest.leader_epoch < leader_epoch {
        // The leader has not compared the manifest with its log yet.
        return Ok(Next::Soon);
    }
    let usable = manifest.segments_from(leader_local_start.0 - 1);
    let last = if round.replicas_skip_copied_records() { usable.last() } else { usable.first() };
    let last = last.ok_or_else(missing)?;
    if last.end_offset <= partition.offsets().log_end.0 {
        // The redirection is the response to a fetch from before the last restart of the log.
        return Ok(Next::Regular);
    }
    let part = round.remote.part_until(&manifest, Some(last)).await?;
    let start = part.offsets.end;
    if partition.resume_as_follower(leader_epoch, part).await? {
        let (topic, partition) = (&partition.topic, partition.id.partition);
        logging::info!( %topic, partition, %start, "replicating only the records that follow tiered storage");
    }
    Ok(Next::Regular)
}
