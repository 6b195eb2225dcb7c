//! Downloads a segment, verifies its checksums, and compares it with the batches and the markers of a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bucket::StoreError;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use host::{Disk, DiskGone, Instant};
use protocol::batch::batches;

use super::RemoteLog;
use crate::aborts::AbortScan;
use crate::error::{READS_OF_DAMAGE, RemoteError};
use crate::manifest::RemoteSegment;
use crate::replica::Replica;
use crate::segment_index::{BLOCK_BYTES, Block, SegmentIndex};

/// The blocks of one segment that are downloaded at the same time.
const BLOCKS_AT_ONCE: usize = 2;
/// What a check holds beside its blocks: the index, and batches of the replica.
const OVERHEAD_BYTES: u64 = 1 << 20;
/// A segment with a known flaw is downloaded again only as often as this rate allows.
const RECHECK_BYTES_PER_MS: u64 = 256;
/// Segments beyond this number are found again later.
const FINDINGS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlawKind {
    /// Records are missing, or their checksum is wrong.
    Records,
    /// The index is missing or damaged.
    Index,
    /// The replica has batches that the segment lacks.
    Lacks,
    /// The index contradicts the markers of the replica.
    Aborts,
    /// Each of the two has batches that the other lacks, so neither may replace the other.
    Differs,
}

/// Why a segment in the bucket cannot stand in for a local one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    pub kind: FlawKind,
    /// The object.
    pub key: String,
    /// Sorted, and not empty.
    pub offsets: Vec<Range<i64>>,
}

impl Flaw {
    /// From the first to the last of its offsets.
    pub fn span(&self) -> Range<i64> {
        self.offsets.first().map_or(0, |first| first.start)..self.offsets.last().map_or(0, |last| last.end)
    }
}

impl std::fmt::Display for Flaw {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (key, Range { start, end }) = (&self.key, self.span());
        let offsets = format!("from offset {start} to {end}");
        match self.kind {
            FlawKind::Records | FlawKind::Index => write!(
                f,
                "the object {key} is damaged or missing, so the records {offsets} cannot be read from the bucket: \
                 restore it from a backup, or give them up with `weir partition discard-damaged` if no replica has them"
            ),
            FlawKind::Lacks => write!(
                f,
                "the object {key} lacks records {offsets} that this replica has and keeps: as the leader, it copies \
                 them again; see `weir partition reassign`"
            ),
            FlawKind::Aborts => write!(
                f,
                "the object {key} lists wrong aborted transactions {offsets}, so this replica keeps its records: as \
                 the leader, it copies them again; see `weir partition reassign`"
            ),
            FlawKind::Differs => write!(
                f,
                "the object {key} and this replica have different records {offsets}, and both are kept: compare the \
                 replicas with `weir partition verify`"
            ),
        }
    }
}

/// What to check of a segment.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The blocks with these offsets are downloaded.
    pub downloaded: Range<i64>,
    /// The part of them that the replica has, with the same leader epochs.
    pub compared: Range<i64>,
    /// Below this offset the replica was compacted, so its batches may differ.
    pub compacted_to: i64,
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The segments in which a read or a check has found damage, until a round takes them.
    suspects: BTreeSet<String>,
    /// The last result of each segment that had a flaw, and until when it counts.
    flaws: BTreeMap<String, (Flaw, Instant)>,
}

/// Adds a range, which does not begin before the last one.
pub(super) fn extend(ranges: &mut Vec<Range<i64>>, next: Range<i64>) {
    match ranges.last_mut() {
        Some(last) if last.end >= next.start => last.end = last.end.max(next.end),
        _ => ranges.push(next),
    }
}

/// The blocks of a segment that overlap `within`, each with the offsets of the segment that it stands for.
pub(super) fn blocks_in(
    index: &SegmentIndex,
    segment: &RemoteSegment,
    within: &Range<i64>,
) -> Vec<(Range<i64>, Block)> {
    let starts =
        std::iter::once(segment.base_offset).chain(index.blocks.iter().map(|block| block.end_offset));
    let all = starts.zip(&index.blocks).map(|(start, block)| {
        (start.max(segment.base_offset)..block.end_offset.min(segment.end_offset), *block)
    });
    all.filter(|(own, _)| own.start.max(within.start) < own.end.min(within.end)).collect()
}

impl RemoteLog {
    /// Stands for the manifest among the suspects.
    pub const MANIFEST: &str = "manifest";

    /// Records that a segment may be damaged.
    pub fn suspect(&self, segment_name: &str) {
        let suspects = &mut self.findings.lock().suspects;
        if suspects.len() < FINDINGS_MAX && suspects.insert(segment_name.to_owned()) {
            self.suspected.notify_one();
        }
    }

    /// Waits for a new suspect. Cancellation is safe.
    pub async fn suspected(&self) {
        self.suspected.notified().await;
    }

    pub fn take_suspects(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.findings.lock().suspects)
    }

    /// The flaw that a recent check has found in these offsets of a segment.
    pub fn known_flaw(&self, segment: &RemoteSegment, offsets: &Range<i64>) -> Option<Flaw> {
        let (flaw, until) = self.findings.lock().flaws.get(&segment.name).cloned()?;
        let overlaps = flaw.offsets.iter().any(|own| own.start < offsets.end && offsets.start < own.end);
        (overlaps && self.store.host.clock().now() < until).then_some(flaw)
    }

    /// Checks a part of a segment. It uses no cache, and does not count as a fetch.
    pub async fn verify(
        &self,
        segment: &RemoteSegment,
        scope: &Scope,
        replica: &dyn Replica,
    ) -> Result<Option<Flaw>, RemoteError> {
        let held_bytes = segment.size_bytes.min((BLOCKS_AT_ONCE as u64 + 1) * BLOCK_BYTES) + OVERHEAD_BYTES;
        let check = async {
            let memory = self.store.check_bytes.acquire_many(held_bytes as u32);
            let _memory = memory.await.expect("the semaphore is never closed");
            self.find_flaw(segment, scope, replica).await
        };
        // A disk that hangs must not keep the memory that the checks of other disks need.
        let flaw = replica.disk().unless_stalled(Box::pin(check)).await.ok_or(DiskGone)??;
        let now = self.store.host.clock().now();
        let flaws = &mut self.findings.lock().flaws;
        flaws.retain(|name, (known, until)| {
            let Range { start, end } = known.span();
            let is_checked = scope.downloaded.start <= start && end <= scope.downloaded.end;
            now < *until && !(is_checked && *name == segment.name)
        });
        if let Some(flaw) = flaw.clone().filter(|_| flaws.len() < FINDINGS_MAX) {
            let until = now + Duration::from_millis(segment.size_bytes / RECHECK_BYTES_PER_MS);
            flaws.insert(segment.name.clone(), (flaw, until));
        }
        Ok(flaw)
    }

    async fn find_flaw(
        &self,
        segment: &RemoteSegment,
        scope: &Scope,
        replica: &dyn Replica,
    ) -> Result<Option<Flaw>, RemoteError> {
        let (key, index_key) = (self.keys.records(&segment.name), self.keys.index(&segment.name));
        let Some(index) = self.load_intact_index(&segment.name).await? else {
            let offsets = Vec::from([segment.base_offset..segment.end_offset; 1]);
            return Ok(Some(Flaw { kind: FlawKind::Index, key: index_key, offsets }));
        };
        let mut comparison = Comparison {
            replica,
            rest: scope.compared.clone(),
            compacted_to: scope.compacted_to.max(index.compacted_to),
            aborts: AbortScan::new(scope.compared.clone(), &index.aborted),
            lacking: None,
            has_others: false,
        };
        let (disk, mut damaged) = (replica.disk(), Vec::new());
        let blocks = blocks_in(&index, segment, &scope.downloaded);
        let reads: Vec<_> = blocks.iter().map(|(_, block)| self.intact_block(&key, *block, &disk)).collect();
        let mut reads = stream::iter(reads).buffered(BLOCKS_AT_ONCE);
        for (offsets, _) in &blocks {
            match reads.next().await.transpose()?.flatten() {
                Some(bytes) if damaged.is_empty() => comparison.add(bytes, offsets.end).await?,
                Some(_) => {}
                None => extend(&mut damaged, offsets.clone()),
            }
        }
        if !damaged.is_empty() {
            return Ok(Some(Flaw { kind: FlawKind::Records, key: key.clone(), offsets: damaged }));
        }
        comparison.add(Bytes::new(), scope.compared.end).await?;
        comparison.aborts.read_markers(replica).await?;
        let (kind, key, offsets) = match comparison.lacking {
            Some(offsets) if comparison.has_others => (FlawKind::Differs, key.clone(), offsets),
            Some(offsets) => (FlawKind::Lacks, key.clone(), offsets),
            // A replica that lacks batches may lack markers.
            None if comparison.has_others || scope.compared.is_empty() => return Ok(None),
            None if comparison.aborts.is_wrong() => (FlawKind::Aborts, index_key, scope.compared.clone()),
            None => return Ok(None),
        };
        Ok(Some(Flaw { kind, key, offsets: vec![offsets] }))
    }

    /// None if the object lacks the block, or its checksum is wrong.
    pub(super) async fn intact_block(
        &self,
        key: &str,
        block: Block,
        disk: &Disk,
    ) -> Result<Option<Bytes>, RemoteError> {
        let end = block.position.saturating_add(block.size_bytes);
        for _ in 0..READS_OF_DAMAGE {
            let bytes = match self.store.bucket.get_range(key, block.position..end).await {
                Err(StoreError::NotFound(_)) => return Ok(None),
                // Stores reject a range after the end with various errors.
                Err(error @ StoreError::Failed(_)) => {
                    let is_complete = self.list().await?.get(key).is_some_and(|size| *size >= end);
                    return if is_complete { Err(error.into()) } else { Ok(None) };
                }
                read => read?,
            };
            let check = move |_: &host::Fs| {
                let is_whole = bytes.len() as u64 == block.size_bytes;
                (is_whole && crc_fast::crc32_iscsi(&bytes) == block.crc).then_some(bytes)
            };
            if let Some(bytes) = disk.run_beside(check).await? {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }
}

/// Compares the blocks of a segment with a replica, in their order. Empty batches do not count.
struct Comparison<'a> {
    replica: &'a dyn Replica,
    /// The offsets that remain to be compared.
    rest: Range<i64>,
    compacted_to: i64,
    aborts: AbortScan,
    /// From the first to the last batch that only the replica has.
    lacking: Option<Range<i64>>,
    /// The segment has batches that the replica lacks.
    has_others: bool,
}

impl Comparison<'_> {
    async fn add(&mut self, block: Bytes, end: i64) -> Result<(), RemoteError> {
        let (start, end) = (self.rest.start, end.min(self.rest.end));
        if start >= end {
            return Ok(());
        }
        let compacted_to = self.compacted_to;
        let counts = |header: &protocol::batch::BatchHeader| {
            header.record_count > 0
                && (compacted_to..end).contains(&header.base_offset.0)
                && header.next_offset().0 > start
        };
        let headers = batches(block).map_while(Result::ok).map(|batch| batch.header);
        let mut stored: BTreeSet<(i64, u32)> =
            headers.filter(counts).map(|header| (header.base_offset.0, header.crc)).collect();
        while self.rest.start < end
            && let Some((bytes, next)) = self.replica.read(self.rest.start..end).await?
        {
            for batch in batches(bytes).map_while(Result::ok) {
                let (header, offset) = (&batch.header, batch.header.base_offset.0);
                self.aborts.add(&batch);
                if counts(header) && !stored.remove(&(offset, header.crc)) {
                    self.lacking.get_or_insert(offset..offset).end = header.next_offset().0;
                }
            }
            self.rest.start = next;
        }
        self.rest.start = self.rest.start.max(end);
        self.has_others |= !stored.is_empty();
        Ok(())
    }
}
