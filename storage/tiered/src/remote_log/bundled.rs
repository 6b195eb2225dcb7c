//! The records of one log that are in bundles: how a leader adds them, checks them, and turns them into segments.

use bucket::Condition;
use host::Instant;
use protocol::batch::batches;
use storage::{ClosedSegment, ProducerState};
use tokio::sync::oneshot;

use super::upload::read_block;
use super::{Flaw, FlawKind, RemoteLog};
use crate::bundles::{Floor, Piece, Tail};
use crate::counters::add;
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::segment_name;
use crate::manifest::Manifest;
use crate::reindex::apply;
use crate::replica::Replica;

/// The outcome of `RemoteLog::bundle`.
#[derive(Debug)]
pub enum Bundling {
    /// The receiver completes when the bucket has the records. None if there were none.
    Queued(Option<oneshot::Receiver<()>>),
    QueueIsFull,
    Compacted,
}

/// How to add records to the next bundle.
#[derive(Clone, Copy, Debug)]
pub struct BundleOptions {
    pub leader_epoch: i32,
    /// When the upload must begin.
    pub deadline: Instant,
    /// Nothing is added if compaction has changed a record.
    pub refuses_compacted: bool,
}

impl RemoteLog {
    pub fn tail(&self, manifest: &Manifest) -> Tail {
        self.store.bundles.tail(&self.keys.dir, manifest)
    }

    /// The end of the records in segments and bundles, as far as this broker knows them.
    pub fn saved_end(&self) -> i64 {
        self.tail(&self.manifest().unwrap_or_default()).saved_end
    }

    /// Lets the broker delete the pieces that a stored manifest has replaced, without reading it.
    pub fn release_pieces(&self, manifest: &Manifest) {
        self.store.bundles.report_floor(&self.keys.dir, manifest);
    }

    /// Reads the parts into memory, and adds them to the broker's next bundle. Cancellation is safe: it adds all or none.
    pub async fn bundle(
        &self,
        manifest: &Manifest,
        parts: &[ClosedSegment],
        options: BundleOptions,
        replica: &dyn Replica,
    ) -> Result<Bundling, RemoteError> {
        let store = &self.store;
        let _slot = store.piece_reads.acquire().await.expect("the semaphore is never closed");
        if !store.has_room_for_pieces() {
            return Ok(Bundling::QueueIsFull);
        }
        let (mut pieces, disk) = (Vec::new(), replica.disk());
        for part in parts {
            let (mut from, mut position) = (part.offsets.start.0, 0);
            while position < part.region.length {
                let region = part.region.clone();
                let (block, bytes) = disk.read_slow(move |_| read_block(&region, position)).await??;
                position += block.size_bytes;
                let end = if position < part.region.length { block.end_offset } else { part.offsets.end.0 };
                pieces
                    .push(Piece::of(part, (from..end, bytes), store.host.clock().wall_ms(), replica).await?);
                from = end;
            }
        }
        if options.refuses_compacted && pieces.iter().any(Piece::is_compacted) {
            return Ok(Bundling::Compacted);
        }
        let (stamp, mut uploaded) = (self.tail(manifest).stamp(manifest, options.leader_epoch), None);
        for piece in pieces {
            add(&self.counters.copy_bytes, piece.records.len() as u64);
            uploaded = Some(store.enqueue(&self.keys.dir, stamp, piece, options.deadline));
        }
        Ok(Bundling::Queued(uploaded))
    }

    /// Writes the pieces below `end` as segments, and adds these and a fence to `next`. The records after a lost piece
    /// are set aside with `keeps_all`, and otherwise left out.
    ///
    /// Cancellation is safe: it leaves objects that no manifest lists.
    pub async fn unpack(
        &self,
        next: &mut Manifest,
        leader_epoch: i32,
        (end, keeps_all): (i64, bool),
    ) -> Result<(), RemoteError> {
        let (store, keys) = (&self.store, &self.keys);
        let _slot = store.uploads.slots.acquire().await.expect("the semaphore is never closed");
        let mut producers = match next.segments.last() {
            Some(last) => match self.producers_after(last).await {
                Err(RemoteError::Damaged { .. }) if self.load_intact_index(&last.name).await?.is_none() => {
                    None
                }
                result => Some(result?),
            },
            None => None,
        };
        let producers = producers.get_or_insert_with(ProducerState::default);
        let (mut reader, now_ms) =
            (store.bundles.reader(&keys.dir, Floor::of(next), end), store.host.clock().latest_ms());
        while let Some(block) = reader.next_block().await? {
            let continues = block.offsets.start == next.end();
            if !continues && !keeps_all {
                break;
            }
            let name = segment_name(block.offsets.start, leader_epoch, store.host.entropy().u64());
            let (segment, mut index, records) = block.into_segment(name)?;
            batches(records.clone()).map_while(Result::ok).for_each(|batch| apply(producers, &batch));
            // The backup of a compacted log has no producer snapshots.
            if next.validity.is_none() {
                index.set_producer_snapshot(&producers.to_snapshot()?);
            }
            store.bucket.put(&keys.records(&segment.name), records, Condition::Always).await?;
            index.write(&store.bucket, &keys.index(&segment.name), Condition::Always).await?;
            if continues {
                let epochs = segment.epochs.clone();
                next.append(segment, &epochs);
            } else {
                next.abandoned.push((segment, now_ms));
            }
        }
        self.tail(next).fence(next, leader_epoch);
        Ok(())
    }

    /// Downloads the pieces that follow a manifest. Returns the first one that is missing or damaged.
    pub async fn verify_pieces(&self, manifest: &Manifest) -> Result<Option<Flaw>, RemoteError> {
        let (catalog, log) = (&self.store.bundles, self.keys.dir.as_str());
        let known = catalog.keys(log, manifest);
        let Some(end) = known.last().map(|(_, offsets)| offsets.end) else { return Ok(None) };
        let mut reader = catalog.reader(log, Floor::of(manifest), end);
        let mut is_listed = false;
        loop {
            match reader.next_block().await {
                Ok(Some(_)) => {}
                Ok(None) => break,
                // Only a listing shows that an object was truncated.
                Err(_) if !std::mem::replace(&mut is_listed, true) => catalog.refresh().await?,
                Err(error) => return Err(error),
            }
        }
        if self.tail(manifest).saved_end >= end {
            return Ok(None);
        }
        // A segment may have replaced the pieces meanwhile.
        self.load().await?;
        let from = self.saved_end();
        Ok(known.into_iter().find(|(_, offsets)| offsets.end > from).map(|(key, offsets)| {
            let (key, to) =
                if offsets.start > from { (String::new(), offsets.start) } else { (key, offsets.end) };
            Flaw { kind: FlawKind::Records, key, offsets: Vec::from([from..to; 1]) }
        }))
    }
}
