//! Produces the records of one partition to the target.
//!
//! Batches are sent unchanged, with their original compression. Small batches are merged, because each send waits for
//! its response. A batch is also rebuilt if compaction removed records from it, if its timestamps are only in the
//! header, if it has a legacy format, or if it is too large for the target.
//!
//! **Invariant:** at most one batch is in flight, so no record is written behind a rejected one.

use std::collections::VecDeque;
use std::sync::Arc;

use admin::client::to_message;
use client::ClientError;
use client::consumer::Piece;
use client::producer::{Producer, ProducerOptions};
use host::Host;
use protocol::batch::{Batch, BatchBuilder, BatchError, BatchOptions, Compression, NO_TIMESTAMP, Record};
use protocol::{ErrorCode, Str};
use wire::client::Cluster;

use super::metrics::FlowMetrics;
use super::translation::Translation;
use crate::copied_batch::{BATCH_BYTES_MIN, PACKED_BYTES, is_whole};

pub(super) struct Output {
    host: Host,
    topic: Str,
    partition: i32,
    metrics: FlowMetrics,
    /// `errors.tolerance=all`
    skips_refused: bool,
    /// The task for groups reads a version of it while records are copied.
    pub(super) translation: Arc<Translation>,
    /// The source offset after the last record that was written or skipped. Unlike `translation`, it is cleared for
    /// each fetch, because the position can move backwards.
    pub(super) done_until: Option<i64>,
    producer: Option<Producer>,
    waiting: VecDeque<Record>,
    waiting_bytes: usize,
    compression: Compression,
    /// The most records in a rebuilt batch. Halved each time the target rejects one.
    records_max: usize,
}

impl Output {
    pub(super) fn new(
        host: &Host,
        (topic, partition): (Str, i32),
        metrics: FlowMetrics,
        skips_refused: bool,
    ) -> Output {
        Output {
            host: host.clone(),
            topic,
            partition,
            metrics,
            skips_refused,
            translation: Arc::default(),
            done_until: None,
            producer: None,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            compression: Compression::None,
            records_max: usize::MAX,
        }
    }

    /// The target topic and partition.
    pub(super) fn place(&self) -> (&Str, i32) {
        (&self.topic, self.partition)
    }

    /// Discards pending records after a failure. The outcome of the last write is unknown, so a new producer id is
    /// needed.
    pub(super) fn reset(&mut self) {
        self.producer = None;
        self.waiting.clear();
        self.waiting_bytes = 0;
    }

    /// Writes the records from `from` on, or keeps them until the next `flush`.
    pub(super) async fn write(&mut self, target: &Cluster, piece: Piece, from: i64) -> Result<(), String> {
        let size = piece.size_bytes();
        let offset = piece.header().map_or(from, |header| header.base_offset.0);
        let compression = match piece.compression() {
            Ok(compression) => compression,
            Err(error) => return self.fail_at(target, offset, error).await,
        };
        let is_large = size >= BATCH_BYTES_MIN;
        if is_large || compression != self.compression || self.waiting_bytes >= PACKED_BYTES {
            self.flush(target).await?;
        }
        self.compression = compression;
        self.waiting_bytes += size;
        if let Piece::Batch(batch) = &piece
            && is_large
            && is_whole(&batch.header)
            && batch.header.base_offset.0 >= from
            && self.send_whole(target, batch).await?
        {
            self.waiting_bytes = 0;
            return Ok(());
        }
        let records = match piece.into_records() {
            Ok(records) => records,
            Err(error) => return self.fail_at(target, offset, error).await,
        };
        self.waiting.extend(records.into_iter().filter(|record| record.offset.0 >= from));
        Ok(())
    }

    /// Sends the records before a source batch that cannot be decoded, and fails.
    async fn fail_at(&mut self, target: &Cluster, offset: i64, error: BatchError) -> Result<(), String> {
        self.flush(target).await?;
        Err(format!("a source batch cannot be decoded: offset {offset}: {error}"))
    }

    /// Returns false if the target rejects the batch as too large. Smaller batches may succeed.
    async fn send_whole(&mut self, target: &Cluster, batch: &Batch) -> Result<bool, String> {
        let (first, count) = (batch.header.base_offset.0, i64::from(batch.header.record_count));
        let written = match self.send(target, batch.clone()).await {
            Err(error) if is_too_large(&error) && count > 1 => return Ok(false),
            written => written.map_err(to_message)?,
        };
        Arc::make_mut(&mut self.translation).note(first, written, count);
        self.done_until = Some(first + count);
        self.note_written(batch);
        Ok(true)
    }

    /// Sends the pending records.
    pub(super) async fn flush(&mut self, target: &Cluster) -> Result<(), String> {
        while let Some((packed, records)) = self.pack() {
            match self.send(target, packed.clone()).await {
                Ok(written) => {
                    self.note_written(&packed);
                    self.records_max = self.records_max.saturating_mul(2);
                    (written..).zip(&records).for_each(|(at, record)| {
                        Arc::make_mut(&mut self.translation).note(record.offset.0, at, 1)
                    });
                }
                Err(error) if records.len() > 1 && (is_too_large(&error) || self.is_skipped(&error)) => {
                    self.records_max = records.len() / 2;
                    records.into_iter().rev().for_each(|record| self.waiting.push_front(record));
                    continue;
                }
                Err(error) if self.is_skipped(&error) => {
                    let (topic, partition, offset) = (&self.topic, self.partition, records[0].offset.0);
                    let why = to_message(error);
                    tracing::warn!(%topic, partition, offset, why, "skipping a record that the target rejected, because errors.tolerance=all");
                }
                Err(error) => return Err(to_message(error)),
            }
            self.done_until = records.last().map(|record| record.offset.0 + 1);
        }
        self.waiting_bytes = 0;
        Ok(())
    }

    fn is_skipped(&self, error: &ClientError) -> bool {
        let code = error.code();
        let is_of_record = matches!(code, Some(ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp));
        self.skips_refused && (is_of_record || is_too_large(error))
    }

    /// Builds the next batch from pending records, and returns it with those records.
    fn pack(&mut self) -> Option<(Batch, Vec<Record>)> {
        let options = BatchOptions { compression: self.compression, ..BatchOptions::default() };
        let (mut packed, mut records) = (BatchBuilder::new(options), Vec::new());
        while packed.size_bytes() < PACKED_BYTES
            && records.len() < self.records_max
            && let Some(record) = self.waiting.pop_front()
        {
            // Like Connect, use the current time for records without a timestamp.
            let timestamp = match record.timestamp {
                NO_TIMESTAMP => self.host.clock().wall_ms(),
                own => own,
            };
            packed.append(timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
            records.push(record);
        }
        (!packed.is_empty()).then(|| (packed.finish(), records))
    }

    /// Returns the offset of the first record. A batch that the broker rejects for its content was not written.
    async fn send(&mut self, target: &Cluster, batch: Batch) -> Result<i64, ClientError> {
        let producer = match &mut self.producer {
            Some(producer) => producer,
            none => none.insert(Producer::new(&self.host, target, ProducerOptions::default()).await?),
        };
        producer.write_batch(&self.topic, self.partition, batch).await
    }

    fn note_written(&self, batch: &Batch) {
        let header = &batch.header;
        let (records, bytes) = (u64::from(header.record_count.unsigned_abs()), batch.size_bytes() as u64);
        self.metrics.written(self.place(), records, bytes, [header.base_timestamp, header.max_timestamp]);
    }
}

fn is_too_large(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge))
}
