//! Ends the transactions that are open at the end of a restored partition. No coordinator would ever end them.
//!
//! A leader copies a segment only when all its transactions have ended, and the index lists those that were aborted.
//! The outcome of each is therefore known, although its marker was not copied.

use bucket::Bucket;
use bytes::Bytes;
use protocol::batch::{Batch, batches, end_transaction_batch};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use storage::{Marker, ProducerState};

use crate::error::RemoteError;
use crate::layout::{PartitionKeys, segment_name};
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::{Block, SegmentIndex};

/// A marker has 78 bytes, so these stay below `BLOCK_BYTES`.
const MARKERS_PER_BLOCK: usize = 50_000;

/// A segment that has only markers.
pub(super) struct MarkerSegment {
    pub(super) segment: RemoteSegment,
    pub(super) index: SegmentIndex,
    pub(super) records: Bytes,
    pub(super) commits: usize,
}

/// The producers at the end of the segments, with their open transactions.
///
/// A snapshot describes the end of an object. If an unclean election abandoned the rest of a segment, its remaining
/// batches are applied to the snapshot before it.
pub(super) async fn producers_at_end(
    bucket: &Bucket,
    keys: &PartitionKeys,
    segments: &[RemoteSegment],
) -> Result<ProducerState, RemoteError> {
    let (mut producers, mut shortened) = (ProducerState::default(), Vec::new());
    for segment in segments.iter().rev() {
        let index = SegmentIndex::load(bucket, keys, &segment.name).await?;
        if index.blocks.last().is_none_or(|block| block.end_offset <= segment.end_offset) {
            let damaged = || RemoteError::damaged(&keys.index(&segment.name), "its producers are unreadable");
            producers = index.producer_state().ok_or_else(damaged)?;
            break;
        }
        shortened.push((segment, index));
    }
    while let Some((segment, index)) = shortened.pop() {
        let key = keys.records(&segment.name);
        for block in &index.blocks[..=index.block_of(segment.end_offset - 1)] {
            let bytes = bucket.get_range(&key, block.position..block.position + block.size_bytes).await?;
            if crc_fast::crc32_iscsi(&bytes) != block.crc {
                return Err(RemoteError::damaged(&key, "its checksum is wrong"));
            }
            for batch in batches(bytes) {
                let header = batch.map_err(|error| RemoteError::damaged(&key, error))?.header;
                if header.base_offset.0 >= segment.end_offset {
                    break;
                } else if header.is_control() && header.has_producer_id() {
                    // Only the end of the transaction matters here.
                    producers
                        .apply_marker(&header, Marker { commit: true, coordinator_epoch: 0, timestamp: -1 });
                } else {
                    producers.apply(&header);
                }
            }
        }
    }
    Ok(producers)
}

/// The segment that follows the manifest's last one, whose index is `last_index`. None if no transaction is open.
///
/// The result depends only on the arguments, so a repeated restore writes the same bytes.
pub(super) fn segment(
    manifest: &Manifest,
    last_index: &SegmentIndex,
    producers: &ProducerState,
) -> Option<MarkerSegment> {
    let last = manifest.segments.last()?;
    let (base_offset, timestamp) = (last.end_offset, last.max_timestamp);
    let leader_epoch = manifest.epochs.last().map_or(0, |(epoch, _)| *epoch);
    let aborted = last_index.aborted_in(base_offset, base_offset);
    let mut index = SegmentIndex { name: segment_name(base_offset, leader_epoch, 0), ..Default::default() };
    let mut markers: Vec<Batch> = Vec::new();
    for (id, producer) in producers.producers() {
        let Some(first_offset) = producer.transaction_first_offset else { continue };
        let offset = base_offset + markers.len() as i64;
        let commit = !aborted.iter().any(|transaction| transaction.producer_id == *id);
        if !commit {
            index.aborted.push((*id, first_offset, offset));
        }
        let coordinator_epoch = producer.coordinator_epoch.max(0);
        let mut marker =
            end_transaction_batch(commit, ProducerId(*id), producer.epoch, coordinator_epoch, timestamp);
        // The checksum covers neither field.
        marker.header.base_offset = Offset(offset);
        marker.header.leader_epoch = LeaderEpoch(leader_epoch);
        markers.push(marker);
    }
    let mut records = Vec::new();
    for markers in markers.chunks(MARKERS_PER_BLOCK) {
        let bytes: Bytes = markers.iter().flat_map(Batch::to_bytes).collect();
        index
            .blocks
            .push(Block::describe(&bytes, records.len() as u64).expect("the batches were just built"));
        records.extend_from_slice(&bytes);
    }
    let segment = RemoteSegment {
        name: index.name.clone(),
        base_offset,
        end_offset: index.blocks.last()?.end_offset,
        size_bytes: records.len() as u64,
        appended_ms: (last.appended_ms.1, last.appended_ms.1),
        ..last.clone()
    };
    let commits = markers.len() - index.aborted.len();
    Some(MarkerSegment { segment, index, records: records.into(), commits })
}
