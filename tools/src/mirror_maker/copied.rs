//! Replicates one partition: fetches from the source and tracks the position.
//!
//! Transaction markers are not copied, and writes to the target are not transactional. As in MirrorMaker, aborted
//! records are copied unless `consumer.isolation.level=read_committed`.
//!
//! **Invariant:** if a new source leader has replaced copied records, the replacements are copied too. No record is
//! skipped when the position is beyond the end of the source log.

use std::sync::Arc;
use std::time::Duration;

use admin::client::to_message;
use client::consumer::{Batches, Epochs, PartitionReader, Piece, Step};
use host::{Host, Instant};
use protocol::{Str, Uuid};
use wire::client::{Cluster, FetchOptions, NamedPartition};

use super::internal::{self, KeyValue};
use super::metrics::FlowMetrics;
use super::output::Output;
use super::plan::Flow;
use super::positions::Known;
use super::start::Start;
use super::takeover::{self, StoredSync};
use super::translation::Translation;

const FETCH_BYTES: i32 = 4 << 20;
/// The most bytes copied from one partition per turn, so that other partitions make progress.
const TURN_BYTES: usize = 16 << 20;
/// The minimum and maximum of the exponential retry backoff.
const RETRY_WAITS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(16)];

/// False after a signal, or if another process may have taken over.
pub(super) type MayCopy<'a> = &'a (dyn Fn() -> bool + Sync);

pub(super) struct CopiedPartition {
    host: Host,
    /// The source partition.
    pub(super) key: NamedPartition,
    /// The id of the source topic, or zero if it has none.
    pub(super) topic_id: Uuid,
    /// The position after the records that the target has. None if nothing was copied yet.
    pub(super) reader: Option<PartitionReader>,
    pub(super) output: Output,
    start: Start,
    /// The stored offset syncs, until they are checked.
    former: Translation,
    /// Whether the stored position lacks a topic id, so that it may belong to a deleted topic.
    is_unproven: bool,
    committed_only: bool,
    /// The backoff after the last failure, and when it ends.
    wait: Option<(Duration, Instant)>,
    /// The last known end offset of the source.
    end: i64,
    /// The target offset of the last offset sync.
    synced: i64,
    metrics: FlowMetrics,
}

impl CopiedPartition {
    /// `remote` is the topic name at the target. `former` holds the stored offset syncs.
    pub(super) fn new(
        host: &Host,
        flow: &Flow,
        (key, topic_id): (NamedPartition, Uuid),
        remote: Str,
        (known, former): (Known, Translation),
        metrics: &FlowMetrics,
    ) -> CopiedPartition {
        let (position, start) = match known {
            Known::Position(position) => (Some(position), flow.start),
            Known::Nothing => (None, flow.start),
            // All records of a recreated topic are new, so `auto.offset.reset` does not apply.
            Known::OtherTopic => (None, Start::Earliest),
        };
        let former = if position.is_some() { former } else { Translation::default() };
        let is_unproven = position.as_ref().is_some_and(|position| position.topic_id.is_zero());
        let reader = position.map(|at| PartitionReader::new(key.clone(), topic_id, at.next(), at.epochs));
        CopiedPartition {
            host: host.clone(),
            output: Output::new(host, (remote, key.1), metrics.clone(), flow.skips_refused),
            key,
            topic_id,
            reader,
            start,
            former,
            is_unproven,
            committed_only: flow.committed_only,
            wait: None,
            end: i64::MAX,
            synced: -1,
            metrics: metrics.clone(),
        }
    }

    /// Starts at the earliest offset. A partition created while the flow runs has no old records to skip.
    pub(super) fn with_all_records(mut self) -> CopiedPartition {
        self.start = Start::Earliest;
        self
    }

    /// The next source offset.
    pub(super) fn next(&self) -> Option<i64> {
        self.reader.as_ref().map(PartitionReader::offset)
    }

    /// Whether the partition has work to do, given the source's end offset.
    pub(super) fn is_due(&self, source: &Cluster, end: i64) -> bool {
        let is_waiting = self.wait.is_some_and(|(_, until)| self.host.clock().now() < until);
        !is_waiting
            && match &self.reader {
                None => end > 0 || self.start != Start::Earliest,
                Some(reader) => {
                    reader.offset() != end || self.former.last().is_some() || reader.has_new_leader(source)
                }
            }
    }

    /// Copies records up to `end`, limited by `TURN_BYTES`. After a failure, the next call continues behind the last
    /// acknowledged record. It duplicates a batch only if its response was lost.
    pub(super) async fn copy_available(
        &mut self,
        clusters: (&Cluster, &Cluster),
        end: i64,
        may_copy: MayCopy<'_>,
    ) -> Result<(), String> {
        self.end = end;
        let done = self.copy(clusters, end, may_copy).await;
        let now = self.host.clock().now();
        self.wait = done.is_err().then(|| {
            let wait = self.wait.map_or(RETRY_WAITS[0], |(last, _)| (last * 2).min(RETRY_WAITS[1]));
            (wait, now + wait)
        });
        if done.is_err() {
            self.output.reset();
        }
        done
    }

    async fn copy(
        &mut self,
        (source, target): (&Cluster, &Cluster),
        end: i64,
        may_copy: MayCopy<'_>,
    ) -> Result<(), String> {
        self.check_former(source, target).await?;
        let options = FetchOptions {
            max_wait: Duration::ZERO,
            max_bytes: FETCH_BYTES,
            read_committed: self.committed_only,
            ..Default::default()
        };
        let mut reader = match &self.reader {
            Some(reader) => reader.clone(),
            None => self.reader_at_start(source).await?,
        };
        let mut bytes = 0;
        let mut is_at_end = false;
        loop {
            // After an error, the next turn repeats the step.
            self.reader = Some(reader.clone());
            if is_at_end || bytes >= TURN_BYTES {
                return Ok(());
            }
            let next = reader.offset();
            match reader.read(source, end, options).await.map_err(to_message)? {
                Step::Batches(batches) => {
                    bytes += batches.size_bytes;
                    self.output.done_until = None;
                    if let Err(why) = self.write(target, batches).await {
                        if let Some(offset) = self.output.done_until {
                            reader.rewind(offset);
                            self.reader = Some(reader);
                        }
                        return Err(why);
                    }
                    // A distant source that is being written always has more.
                    is_at_end = reader.offset() >= end || !may_copy();
                }
                Step::End => is_at_end = true,
                step => self.recover(source, &mut reader, next, step).await?,
            }
        }
    }

    /// Uses the stored offset syncs if the last one is still true.
    async fn check_former(&mut self, source: &Cluster, target: &Cluster) -> Result<(), String> {
        let Some(last) = self.former.last() else { return Ok(()) };
        let found = takeover::check(source, target, &self.key, self.output.place(), last).await?;
        let former = std::mem::take(&mut self.former);
        if found == StoredSync::Valid {
            (self.output.translation, self.synced) = (Arc::new(former), last.1);
        } else if found == StoredSync::OtherRecords && self.is_unproven {
            let (topic, partition) = &self.key;
            tracing::warn!(%topic, partition, offset = last.0, "a source record differs from its copy; copying the partition from the beginning");
            self.reader = None;
            self.start = Start::Earliest;
        }
        Ok(())
    }

    async fn reader_at_start(&self, source: &Cluster) -> Result<PartitionReader, String> {
        let first = self.start.find(source, &self.key, self.host.clock().wall_ms()).await?;
        Ok(PartitionReader::new(self.key.clone(), self.topic_id, first, Epochs::default()))
    }

    /// Handles a step that could not continue at `next`.
    async fn recover(
        &self,
        source: &Cluster,
        reader: &mut PartitionReader,
        next: i64,
        step: Step,
    ) -> Result<(), String> {
        let (topic, partition) = &self.key;
        match step {
            Step::Batches(_) | Step::End => {}
            Step::Truncated => {
                tracing::warn!(%topic, partition, from = reader.offset(), to = next - 1, "the source lost copied records in an unclean leader election; copying the records that replaced them");
            }
            Step::Deleted => {
                tracing::warn!(%topic, partition, from = next, to = reader.offset() - 1, "records were deleted at the source before they were copied");
            }
            Step::Diverged => {
                tracing::warn!(%topic, partition, next, "the source lost an unknown range of copied records; applying auto.offset.reset");
                *reader = self.reader_at_start(source).await?;
            }
            Step::BeyondEnd => {
                tracing::warn!(%topic, partition, next, "the source log ends before the copied position; applying auto.offset.reset");
                *reader = self.reader_at_start(source).await?;
            }
            Step::Recreated => {
                return Err(
                    "the topic was recreated at the source; waiting for the next topic refresh".to_owned()
                );
            }
            Step::Damaged { offset, error } => {
                return Err(format!(
                    "{topic}-{partition} cannot be read at the source: offset {offset}: {error}"
                ));
            }
        }
        Ok(())
    }

    async fn write(&mut self, target: &Cluster, batches: Batches) -> Result<(), String> {
        for header in batches.pieces.iter().filter_map(Piece::header).chain(&batches.hidden) {
            self.metrics.read(self.output.place(), header);
        }
        let mut from = batches.fetch_offset;
        for piece in batches.pieces {
            let next = piece.next_offset();
            self.output.write(target, piece, from).await?;
            from = next;
        }
        self.output.flush(target).await
    }

    /// Returns an offset sync after `records_max` records, or when the partition has caught up. The sync of the first record
    /// precedes the first one. It shows the next process that earlier syncs belong to a deleted copy.
    pub(super) fn syncs(&mut self, records_max: i64) -> Vec<KeyValue> {
        let Some(last @ (_, downstream)) = self.output.translation.last() else { return Vec::new() };
        let is_all = self.next().is_some_and(|next| next >= self.end);
        let is_due = downstream != self.synced && (is_all || downstream - self.synced >= records_max);
        if !is_due {
            return Vec::new();
        }
        let first = self.output.translation.first().filter(|first| self.synced < 0 && *first != last);
        self.synced = downstream;
        let mut key = Vec::new();
        internal::put_text(&mut key, &self.key.0);
        key.extend_from_slice(&self.key.1.to_be_bytes());
        let record = |(upstream, downstream): (i64, i64)| {
            (key.clone(), [upstream.to_be_bytes(), downstream.to_be_bytes()].concat())
        };
        first.into_iter().chain([last]).map(record).collect()
    }

    /// Marks the last offset sync as not written.
    pub(super) fn forget_sync(&mut self) {
        self.synced = -1;
    }
}
