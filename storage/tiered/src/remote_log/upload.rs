//! Uploads one segment: its records, then its index. The segment does not count until the manifest lists it.

use std::io;

use bucket::Condition;
use bytes::Bytes;
use host::{Disk, FileRegion};
use protocol::batch::{BatchHeader, NO_TIMESTAMP, batches};
use storage::{ClosedSegment, ProducerState};

use super::RemoteLog;
use crate::aborts::AbortScan;
use crate::counters::{add, counted};
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::segment_name;
use crate::manifest::RemoteSegment;
use crate::replica::Replica;
use crate::segment_index::{BLOCK_BYTES, Block, SegmentIndex};
use crate::timeline::Timeline;

/// A segment whose objects are complete.
#[derive(Debug)]
pub struct Uploaded {
    /// For the manifest.
    pub entry: RemoteSegment,
    /// Compaction has changed the records.
    pub is_compacted: bool,
    /// The replica's list of aborted transactions is wrong below this offset. The index has the right one.
    pub wrong_aborts_end: Option<i64>,
}

impl RemoteLog {
    /// The index lists the aborted transactions that the markers of `replica` show. Only a cluster with
    /// `weir.version` 2 may save the timeline.
    ///
    /// Cancellation is safe: it leaves objects that no manifest lists, and the next sweep deletes them.
    pub async fn upload(
        &self,
        segment: &ClosedSegment,
        leader_epoch: i32,
        saves_timeline: bool,
        replica: &dyn Replica,
    ) -> Result<Uploaded, RemoteError> {
        let _slot = self.store.uploads.slots.acquire().await.expect("the semaphore is never closed");
        let name = segment_name(segment.offsets.start.0, leader_epoch, self.store.host.entropy().u64());
        let attempt = async {
            let mut timeline = Timeline::new(&segment.append_marks);
            let listed = segment.aborted.iter().map(|a| (a.producer_id, a.first_offset, a.last_offset));
            let (listed, end): (Vec<_>, _) = (listed.collect(), segment.offsets.end.0);
            let mut scan = AbortScan::new(segment.offsets.start.0..end, &listed);
            let visitors = (&mut timeline, &mut scan);
            let blocks = self.upload_records(&name, &segment.region, visitors, &replica.disk()).await?;
            scan.add_open(
                &ProducerState::from_snapshot(segment.producer_snapshot.clone()).unwrap_or_default(),
            );
            scan.read_markers(replica).await?;
            let is_exact = scan.is_exact();
            let aborted = if is_exact { listed } else { scan.into_list() };
            let wrong_aborts_end =
                (!is_exact).then(|| aborted.last().map_or(end, |last| end.max(last.2 + 1)));
            let is_compacted = timeline.is_compacted(segment.offsets.end - segment.offsets.start);
            let mut entry = RemoteSegment {
                name: name.clone(),
                base_offset: segment.offsets.start.0,
                end_offset: segment.offsets.end.0,
                size_bytes: segment.region.length,
                max_timestamp: blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(NO_TIMESTAMP),
                youngest_ms: segment.youngest_ms,
                appended_ms: (segment.appended_ms.0, segment.appended_ms.1.max(timeline.last_marker_ms())),
                epochs: Vec::new(),
                last_crc: segment.last_crc,
            };
            entry.set_epochs(&segment.leader_epochs);
            let mut index = SegmentIndex { name: name.clone(), blocks, aborted, ..Default::default() };
            index.compacted_to =
                if segment.compacted_to > entry.base_offset { segment.compacted_to } else { 0 };
            (index.segment, index.timeline) = (Some(entry.clone()), saves_timeline.then_some(timeline));
            index.set_producer_snapshot(&segment.producer_snapshot);
            index.write(&self.store.bucket, &self.keys.index(&name), Condition::Always).await?;
            Ok::<_, RemoteError>(Uploaded { entry, is_compacted, wrong_aborts_end })
        };
        counted((&self.counters.copy_requests, &self.counters.copy_errors), attempt).await
    }

    async fn upload_records(
        &self,
        name: &str,
        region: &FileRegion,
        (timeline, scan): (&mut Timeline, &mut AbortScan),
        disk: &Disk,
    ) -> Result<Vec<Block>, RemoteError> {
        let store = &self.store;
        let key = self.keys.records(name);
        let mut upload =
            if region.length > BLOCK_BYTES { Some(store.bucket.upload(&key).await?) } else { None };
        let mut blocks = Vec::new();
        let mut position = 0;
        let mut whole = Bytes::new();
        while position < region.length {
            let region = region.clone();
            let (block, bytes) = disk.read_slow(move |_| read_block(&region, position)).await??;
            timeline.add(&bytes, store.host.clock().wall_ms());
            batches(bytes.clone()).map_while(Result::ok).for_each(|batch| scan.add(&batch));
            store.uploads.pace(&store.host, block.size_bytes).await;
            match &mut upload {
                Some(upload) => upload.write(bytes).await?,
                None => whole = bytes,
            }
            add(&self.counters.copy_bytes, block.size_bytes);
            position += block.size_bytes;
            blocks.push(block);
        }
        match upload {
            Some(upload) => upload.finish().await?,
            None => drop(store.bucket.put(&key, whole, Condition::Always).await?),
        }
        Ok(blocks)
    }
}

/// Reads and verifies the block at a position of the region.
pub(super) fn read_block(region: &FileRegion, position: u64) -> io::Result<(Block, Bytes)> {
    let at = region.position + position;
    let corrupt = |why: &dyn std::fmt::Display| {
        io::Error::other(format!(
            "the segment is corrupt after byte {at} ({why}); move the leadership with `weir partition elect` or \
             `weir partition reassign`"
        ))
    };
    let read = |size_bytes: u64| {
        let mut bytes = vec![0; size_bytes.min(region.length - position) as usize];
        region.file.read_exact_at(&mut bytes, at).map(|()| Bytes::from(bytes))
    };
    let mut bytes = read(BLOCK_BYTES)?;
    let first_bytes = BatchHeader::read(&bytes).map_err(|error| corrupt(&error))?.size_bytes();
    if first_bytes > bytes.len() {
        bytes = read(first_bytes as u64)?;
    }
    let block = Block::describe(&bytes, position).map_err(|error| corrupt(&error))?;
    if block.size_bytes == 0 {
        return Err(corrupt(&"a batch is incomplete"));
    }
    Ok((block, bytes.slice(..block.size_bytes as usize)))
}
