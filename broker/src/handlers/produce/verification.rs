//! Verifies the transactional batches of a Produce request with their coordinator, before any append (KIP-890).
//!
//! ```text
//!   each partition   needs nothing if the transaction is open there; otherwise it issues a guard
//!   the coordinator  gets one request for the partitions with a guard; it adds them (version 12+) or looks them up
//!   the append       checks the guard, because a marker may have ended the transaction in the meantime
//! ```
//! This runs in the ordered part of the request, so the next batch of the connection cannot overtake it.

use std::sync::Arc;

use coordinator::Producer;
use protocol::batch::BatchHeader;
use protocol::messages::ProduceRequest;
use protocol::{ErrorCode, Str};
use replica::errors::Coded;
use replica::partition::{AppendError, Partition};
use storage::Origin;

use super::{Produce, records};
use crate::broker::Broker;

/// The first version whose producers know TRANSACTION_ABORTABLE.
const KNOWS_ABORTABLE_FROM: i16 = 11;
/// The first version of transaction version 2, in which the request adds its partitions to the transaction.
const ADDS_PARTITIONS_FROM: i16 = 12;

/// An error code and its message.
pub(super) type Refusal = (ErrorCode, Option<Str>);

/// The replica that a batch is for.
pub(super) struct Target {
    pub(super) partition: Arc<Partition>,
    /// How the log checks the batch, or why its verification failed.
    pub(super) origin: Result<Origin, Refusal>,
    pub(super) verifier: VerifiedBy,
}

/// Where the transaction of a batch is verified.
pub(super) enum VerifiedBy {
    None,
    ThisRequest,
    /// The batch waits in a queue first, and the leader may be another broker.
    AppendCall {
        transactional_id: Box<Str>,
    },
}

impl Target {
    pub(super) fn new(partition: Arc<Partition>) -> Target {
        Target { partition, origin: Ok(Origin::Producer), verifier: VerifiedBy::None }
    }
}

fn producer_of(header: &BatchHeader) -> Producer {
    Producer { id: header.producer_id.0, epoch: header.producer_epoch }
}

impl Produce<'_> {
    /// Returns the target of each partition, in the order of the request.
    ///
    /// Cancellation is safe: unused guards expire.
    pub(super) async fn verify(
        &self,
        transactional_id: &Str,
        request: &ProduceRequest,
    ) -> Vec<Result<Target, Refusal>> {
        let mut targets = Vec::new();
        let mut headers = Vec::new();
        for topic in &request.topic_data {
            for data in &topic.partition_data {
                targets.push(self.target(topic, data.index));
                let header = records(data).and_then(|records| BatchHeader::read(&records).ok());
                headers.push(header.filter(|header| header.is_transactional() && header.has_producer_id()));
            }
        }
        let all = targets.iter_mut().zip(headers);
        let mut batches: Vec<_> =
            all.filter_map(|(target, header)| target.as_mut().ok().zip(header)).collect();
        let Some(producer) = batches.first().map(|(_, header)| producer_of(header)) else { return targets };
        if batches.iter().all(|(_, header)| producer_of(header) == producer) {
            batches.retain_mut(|(target, _)| {
                let defers = self.defers_verification(&target.partition);
                target.verifier = if defers {
                    VerifiedBy::AppendCall { transactional_id: Box::new(transactional_id.detached()) }
                } else {
                    VerifiedBy::ThisRequest
                };
                !defers
            });
            verify_batches(self.broker, transactional_id, self.cx.version, batches).await;
        } else {
            let message = Str::from("the request has transactional batches of several producers");
            targets.fill_with(|| Err((ErrorCode::InvalidProducerIdMapping, Some(message.clone()))));
        }
        targets
    }
}

/// Verifies batches of one producer, which came in Produce requests of this `version`.
pub(super) async fn verify_batches(
    broker: &Broker,
    transactional_id: &Str,
    version: i16,
    batches: Vec<(&mut Target, BatchHeader)>,
) {
    let Some(producer) = batches.first().map(|(_, header)| producer_of(header)) else { return };
    let adds = version >= ADDS_PARTITIONS_FROM;
    let verifier = &broker.verifier;
    let mut guarded = Vec::new();
    for (target, header) in batches {
        let started = target
            .partition
            .start_verification(producer.id, producer.epoch, header.base_sequence, adds)
            .await;
        target.origin = match &started {
            Ok(guard) => Ok(Origin::Transaction { guard: *guard }),
            Err(AppendError::Refused(error)) if error.is_final() => {
                Err((error.code(), Some(Str::from(error.to_string()))))
            }
            Err(error) => Err((error.code(), None)),
        };
        if matches!(started, Ok(Some(_))) {
            guarded.push(target);
        }
    }
    if guarded.is_empty() || !verifier.is_required(producer, adds) {
        return;
    }
    let name = |target: &&mut Target| (target.partition.topic.clone(), target.partition.id.partition);
    let partitions = guarded.iter().map(name).collect();
    let codes = verifier.verify(transactional_id, producer, partitions, adds).await;
    assert_eq!(codes.len(), guarded.len(), "the verifier returns a code for each partition");
    for (target, code) in guarded.into_iter().zip(codes).filter(|(_, code)| code.is_error()) {
        target.origin = Err(refusal(code, version));
    }
}

/// Converts an error of the coordinator into one that producers of this version handle.
fn refusal(code: ErrorCode, version: i16) -> Refusal {
    use ErrorCode as E;
    match code {
        E::TransactionAbortable if version >= KNOWS_ABORTABLE_FROM => (code, None),
        E::TransactionAbortable | E::InvalidTxnState => (
            E::InvalidTxnState,
            Some(Str::from("the producer has not added this partition to an open transaction")),
        ),
        E::ConcurrentTransactions if version >= ADDS_PARTITIONS_FROM => (code, None),
        // All producers retry after NOT_ENOUGH_REPLICAS, and do not refresh their metadata.
        E::ConcurrentTransactions
        | E::NotCoordinator
        | E::CoordinatorNotAvailable
        | E::CoordinatorLoadInProgress
        | E::NetworkException => {
            let message = format!("the transaction coordinator could not verify the batch: {}", code.name());
            (E::NotEnoughReplicas, Some(Str::from(message)))
        }
        _ => (code, None),
    }
}
