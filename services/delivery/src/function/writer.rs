//! Writes the output and the failure records of a function to a topic.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use client::consumer::Connections;
use client::producer::{NewRecord, Producer, ProducerOptions, TransactionOptions, partition_for_key};
use client::{ClientError, ErrorKind};
use host::{Instant, Mutex};
use protocol::batch::RecordHeader;
use protocol::{ErrorCode, Str};

use crate::task::{TaskError, describe};

const METADATA_AGE_MAX: Duration = Duration::from_secs(30);
/// A topic with a low `max.message.bytes` must accept a full batch.
const BATCH_BYTES: usize = 64 << 10;
/// No transaction is open during a call of the handler.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) partition: i32,
    /// None stands for the time of the write.
    pub(super) timestamp_ms: Option<i64>,
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<RecordHeader>,
}

impl Outgoing {
    /// Without a key, the partition of the input decides, which keeps the order.
    pub(super) fn new(key: Option<Bytes>, value: Option<Bytes>, source: i32, partitions: i32) -> Outgoing {
        let partition =
            key.as_ref().map_or(source % partitions, |key| partition_for_key(key, partitions as usize));
        Outgoing { partition, timestamp_ms: None, key, value, headers: Vec::new() }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        let headers = self.headers.iter().flat_map(|it| it.value.iter().chain([&it.key]));
        size_of::<Outgoing>() + headers.chain(&self.key).chain(&self.value).map(Bytes::len).sum::<usize>()
    }
}

fn producer_options() -> ProducerOptions {
    ProducerOptions { batch_bytes: BATCH_BYTES, buffer_bytes_max: 2 << 20, ..Default::default() }
}

/// Fences the former producer with this id.
pub(crate) async fn transactional_producer(
    kafka: &Connections,
    transactional_id: Str,
) -> Result<Producer, ClientError> {
    let transaction = Some(TransactionOptions { transactional_id, timeout: TRANSACTION_TIMEOUT });
    Producer::new(&kafka.host, &kafka.cluster, ProducerOptions { transaction, ..producer_options() }).await
}

/// Whether a record is the cause, so that the topic would accept others.
pub(super) fn is_rejection(error: &ClientError) -> bool {
    error.kind() == ErrorKind::TooLarge
        || matches!(error.code(), Some(ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp))
}

pub(crate) struct Writer {
    kafka: Connections,
    pub(crate) topic: Str,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// With the time at which the count expires.
    partitions: Option<(i32, Instant)>,
    /// Each write has a producer to itself, so that a rejected record fails no other batch.
    idle: Vec<Producer>,
}

impl Writer {
    pub(super) fn new(kafka: Connections, topic: &str) -> Writer {
        Writer { kafka, topic: topic.into(), state: Mutex::default() }
    }

    pub(super) async fn partitions(&self) -> Result<i32, TaskError> {
        let now = self.kafka.host.clock().now();
        if let Some((count, _)) = self.state.lock().partitions.filter(|(_, expires_at)| now < *expires_at) {
            return Ok(count);
        }
        let count = Box::pin(describe(&self.kafka, &self.topic)).await?.1.max(1);
        self.state.lock().partitions = Some((count, now + METADATA_AGE_MAX));
        Ok(count)
    }

    /// Queues the records in `producer`, and waits until all replicas have them.
    async fn send(&self, producer: &Producer, records: &[Outgoing]) -> Result<(), ClientError> {
        let now_ms = self.kafka.host.clock().wall_ms();
        for Outgoing { partition, timestamp_ms, key, value, headers } in records {
            let timestamp_ms = timestamp_ms.unwrap_or(now_ms);
            let key = key.as_deref();
            let value = value.as_deref();
            producer.send(&self.topic, *partition, NewRecord { timestamp_ms, key, value, headers }).await?;
        }
        producer.flush().await
    }

    pub(crate) async fn send_in_transaction(
        &self,
        producer: &Producer,
        records: &[Outgoing],
    ) -> Result<(), ClientError> {
        let indexes: BTreeSet<i32> = records.iter().map(|record| record.partition).collect();
        let partitions: Vec<_> = indexes.into_iter().map(|index| (self.topic.clone(), index)).collect();
        producer.add_to_transaction(&partitions).await?;
        self.send(producer, records).await
    }

    /// Finds out whether the topic accepts the records, in a transaction that it aborts.
    pub(super) async fn try_out(
        &self,
        transactional_id: Str,
        records: &[Outgoing],
    ) -> Result<(), ClientError> {
        let mut producer = transactional_producer(&self.kafka, transactional_id).await?;
        let result = self.send_in_transaction(&producer, records).await;
        result.and(producer.abort().await)
    }

    /// Return it with `keep` unless it has failed. Brokers remember each producer for a day.
    pub(crate) async fn take_producer(&self) -> Result<Producer, ClientError> {
        let idle = self.state.lock().idle.pop();
        let options = ProducerOptions { stops_at_failure: true, ..producer_options() };
        match idle {
            Some(producer) => Ok(producer),
            None => Box::pin(Producer::new(&self.kafka.host, &self.kafka.cluster, options)).await,
        }
    }

    pub(crate) fn keep(&self, producer: Producer) {
        self.state.lock().idle.push(producer);
    }

    /// Writes without a transaction. After an error, some of the records may be written.
    pub(super) async fn write(&self, records: &[Outgoing]) -> Result<(), ClientError> {
        let producer = self.take_producer().await?;
        self.send(&producer, records).await.map(|()| self.keep(producer))
    }
}
