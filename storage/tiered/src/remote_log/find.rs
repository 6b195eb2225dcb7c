//! Finds remote records by their timestamps. The manifest and the indexes select the block, so a look-up usually
//! downloads one.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use host::Disk;
use protocol::batch::{BatchError, batches};
use protocol::ids::Offset;
use storage::{FoundTimestamp, first_record};

use super::RemoteLog;
use crate::cache::wait_for;
use crate::error::RemoteError;
use crate::manifest::RemoteSegment;
use crate::segment_index::Block;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeQuery {
    /// The first record with at least this timestamp.
    First(i64),
    /// The earliest record with the largest timestamp, if that is at least this one.
    Largest(i64),
}

#[derive(Debug, thiserror::Error)]
pub enum FindError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(transparent)]
    Batch(#[from] BatchError),
}

impl TimeQuery {
    /// Keeps the items that can hold the result, the most promising first.
    fn candidates<T>(self, items: impl Iterator<Item = T>, max_timestamp: impl Fn(&T) -> i64) -> Vec<T> {
        let (TimeQuery::First(least) | TimeQuery::Largest(least)) = self;
        let mut items: Vec<T> = items.filter(|item| max_timestamp(item) >= least).collect();
        if let TimeQuery::Largest(_) = self {
            items.sort_by_key(|item| Reverse(max_timestamp(item)));
        }
        items
    }

    /// Whether records from `offset` on with timestamps up to `timestamp` can be better than `best`.
    fn may_improve(self, best: Option<FoundTimestamp>, timestamp: i64, offset: i64) -> bool {
        match (self, best) {
            (TimeQuery::First(least) | TimeQuery::Largest(least), None) => timestamp >= least,
            (TimeQuery::First(_), Some(_)) => false,
            (TimeQuery::Largest(_), Some(best)) => {
                (timestamp, Reverse(offset)) > (best.timestamp, Reverse(best.offset.0))
            }
        }
    }
}

impl RemoteLog {
    /// Searches the records in `offsets`, which end at the local log start. Waits for the store.
    pub async fn find(
        self: &Arc<Self>,
        query: TimeQuery,
        offsets: Range<Offset>,
        record_bytes_max: usize,
        disk: &Disk,
    ) -> Result<Option<FoundTimestamp>, FindError> {
        let manifest = wait_for(|| async { self.manifest_with(offsets.start, offsets.end) }).await?;
        let segments = manifest.segments_from(offsets.start.0).iter();
        let segments = segments.take_while(|segment| segment.base_offset < offsets.end.0);
        let mut best = None;
        for segment in query.candidates(segments, |segment| segment.max_timestamp) {
            if !query.may_improve(best, segment.max_timestamp, segment.base_offset) {
                break;
            }
            let valid = offsets.start.0..offsets.end.0.min(segment.end_offset);
            for (start, block) in query.candidates(self.blocks(segment, &valid).await?, |b| b.1.max_timestamp)
            {
                if !query.may_improve(best, block.max_timestamp, start) {
                    break;
                }
                let valid = valid.clone();
                let job = move |bytes| search(bytes, query, best, &valid, record_bytes_max);
                best = self.with_block(&segment.name, block, disk, job).await??;
            }
        }
        Ok(best)
    }

    /// The blocks that overlap `offsets`, each with the offset at which it begins.
    async fn blocks(
        self: &Arc<Self>,
        segment: &RemoteSegment,
        offsets: &Range<i64>,
    ) -> Result<std::vec::IntoIter<(i64, Block)>, RemoteError> {
        let index = wait_for(|| async { self.index(segment) }).await?;
        let starts = std::iter::once(segment.base_offset).chain(index.blocks.iter().map(|b| b.end_offset));
        let all = starts.zip(index.blocks.iter().copied());
        let overlapping =
            all.filter(|(start, block)| *start < offsets.end && block.end_offset > offsets.start);
        Ok(overlapping.collect::<Vec<_>>().into_iter())
    }
}

/// Returns the best of `best` and the records of a block.
fn search(
    block: Bytes,
    query: TimeQuery,
    mut best: Option<FoundTimestamp>,
    offsets: &Range<i64>,
    record_bytes_max: usize,
) -> Result<Option<FoundTimestamp>, BatchError> {
    for batch in batches(block) {
        let batch = batch?;
        let header = batch.header;
        let leader_epoch = Some(batch.header.leader_epoch.0).filter(|e| *e >= 0);
        if !query.may_improve(best, header.max_timestamp, header.base_offset.0) {
            continue;
        }
        first_record(&batch, record_bytes_max, |timestamp, offset| {
            if offsets.contains(&offset) && query.may_improve(best, timestamp, offset) {
                best = Some(FoundTimestamp { timestamp, offset: Offset(offset), leader_epoch });
            }
            !query.may_improve(best, header.max_timestamp, offset)
        })?;
    }
    Ok(best)
}
