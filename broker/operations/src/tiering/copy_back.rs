//! Completes a replica after tiering was turned off.
//!
//! The log then starts where the leader's disk starts. A replica that was added later may lack the first of these
//! records. It copies them back from the bucket, which keeps them for the grace period.

use protocol::ids::Offset;
use tiered::RemoteError;

use super::check_store;
use super::round::{Next, Round, RoundError};

/// Copies one segment.
pub(super) async fn run(round: &Round<'_>) -> Result<Next, RoundError> {
    let partition = round.partition;
    if !partition.has_remote_records() {
        return Ok(Next::Regular);
    }
    check_store(round.logs, &round.image).await?;
    let manifest = round.remote.load().await?.map(|(manifest, _)| manifest).unwrap_or_default();
    if !manifest.segments.is_empty() {
        // The leader has not chosen the log start yet.
        return Ok(Next::Soon);
    }
    let end = partition.local_start();
    partition.delete_below(round.role, end.min(Offset(manifest.log_start))).await?;
    if !partition.has_remote_records() {
        return Ok(Next::Regular);
    }
    let (topic, index) = (&partition.topic, partition.id.partition);
    let mut kept = manifest.expired.iter().rev().map(|(segment, _)| segment);
    let Some(segment) = kept.find(|segment| segment.base_offset < end.0 && end.0 <= segment.end_offset)
    else {
        let from = partition.offsets().log_start;
        logging::warn!( %topic, partition = index, %from, to = %end, "tiered storage is off, and the bucket no longer has records that this replica lacks; raising its log start");
        partition.delete_below(round.role, end).await?;
        return Ok(Next::Regular);
    };
    if round.is_short_of_space() {
        return Err(RemoteError::Local("it has no space for the records in the bucket".to_owned()).into());
    }
    let found = (Offset(segment.base_offset), round.remote.load_index(&segment.name).await?);
    partition.copy_back(round.role, round.remote, found, round.settings.log.index_interval_bytes).await?;
    let local_start = partition.local_start();
    logging::info!( %topic, partition = index, %local_start, "copied a segment back from tiered storage");
    Ok(if local_start < end { Next::Now } else { Next::Soon })
}
