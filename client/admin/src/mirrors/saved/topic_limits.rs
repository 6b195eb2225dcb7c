//! Fits a saved record into the limits of its topic, which has accepted it at an earlier time and in another batch.

use bytes::Bytes;
use protocol::batch::{Batch, BatchBuilder, BatchOptions, Compression, NO_TIMESTAMP, Record, RecordHeader};
use protocol::bounds;

use super::{BATCH_BYTES, TIMESTAMP_HEADER, TRANSACTION_TIMEOUT};
use crate::AdminError;
use crate::client::Client;
use crate::configs::{Entity, EntityKind, describe_configs};

/// For a record that is too large with its own codec, with their levels. Every client reads the first two. A record that needs the last one had it before.
const CODECS: [(Compression, Option<i32>); 3] =
    [(Compression::None, None), (Compression::Gzip, Some(9)), (Compression::Zstd, Some(19))];
/// The lengths of a key and its value take at most this space.
const LENGTHS_BYTES: usize = 10;

pub(super) struct TopicLimits {
    batch_bytes_max: usize,
    before_ms_max: i64,
    after_ms_max: i64,
}

impl TopicLimits {
    /// If the user may not describe the topic's configs, it assumes the default size and no limit of timestamps.
    pub(super) async fn read(client: &Client, topic: &str) -> Result<TopicLimits, AdminError> {
        let entity = Entity { kind: EntityKind::Topic, name: topic.to_owned() };
        let results = describe_configs(client, &entity, &[]).await?;
        let value = |name: &str| {
            results.iter().flat_map(|it| &it.configs).find(|it| it.name.as_str() == name)?.value.clone()
        };
        let checks_time = value("message.timestamp.type").as_deref() == Some("CreateTime");
        let time = |name: &str| {
            value(name).filter(|_| checks_time).and_then(|it| it.parse().ok()).unwrap_or(i64::MAX)
        };
        Ok(TopicLimits {
            batch_bytes_max: value("max.message.bytes")
                .and_then(|it| it.parse().ok())
                .unwrap_or(bounds::BATCH_BYTES_MAX),
            before_ms_max: time("message.timestamp.before.max.ms"),
            after_ms_max: time("message.timestamp.after.max.ms"),
        })
    }

    /// The record with the current time, if the topic would reject its timestamp.
    pub(super) fn with_new_timestamp(&self, record: &Record, now_ms: i64) -> Option<Record> {
        // The record becomes older on its way to the leader.
        let margin_ms = (self.before_ms_max / 2).min(TRANSACTION_TIMEOUT.as_millis() as i64);
        let accepted =
            now_ms.saturating_sub(self.before_ms_max - margin_ms)..=now_ms.saturating_add(self.after_ms_max);
        if record.timestamp == NO_TIMESTAMP || accepted.contains(&record.timestamp) {
            return None;
        }
        let mut new = Record { timestamp: now_ms, ..record.clone() };
        new.headers.push(RecordHeader {
            key: Bytes::from_static(TIMESTAMP_HEADER.as_bytes()),
            value: Some(Bytes::from(record.timestamp.to_string())),
        });
        Some(new)
    }

    /// The topic refuses a batch for which no codec is enough.
    pub(super) fn batches(&self, records: &[Record], compression: Compression) -> Vec<Batch> {
        let (mut filled, bytes_max) =
            (records.first().map_or(0, size_bytes), BATCH_BYTES.min(self.batch_bytes_max / 2));
        let runs = records.chunk_by(|_, next| {
            let fits = filled + size_bytes(next) <= bytes_max;
            filled = size_bytes(next) + if fits { filled } else { 0 };
            fits
        });
        let batch_of = |run: &[Record]| {
            let codecs = [(compression, None)].into_iter().chain(CODECS);
            let fitting = codecs.map(|it| build(run, it)).find(|it| it.size_bytes() <= self.batch_bytes_max);
            fitting.unwrap_or_else(|| build(run, (compression, None)))
        };
        runs.map(batch_of).collect()
    }
}

fn size_bytes(record: &Record) -> usize {
    let size = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|it| LENGTHS_BYTES + it.key.len() + size(&it.value));
    2 * LENGTHS_BYTES + size(&record.key) + size(&record.value) + headers.sum::<usize>()
}

fn build(records: &[Record], (compression, compression_level): (Compression, Option<i32>)) -> Batch {
    let mut builder =
        BatchBuilder::new(BatchOptions { compression, compression_level, ..BatchOptions::default() });
    for record in records {
        builder.append(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
    }
    builder.finish()
}
