//! Builds a batch of dead letters: headers that identify each record and, if the group asks for it, its key and value.

use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;
use coordinator::share_partition::{Cause, DeadLetters};
use protocol::batch::{Batch, BatchBuilder, BatchOptions, Record, RecordHeader, RecordIter};
use protocol::bounds;
use protocol::ids::Offset;

use super::WriteError;
use crate::partition::Partition;
use crate::share_partitions::Queue;

/// Only a batch of a single record is larger.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// An upper bound for the lengths, deltas and attributes of a record with six headers.
const RECORD_OVERHEAD_BYTES: usize = 48;

#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) copies_records: bool,
    /// `max.message.bytes` of the dead-letter topic.
    pub(super) bytes_max: usize,
    pub(super) timestamp: i64,
}

/// Returns a batch and the offset of the first letter that did not fit.
pub(super) async fn build(
    queue: &Queue,
    letters: &[DeadLetters],
    format: Format,
) -> Result<(BatchBuilder, i64), WriteError> {
    let (mut batch, mut source) = (BatchBuilder::new(BatchOptions::default()), SourceBatch::default());
    for letter in letters {
        for offset in letter.offsets.clone() {
            if offset >= source.end_offset {
                source = SourceBatch::read(&queue.partition, offset, format.copies_records).await?;
            }
            if source.marker_offset == Some(offset) {
                continue;
            }
            let (headers, mut record) = (headers(queue, letter, offset), source.take(offset)?);
            let bytes = batch.size_bytes() + size_bytes(&headers, record.as_ref());
            if !batch.is_empty() && bytes > format.bytes_max.min(BATCH_BYTES_MAX) {
                return Ok((batch, offset));
            }
            if bytes > format.bytes_max && record.take().is_some() {
                let (group, topic, partition) =
                    (&queue.key.group_id, &queue.partition.topic, queue.key.partition);
                tracing::warn!(%group, %topic, partition, offset, "dead letter exceeds max.message.bytes; writing only its headers");
            }
            let (key, value) = record.map_or((None, None), |record| (record.key, record.value));
            batch.append(format.timestamp, key.as_deref(), value.as_deref(), &headers);
        }
    }
    Ok((batch, i64::MAX))
}

fn headers(queue: &Queue, letter: &DeadLetters, offset: i64) -> [RecordHeader; 6] {
    // Applications match on these values, so they are the same as in Kafka.
    let message = match letter.cause {
        Cause::Rejected => "Offset rejected by client.",
        Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
    };
    let headers = [
        ("__dlq.errors.topic", queue.partition.topic.to_string()),
        ("__dlq.errors.partition", queue.key.partition.to_string()),
        ("__dlq.errors.offset", offset.to_string()),
        ("__dlq.errors.group", queue.key.group_id.to_string()),
        ("__dlq.errors.delivery.count", letter.delivery_count.to_string()),
        ("__dlq.errors.message", message.to_owned()),
    ];
    headers.map(|(key, value)| RecordHeader { key: Bytes::from(key), value: Some(Bytes::from(value)) })
}

fn size_bytes(headers: &[RecordHeader], record: Option<&Record>) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let of_headers: usize = headers.iter().map(|header| header.key.len() + length(&header.value)).sum();
    RECORD_OVERHEAD_BYTES
        + of_headers
        + record.map_or(0, |record| length(&record.key) + length(&record.value))
}

/// The batch of the source partition that contains the next letters.
#[derive(Default)]
struct SourceBatch {
    end_offset: i64,
    /// Set for a transaction marker, which needs no letter.
    marker_offset: Option<i64>,
    records: Option<Peekable<RecordIter>>,
}

impl SourceBatch {
    async fn read(
        partition: &Arc<Partition>,
        offset: i64,
        needs_records: bool,
    ) -> Result<SourceBatch, WriteError> {
        let log_start = partition.offsets().log_start.0;
        if offset < log_start {
            return Ok(SourceBatch { end_offset: log_start, ..SourceBatch::default() });
        }
        let bytes = partition.replay_from(Offset(offset), 0).await?;
        if bytes.is_empty() {
            return Ok(SourceBatch { end_offset: i64::MAX, ..SourceBatch::default() });
        }
        let batch = Batch::read(&bytes)?;
        let records =
            needs_records.then(|| batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)).transpose()?;
        Ok(SourceBatch {
            end_offset: batch.header.next_offset().0,
            marker_offset: batch.header.is_control().then_some(batch.header.base_offset.0),
            records: records.map(Iterator::peekable),
        })
    }

    /// The record at an offset, unless retention or compaction has removed it. Offsets must increase.
    fn take(&mut self, offset: i64) -> Result<Option<Record>, WriteError> {
        let Some(records) = &mut self.records else { return Ok(None) };
        let mut last = None;
        while let Some(record) =
            records.next_if(|next| !matches!(next, Ok(record) if record.offset.0 > offset))
        {
            last = Some(record?);
        }
        Ok(last.filter(|record| record.offset.0 == offset))
    }
}
