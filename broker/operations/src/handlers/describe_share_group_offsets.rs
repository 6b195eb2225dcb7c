//! DescribeShareGroupOffsets (key 90, KIP-932 and KIP-1226): the start offsets and the lag of share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::Broker;
use coordinator::share_state::StateResult;
use coordinator::{ShareOperation, ShareStateChange, TopicPartition};
use metadata::Topics;
use protocol::ids::PartitionId;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as RequestTopic;
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use protocol::{CollectMap, ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

use super::repeated_groups::RepeatedGroups;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DescribeShareGroupOffsetsRequest,
) -> Reply<DescribeShareGroupOffsetsResponse> {
    if request.in_flight {
        return Reply::Now(super::share_in_flight::describe(&broker, &cx, &request));
    }
    Reply::later(async move {
        let (mut groups, mut repeated) = (Vec::new(), RepeatedGroups::default());
        for group in request.groups {
            let group_id = group.group_id;
            groups.push(match describe(&broker, &cx, &group_id, group.topics, &mut repeated).await {
                Ok(topics) => ResponseGroup { group_id, topics, ..Default::default() },
                Err(error) => ResponseGroup { group_id, error_code: error.code(), ..Default::default() },
            });
        }
        DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
    })
}

async fn describe(
    broker: &Broker,
    cx: &Context,
    group: &Str,
    requested: Option<Vec<RequestTopic>>,
    repeated: &mut RepeatedGroups,
) -> Result<Vec<ResponseTopic>, ErrorCode> {
    broker.groups.check_share_access(cx, Operation::Describe, group)?;
    repeated.check(group)?;
    let image = broker.metadata.current();
    let requested = match requested {
        Some(requested) => requested,
        None => {
            let pending = broker
                .groups
                .submit_share(group, |ticket| ShareOperation::Partitions(group.clone(), ticket))?;
            visible_topics(cx, &image.topics, &pending.await?)
        }
    };
    let mut topics: Vec<_> =
        requested.into_iter().map(|topic| without_offsets(cx, &image.topics, topic)).collect();

    let (ids, names) = existing_partitions(&image.topics, &topics);
    let states = broker.groups.share_calls().summaries(group, &ids).await;
    let started = names.into_iter().zip(&states).filter_map(|(name, state)| {
        let state = state.as_ref().ok()?;
        (state.start_offset >= 0 && state.delivery_complete_count >= 0).then_some((name, state))
    });
    let started = started.collect();
    let lags = broker.group_lag.of_share_group(group, started).await;
    let states: BTreeMap<PartitionId, StateResult> = ids.into_iter().zip(states).collect_map();
    for topic in &mut topics {
        for response in &mut topic.partitions {
            let partition = response.partition_index;
            if let Some(state) = states.get(&PartitionId { topic_id: topic.topic_id, partition }) {
                fill(response, state, lags.get(&(topic.topic_name.clone(), partition)));
            }
        }
    }
    Ok(topics)
}

/// Groups ordered partitions by topic, and omits the topics that the client may not describe.
fn visible_topics(cx: &Context, topics: &Topics, partitions: &[PartitionId]) -> Vec<RequestTopic> {
    let by_topic = partitions.chunk_by(|one, next| one.topic_id == next.topic_id).filter_map(|ids| {
        let topic_name = topics.by_id(ids[0].topic_id)?.name.clone();
        Some(RequestTopic {
            topic_name,
            partitions: ids.iter().map(|id| id.partition).collect(),
            ..Default::default()
        })
    });
    by_topic.filter(|topic| cx.allowed(Operation::Describe, Resource::topic(&topic.topic_name))).collect()
}

/// An unknown or forbidden topic gets no id. An unknown topic or partition is not an error, as in Kafka.
fn without_offsets(cx: &Context, topics: &Topics, requested: RequestTopic) -> ResponseTopic {
    let RequestTopic { topic_name, partitions, .. } = requested;
    let (topic_id, error) = match cx.allowed(Operation::Describe, Resource::topic(&topic_name)) {
        true => (topics.id(&topic_name), ErrorCode::None),
        false => (None, ErrorCode::TopicAuthorizationFailed),
    };
    let partitions = partitions.into_iter().map(|partition_index| ResponsePartition {
        partition_index,
        start_offset: ShareStateChange::NO_OFFSET,
        error_code: error.code(),
        ..Default::default()
    });
    ResponseTopic {
        topic_name,
        topic_id: topic_id.unwrap_or_default(),
        partitions: partitions.collect(),
        ..Default::default()
    }
}

/// Each partition once, by id and by name.
fn existing_partitions(
    topics: &Topics,
    responses: &[ResponseTopic],
) -> (Vec<PartitionId>, Vec<TopicPartition>) {
    let (mut ids, mut names, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    for ResponseTopic { topic_name, topic_id, partitions, .. } in responses {
        for partition in partitions.iter().map(|partition| partition.partition_index) {
            if topics.partition(*topic_id, partition).is_some() && seen.insert((*topic_id, partition)) {
                names.push((topic_name.clone(), partition));
                ids.push(PartitionId { topic_id: *topic_id, partition });
            }
        }
    }
    (ids, names)
}

/// The lag stays -1 if the partition has no start offset yet, or if its leader does not respond.
fn fill(response: &mut ResponsePartition, state: &StateResult, lag: Option<&i64>) {
    match state {
        Ok(state) => {
            (response.start_offset, response.leader_epoch) = (state.start_offset, state.leader_epoch);
            response.lag = lag.copied().unwrap_or(-1);
        }
        Err(ErrorCode::UnknownTopicOrPartition) => {}
        // Kafka returns no error here, so its clients cannot distinguish an outage from a group without offsets.
        Err(error) => response.error_code = error.code(),
    }
}
