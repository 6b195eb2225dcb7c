//! Writes batches to one topic, one at a time. With acks=all, retries are idempotent.

use std::collections::BTreeMap;

use protocol::batch::{Batch, BatchBuilder, BatchOptions, Compression, add_sequence};
use protocol::ids::ProducerId;
use protocol::{Records, Str};
use wire::client::Cluster;

use crate::client::{Client, to_message};

pub const ACKS_ALL: i16 = -1;

pub struct Producer {
    cluster: Cluster,
    topic: Str,
    acks: i16,
    /// With the producer id and epoch, if there is one.
    options: BatchOptions,
    sent: BTreeMap<i32, Sent>,
}

/// What a producer has written to one partition.
#[derive(Default)]
pub struct Sent {
    pub records: u64,
    /// None with acks=0.
    pub last_offset: Option<i64>,
    next_sequence: i32,
}

impl Producer {
    pub async fn new(client: &Client, topic: &str, acks: i16) -> Result<Producer, String> {
        let mut options = BatchOptions::default();
        if acks == ACKS_ALL {
            let (id, epoch) = client.cluster.producer_id().await.map_err(to_message)?;
            (options.producer_id, options.producer_epoch) = (ProducerId(id), epoch);
        }
        let cluster = client.cluster.clone();
        Ok(Producer { cluster, topic: Str::from(topic), acks, options, sent: BTreeMap::new() })
    }

    /// Starts the next batch of a partition.
    pub fn batch(&self, partition: i32, compression: Compression) -> BatchBuilder {
        let mut options = BatchOptions { compression, ..self.options };
        if options.producer_id != ProducerId::NONE {
            options.base_sequence = self.sent.get(&partition).map_or(0, |sent| sent.next_sequence);
        }
        BatchBuilder::new(options)
    }

    pub async fn send(&mut self, partition: i32, batch: Batch) -> Result<&Sent, String> {
        let (count, records) = (batch.header.record_count, Records::from(batch.to_bytes()));
        let written = self.cluster.produce_batch(&self.topic, partition, records, self.acks).await;
        let written = written.map_err(to_message)?;
        let sent = self.sent.entry(partition).or_default();
        sent.records += count as u64;
        sent.last_offset = written.map(|at| at.base_offset + i64::from(count) - 1);
        sent.next_sequence = add_sequence(sent.next_sequence, count);
        Ok(sent)
    }

    pub fn sent(&self) -> &BTreeMap<i32, Sent> {
        &self.sent
    }
}

/// The partition that Kafka's Java client chooses for a key. `partition_count` must not be 0.
pub fn partition_for_key(key: &[u8], partition_count: usize) -> i32 {
    ((murmur2(key) & 0x7fff_ffff) as usize % partition_count) as i32
}

/// The hash by which Kafka's clients choose a partition for a key (Kafka's `Utils.murmur2`).
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut h = 0x9747_b28c ^ data.len() as u32;
    let mut words = data.chunks_exact(4);
    for word in &mut words {
        let mut k = u32::from_le_bytes([word[0], word[1], word[2], word[3]]).wrapping_mul(M);
        k ^= k >> 24;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    let rest = words.remainder();
    if !rest.is_empty() {
        for (i, byte) in rest.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * i);
        }
        h = h.wrapping_mul(M);
    }
    h ^= h >> 13;
    h = h.wrapping_mul(M);
    h ^ h >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_go_where_javas_clients_send_them() {
        // From Kafka's Utils.murmur2, as in its own tests.
        for (key, hash) in
            [("21", -973_932_308i32), ("foobar", -790_332_482), ("a-little-bit-long-string", -985_981_536)]
        {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
