//! Finds where a log and the bucket begin to differ, by the checksums of batches.
//!
//! Leader epochs show that after an unclean election. But a cluster that was restored from old disks uses the same
//! epochs and offsets again for other records.

use std::sync::Arc;

use protocol::batch::batches;
use tiered::{LocalView, Manifest, RemoteError, RemoteSegment};

use crate::tiering::round::{Round, RoundError};

/// The offset up to which the log can be compared with the manifest by epochs alone. It is the end of the log unless
/// checksums differ. Records are downloaded only if the two do not agree up to the end of the manifest.
pub(super) async fn equal_end(
    round: &Round<'_>,
    manifest: &Arc<Manifest>,
    view: &LocalView,
) -> Result<i64, RoundError> {
    let common_end = manifest.common_end(&view.epochs, view.end);
    let confirmed = round.partition.confirmed_end(Arc::clone(manifest)).await?.0;
    let doubtful =
        manifest.segments_from(confirmed).first().filter(|next| confirmed.max(next.base_offset) < common_end);
    let Some(segment) = doubtful else { return Ok(view.end) };
    let end = match last_equal(round, segment, confirmed, common_end.min(segment.end_offset)).await {
        // The log has these records, so they are copied again.
        Err(RoundError::Remote(RemoteError::Damaged { .. })) => None,
        result => result?,
    };
    let end = end.unwrap_or(confirmed);
    Ok(if end < common_end { end } else { view.end })
}

/// The end of the last batch between `from` and `to` that both the segment and the log have.
async fn last_equal(
    round: &Round<'_>,
    segment: &RemoteSegment,
    from: i64,
    to: i64,
) -> Result<Option<i64>, RoundError> {
    let Some(index) = round.remote.load_intact_index(&segment.name).await? else { return Ok(None) };
    let blocks = index.blocks.iter().take(index.block_of(to - 1) + 1).skip(index.block_of(from));
    for block in blocks.rev() {
        let bytes = round.remote.read_block(&segment.name, *block, &round.partition.disk()).await?;
        let ends: Vec<(i64, Option<u32>)> = batches(bytes)
            .map_while(Result::ok)
            .map(|batch| batch.header)
            // Replicas are compacted independently, so the checksum of a thinned batch shows nothing.
            .map(|h| (h.next_offset().0, (h.record_count > h.last_offset_delta).then_some(h.crc)))
            .filter(|(end, _)| from < *end && *end <= to)
            .collect();
        if let Some(end) = round.partition.last_equal(ends).await? {
            return Ok(Some(end));
        }
    }
    Ok(None)
}
