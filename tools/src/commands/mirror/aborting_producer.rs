//! Fills offsets at the source with aborted transactions during a rollback.
//!
//! A client cannot write a marker or an aborted record directly. A transaction of n records that is aborted takes
//! n + 1 offsets, and a read_committed consumer sees none of them.
//!
//! **Invariant:** an open transaction always has an offset left for its marker. After an interruption, the source can
//! therefore abort it without moving the offsets of later records.

use std::time::Duration;

use admin::client::Client;
use admin::mirrors::transactions::{check, init};
use protocol::batch::{Batch, add_sequence, batches};
use protocol::ids::ProducerId;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{AddPartitionsToTxnRequest, EndTxnRequest, ProduceRequest};
use protocol::{ErrorCode, Records, Str};
use wire::client::{ClusterError, FetchOptions, NamedPartition, Node};

/// Request versions of transaction version 1, which every source supports.
const COORDINATOR_VERSION_MAX: i16 = 3;
const PRODUCE_VERSION_MAX: i16 = 9;
/// The coordinator completes a transaction shortly after its marker is visible.
const CONCURRENT_WAIT: Duration = Duration::from_millis(2);

/// The transactional producer of one partition. After an error it must be replaced.
pub(super) struct AbortingProducer<'a> {
    source: &'a Client,
    partition: &'a NamedPartition,
    transactional_id: Str,
    coordinator: Node,
    id: i64,
    epoch: i16,
    sequence: i32,
}

impl<'a> AbortingProducer<'a> {
    /// Aborts the open transaction of an earlier producer, which adds a marker to the partition.
    pub(super) async fn new(source: &'a Client, partition: &'a NamedPartition) -> Result<Self, ClusterError> {
        let transactional_id = Str::from(format!("weir-rollback-{}-{}", partition.0, partition.1));
        let (broker_id, response) = init(source, &transactional_id).await?;
        source.cluster.leader(&partition.0, partition.1, true).await?;
        let coordinator = source.cluster.broker(broker_id).ok_or_else(incomplete)?;
        let (id, epoch) = (response.producer_id, response.producer_epoch);
        Ok(AbortingProducer { source, partition, transactional_id, coordinator, id, epoch, sequence: 0 })
    }

    /// Writes the batches in a transaction and aborts it. Returns whether the marker has the expected offset.
    pub(super) async fn write(
        &mut self,
        batches: Vec<Batch>,
        marker_offset: i64,
    ) -> Result<bool, ClusterError> {
        self.begin().await?;
        for batch in batches {
            self.produce(batch).await?;
        }
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: false,
            ..Default::default()
        };
        let response =
            self.coordinator.session().await?.call_up_to(COORDINATOR_VERSION_MAX, &request).await?;
        check(&self.transactional_id, response.error_code)?;
        self.await_marker(marker_offset).await
    }

    async fn begin(&self) -> Result<(), ClusterError> {
        let (name, partitions) = (self.partition.0.clone(), vec![self.partition.1]);
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };
        let clock = self.source.host.clock();
        let deadline = clock.now() + self.source.timeout;
        loop {
            let response =
                self.coordinator.session().await?.call_up_to(COORDINATOR_VERSION_MAX, &request).await?;
            let result =
                response.results_by_topic_v3_and_below.iter().flat_map(|t| &t.results_by_partition).next();
            let code = result.ok_or_else(incomplete)?.partition_error_code;
            if code != ErrorCode::ConcurrentTransactions.code() || clock.now() >= deadline {
                return check(&self.transactional_id, code);
            }
            clock.sleep(CONCURRENT_WAIT).await;
        }
    }

    async fn produce(&mut self, mut batch: Batch) -> Result<(), ClusterError> {
        let header = &mut batch.header;
        header.attributes = header.attributes.with_transactional(true);
        (header.producer_id, header.producer_epoch) = (ProducerId(self.id), self.epoch);
        header.base_sequence = self.sequence;
        header.set_payload(&batch.payload);
        self.sequence = add_sequence(self.sequence, header.record_count);
        let (name, index) = self.partition.clone();
        let leader = self.source.cluster.leader(&name, index, false).await?;
        let partition_data =
            vec![PartitionProduceData { index, records: Some(Records::from(batch.to_bytes())) }];
        let request = ProduceRequest {
            transactional_id: Some(self.transactional_id.clone()),
            acks: -1,
            timeout_ms: self.source.timeout_ms(),
            topic_data: vec![TopicProduceData { name, topic_id: leader.topic_id, partition_data }],
            ..Default::default()
        };
        let response = leader.node.session().await?.call_up_to(PRODUCE_VERSION_MAX, &request).await?;
        let result = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
        check(&self.transactional_id, result.ok_or_else(incomplete)?.error_code)
    }

    /// EndTxn returns before the marker is written, and the next record must not overtake it.
    async fn await_marker(&self, offset: i64) -> Result<bool, ClusterError> {
        let ((topic, index), clock) = (self.partition, self.source.host.clock());
        let deadline = clock.now() + self.source.timeout;
        while clock.now() < deadline {
            let fetched = self.source.cluster.fetch(topic, *index, offset, FetchOptions::default()).await?;
            if let Some(Ok(batch)) = batches(fetched.records.to_bytes().unwrap_or_default()).next() {
                return Ok(batch.header.is_control() && batch.header.producer_id.0 == self.id);
            }
        }
        check(&self.transactional_id, ErrorCode::RequestTimedOut.code()).map(|()| false)
    }
}

/// Whether a new producer may succeed. The source expires an idle transactional id and fences a slow producer.
pub(super) fn is_recoverable(error: &ClusterError) -> bool {
    use ErrorCode::{InvalidProducerEpoch, InvalidProducerIdMapping, ProducerFenced, UnknownProducerId};
    error.is_retriable()
        || matches!(
            error.code(),
            Some(InvalidProducerEpoch | InvalidProducerIdMapping | ProducerFenced | UnknownProducerId)
        )
}

fn incomplete() -> ClusterError {
    ClusterError::Incomplete("the source".to_owned())
}
