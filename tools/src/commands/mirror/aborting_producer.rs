//! Fills offsets at the source with aborted transactions during a rollback.
//!
//! A client cannot write a marker or an aborted record directly. A transaction of n records that is aborted takes
//! n + 1 offsets, and a read_committed consumer sees none of them.
//!
//! **Invariant:** an open transaction always has an offset left for its marker. After an interruption, the source can
//! therefore abort it without moving the offsets of later records.

use std::time::Duration;

use admin::client::Client;
use client::ClientError;
use client::producer::{Producer, ProducerOptions, TransactionOptions};
use protocol::batch::{Batch, batches};
use protocol::{ErrorCode, Str};
use wire::client::{ClusterError, FetchOptions, NamedPartition};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The transactional producer of one partition. After an error it must be replaced.
pub(super) struct AbortingProducer<'a> {
    source: &'a Client,
    partition: &'a NamedPartition,
    producer: Producer,
}

impl<'a> AbortingProducer<'a> {
    /// Aborts the open transaction of an earlier producer, which adds a marker to the partition.
    pub(super) async fn new(source: &'a Client, partition: &'a NamedPartition) -> Result<Self, ClientError> {
        let transaction = TransactionOptions {
            transactional_id: transactional_id(partition),
            timeout: TRANSACTION_TIMEOUT,
        };
        let options = ProducerOptions { transaction: Some(transaction), ..ProducerOptions::default() };
        let producer = Producer::new(&source.host, &source.cluster, options).await?;
        Ok(AbortingProducer { source, partition, producer })
    }

    /// Writes the batches in a transaction and aborts it. Returns whether the marker has the expected offset.
    pub(super) async fn write(
        &mut self,
        batches: Vec<Batch>,
        marker_offset: i64,
    ) -> Result<bool, ClientError> {
        let producer_id = self.producer.id();
        self.producer.add_to_transaction(std::slice::from_ref(self.partition)).await?;
        for batch in batches {
            self.producer.send_batch(&self.partition.0, self.partition.1, batch).await?;
        }
        self.producer.flush().await?;
        self.producer.abort().await?;
        let marker = self.await_batch(marker_offset).await?.header;
        Ok(marker.is_control() && Some(marker.producer_id) == producer_id)
    }

    /// EndTxn returns before the marker is written, and the next record must not overtake it.
    async fn await_batch(&self, offset: i64) -> Result<Batch, ClusterError> {
        let (topic, index) = self.partition;
        let clock = self.source.host.clock();
        let deadline = clock.now() + self.source.timeout;
        while clock.now() < deadline {
            let fetched = self.source.cluster.fetch(topic, *index, offset, FetchOptions::default()).await?;
            if let Some(Ok(batch)) = batches(fetched.records.to_bytes().unwrap_or_default()).next() {
                return Ok(batch);
            }
        }
        let what = format!("transactional id {}", transactional_id(self.partition));
        Err(ClusterError::Refused { what, code: ErrorCode::RequestTimedOut, message: String::new() })
    }
}

fn transactional_id((topic, index): &NamedPartition) -> Str {
    Str::from(format!("weir-rollback-{topic}-{index}"))
}

/// Whether a new producer may succeed. The source expires an idle transactional id and fences a slow producer.
pub(super) fn is_recoverable(error: &ClientError) -> bool {
    use ErrorCode::{InvalidProducerEpoch, InvalidProducerIdMapping, ProducerFenced, UnknownProducerId};
    error.is_retriable()
        || matches!(
            error.code(),
            Some(InvalidProducerEpoch | InvalidProducerIdMapping | ProducerFenced | UnknownProducerId)
        )
}
