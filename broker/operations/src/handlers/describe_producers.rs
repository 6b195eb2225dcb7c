//! DescribeProducers (key 61, KIP-664): the producers and open transactions of a partition.

mod comparison;
mod lost_objects;
mod stored_batches;

use std::ops::Range;
use std::sync::Arc;

use metadata::{Image, topic_name};
use protocol::ErrorCode;
use protocol::Str;
use protocol::ids::PartitionId;
use protocol::messages::describe_producers_response::{
    DamagedRange, PartitionResponse, ProducerState, TopicResponse,
};
use protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use replica::errors::Coded;
use wire::{Context, Operation, Reply, Resource};

use crate::server::BrokerServer;

pub async fn handle(
    broker: Arc<BrokerServer>,
    cx: Context,
    request: DescribeProducersRequest,
) -> Reply<DescribeProducersResponse> {
    if request.batch_action != 0 {
        return Reply::later(async move { stored_batches::handle(&broker, &cx, &request).await });
    }
    let image = broker.metadata.current();
    let mut response = DescribeProducersResponse::default();
    for topic in &request.topics {
        let checked = check(&cx, &image, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for index in &topic.partition_indexes {
            let found = match &checked {
                Ok(()) => find(&broker, &image, &topic.name, *index).await,
                Err(refusal) => Err(refusal.clone()),
            };
            let mut reply = PartitionResponse { partition_index: *index, ..Default::default() };
            match found {
                Ok(active_producers) => reply.active_producers = active_producers,
                Err((error, message)) => {
                    reply.error_code = error.code();
                    reply.error_message = message.map(Str::from);
                }
            }
            partitions.push(reply);
        }
        response.topics.push(TopicResponse { name: topic.name.clone(), partitions, ..Default::default() });
    }
    Reply::Now(response)
}

type Refusal = (ErrorCode, Option<String>);

fn check(cx: &Context, image: &Image, topic: &str) -> Result<(), Refusal> {
    topic_name::check(topic).map_err(|why| (ErrorCode::InvalidTopicException, Some(why)))?;
    if !cx.allowed(Operation::Read, Resource::topic(topic)) {
        let message = "Topic authorization failed.".to_owned();
        return Err((ErrorCode::TopicAuthorizationFailed, Some(message)));
    }
    match image.topics.by_name(topic) {
        Some(_) => Ok(()),
        None => {
            let message = "This server does not host this topic-partition.".to_owned();
            Err((ErrorCode::UnknownTopicOrPartition, Some(message)))
        }
    }
}

async fn find(
    broker: &BrokerServer,
    image: &Image,
    topic: &str,
    index: i32,
) -> Result<Vec<ProducerState>, Refusal> {
    let known = image.topics.by_name(topic).filter(|topic| topic.partition(index).is_some());
    let known = known.ok_or((ErrorCode::UnknownTopicOrPartition, None))?;
    let id = PartitionId { topic_id: known.id, partition: index };
    let partition = broker.replicas.find(id).ok_or((ErrorCode::NotLeaderOrFollower, None))?;
    let producers = partition.producers().await.map_err(|error| (error.code(), None))?;
    let state = |(id, producer): (i64, storage::Producer)| ProducerState {
        producer_id: id,
        producer_epoch: i32::from(producer.epoch),
        last_sequence: producer.last_sequence(),
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction_first_offset.unwrap_or(-1),
    };
    Ok(producers.into_iter().map(state).collect())
}

fn damaged_range(offsets: &Range<i64>, file: &str, state: &'static str) -> DamagedRange {
    DamagedRange {
        first_offset: offsets.start,
        last_offset: offsets.end - 1,
        file: Str::from(file),
        state: Str::from_static(state),
        ..Default::default()
    }
}
