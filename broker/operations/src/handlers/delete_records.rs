//! DeleteRecords (key 21, KIP-107): deletes the records below an offset.
//!
//! The response contains the low watermark, the smallest log start offset among the live replicas. The broker responds
//! after all of them have advanced and checkpointed their log start offset, so the deletion survives any crash. Kafka
//! does not wait for these checkpoints, so they do not count against the client's time-out, which limits only the wait
//! for lagging replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use broker::handlers::relay;
use futures_util::{StreamExt, stream};
use host::Instant;
use metadata::Image;
use metadata::ownership::Owner;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::{ErrorCode, Str, bounds};
use replica::cluster::topic_view;
use replica::errors::Coded;
use replica::partition::{Partition, Role};
use replica::replication::deleted_files;
use wire::{Context, Operation, Reply, Resource};

/// The deletion of a segment waits for two syncs.
const DELETIONS_AT_ONCE: usize = 64;
/// How long the leader may take to write its log start.
const OWN_WRITE_MAX: Duration = Duration::from_secs(30);
/// How long followers may take to write theirs, regardless of the client's time-out.
const FOLLOWERS_WRITE_MAX: Duration = Duration::from_secs(1);

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: DeleteRecordsRequest,
) -> Reply<DeleteRecordsResponse> {
    relay::handle(broker, cx, request, handle_here).await
}

async fn handle_here(
    broker: Arc<Broker>,
    cx: Context,
    request: DeleteRecordsRequest,
) -> Reply<DeleteRecordsResponse> {
    let image = broker.metadata.current();
    let mut response = DeleteRecordsResponse::default();
    let mut waiting = Vec::new();
    for (at, (name, requested)) in by_partition(&request).into_iter().enumerate() {
        let checked =
            check(&broker, &cx, &image, name, request.force).and_then(|()| broker.check_access(&cx));
        let mut partitions = Vec::with_capacity(requested.len());
        let (broker, image) = (&broker, &image);
        let deletions = stream::iter(requested).map(|(index, offset)| async move {
            match checked {
                Ok(()) => (index, delete(broker, image, name, (index, offset)).await),
                Err(error) => (index, Err(error)),
            }
        });
        for (partition_index, deleted) in deletions.buffered(DELETIONS_AT_ONCE).collect::<Vec<_>>().await {
            let (low_watermark, error) = match deleted {
                Ok((partition, start)) => {
                    waiting.push(((at, partitions.len()), partition, start));
                    (start.0, ErrorCode::None)
                }
                Err(error) => (-1, error),
            };
            let error_code = error.code();
            let result = DeleteRecordsPartitionResult {
                partition_index,
                low_watermark,
                error_code,
                ..Default::default()
            };
            partitions.push(result);
        }
        let name = name.clone();
        response.topics.push(DeleteRecordsTopicResult { name, partitions, ..Default::default() });
    }
    let limit = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let began = broker.host.clock().now();
    let deadline = began + limit.min(bounds::CLIENT_WAIT_MAX);
    Reply::later(async move {
        for (_, partition, start) in &waiting {
            // A time-out is reported below.
            let _ =
                followed(&broker, partition, *start, deadline.max(began + OWN_WRITE_MAX), |_, _| false).await;
        }
        let deadline = deadline.max(broker.host.clock().now() + FOLLOWERS_WRITE_MAX);
        for ((topic, at), partition, start) in waiting {
            let reply = &mut response.topics[topic].partitions[at];
            let is_alive = |image: &Image, id| image.cluster.is_active(id);
            match followed(&broker, &partition, start, deadline, is_alive).await {
                Ok(low_watermark) => reply.low_watermark = low_watermark.0,
                Err(error) => (reply.low_watermark, reply.error_code) = (-1, error.code()),
            }
        }
        response
    })
}

/// The requested offset of each partition. As in Kafka, the last offset of a repeated partition wins, and the response
/// omits topics without partitions.
fn by_partition(request: &DeleteRecordsRequest) -> BTreeMap<&Str, BTreeMap<i32, i64>> {
    let mut topics: BTreeMap<&Str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let offsets = topics.entry(&topic.name).or_default();
        offsets
            .extend(topic.partitions.iter().map(|requested| (requested.partition_index, requested.offset)));
    }
    topics
}

/// Waits until the logs of this replica and of all relevant followers start at `start` or later. Returns the smallest
/// log start offset.
async fn followed(
    broker: &Broker,
    partition: &Partition,
    start: Offset,
    deadline: Instant,
    counts: impl Fn(&Image, i32) -> bool,
) -> Result<Offset, ErrorCode> {
    loop {
        // Subscribe before checking, so that no change is missed.
        let moved = partition.log_start_moved();
        let image = broker.metadata.current();
        let low_watermark = partition.low_watermark(|id| counts(&image, id));
        // A former leader has forgotten its followers, so the value would be only its own.
        if partition.role() != Role::Leader {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if low_watermark >= start {
            return Ok(low_watermark);
        }
        if broker.host.clock().timeout_at(deadline, moved).await.is_err() {
            return Err(ErrorCode::RequestTimedOut);
        }
    }
}

fn check(broker: &Broker, cx: &Context, image: &Image, topic: &str, force: bool) -> Result<(), ErrorCode> {
    if !relay::is_relayed(broker, cx) && !cx.allowed(Operation::Delete, Resource::topic(topic)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    match image.topics.by_name(topic) {
        None => Err(ErrorCode::UnknownTopicOrPartition),
        Some(_) if topic_view::is_internal(topic) => Err(ErrorCode::InvalidTopicException),
        Some(_) if !force && Owner::of_topic(image, topic).is_some() => Err(ErrorCode::PolicyViolation),
        Some(_) => Ok(()),
    }
}

async fn delete(
    broker: &Broker,
    image: &Image,
    topic: &str,
    (index, offset): (i32, i64),
) -> Result<(Arc<Partition>, Offset), ErrorCode> {
    let known = image.topics.by_name(topic).filter(|topic| topic.partition(index).is_some());
    let known = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let id = PartitionId { topic_id: known.id, partition: index };
    let partition = broker.replicas.find(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let settings = partition.settings(image, &broker.config.server, broker.config.node_id);
    if settings.retention.is_none() {
        // Deleting records from a compact-only topic would lose keys.
        return Err(ErrorCode::PolicyViolation);
    }
    let start = partition.delete_records(offset).await.map_err(|error| error.code())?;
    deleted_files::remove_later(&broker.host, &broker.log_dirs, &partition, settings.file_delete_delay);
    Ok((partition, start))
}
