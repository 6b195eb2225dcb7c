//! OffsetFetch (key 9): returns committed offsets. A request has one group up to version 7, and a list after that
//! (KIP-709). From version 10 on it identifies topics by id.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordination::coordinators::response_of;
use coordinator::{Fetch, FetchedOffset, GroupOperation, TopicPartition};
use futures_util::future::join_all;
use metadata::{Image, Mirror};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::{ErrorCode, Str, Uuid};
use wire::{BoxFuture, Context, Operation, Reply, Resource};

use super::access::Access;
use crate::broker::Broker;

type PendingOffsets = BoxFuture<'static, Result<Vec<FetchedOffset>, ErrorCode>>;

/// The pending part of the response for one group.
struct PendingGroup {
    group: OffsetFetchRequestGroup,
    /// Topics that do not go to the coordinator, because the client is not authorized or the id is unknown.
    refused: Vec<(Str, Uuid, Vec<i32>, ErrorCode)>,
    /// The other topics in the order of the request, each with its number of partitions.
    submitted: Vec<(Str, Uuid, usize)>,
    offsets: PendingOffsets,
}

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: OffsetFetchRequest,
) -> Reply<OffsetFetchResponse> {
    let image = broker.metadata.current();
    let groups = if cx.version >= 8 { request.groups.clone() } else { vec![as_group(&request)] };
    let is_only_group = groups.len() == 1;
    let waiting: Vec<PendingGroup> = groups
        .into_iter()
        .map(|group| start_group(&broker, &cx, &image, group, request.require_stable, is_only_group))
        .collect();
    Reply::later(async move {
        let mut responses = join_all(waiting.into_iter().map(|one| group_response(&cx, &image, one))).await;
        match cx.version {
            8.. => OffsetFetchResponse { groups: responses, ..Default::default() },
            _ => as_one(responses.pop().expect("one group was asked for")),
        }
    })
}

/// Converts an older request to the layout of version 8.
fn as_group(request: &OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.as_ref().map(|topics| {
        let one = |topic: &protocol::messages::offset_fetch_request::OffsetFetchRequestTopic| {
            OffsetFetchRequestTopics {
                name: topic.name.clone(),
                partition_indexes: topic.partition_indexes.clone(),
                ..Default::default()
            }
        };
        topics.iter().map(one).collect()
    });
    OffsetFetchRequestGroup { group_id: request.group_id.clone(), topics, ..Default::default() }
}

fn start_group(
    broker: &Arc<Broker>,
    cx: &Context,
    image: &Image,
    group: OffsetFetchRequestGroup,
    require_stable: bool,
    is_only_group: bool,
) -> PendingGroup {
    let mut refused = Vec::new();
    let mut submitted = Vec::new();
    let may_describe = |resource: Resource<'_>| cx.allowed(Operation::Describe, resource);
    let access = match may_describe(Resource::group(&group.group_id)) {
        true => broker.check_access(cx),
        false => Err(ErrorCode::GroupAuthorizationFailed),
    };
    if let Err(error) = access {
        let offsets = Box::pin(std::future::ready(Err(error)));
        return PendingGroup { group, refused, submitted, offsets };
    }
    let mut partitions = group.topics.as_ref().map(|_| Vec::new());
    for topic in group.topics.iter().flatten() {
        let by_id = cx.version >= 10;
        let name = match by_id {
            true => image.topics.by_id(topic.topic_id).map(|known| known.name.clone()),
            false => Some(topic.name.clone()),
        };
        // A deleted topic has no offsets, whether it is requested by id or by name. An error would make the Java
        // consumer retry, which would delay its other partitions.
        let deleted = broker.metadata.deleted_topics().name(topic.topic_id).filter(|_| name.is_none());
        let was_deleted = deleted.is_some();
        let name = name.or(deleted);
        let error = match &name {
            None => Some(ErrorCode::UnknownTopicId),
            Some(name) if !may_describe(Resource::topic(name)) => Some(ErrorCode::TopicAuthorizationFailed),
            Some(_) => None,
        };
        match (error, name) {
            (None, Some(name)) => {
                // There may be a new topic of this name.
                let name = if was_deleted { Str::default() } else { name };
                let indexes = topic.partition_indexes.iter().map(|index| (name.clone(), *index));
                partitions.get_or_insert_default().extend(indexes);
                submitted.push((name, topic.topic_id, topic.partition_indexes.len()));
            }
            (error, _) => {
                let error = error.unwrap_or(ErrorCode::UnknownTopicId);
                let indexes = topic.partition_indexes.clone();
                refused.push((topic.name.clone(), topic.topic_id, indexes, error));
            }
        }
    }
    // A consumer must not get the old offsets of a replaced coordinator. Lists of all offsets need no other node.
    let needs_latest =
        require_stable || (is_only_group && partitions.is_some() && !security::is_from_broker(cx));
    let confirmation =
        needs_latest.then(|| broker.groups.confirmation(&group.group_id, broker.link_security.as_ref()));
    let fetch =
        Fetch { group: group.group_id.clone(), member: member_of(&group), partitions, require_stable };
    let pending = submit(broker, cx, image, fetch, is_only_group);
    let offsets = Box::pin(async move {
        let fetched = pending.await?;
        let Some(confirmation) = confirmation else { return Ok(fetched) };
        Box::pin(confirmation).await?;
        Ok(fetched)
    });
    PendingGroup { group, refused, submitted, offsets }
}

/// The id and the epoch of the member. An admin client sends neither.
fn member_of(group: &OffsetFetchRequestGroup) -> Option<(Str, i32)> {
    let names_itself = group.member_id.is_some() || group.member_epoch >= 0;
    names_itself.then(|| (group.member_id.clone().unwrap_or_default(), group.member_epoch))
}

/// Submits the fetch. A consumer that uses `assign()` never joins, so it waits here for a mirror to copy its offsets.
///
/// A consumer names one group and its partitions. Other requests come from tools and never wait for a source.
fn submit(
    broker: &Arc<Broker>,
    cx: &Context,
    image: &Image,
    fetch: Fetch,
    is_only_group: bool,
) -> PendingOffsets {
    // Tools, such as the restore itself, fetch all offsets of a group.
    if fetch.partitions.as_ref().is_some_and(|named| !named.is_empty())
        && let Err(error) = broker.check_access_as(cx, Access::Resume)
    {
        return Box::pin(std::future::ready(Err(error)));
    }
    let group = fetch.group.clone();
    // A mirror may be about to create a topic that does not exist.
    let may_be_copy = |(topic, _): &TopicPartition| {
        image.topics.by_name(topic).is_none() || Mirror::of_topic(image, topic).is_some()
    };
    if is_only_group
        && let Some(admission) = broker.mirrors.admission(&group)
        && fetch.partitions.iter().flatten().any(may_be_copy)
    {
        let broker = Arc::clone(broker);
        return Box::pin(async move {
            admission.await?;
            let pending = broker.groups.submit(&group, |ticket| GroupOperation::Fetch(fetch, ticket));
            response_of(pending).await.flatten()
        });
    }
    let pending = broker.groups.submit(&group, |ticket| GroupOperation::Fetch(fetch, ticket));
    Box::pin(async move { response_of(pending).await.flatten() })
}

async fn group_response(cx: &Context, image: &Image, waiting: PendingGroup) -> OffsetFetchResponseGroup {
    let mut response =
        OffsetFetchResponseGroup { group_id: waiting.group.group_id.clone(), ..Default::default() };
    let fetched = match waiting.offsets.await {
        Ok(fetched) => fetched,
        Err(error) if cx.version < 2 => {
            // Version 1 has only per-partition error codes.
            let all = waiting.group.topics.iter().flatten();
            let refused = all.map(|t| (t.name.clone(), t.topic_id, t.partition_indexes.clone(), error));
            response.topics = refused.map(refused_topic).collect();
            return response;
        }
        Err(error) => {
            response.error_code = error.code();
            return response;
        }
    };
    if waiting.group.topics.is_none() {
        response.topics = all_topics(cx, image, fetched);
        return response;
    }
    let mut fetched = fetched.into_iter().map(partition_response);
    for (name, topic_id, count) in waiting.submitted {
        let partitions = fetched.by_ref().take(count).collect();
        response.topics.push(OffsetFetchResponseTopics { name, topic_id, partitions, ..Default::default() });
    }
    response.topics.extend(waiting.refused.into_iter().map(refused_topic));
    response
}

/// The response to a request for all offsets. It omits topics that the client may not describe, and from version 10 on
/// deleted topics, which have no id.
fn all_topics(cx: &Context, image: &Image, fetched: Vec<FetchedOffset>) -> Vec<OffsetFetchResponseTopics> {
    let mut topics: BTreeMap<Str, Vec<OffsetFetchResponsePartitions>> = BTreeMap::new();
    for one in fetched {
        let (topic, _) = one.partition.clone();
        let partition = partition_response(one);
        topics.entry(topic).or_default().push(partition);
    }
    let mut all = Vec::with_capacity(topics.len());
    for (name, partitions) in topics {
        let id = image.topics.by_name(&name).map(|topic| topic.id);
        let is_hidden = !cx.allowed(Operation::Describe, Resource::topic(&name));
        if is_hidden || (cx.version >= 10 && id.is_none()) {
            continue;
        }
        let topic_id = id.unwrap_or(Uuid::ZERO);
        all.push(OffsetFetchResponseTopics { name, topic_id, partitions, ..Default::default() });
    }
    all
}

fn nothing((_, partition): &TopicPartition) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: *partition,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::default()),
        ..Default::default()
    }
}

fn partition_response(fetched: FetchedOffset) -> OffsetFetchResponsePartitions {
    let nothing = nothing(&fetched.partition);
    match fetched.committed {
        Ok(None) => nothing,
        Ok(Some(committed)) => OffsetFetchResponsePartitions {
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            metadata: Some(committed.metadata),
            ..nothing
        },
        Err(error) => OffsetFetchResponsePartitions { error_code: error.code(), ..nothing },
    }
}

fn refused_topic(
    (name, topic_id, indexes, error): (Str, Uuid, Vec<i32>, ErrorCode),
) -> OffsetFetchResponseTopics {
    let partition = |index: i32| OffsetFetchResponsePartitions {
        error_code: error.code(),
        ..nothing(&(Str::default(), index))
    };
    let partitions = indexes.into_iter().map(partition).collect();
    OffsetFetchResponseTopics { name, topic_id, partitions, ..Default::default() }
}

/// Converts a response to the layout before version 8.
fn as_one(group: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    let partition = |p: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: p.partition_index,
        committed_offset: p.committed_offset,
        committed_leader_epoch: p.committed_leader_epoch,
        metadata: p.metadata,
        error_code: p.error_code,
        ..Default::default()
    };
    let topic = |t: OffsetFetchResponseTopics| OffsetFetchResponseTopic {
        name: t.name,
        partitions: t.partitions.into_iter().map(partition).collect(),
        ..Default::default()
    };
    OffsetFetchResponse {
        topics: group.topics.into_iter().map(topic).collect(),
        error_code: group.error_code,
        ..Default::default()
    }
}
