//! An idempotent producer that writes batches from one cluster to a partition of another without decoding them.

use admin::client::to_message;
use protocol::batch::{Batch, BatchHeader, NO_TIMESTAMP, TimestampType, add_sequence};
use protocol::ids::{Offset, ProducerId};
use protocol::{Records, Str};
use wire::client::{Cluster, ClusterError};

/// Smaller batches are merged, because each send waits for its response.
pub(crate) const BATCH_BYTES_MIN: usize = 16 << 10;
/// The size of a merged batch, which is below the limit of almost every topic.
pub(crate) const PACKED_BYTES: usize = 128 << 10;

/// Whether a batch can be sent unchanged: compaction has removed nothing, and each record has its own timestamp. With
/// LogAppendTime, only the header has the effective timestamp.
pub(crate) fn is_whole(header: &BatchHeader) -> bool {
    header.record_count == header.last_offset_delta + 1
        && !header.attributes.has_delete_horizon()
        && header.timestamp_type() == TimestampType::CreateTime
        && header.max_timestamp != NO_TIMESTAMP
}

/// Writes to one partition in order. Retries do not create duplicates.
pub(crate) struct PartitionProducer {
    cluster: Cluster,
    topic: Str,
    partition: i32,
    id: ProducerId,
    epoch: i16,
    sequence: i32,
}

impl PartitionProducer {
    /// `id` comes from `Cluster::producer_id`. Several partitions may share it.
    pub(crate) fn new(cluster: &Cluster, topic: &Str, partition: i32, id: (i64, i16)) -> PartitionProducer {
        let (id, epoch) = (ProducerId(id.0), id.1);
        PartitionProducer {
            cluster: cluster.clone(),
            topic: topic.clone(),
            partition,
            id,
            epoch,
            sequence: 0,
        }
    }

    /// Like `try_send`, but returns the error as a message.
    pub(crate) async fn send(&mut self, batch: Batch) -> Result<i64, String> {
        self.try_send(batch).await.map_err(to_message)
    }

    /// Returns the offset of the first record. After most errors the outcome is unknown, and the caller needs a new
    /// producer id. A batch that the broker rejects for its content was not written.
    pub(crate) async fn try_send(&mut self, mut batch: Batch) -> Result<i64, ClusterError> {
        let header = &mut batch.header;
        header.base_offset = Offset::ZERO;
        // The receiving broker sets the timestamp type, and the transaction belongs to the original cluster.
        header.attributes =
            header.attributes.with_timestamp_type(TimestampType::CreateTime).with_transactional(false);
        (header.producer_id, header.producer_epoch, header.base_sequence) =
            (self.id, self.epoch, self.sequence);
        header.set_payload(&batch.payload);
        let records = Records::from(batch.to_bytes());
        let written = self.cluster.produce_batch(&self.topic, self.partition, records, -1).await?;
        let written = written.map_or(-1, |written| written.base_offset);
        self.sequence = add_sequence(self.sequence, batch.header.record_count);
        Ok(written)
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn a_batch_goes_as_it_is_only_if_its_records_hold_their_times() {
        let header = |log_append_time, timestamp| {
            let mut batch = BatchBuilder::new(BatchOptions { log_append_time, ..Default::default() });
            batch.append(timestamp, None, Some(b"v"), &[]);
            batch.finish().header
        };
        assert!(is_whole(&header(None, 5)));
        assert!(!is_whole(&header(Some(2_000_000_000_000), 5)), "LogAppendTime");
        assert!(!is_whole(&header(None, NO_TIMESTAMP)), "no time at all");
    }
}
