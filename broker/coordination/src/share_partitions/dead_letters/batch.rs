//! Builds a batch of dead letters: headers that identify each record and, if the group asks for it, a copy of it.

use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;
use coordinator::share_partition::{Cause, DeadLetters};
use protocol::batch::{
    Batch, BatchBuilder, BatchOptions, Compression, HEADER_BYTES, Record, RecordHeader, RecordIter,
};
use protocol::bounds;
use protocol::ids::Offset;
use replica::partition::Partition;

use super::WriteError;
use crate::share_partitions::Queue;

/// Only a batch of a single record is larger before compression.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Upper bounds for the lengths, deltas and attributes of a record, and for the lengths of a header.
const RECORD_OVERHEAD_BYTES: usize = 32;
const HEADER_OVERHEAD_BYTES: usize = 10;
const OWN_HEADER_PREFIX: &[u8] = b"__dlq.errors.";
/// For a record that its producer has compressed better than the default level of its codec does.
const STRONG_CODEC: Codec = (Compression::Zstd, Some(12));

/// A compression type and its level.
type Codec = (Compression, Option<i32>);

#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) copies_records: bool,
    /// The largest batch, and the largest decompressed record, that the dead-letter topic accepts.
    pub(super) bytes_max: usize,
    pub(super) record_bytes_max: usize,
    /// The codec that the dead-letter topic requires. Otherwise a batch gets the codec of its first record.
    pub(super) compression: Option<Codec>,
    pub(super) timestamp: i64,
}

#[derive(Clone)]
struct Letter {
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<RecordHeader>,
}

impl Letter {
    /// The headers of the record come first. A record that is a dead letter itself loses those of its earlier failure.
    fn new(record: Option<Record>, own_headers: &[RecordHeader]) -> Letter {
        let (key, value, mut headers) = record.map(|r| (r.key, r.value, r.headers)).unwrap_or_default();
        headers.retain(|header| !header.key.starts_with(OWN_HEADER_PREFIX));
        headers.extend_from_slice(own_headers);
        Letter { key, value, headers }
    }

    fn size_bytes(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let of_header =
            |header: &RecordHeader| HEADER_OVERHEAD_BYTES + header.key.len() + length(&header.value);
        let of_headers: usize = self.headers.iter().map(of_header).sum();
        RECORD_OVERHEAD_BYTES + of_headers + length(&self.key) + length(&self.value)
    }
}

/// Returns a batch, unless no offset needs a letter, and the offset of the first letter that it lacks.
pub(super) async fn build(
    queue: &Queue,
    letters: &[DeadLetters],
    format: Format,
) -> Result<(Option<Batch>, i64), WriteError> {
    let mut source = SourceBatch::default();
    let mut chosen = Vec::new();
    let mut codec = Compression::None;
    let mut bytes = HEADER_BYTES;
    let mut end_offset = i64::MAX;
    let offsets = letters.iter().flat_map(|range| range.offsets.clone().map(move |offset| (range, offset)));
    // Collected, because the compiler cannot show that a future that holds these closures is Send.
    for (range, offset) in offsets.collect::<Vec<_>>() {
        let record = match source.record_at(&queue.partition, offset, format.copies_records).await {
            Ok(_) if source.marker_offset == Some(offset) => continue,
            Ok(record) => record,
            Err(error) if chosen.is_empty() => return Err(error),
            // The letters before an unreadable record need not wait for it.
            Err(_) => {
                end_offset = offset;
                break;
            }
        };
        let own_headers = headers(queue, range, offset);
        let letter = Letter::new(record, &own_headers);
        bytes += letter.size_bytes();
        if bytes > format.bytes_max.min(BATCH_BYTES_MAX).min(format.record_bytes_max) {
            if chosen.is_empty() {
                let batch = format.fit(queue, offset, (letter, &own_headers), source.compression);
                return Ok((Some(batch), offset + 1));
            }
            end_offset = offset;
            break;
        }
        if chosen.is_empty() {
            codec = source.compression;
        }
        chosen.push(letter);
    }
    // Compression can enlarge a batch. The leader then reports that, unless its topic accepts the plain batch.
    let encode =
        || format.encode_within_limit(&chosen, codec).unwrap_or_else(|| format.encode(&chosen, PLAIN));
    Ok(((!chosen.is_empty()).then(encode), end_offset))
}

const PLAIN: Codec = (Compression::None, None);

impl Format {
    fn encode(&self, letters: &[Letter], (compression, compression_level): Codec) -> Batch {
        let mut batch =
            BatchBuilder::new(BatchOptions { compression, compression_level, ..BatchOptions::default() });
        for Letter { key, value, headers } in letters {
            batch.append(self.timestamp, key.as_deref(), value.as_deref(), headers);
        }
        batch.finish()
    }

    fn encode_within_limit(&self, letters: &[Letter], of_source: Compression) -> Option<Batch> {
        let codecs = match (self.compression, of_source) {
            (Some(required), _) => vec![required],
            (None, Compression::None) => vec![PLAIN],
            (None, _) => vec![(of_source, None), PLAIN, STRONG_CODEC],
        };
        let is_readable = letters.iter().all(|letter| letter.size_bytes() <= self.record_bytes_max);
        let allowed = codecs.into_iter().filter(|(codec, _)| is_readable || *codec == Compression::None);
        allowed.map(|codec| self.encode(letters, codec)).find(|batch| batch.size_bytes() <= self.bytes_max)
    }

    /// The batch of one large letter, with as much of its record as the dead-letter topic accepts.
    fn fit(
        &self,
        queue: &Queue,
        offset: i64,
        (letter, own_headers): (Letter, &[RecordHeader]),
        of_source: Compression,
    ) -> Batch {
        let encode = |letter: &Letter| self.encode_within_limit(std::slice::from_ref(letter), of_source);
        if let Some(batch) = encode(&letter) {
            return batch;
        }
        let group = &queue.key.group_id;
        let topic = &queue.partition.topic;
        let partition = queue.key.partition;
        if letter.headers.len() > own_headers.len()
            && let Some(batch) = encode(&Letter { headers: own_headers.to_vec(), ..letter.clone() })
        {
            logging::warn!(%group, %topic, partition, offset, "dead letter exceeds max.message.bytes; omitting the headers of the record");
            return batch;
        }
        logging::warn!(%group, %topic, partition, offset, "dead letter exceeds max.message.bytes; writing only its headers");
        encode(&Letter { key: None, value: None, ..letter })
            .unwrap_or_else(|| self.encode(&[Letter::new(None, own_headers)], PLAIN))
    }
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

/// The batch of the source partition that contains the next letters.
#[derive(Default)]
struct SourceBatch {
    end_offset: i64,
    /// Set for a transaction marker, which needs no letter.
    marker_offset: Option<i64>,
    /// None if the records are not copied.
    compression: Compression,
    records: Option<Peekable<RecordIter>>,
}

impl SourceBatch {
    /// Offsets must increase.
    async fn record_at(
        &mut self,
        partition: &Arc<Partition>,
        offset: i64,
        needs_records: bool,
    ) -> Result<Option<Record>, WriteError> {
        if offset >= self.end_offset {
            *self = SourceBatch::read(partition, offset, needs_records).await?;
        }
        self.take(offset)
    }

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
        if needs_records {
            // A letter gets a new checksum, which would hide the damage.
            batch.check_crc()?;
        }
        let records =
            needs_records.then(|| batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)).transpose()?;
        Ok(SourceBatch {
            end_offset: batch.header.next_offset().0,
            marker_offset: batch.header.is_control().then_some(batch.header.base_offset.0),
            compression: if needs_records { batch.header.compression()? } else { Compression::None },
            records: records.map(Iterator::peekable),
        })
    }

    /// The record at an offset, unless retention or compaction has removed it.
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
