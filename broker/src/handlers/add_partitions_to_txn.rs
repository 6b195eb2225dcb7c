//! AddPartitionsToTxn (key 24): adds partitions to a transaction, or checks that it contains them.
//!
//! Clients send versions 0 to 3. The leaders of partitions send the later versions.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;

use coordination::transactions::{Addition, by_topic, for_client};
use coordinator::{Producer, TopicPartition};
use futures_util::future::Either;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ErrorCode, Str};
use replica::cluster::topic_view::is_internal;
use security::is_from_broker;
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

const FIRST_BROKER_VERSION: i16 = 4;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: AddPartitionsToTxnRequest,
) -> Reply<AddPartitionsToTxnResponse> {
    let mut response = AddPartitionsToTxnResponse::default();
    if cx.version < FIRST_BROKER_VERSION {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            topics: request.v3_and_below_topics,
            ..Default::default()
        };
        let result = add(&broker, &cx, transaction);
        return Reply::later(async move {
            response.results_by_topic_v3_and_below = result.await.topic_results;
            response
        });
    }
    if !cx.allowed(Operation::ClusterAction, Resource::CLUSTER) {
        response.error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return Reply::Now(response);
    }
    if is_from_broker(&cx) {
        // Exempts the connection from request quotas. It carries the requests of all producers.
        cx.mark_as_follower();
    }
    let results: Vec<_> = request.transactions.into_iter().map(|one| add(&broker, &cx, one)).collect();
    Reply::later(async move {
        for result in results {
            response.results_by_transaction.push(result.await);
        }
        response
    })
}

/// Adds all partitions or none.
fn add(
    broker: &Broker,
    cx: &Context,
    transaction: AddPartitionsToTxnTransaction,
) -> impl Future<Output = AddPartitionsToTxnResult> + use<> {
    let id = transaction.transactional_id;
    let version = cx.version;
    let mut partitions = BTreeSet::new();
    for topic in &transaction.topics {
        partitions.extend(topic.partitions.iter().map(|index| (topic.name.clone(), *index)));
    }
    let is_broker = version >= FIRST_BROKER_VERSION;
    let may_use_id = is_broker || cx.allowed(Operation::Write, Resource::transactional_id(&id));
    let may_write =
        |name: &str| is_broker || !is_internal(name) && cx.allowed(Operation::Write, Resource::topic(name));
    let refusal = |partition: &TopicPartition| {
        if !may_use_id {
            ErrorCode::TransactionalIdAuthorizationFailed
        } else if !may_write(&partition.0) {
            ErrorCode::TopicAuthorizationFailed
        } else if let Err(error) = broker.check_access(cx) {
            error
        } else if !broker.transactions.knows(partition) {
            ErrorCode::UnknownTopicOrPartition
        } else {
            ErrorCode::OperationNotAttempted
        }
    };
    let refusals: Vec<ErrorCode> = partitions.iter().map(refusal).collect();
    let is_valid = may_use_id && refusals.iter().all(|error| *error == ErrorCode::OperationNotAttempted);
    // As in Kafka, a response with one code for the whole transaction keeps repeated partitions and empty topics.
    let topics: Vec<(Str, Vec<i32>)> = match !may_use_id || is_valid && !transaction.verify_only {
        true => transaction.topics.into_iter().map(|topic| (topic.name, topic.partitions)).collect(),
        false => by_topic(partitions.iter().cloned()).collect(),
    };
    let errors = if is_valid {
        let producer = Producer { id: transaction.producer_id, epoch: transaction.producer_epoch };
        let addition = match (is_broker, transaction.verify_only) {
            (false, _) => Addition::ByClient,
            (true, false) => Addition::ByLeader,
            (true, true) => Addition::VerifyOnly,
        };
        Either::Left(broker.transactions.add_partitions(
            &id,
            producer,
            partitions.iter().cloned().collect(),
            addition,
        ))
    } else {
        Either::Right(ready(refusals))
    };
    async move {
        let errors = errors.await.into_iter().map(|error| for_client(error, version >= 2));
        let errors = partitions.into_iter().zip(errors).collect();
        let topic_results = topics.into_iter().map(|topic| topic_result(topic, &errors)).collect();
        AddPartitionsToTxnResult { transactional_id: id, topic_results, ..Default::default() }
    }
}

fn topic_result(
    (name, indexes): (Str, Vec<i32>),
    errors: &BTreeMap<TopicPartition, ErrorCode>,
) -> AddPartitionsToTxnTopicResult {
    let result = |partition_index| AddPartitionsToTxnPartitionResult {
        partition_index,
        partition_error_code: errors[&(name.clone(), partition_index)].code(),
        ..Default::default()
    };
    let results_by_partition = indexes.into_iter().map(result).collect();
    AddPartitionsToTxnTopicResult { name, results_by_partition, ..Default::default() }
}
