//! Ends the transactions that are open at the end of a restored partition. No coordinator would ever end them.
//!
//! A leader copies a segment only when all its transactions have ended, and the index lists those that were aborted.
//! The outcome of each is therefore known, although its marker was not copied.

use bucket::Bucket;
use bytes::Bytes;
use protocol::batch::{Batch, end_transaction_batch};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use storage::{Marker, Producer, ProducerState};

use super::cut::Tail;
use super::stored::Stored;
use crate::error::RemoteError;
use crate::layout::segment_name;
use crate::manifest::{Manifest, RemoteSegment};
use crate::segment_index::{BLOCK_BYTES, Block, SegmentIndex};

/// A marker that a restored partition needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ending {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) coordinator_epoch: i32,
    /// Where its transaction begins.
    pub(super) first_offset: i64,
    pub(super) is_commit: bool,
}

impl Ending {
    /// The abort of a producer's open transaction. None if it has none.
    pub(super) fn of(producer_id: i64, producer: &Producer) -> Option<Ending> {
        Some(Ending {
            producer_id,
            epoch: producer.epoch,
            coordinator_epoch: producer.coordinator_epoch.max(0),
            first_offset: producer.transaction_first_offset?,
            is_commit: false,
        })
    }
}

/// A segment that a restore writes itself. It ends with markers.
pub(super) struct MarkerSegment {
    pub(super) segment: RemoteSegment,
    pub(super) index: SegmentIndex,
    pub(super) records: Bytes,
}

/// The producers at the end of the segments, with their open transactions.
///
/// A snapshot describes the end of an object. If an unclean election abandoned the rest of a segment, its remaining
/// batches are applied to the snapshot before it. So are the batches from bundles, which have no snapshots.
pub(super) async fn producers_at_end(
    bucket: &Bucket,
    stored: &Stored,
    segments: &[RemoteSegment],
) -> Result<ProducerState, RemoteError> {
    let keys = stored.keys();
    let mut producers = ProducerState::default();
    let mut shortened: Vec<(&RemoteSegment, SegmentIndex)> = Vec::new();
    for segment in segments.iter().rev() {
        // The markers of earlier transactions may be among the missing records.
        if shortened
            .last()
            .is_some_and(|(next, _)| !stored.has(segment) || segment.end_offset < next.base_offset)
        {
            break;
        }
        let index = stored.index(bucket, &segment.name).await?;
        let is_whole = index.blocks.last().is_none_or(|block| block.end_offset <= segment.end_offset);
        if is_whole && !stored.bundled.contains_key(&segment.name) {
            let damaged = || RemoteError::damaged(&keys.index(&segment.name), "its producers are unreadable");
            producers = index.producer_state().ok_or_else(damaged)?;
            break;
        }
        shortened.push((segment, index));
    }
    while let Some((segment, index)) = shortened.pop() {
        for block in index.blocks.iter().take(index.block_of(segment.end_offset - 1) + 1) {
            for Batch { header, .. } in stored.batches(bucket, &segment.name, block).await? {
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

/// The outcomes of the transactions that are open at `end`, where the segment with this index ends.
pub(super) fn endings(producers: &ProducerState, last_index: &SegmentIndex, end: i64) -> Vec<Ending> {
    let aborted = last_index.aborted_in(end, end);
    let ending = |(id, producer): (&i64, &Producer)| {
        let is_commit = !aborted.iter().any(|transaction| transaction.producer_id == *id);
        Some(Ending { is_commit, ..Ending::of(*id, producer)? })
    };
    producers.producers().iter().filter_map(ending).collect()
}

/// The segment that follows `last`: the batches of `tail`, and one marker for each ending at the given offset. None if it
/// would be empty.
///
/// The result depends only on the arguments, so a repeated restore writes the same bytes.
pub(super) fn segment(
    manifest: &Manifest,
    last: &RemoteSegment,
    tail: &Tail,
    endings: &[(i64, &Ending)],
) -> Option<MarkerSegment> {
    let (base_offset, timestamp) = (last.end_offset, last.max_timestamp);
    let epoch_at = |offset: i64| {
        manifest.epochs.iter().rfind(|(_, start)| *start <= offset).map_or(0, |(epoch, _)| *epoch)
    };
    let name = segment_name(base_offset, epoch_at(base_offset), 0);
    let mut index = SegmentIndex { name, aborted: tail.aborted.clone(), ..Default::default() };
    let mut batches = tail.batches.clone();
    for (offset, ending) in endings {
        let Ending { producer_id, epoch, coordinator_epoch, first_offset, is_commit } = **ending;
        if !is_commit {
            index.aborted.push((producer_id, first_offset, *offset));
        }
        let mut marker =
            end_transaction_batch(is_commit, ProducerId(producer_id), epoch, coordinator_epoch, timestamp);
        // The checksum covers neither field.
        marker.header.base_offset = Offset(*offset);
        marker.header.leader_epoch = LeaderEpoch(epoch_at(*offset));
        batches.push(marker);
    }
    index.aborted.sort_by_key(|(.., marker)| *marker);
    let records: Bytes = batches.iter().flat_map(Batch::to_bytes).collect();
    index.blocks = blocks(&batches, &records);
    let mut segment = RemoteSegment {
        name: index.name.clone(),
        base_offset,
        end_offset: index.blocks.last()?.end_offset,
        size_bytes: records.len() as u64,
        max_timestamp: index.blocks.iter().map(|block| block.max_timestamp).fold(timestamp, i64::max),
        appended_ms: (last.appended_ms.1, last.appended_ms.1),
        last_crc: None,
        ..last.clone()
    };
    segment.set_epochs(&manifest.epochs);
    Some(MarkerSegment { segment, index, records })
}

/// Divides `records`, which are the bytes of these batches.
fn blocks(batches: &[Batch], records: &Bytes) -> Vec<Block> {
    let mut starts = Vec::new();
    let mut position = 0;
    for batch in batches {
        if starts.last().is_none_or(|start| position + batch.size_bytes() - start > BLOCK_BYTES as usize) {
            starts.push(position);
        }
        position += batch.size_bytes();
    }
    let ends = starts.iter().skip(1).chain([&position]);
    let describe = |(start, end): (&usize, &usize)| {
        Block::describe(&records.slice(*start..*end), *start as u64)
            .expect("the batches were checked or built")
    };
    starts.iter().zip(ends).map(describe).collect()
}
