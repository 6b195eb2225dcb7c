//! Produces single messages as the user, with acks=all and idempotent retries.

use admin::client::to_message;
use bytes::Bytes;
use client::producer::{Partitioner, Producer, ProducerOptions};
use protocol::Str;
use protocol::access::Operation;
use protocol::batch::{BatchBuilder, BatchOptions, Compression, RecordHeader};

use crate::prelude::*;
use crate::topic::Topic;
use crate::workers;

/// Larger values are compressed. A copied message may fit into `max.message.bytes` only in that form.
const UNCOMPRESSED_BYTES_MAX: usize = 512 << 10;

pub(crate) struct Message {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<RecordHeader>,
}

pub(crate) struct Writer {
    pub(crate) topic: Topic,
    name: Str,
    producer: Producer,
    /// Messages without a key all go to one partition, so that they keep their order.
    partitioner: Partitioner,
}

impl Writer {
    pub(crate) async fn open(visit: &Visit, name: &str) -> Result<Writer, Problem> {
        let topic = Topic::load(visit, name).await?;
        topic.require(Operation::Write)?;
        let producer = Producer::new(visit.host(), &visit.client().cluster, ProducerOptions::default()).await;
        let producer = producer.map_err(to_message)?;
        let partitioner = Partitioner::new(topic.partitions.len(), visit.host().entropy().u64() as usize);
        Ok(Writer { topic, name: Str::from(name), producer, partitioner })
    }

    /// Writes a message with the current time. Without a partition, the key selects one. Returns partition and offset.
    pub(crate) async fn write(
        &mut self,
        visit: &Visit,
        partition: Option<i32>,
        message: Message,
    ) -> Result<(i32, i64), String> {
        let Message { key, value, headers } = message;
        let partition = partition.unwrap_or_else(|| self.partitioner.partition(key.as_deref()));
        let is_large = value.as_ref().is_some_and(|value| value.len() > UNCOMPRESSED_BYTES_MAX);
        let compression = if is_large { Compression::Gzip } else { Compression::None };
        let now_ms = visit.now_ms();
        let encode = move || {
            let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
            batch.append(now_ms, key.as_deref(), value.as_deref(), &headers);
            batch.finish()
        };
        let batch = workers::run(visit, encode).await?;
        let offset = self.producer.write_batch(&self.name, partition, batch).await.map_err(to_message)?;
        Ok((partition, offset))
    }
}
