//! TxnOffsetCommit (key 28): stores offsets of a group that take effect when the producer's transaction commits.
//!
//! Topics and partitions are checked as for OffsetCommit. The group's partition of `__consumer_offsets` must belong to
//! the transaction, or it would never get a marker.

use std::sync::Arc;

use coordination::coordinators::{PendingResponse, locate, response_of};
use coordination::group_coordinator::protection;
use coordinator::{Commit, GroupOperation, Producer, check_group_id};
use protocol::batch::NO_SEQUENCE;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use protocol::{ErrorCode, InternalTopic, Str};
use replica::errors::Coded;
use wire::{Context, Operation, Reply, Resource};

use super::offset_commit::{prepare, refused};
use crate::broker::Broker;

/// From this version on, the request itself adds the partition to the transaction (KIP-890).
const ADDS_PARTITION_VERSION: i16 = 5;
/// The first version with topic ids and with the error codes of consumer groups (KIP-1319).
const TOPIC_ID_VERSION: i16 = 6;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: TxnOffsetCommitRequest,
) -> Reply<TxnOffsetCommitResponse> {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let transactional_id = request.transactional_id.clone();
    let version = cx.version;
    let request = as_offset_commit(request);
    if !cx.allowed(Operation::Write, Resource::transactional_id(&transactional_id)) {
        return Reply::Now(response(refused(&request, ErrorCode::TransactionalIdAuthorizationFailed)));
    }
    if !cx.allowed(Operation::Read, Resource::group(&request.group_id)) {
        return Reply::Now(response(refused(&request, ErrorCode::GroupAuthorizationFailed)));
    }
    if let Err(error) = broker.check_access(&cx) {
        return Reply::Now(response(refused(&request, error)));
    }
    let (commit, mut draft) = prepare(&broker, &cx, &request, version >= TOPIC_ID_VERSION);
    // For the producer, a success means that its transaction is open, even if all topics were deleted.
    if commit.offsets.is_empty() && draft.discarded().next().is_none() {
        return Reply::Now(response(draft.finish(Ok(Vec::new()))));
    }
    // The connection waits for the verification, so that a later commit cannot overtake this one.
    let pending = submit(&broker, &transactional_id, producer, commit).await;
    Reply::later(async move {
        let result = response_of(pending).await.flatten().map_err(|error| client_error(error, version));
        if let Err(error) = result {
            draft.discarded().for_each(|partition| partition.error_code = error.code());
        }
        response(draft.finish(result))
    })
}

/// Verifies the transaction and queues the commit. Cancellation is safe: the transaction coordinator ends a transaction
/// whether or not its partitions were written to.
async fn submit(
    broker: &Broker,
    transactional_id: &Str,
    producer: Producer,
    commit: Commit,
) -> Result<PendingResponse<Result<Vec<ErrorCode>, ErrorCode>>, ErrorCode> {
    let group = commit.group.clone();
    let adds = commit.version >= ADDS_PARTITION_VERSION;
    check_group_id(&group)?;
    protection::check_transaction(&broker.metadata.current(), &group, transactional_id)
        .map_err(|it| it.code)?;
    locate(&broker.metadata.current(), InternalTopic::ConsumerOffsets, &group)
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let partition = broker.groups.partition(&group)?;
    let guard = partition.start_verification(producer.id, producer.epoch, NO_SEQUENCE, adds).await;
    let guard = guard.map_err(|error| error.code())?;
    if guard.is_some() && broker.verifier.is_required(producer, adds) {
        let topic = Str::from_static(InternalTopic::ConsumerOffsets.name());
        let partitions = vec![(topic, partition.id.partition)];
        let codes = broker.verifier.verify(transactional_id, producer, partitions, adds).await;
        if let Some(error) = codes.into_iter().find(|code| *code != ErrorCode::None) {
            // A fail-over loses all transactional ids. In this response, Java does not know the code for that, and Kafka
            // Streams would stop. It recovers from being fenced.
            let is_lost = error == ErrorCode::InvalidProducerIdMapping
                && broker.metadata.current().configs.pair().is_some_and(|pair| pair.failover_epoch > 0);
            return Err(if is_lost { ErrorCode::InvalidProducerEpoch } else { error });
        }
    }
    broker.groups.submit_transactional(&group, producer, guard, |ticket| {
        GroupOperation::CommitInTransaction { commit, producer_id: producer.id, ticket }
    })
}

/// Maps an error to a code that clients of this version handle.
fn client_error(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch if version < TOPIC_ID_VERSION => {
            ErrorCode::IllegalGeneration
        }
        ErrorCode::TransactionAbortable if version < 4 => ErrorCode::InvalidTxnState,
        ErrorCode::NetworkException | ErrorCode::CoordinatorLoadInProgress => match version {
            ..2 => ErrorCode::CoordinatorNotAvailable,
            2.. => ErrorCode::CoordinatorLoadInProgress,
        },
        ErrorCode::NotEnoughReplicas => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        other => other,
    }
}

fn as_offset_commit(request: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| OffsetCommitRequestPartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            committed_metadata: partition.committed_metadata,
            ..Default::default()
        });
        let name = topic.name;
        let topic_id = topic.topic_id;
        OffsetCommitRequestTopic { name, topic_id, partitions: partitions.collect(), ..Default::default() }
    });
    OffsetCommitRequest {
        group_id: request.group_id,
        generation_id_or_member_epoch: request.generation_id_or_member_epoch,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        retention_time_ms: -1,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn response(response: OffsetCommitResponse) -> TxnOffsetCommitResponse {
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: partition.error_code,
            ..Default::default()
        });
        let name = topic.name;
        let topic_id = topic.topic_id;
        TxnOffsetCommitResponseTopic {
            name,
            topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_versions_get_error_codes_that_they_know() {
        for (error, first_version, older) in [
            (ErrorCode::GroupIdNotFound, 6, ErrorCode::IllegalGeneration),
            (ErrorCode::StaleMemberEpoch, 6, ErrorCode::IllegalGeneration),
            (ErrorCode::TransactionAbortable, 4, ErrorCode::InvalidTxnState),
            (ErrorCode::CoordinatorLoadInProgress, 2, ErrorCode::CoordinatorNotAvailable),
        ] {
            assert_eq!(client_error(error, first_version), error);
            assert_eq!(client_error(error, first_version - 1), older);
        }
    }
}
