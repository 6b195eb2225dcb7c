//! Creates, writes and reads the internal topics of MirrorMaker.

use std::fmt::Display;
use std::time::Duration;

use admin::client::{Client, check_code, to_message};
use admin::offsets::{EARLIEST, LATEST};
use admin::topics::{creatable, create_request};
use bytes::Bytes;
use client::consumer::{Epochs, PartitionReader, Step};
use protocol::batch::{BatchBuilder, BatchOptions, Record};
use protocol::{ErrorCode, Records, Str, Uuid};
use wire::client::FetchOptions;

/// Appends a string with a two-byte length prefix, as in Kafka's internal records.
pub(super) fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(&(text.len() as i16).to_be_bytes());
    out.extend_from_slice(text.as_bytes());
}

pub(super) fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    let length = usize::try_from(i16::from_be_bytes(*length)).ok()?;
    let (text, rest) = rest.split_at_checked(length)?;
    *bytes = rest;
    std::str::from_utf8(text).ok()
}

/// Creates a compacted topic if it is missing. The replication factor is capped at the number of brokers.
pub(super) async fn ensure(
    client: &Client,
    name: &str,
    partitions: i32,
    replicas: i16,
) -> Result<(), String> {
    let metadata = client.metadata(None).await?;
    if metadata.topics.iter().any(|topic| topic.name.as_deref() == Some(name)) {
        return Ok(());
    }
    let brokers = admin::cluster_state::broker_count(client, &metadata).await;
    let replicas = replicas.min(i16::try_from(brokers).unwrap_or(i16::MAX));
    let topic = creatable(name, partitions, replicas, [("cleanup.policy", "compact")]);
    let response = client.call_controller(&create_request(client, vec![topic])).await?;
    // Another process may have created the topic in the meantime.
    let mut results = response.topics.iter().filter(|t| t.error_code != ErrorCode::TopicAlreadyExists.code());
    results.try_for_each(|t| check_code(&format!("topic {}", t.name), t.error_code, t.error_message.as_ref()))
}

/// A record of an internal topic.
pub(super) type KeyValue = (Vec<u8>, Vec<u8>);

pub(super) async fn write(
    client: &Client,
    topic: &str,
    partition: i32,
    records: &[KeyValue],
) -> Result<(), String> {
    if records.is_empty() {
        return Ok(());
    }
    let now_ms = client.host.clock().wall_ms();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for (key, value) in records {
        batch.append(now_ms, Some(key), Some(value), &[]);
    }
    let records = Records::from(batch.finish().to_bytes());
    // Duplicates are harmless.
    client.cluster.produce_batch(&Str::from(topic), partition, records, -1).await.map_err(to_message)?;
    Ok(())
}

/// A record read from an internal topic. The value is None for a tombstone.
pub(super) struct Entry {
    pub(super) key: Bytes,
    pub(super) value: Option<Bytes>,
    pub(super) timestamp: i64,
}

/// Reads all committed records of a partition. With exactly-once support, Connect writes its offsets in transactions.
pub(super) async fn read(client: &Client, topic: &str, partition: i32) -> Result<Vec<Entry>, String> {
    let name = Str::from(topic);
    let offset = async |time| client.cluster.offset_for(&name, partition, time).await.map_err(to_message);
    let start = offset(EARLIEST).await?;
    let end = offset(LATEST).await?;
    let mut reader = PartitionReader::new((name.clone(), partition), Uuid::ZERO, start, Epochs::default());
    let options = FetchOptions { max_wait: Duration::ZERO, read_committed: true, ..Default::default() };
    let unreadable = |why: &dyn Display| format!("{topic}-{partition} cannot be read: {why}");
    let entry =
        |record: Record| Some(Entry { key: record.key?, value: record.value, timestamp: record.timestamp });
    let mut found = Vec::new();
    while reader.offset() < end {
        match reader.read(&client.cluster, end, options).await.map_err(to_message)? {
            Step::Batches(batches) => {
                for piece in batches.pieces {
                    let records = piece.into_records().map_err(|error| unreadable(&error))?;
                    found.extend(records.into_iter().filter_map(entry));
                }
            }
            Step::Deleted => {}
            Step::End => break,
            Step::Damaged { offset, error } => return Err(unreadable(&format!("offset {offset}: {error}"))),
            Step::Truncated | Step::Diverged | Step::BeyondEnd | Step::Recreated => {
                return Err(unreadable(&"its log was truncated"));
            }
        }
    }
    Ok(found)
}
