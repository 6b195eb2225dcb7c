//! Produces single messages as the user, with acks=all and idempotent retries.

use admin::producer::{ACKS_ALL, Producer, partition_for_key};
use bytes::Bytes;
use protocol::access::Operation;
use protocol::batch::{Compression, RecordHeader};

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
    producer: Producer,
    /// Messages without a key all go to one partition, so that they keep their order.
    keyless_partition: i32,
}

impl Writer {
    pub(crate) async fn open(visit: &Visit, name: &str) -> Result<Writer, Problem> {
        let topic = Topic::load(visit, name).await?;
        topic.require(Operation::Write)?;
        let producer = Producer::new(visit.client(), name, ACKS_ALL).await?;
        let keyless_partition = visit.host().entropy().below(topic.partitions.len() as u64) as i32;
        Ok(Writer { topic, producer, keyless_partition })
    }

    /// Writes a message with the current time. Without a partition, the key selects one. Returns partition and offset.
    pub(crate) async fn write(
        &mut self,
        visit: &Visit,
        partition: Option<i32>,
        message: Message,
    ) -> Result<(i32, i64), String> {
        let Message { key, value, headers } = message;
        let of_key = || Some(partition_for_key(key.as_ref()?, self.topic.partitions.len()));
        let partition = partition.or_else(of_key).unwrap_or(self.keyless_partition);
        let is_large = value.as_ref().is_some_and(|value| value.len() > UNCOMPRESSED_BYTES_MAX);
        let mut batch =
            self.producer.batch(partition, if is_large { Compression::Gzip } else { Compression::None });
        let now_ms = visit.now_ms();
        let encode = move || {
            batch.append(now_ms, key.as_deref(), value.as_deref(), &headers);
            batch.finish()
        };
        let sent = self.producer.send(partition, workers::run(visit, encode).await?).await?;
        Ok((partition, sent.last_offset.expect("acks=all returns an offset")))
    }
}
