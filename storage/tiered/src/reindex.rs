//! Rebuilds the index of a segment from its records, which have their own checksums, and from its neighbours.

use std::ops::Range;

use bucket::{Bucket, StoreError};
use protocol::batch::{Batch, BatchHeader, batches};
use storage::{Marker, ProducerState};

use crate::aborts::{Abort, AbortScan, marker_of};
use crate::error::RemoteError;
use crate::layout::PartitionKeys;
use crate::manifest::RemoteSegment;
use crate::segment_index::{BLOCK_BYTES, Block, SegmentIndex};

/// What the neighbours of a segment show of its transactions.
#[derive(Default)]
pub(crate) struct Neighbours {
    /// The index of the segment before it.
    pub(crate) before: Option<SegmentIndex>,
    /// The aborted transactions that are open at its end. None if they are not known.
    pub(crate) after: Option<Vec<Abort>>,
}

#[derive(Debug)]
pub(crate) struct Reindexed {
    pub(crate) index: SegmentIndex,
    /// Transactions are open at the end and count as aborted, because their outcome is not known.
    pub(crate) is_doubtful: bool,
    /// The leader epochs of the batches, and the offset at which each begins.
    pub(crate) epochs: Vec<(i32, i64)>,
}

impl Neighbours {
    pub(crate) fn producers(&self) -> ProducerState {
        self.before.as_ref().and_then(SegmentIndex::producer_state).unwrap_or_default()
    }

    /// Their aborted transactions that overlap these offsets.
    pub(crate) fn aborted(&self, offsets: &Range<i64>) -> Vec<Abort> {
        let all = self.before.iter().flat_map(|index| &index.aborted).chain(self.after.iter().flatten());
        merged(all.copied(), offsets)
    }
}

/// The transactions that overlap `offsets`, sorted for an index. The first entry for each marker counts.
pub(crate) fn merged(all: impl Iterator<Item = Abort>, offsets: &Range<i64>) -> Vec<Abort> {
    let mut list: Vec<Abort> =
        all.filter(|(_, first, marker)| *first < offsets.end && *marker >= offsets.start).collect();
    list.sort_by_key(|(producer_id, _, marker)| (*marker, *producer_id));
    list.dedup_by_key(|(producer_id, _, marker)| (*marker, *producer_id));
    list
}

pub(crate) fn apply(producers: &mut ProducerState, batch: &Batch) {
    let Some((commit, coordinator_epoch)) = marker_of(batch) else { return producers.apply(&batch.header) };
    let marker = Marker { commit, coordinator_epoch, timestamp: batch.header.max_timestamp };
    producers.apply_marker(&batch.header, marker);
    producers.advance_high_watermark(i64::MAX);
}

/// Downloads the object of a segment, which has `size_bytes`. None unless all its records are intact.
pub(crate) async fn reindex(
    bucket: &Bucket,
    (keys, segment): (&PartitionKeys, &RemoteSegment),
    size_bytes: u64,
    neighbours: &Neighbours,
) -> Result<Option<Reindexed>, RemoteError> {
    let (key, offsets) = (keys.records(&segment.name), segment.base_offset..segment.end_offset);
    let listed = neighbours.aborted(&offsets);
    let (mut scan, mut producers) = (AbortScan::new(offsets.clone(), &listed), neighbours.producers());
    let (mut blocks, mut epochs, mut position, mut end) = (Vec::new(), Vec::<(i32, i64)>::new(), 0, 0);
    while position < size_bytes {
        let Some((block, batches)) = read_block(bucket, &key, position..size_bytes).await? else {
            return Ok(None);
        };
        for batch in batches {
            // The checksum of a batch does not cover its offset.
            if batch.header.base_offset.0 < end || batch.header.next_offset().0 <= offsets.start {
                return Ok(None);
            }
            end = batch.header.next_offset().0;
            if epochs.last().is_none_or(|last| last.0 < batch.header.leader_epoch.0) {
                epochs.push((batch.header.leader_epoch.0, batch.header.base_offset.0));
            }
            if batch.header.base_offset.0 < offsets.end {
                scan.add(&batch);
                apply(&mut producers, &batch);
            }
        }
        position += block.size_bytes;
        blocks.push(block);
    }
    // The entry for a gap has no size.
    let is_whole = if segment.size_bytes > 0 { size_bytes >= segment.size_bytes } else { end >= offsets.end };
    if !is_whole {
        return Ok(None);
    }
    let is_doubtful = neighbours.after.is_none() && scan.has_open();
    if is_doubtful {
        scan.abort_open(offsets.end);
    }
    let mut index = SegmentIndex {
        name: segment.name.clone(),
        blocks,
        aborted: merged(listed.into_iter().chain(scan.into_list()), &offsets),
        segment: Some(segment.clone()),
        ..SegmentIndex::default()
    };
    index.set_producer_snapshot(&producers.to_snapshot()?);
    Ok(Some(Reindexed { index, is_doubtful, epochs }))
}

/// The block at the start of `positions`. None if a batch is damaged.
async fn read_block(
    bucket: &Bucket,
    key: &str,
    positions: Range<u64>,
) -> Result<Option<(Block, Vec<Batch>)>, RemoteError> {
    let read = async |size_bytes: u64| {
        let end = positions.end.min(positions.start + size_bytes);
        let bytes = bucket.get_range(key, positions.start..end).await?;
        if bytes.len() as u64 == end - positions.start {
            Ok(bytes)
        } else {
            Err(StoreError::Failed(format!("the response for {key} is incomplete")))
        }
    };
    let mut bytes = read(BLOCK_BYTES).await?;
    let Ok(first) = BatchHeader::read(&bytes) else { return Ok(None) };
    if first.size_bytes() > bytes.len() && first.size_bytes() as u64 <= positions.end - positions.start {
        bytes = read(first.size_bytes() as u64).await?;
    }
    let block = Block::describe(&bytes, positions.start).ok().filter(|block| block.size_bytes > 0);
    Ok(block.map(|block| (block, batches(bytes).map_while(Result::ok).collect())))
}
