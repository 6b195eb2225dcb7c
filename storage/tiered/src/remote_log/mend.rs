//! Repairs a segment that the leader's disk no longer has: rebuilds its index, or writes a new segment from its intact
//! blocks and the batches of other replicas.
//!
//! **Invariant:** offsets become empty batches only within the range that an operator has given up.

use std::collections::BTreeMap;
use std::ops::Range;

use bucket::{Condition, Upload};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use host::Disk;
use protocol::CollectMap;
use protocol::batch::{Batch, NO_TIMESTAMP, batches, end_transaction_batch};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use storage::ProducerState;

use super::RemoteLog;
use super::verify::{blocks_in, extend};
use crate::aborts::Abort;
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::segment_name;
use crate::manifest::{Manifest, RemoteSegment};
use crate::reindex::{Neighbours, apply, merged, reindex};
use crate::segment_index::{BLOCK_BYTES, Block, SegmentIndex};

/// Adjacent batches of another replica, and its aborted transactions among them.
#[derive(Debug, Default)]
pub struct Run {
    pub batches: Vec<Batch>,
    pub aborted: Vec<Abort>,
}

/// The other replicas of a partition.
pub trait Sources: Sync {
    /// The earliest intact batches of a segment that are within `offsets`. Empty if no replica has any.
    fn first_run<'a>(
        &'a self,
        segment: &'a RemoteSegment,
        offsets: Range<i64>,
    ) -> BoxFuture<'a, Result<Run, RemoteError>>;
}

/// A segment to repair.
#[derive(Clone, Copy)]
pub struct Broken<'a> {
    pub manifest: &'a Manifest,
    pub segment: &'a RemoteSegment,
    /// The aborted transactions that are open at its end, if the local log has that offset.
    pub aborted_at_end: Option<&'a [Abort]>,
}

/// The segment that replaces a broken one.
#[derive(Debug)]
pub struct Rewritten {
    pub segment: RemoteSegment,
    /// The offsets that were given up.
    pub lost: Vec<Range<i64>>,
    /// The former object exists, and may have parts of their records.
    pub has_remains: bool,
}

impl RemoteSegment {
    /// The leader epoch of an offset. None if it is not known.
    pub fn epoch_of(&self, offset: i64) -> Option<i32> {
        self.epochs.iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
    }
}

/// The parts of these offsets of a segment that no source has.
pub async fn missing_in(
    sources: &dyn Sources,
    segment: &RemoteSegment,
    offsets: &[Range<i64>],
) -> Result<Vec<Range<i64>>, RemoteError> {
    let mut missing = Vec::new();
    for Range { mut start, end } in offsets.iter().cloned() {
        while start < end {
            let run = sources.first_run(segment, start..end).await?;
            let first = run.batches.first().map_or(end, |first| first.header.base_offset.0);
            if start < first {
                extend(&mut missing, start..first);
            }
            start = run.batches.last().map_or(end, |last| last.header.next_offset().0);
        }
    }
    Ok(missing)
}

impl RemoteLog {
    async fn neighbours(&self, broken: Broken<'_>) -> Result<Neighbours, RemoteError> {
        let Broken { manifest, segment, aborted_at_end } = broken;
        let mut neighbours = Neighbours::default();
        if let Some(before) = manifest.segment_of(segment.base_offset - 1) {
            neighbours.before = self.load_intact_index(&before.name).await?;
        }
        if let Some(next) = manifest.segment_of(segment.end_offset) {
            neighbours.after = self.load_intact_index(&next.name).await?.map(|index| index.aborted);
        }
        neighbours.after = neighbours.after.take().or(aborted_at_end.map(<[Abort]>::to_vec));
        Ok(neighbours)
    }

    /// Writes the index of a segment again. Returns false if its records are damaged too, or if the outcome of its
    /// transactions is not known.
    pub async fn mend_index(&self, broken: Broken<'_>) -> Result<bool, RemoteError> {
        let (bucket, segment) = (&self.store.bucket, broken.segment);
        let _slot = self.store.uploads.slots.acquire().await.expect("the semaphore is never closed");
        let Some(size_bytes) = self.list().await?.get(&self.keys.records(&segment.name)).copied() else {
            return Ok(false);
        };
        let neighbours = self.neighbours(broken).await?;
        let rebuilt = reindex(bucket, (&self.keys, segment), size_bytes, &neighbours).await?;
        let Some(rebuilt) = rebuilt.filter(|rebuilt| !rebuilt.is_doubtful) else { return Ok(false) };
        rebuilt.index.write(bucket, &self.keys.index(&segment.name), Condition::Always).await?;
        Ok(true)
    }

    /// Writes a new segment with the same offsets. Fails if records outside of `given_up` have no intact copy.
    ///
    /// Cancellation is safe, as for `upload`.
    pub async fn rewrite(
        &self,
        broken: Broken<'_>,
        (sources, given_up): (&dyn Sources, Range<i64>),
        leader_epoch: i32,
        disk: &Disk,
    ) -> Result<Rewritten, RemoteError> {
        let _slot = self.store.uploads.slots.acquire().await.expect("the semaphore is never closed");
        let (segment, key) = (broken.segment, self.keys.records(&broken.segment.name));
        let offsets = segment.base_offset..segment.end_offset;
        let (old, neighbours) =
            (self.load_intact_index(&segment.name).await?, self.neighbours(broken).await?);
        let mut writer = Writer {
            log: self,
            old: segment,
            name: segment_name(offsets.start, leader_epoch, self.store.host.entropy().u64()),
            given_up,
            aborted: old.as_ref().map_or_else(|| neighbours.aborted(&offsets), |old| old.aborted.clone()),
            has_index: old.is_some(),
            producers: neighbours.producers(),
            lost: Vec::new(),
            pending: Vec::new(),
            blocks: Vec::new(),
            upload: None,
        };
        let Some(old) = old else {
            writer.fill(sources, offsets).await?;
            return writer.finish(SegmentIndex::default()).await;
        };
        for (own, block) in blocks_in(&old, segment, &offsets) {
            let Some(bytes) = self.intact_block(&key, block, disk).await? else {
                writer.fill(sources, own).await?;
                continue;
            };
            for batch in batches(bytes).map_while(Result::ok) {
                if batch.header.base_offset.0 < offsets.end {
                    writer.add(&batch).await?;
                }
            }
        }
        writer.finish(old).await
    }
}

/// Uploads the batches of a new segment, block by block.
struct Writer<'a> {
    log: &'a RemoteLog,
    old: &'a RemoteSegment,
    name: String,
    given_up: Range<i64>,
    aborted: Vec<Abort>,
    /// `aborted` is complete, because it comes from the former index.
    has_index: bool,
    producers: ProducerState,
    lost: Vec<Range<i64>>,
    /// The batches of the next block.
    pending: Vec<u8>,
    blocks: Vec<Block>,
    upload: Option<Upload>,
}

impl Writer<'_> {
    fn size_bytes(&self) -> u64 {
        self.blocks.last().map_or(0, |last| last.position + last.size_bytes)
    }

    fn close_block(&mut self) -> Result<Bytes, RemoteError> {
        let bytes = Bytes::from(std::mem::take(&mut self.pending));
        let block = Block::describe(&bytes, self.size_bytes())
            .map_err(|error| RemoteError::damaged(&self.log.keys.records(&self.old.name), error))?;
        self.blocks.push(block);
        Ok(bytes)
    }

    async fn add(&mut self, batch: &Batch) -> Result<(), RemoteError> {
        if !self.pending.is_empty() && (self.pending.len() + batch.size_bytes()) as u64 > BLOCK_BYTES {
            let (bytes, store) = (self.close_block()?, &self.log.store);
            let mut upload = match self.upload.take() {
                Some(upload) => upload,
                None => store.bucket.upload(&self.log.keys.records(&self.name)).await?,
            };
            store.uploads.pace(&store.host, bytes.len() as u64).await;
            upload.write(bytes).await?;
            self.upload = Some(upload);
        }
        apply(&mut self.producers, batch);
        self.pending.extend_from_slice(&batch.to_bytes());
        Ok(())
    }

    /// Takes these offsets from other replicas, and gives up the rest.
    async fn fill(&mut self, sources: &dyn Sources, offsets: Range<i64>) -> Result<(), RemoteError> {
        let Range { mut start, end } = offsets;
        while start < end {
            let run = sources.first_run(self.old, start..end).await?;
            if !self.has_index {
                self.aborted.extend(&run.aborted);
            }
            let first = run.batches.first().map_or(end, |first| first.header.base_offset.0);
            if start < first {
                self.give_up(start..first).await?;
            }
            for batch in &run.batches {
                self.add(batch).await?;
            }
            start = run.batches.last().map_or(end, |last| last.header.next_offset().0);
        }
        Ok(())
    }

    /// Writes empty batches, and the markers that were among the offsets. Without its abort marker, consumers would skip
    /// the later transactions of a producer. Without its commit marker, a later abort would include the transaction.
    async fn give_up(&mut self, offsets: Range<i64>) -> Result<(), RemoteError> {
        let Range { mut start, end } = offsets;
        if start < self.given_up.start || end > self.given_up.end {
            let why = format!("no replica has the records from offset {start} to {end}");
            return Err(RemoteError::damaged(&self.log.keys.records(&self.old.name), why));
        }
        extend(&mut self.lost, start..end);
        let producers = self.producers.producers();
        let marker = |is_commit, id: i64| {
            let epoch = producers.get(&id).map_or(0, |producer| producer.epoch);
            end_transaction_batch(is_commit, ProducerId(id), epoch, 0, NO_TIMESTAMP)
        };
        let inside = self.aborted.iter().filter(|(.., at)| (start..end).contains(at));
        let mut markers: BTreeMap<i64, Batch> =
            inside.map(|(id, _, at)| (*at, marker(false, *id))).collect_map();
        let is_aborted = |id: i64| {
            self.aborted.iter().any(|(own, first, at)| *own == id && *first < start && start <= *at)
        };
        let open = producers.iter().filter(|(_, producer)| producer.transaction_first_offset.is_some());
        let committed: Vec<i64> = open.map(|(id, _)| *id).filter(|id| !is_aborted(*id)).collect();
        let free: Vec<i64> =
            (start..end).filter(|at| !markers.contains_key(at)).take(committed.len()).collect();
        markers.extend(free.into_iter().zip(committed).map(|(at, id)| (at, marker(true, id))));
        while start < end {
            let next_epoch = self.old.epochs.iter().map(|(_, at)| *at).find(|at| *at > start);
            let until = markers.keys().next().copied().into_iter().chain(next_epoch).fold(end, i64::min);
            let mut batch = markers.remove(&start).unwrap_or_else(|| Batch::empty(start..until));
            // The checksum covers neither field.
            batch.header.base_offset = Offset(start);
            batch.header.leader_epoch = LeaderEpoch(self.old.epoch_of(start).unwrap_or(-1));
            start = batch.header.next_offset().0;
            self.add(&batch).await?;
        }
        Ok(())
    }

    async fn finish(mut self, old: SegmentIndex) -> Result<Rewritten, RemoteError> {
        let (bytes, bucket, keys) = (self.close_block()?, &self.log.store.bucket, &self.log.keys);
        match self.upload.take() {
            Some(mut upload) => {
                upload.write(bytes).await?;
                upload.finish().await?;
            }
            None => drop(bucket.put(&keys.records(&self.name), bytes, Condition::Always).await?),
        }
        let offsets = self.old.base_offset..self.old.end_offset;
        let segment = RemoteSegment {
            name: self.name.clone(),
            size_bytes: self.size_bytes(),
            last_crc: self
                .old
                .last_crc
                .filter(|_| self.lost.last().is_none_or(|last| last.end < offsets.end)),
            ..self.old.clone()
        };
        let mut index = SegmentIndex {
            name: self.name,
            blocks: self.blocks,
            aborted: merged(self.aborted.into_iter(), &offsets),
            producers: old.producers,
            segment: Some(segment.clone()),
            timeline: None,
            compacted_to: old.compacted_to,
        };
        // The former snapshot describes the end of the former object.
        if old.blocks.last().is_none_or(|last| last.end_offset > offsets.end) {
            index.set_producer_snapshot(&self.producers.to_snapshot()?);
        }
        index.write(bucket, &keys.index(&segment.name), Condition::Always).await?;
        let has_remains =
            !self.lost.is_empty() && self.log.list().await?.contains_key(&keys.records(&self.old.name));
        Ok(Rewritten { segment, lost: self.lost, has_remains })
    }
}
