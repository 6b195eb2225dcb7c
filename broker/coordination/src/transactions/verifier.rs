//! Asks the coordinator about partitions before the first batch of a transaction is appended to them (KIP-890).
//!
//! Without this step, a delayed batch could open a transaction that no coordinator ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::{Producer, TopicPartition};
use metadata::NO_LEADER;
use protocol::config::Value;
use protocol::messages::AddPartitionsToTxnRequest;
use protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::{ErrorCode, InternalTopic, Str};
use replica::cluster::auto_creation::{AutoCreation, Requester};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use wire::client::ClientSecurity;

use super::{Addition, TransactionCoordinator, by_topic};
use crate::coordinators::locate;

pub struct Verifier {
    logs: LocalLogs,
    coordinator: Arc<TransactionCoordinator>,
    auto_creation: Arc<AutoCreation>,
    peers: Peers,
}

impl Verifier {
    pub fn new(
        logs: &LocalLogs,
        coordinator: Arc<TransactionCoordinator>,
        auto_creation: Arc<AutoCreation>,
        security: Option<ClientSecurity>,
    ) -> Verifier {
        Verifier { logs: logs.clone(), coordinator, auto_creation, peers: Peers::new(logs, security) }
    }

    /// Whether the first batch of a transaction needs `verify`. The operator can disable it for partitions that clients
    /// add themselves.
    pub fn is_required(&self, producer: Producer, adds: bool) -> bool {
        // No marker can end a transaction with a negative id or epoch. The coordinator rejects it.
        if adds || producer.id < 0 || producer.epoch < 0 {
            return true;
        }
        let image = self.logs.metadata.current();
        self.logs.configs(&image).value("transaction.partition.verification.enable") != Value::Boolean(false)
    }

    /// Adds the partitions to the transaction, or checks that it contains them. Returns one code for each.
    pub async fn verify(
        &self,
        id: &Str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        adds: bool,
    ) -> Vec<ErrorCode> {
        let clock = self.logs.host.clock();
        let start = clock.now();
        let location = locate(&self.logs.metadata.current(), InternalTopic::TransactionState, id);
        if location.is_none() && self.logs.metadata.current().configs.pair().is_some() {
            // The producer comes from the other cluster. It retries without FindCoordinator, which creates the topic.
            let topic = Str::from_static(InternalTopic::TransactionState.name());
            self.auto_creation.start(&Requester::Broker, vec![topic]);
        }
        let errors = match location.map_or(NO_LEADER, |location| location.leader) {
            NO_LEADER => vec![ErrorCode::CoordinatorNotAvailable; partitions.len()],
            leader if leader != self.logs.config.node_id => {
                self.call_coordinator(leader, id, producer, &partitions, adds).await
            }
            _ if partitions.iter().all(|partition| self.coordinator.knows(partition)) => {
                let addition = if adds { Addition::ByLeader } else { Addition::VerifyOnly };
                self.coordinator.add_partitions(id, producer, partitions, addition).await
            }
            _ => vec![ErrorCode::UnknownTopicOrPartition; partitions.len()],
        };
        let failures = errors.iter().filter(|error| **error != ErrorCode::None).count();
        self.coordinator.kind().metrics.verified(clock.now() - start, failures);
        errors.into_iter().map(for_writer).collect()
    }

    async fn call_coordinator(
        &self,
        leader: i32,
        id: &Str,
        producer: Producer,
        partitions: &[TopicPartition],
        adds: bool,
    ) -> Vec<ErrorCode> {
        let topic = |(name, partitions)| AddPartitionsToTxnTopic { name, partitions, ..Default::default() };
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: id.clone(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            verify_only: !adds,
            topics: by_topic(partitions.iter().cloned()).map(topic).collect(),
            ..Default::default()
        };
        let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
        let response = match self.peers.call(leader, &request).await {
            Ok(response) if response.error_code == ErrorCode::None.code() => response,
            Ok(response) => return vec![ErrorCode::from_code(response.error_code); partitions.len()],
            Err(error) => {
                logging::debug!(%error, "cannot reach the transaction coordinator");
                return vec![ErrorCode::NetworkException; partitions.len()];
            }
        };
        let mut errors = BTreeMap::new();
        for topic in response.results_by_transaction.into_iter().flat_map(|result| result.topic_results) {
            for result in topic.results_by_partition {
                let error = ErrorCode::from_code(result.partition_error_code);
                errors.insert((topic.name.clone(), result.partition_index), error);
            }
        }
        partitions
            .iter()
            .map(|partition| *errors.get(partition).unwrap_or(&ErrorCode::NetworkException))
            .collect()
    }
}

/// Translates the coordinator's code for the client that wants to write.
fn for_writer(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        // This broker lacks the permission, not the client.
        ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
        // The coordinator has not seen a new topic yet.
        ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted => {
            ErrorCode::CoordinatorNotAvailable
        }
        error => error,
    }
}
