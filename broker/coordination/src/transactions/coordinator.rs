//! The transaction coordinator: its settings for the runtime, and the operations that several callers use.

use std::sync::Arc;
use std::time::Duration;

use coordinator::{
    Markers, Producer, Ticket, TopicPartition, TransactionConfig, TransactionOperation, TransactionRefusal,
    TransactionShard,
};
use futures_util::future::Either;
use metrics::TransactionMetrics;
use protocol::batch::Compression;
use protocol::config::Configs;
use protocol::{ErrorCode, Str};
use replica::cluster::metadata_cache::MetadataCache;
use replica::cluster::producer_ids::ProducerIds;
use replica::errors::Coded;
use settings::config::BrokerConfig;
use wire::client::ClientSecurity;

use super::MarkerWriter;
use super::marker_sender::MarkerSender;
use super::offset_commits::OffsetCommits;
use crate::coordinators::{Coordinator, Kind, ShardSettings, response_of};

/// The coordinator of `__transaction_state`.
pub type TransactionCoordinator = Coordinator<Transactions>;

/// The `Kind` of the transaction coordinator.
pub struct Transactions {
    metadata: Arc<MetadataCache>,
    markers: MarkerSender,
    pub offset_commits: OffsetCommits,
    pub(super) metrics: Arc<TransactionMetrics>,
}

impl Transactions {
    pub fn new(
        writer: MarkerWriter,
        security: Option<ClientSecurity>,
        metrics: Arc<TransactionMetrics>,
    ) -> Transactions {
        Transactions {
            metadata: Arc::clone(&writer.logs.metadata),
            offset_commits: OffsetCommits::new(writer.logs.host.clone()),
            markers: MarkerSender::new(writer, security, Arc::clone(&metrics)),
            metrics,
        }
    }
}

impl Kind for Transactions {
    type Machine = TransactionShard;
    /// The partitions that rejected the epoch of this coordinator.
    type Outcome = Vec<TopicPartition>;

    const NAME: &'static str = "transaction coordinator";

    fn shard_settings(server: &Configs) -> ShardSettings {
        ShardSettings {
            load_buffer_bytes: server.int("transaction.state.log.load.buffer.size").max(1) as u64,
            linger: Duration::ZERO,
            commit_timeout: Duration::from_secs(10),
            // Nearly every operation appends, and each load sends the unfinished markers again.
            replicas_wait: Duration::from_secs(5),
            compression: Compression::None,
        }
    }

    fn new_machine(broker: &BrokerConfig, batch_bytes_max: usize) -> TransactionShard {
        let mut config = TransactionConfig::new(&broker.server, batch_bytes_max);
        config.never_fences = broker.broken.never_fences;
        TransactionShard::new(config)
    }

    fn report_load(&self, partition: i32, machine: &TransactionShard, duration: Duration) {
        self.metrics.loaded(duration);
        logging::debug!(partition, ids = machine.transaction_count(), ?duration, "transactions loaded");
    }

    async fn act(&self, markers: &Markers, epoch: i32) -> Vec<TopicPartition> {
        self.offset_commits.forget(&markers.transactional_id);
        if markers.is_timed_out {
            let transactional_id = &*markers.transactional_id;
            let producer_id = markers.producer.id;
            logging::info!(
                transactional_id,
                producer_id,
                "aborting a transaction that exceeded its transaction.timeout.ms"
            );
        }
        self.markers.send(markers, epoch).await
    }

    fn acted(
        Markers { transactional_id, producer, .. }: Markers,
        partitions: Vec<TopicPartition>,
        ticket: Ticket<()>,
    ) -> TransactionOperation {
        match partitions.is_empty() {
            true => TransactionOperation::MarkersWritten { transactional_id, producer, ticket },
            false => TransactionOperation::MarkersFenced { transactional_id, producer, partitions, ticket },
        }
    }
}

/// The sender and the purpose of a request about partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addition {
    /// A client adds them before it writes (transaction version 1).
    ByClient,
    /// Their leader adds them with the first batch (transaction version 2).
    ByLeader,
    /// Their leader checks that the client has added them.
    VerifyOnly,
}

impl TransactionCoordinator {
    /// Whether a transaction may contain this partition.
    ///
    /// This uses the applied image, which is older than the one with which a successor of any running shard starts. A
    /// partition that a coordinator does not know when it sends markers has therefore been deleted.
    pub fn knows(&self, (name, index): &TopicPartition) -> bool {
        let image = self.kind().metadata.applied();
        image.topics.by_name(name).is_some_and(|topic| topic.partition(*index).is_some())
    }

    /// Queues the operation immediately. The future yields one code for each partition.
    pub fn add_partitions(
        &self,
        id: &Str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        addition: Addition,
    ) -> impl Future<Output = Vec<ErrorCode>> + use<> {
        let transactional_id = id.clone();
        let count = partitions.len();
        let key = if id.is_empty() { Err(ErrorCode::InvalidRequest) } else { Ok(id) };
        if addition == Addition::VerifyOnly {
            self.kind().offset_commits.verified(id, &partitions);
            let verify =
                |ticket| TransactionOperation::Verify { transactional_id, producer, partitions, ticket };
            let pending = key.and_then(|key| self.submit(key, verify));
            return Either::Left(async move {
                response_of(pending).await.flatten().unwrap_or_else(|error| vec![error; count])
            });
        }
        let transaction_version = if addition == Addition::ByLeader { 2 } else { 0 };
        let add = |ticket| TransactionOperation::Add {
            transactional_id,
            producer,
            partitions,
            transaction_version,
            ticket,
        };
        let pending = key.and_then(|key| self.submit(key, add));
        Either::Right(async move { vec![response_of(pending).await.unwrap_or_else(|error| error); count] })
    }

    /// Performs an operation that may need a new producer id. The machine cannot allocate one, so it asks for it.
    pub async fn perform_with_ids(
        &self,
        id: &str,
        producer_ids: &ProducerIds,
        operation: impl Fn(Option<i64>, Ticket<Result<Producer, TransactionRefusal>>) -> TransactionOperation,
    ) -> Result<Producer, ErrorCode> {
        let mut spare_id = None;
        loop {
            match self.submit(id, |ticket| operation(spare_id, ticket))?.await? {
                Ok(producer) => return Ok(producer),
                Err(TransactionRefusal::Error(error)) => return Err(error),
                Err(TransactionRefusal::NeedsProducerId) => assert_eq!(spare_id, None, "one id is enough"),
            }
            let newest = self.kind().metadata.current().next_producer_id;
            spare_id = Some(producer_ids.next(newest).await.map_err(|error| error.code())?.0);
        }
    }
}
