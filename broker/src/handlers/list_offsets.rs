//! ListOffsets (key 2): looks up an offset by timestamp or by one of these special values.
//!
//! ```text
//!   -1 latest   -2 earliest   -3 largest timestamp (7+)   -4 earliest on this disk (8+)
//!   -5 last in tiered storage (9+)   -6 first not yet in tiered storage (11+)     0 and more: a time in ms
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use metadata::Image;
use protocol::config::Value;
use protocol::ids::PartitionId;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use protocol::{ErrorCode, Str, bounds};
use replica::errors::Coded;
use replica::partition::waiters::Isolation;
use replica::partition::{OffsetError, OffsetQuery, Partition};
use wire::{Context, Operation, Reply, Resource};

use super::relay;
use crate::broker::Broker;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The replica id of a diagnostic tool, which any replica serves.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// The lookup for one partition.
struct Lookup {
    partition: Arc<Partition>,
    requested: ListOffsetsPartition,
    query: OffsetQuery,
    isolation: Isolation,
    leader_only: bool,
}

/// A lookup that may wait for tiered storage, with the indexes of its topic and partition in the response.
type RemoteLookup = ((usize, usize), Lookup);

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ListOffsetsRequest,
) -> Reply<ListOffsetsResponse> {
    relay::handle(broker, cx, request, handle_here).await
}

async fn handle_here(
    broker: Arc<Broker>,
    cx: Context,
    mut request: ListOffsetsRequest,
) -> Reply<ListOffsetsResponse> {
    let mut denied = Vec::new();
    let is_relayed = relay::is_relayed(&broker, &cx);
    request.topics.retain(|topic| {
        let is_allowed = is_relayed || cx.allowed(Operation::Describe, Resource::topic(&topic.name));
        denied.extend((!is_allowed).then(|| refused_topic(topic, ErrorCode::TopicAuthorizationFailed)));
        is_allowed
    });
    if request.topics.is_empty() {
        return Reply::Now(ListOffsetsResponse { topics: denied, ..Default::default() });
    }
    if !(0..=1).contains(&request.isolation_level) {
        let mut response = refused_all(&request, ErrorCode::UnknownServerError);
        response.topics.extend(denied);
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.error_code = ErrorCode::UnknownServerError.code());
        return Reply::Now(response);
    }
    if let Err(error) = broker.check_access(&cx) {
        denied.extend(request.topics.iter().map(|topic| refused_topic(topic, error)));
        return Reply::Now(ListOffsetsResponse { topics: denied, ..Default::default() });
    }
    // Only brokers may ask about the share groups of a partition.
    for requested in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if !requested.unread_readers.is_empty() && !cx.allowed(Operation::ClusterAction, Resource::CLUSTER) {
            requested.unread_readers.clear();
        }
    }
    let mut response = ListOffsetsResponse { topics: denied, ..Default::default() };
    let remote = find_all(&broker, cx.version, &request, &mut response).await;
    broker.group_lag.add_backlogs(&request, &mut response).await;
    if remote.is_empty() {
        return Reply::Now(response);
    }
    Reply::later(async move {
        let limit = remote_wait(&broker, request.timeout_ms);
        let broker = &*broker;
        let version = cx.version;
        let lookups = remote
            .into_iter()
            .map(|(place, lookup)| async move { (place, lookup.run(broker, version).await) });
        let mut results: FuturesUnordered<_> = lookups.collect();
        // Cancellation is safe: the unfinished partitions keep REQUEST_TIMED_OUT.
        let _ = broker
            .host
            .clock()
            .timeout(limit, async {
                while let Some(((topic, partition), result)) = results.next().await {
                    response.topics[topic].partitions[partition] = result;
                }
            })
            .await;
        response
    })
}

/// Adds all partitions to the response. Those that need tiered storage get REQUEST_TIMED_OUT and are returned.
async fn find_all(
    broker: &Broker,
    version: i16,
    request: &ListOffsetsRequest,
    response: &mut ListOffsetsResponse,
) -> Vec<RemoteLookup> {
    let image = broker.metadata.current();
    let mut counts: BTreeMap<(&Str, i32), usize> = BTreeMap::new();
    for topic in &request.topics {
        for requested in &topic.partitions {
            *counts.entry((&topic.name, requested.partition_index)).or_default() += 1;
        }
    }
    // A repeated partition gets one error, and a repeated topic appears once in the response.
    let mut places = BTreeMap::new();
    let mut remote = Vec::new();
    for topic in &request.topics {
        for requested in &topic.partitions {
            let Some(count) = counts.remove(&(&topic.name, requested.partition_index)) else { continue };
            let place = *places.entry(&topic.name).or_insert_with(|| {
                response
                    .topics
                    .push(ListOffsetsTopicResponse { name: topic.name.clone(), ..Default::default() });
                response.topics.len() - 1
            });
            let lookup = match count {
                1 => Lookup::new(broker, &image, (request, version), &topic.name, requested),
                _ => Err(ErrorCode::InvalidRequest),
            };
            let result = match lookup {
                Ok(lookup) if lookup.query.is_by_time() && lookup.partition.is_tiered() => {
                    remote.push(((place, response.topics[place].partitions.len()), lookup));
                    refused(requested, ErrorCode::RequestTimedOut)
                }
                Ok(lookup) => lookup.run(broker, version).await,
                Err(error) => refused(requested, error),
            };
            response.topics[place].partitions.push(result);
        }
    }
    remote
}

/// The time-out of the request (version 10), or else `remote.list.offsets.request.timeout.ms`.
fn remote_wait(broker: &Broker, timeout_ms: i32) -> Duration {
    let image = broker.metadata.current();
    let millis = match broker.logs.configs(&image).value("remote.list.offsets.request.timeout.ms") {
        Value::Long(millis) if timeout_ms <= 0 => millis,
        _ => i64::from(timeout_ms),
    };
    Duration::from_millis(millis.unsigned_abs()).min(bounds::CLIENT_WAIT_MAX)
}

fn refused(requested: &ListOffsetsPartition, error: ErrorCode) -> ListOffsetsPartitionResponse {
    let partition_index = requested.partition_index;
    let error_code = error.code();
    ListOffsetsPartitionResponse { partition_index, error_code, ..Default::default() }
}

/// A response that fails every partition of the request.
fn refused_all(request: &ListOffsetsRequest, error: ErrorCode) -> ListOffsetsResponse {
    let topics = request.topics.iter().map(|topic| refused_topic(topic, error));
    ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
}

fn refused_topic(topic: &ListOffsetsTopic, error: ErrorCode) -> ListOffsetsTopicResponse {
    ListOffsetsTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(|requested| refused(requested, error)).collect(),
        ..Default::default()
    }
}

impl Lookup {
    fn new(
        broker: &Broker,
        image: &Image,
        (request, version): (&ListOffsetsRequest, i16),
        topic: &str,
        requested: &ListOffsetsPartition,
    ) -> Result<Lookup, ErrorCode> {
        let query = query(version, requested.timestamp).ok_or(ErrorCode::UnsupportedVersion)?;
        let leader_only = request.replica_id != DEBUGGING_REPLICA_ID;
        let isolation = match request.isolation_level {
            // Followers and diagnostic tools request the log end offset.
            _ if request.replica_id >= 0 || !leader_only => Isolation::LogEnd,
            0 => Isolation::ReadUncommitted,
            _ => Isolation::ReadCommitted,
        };
        let known = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        known.partition(requested.partition_index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let id = PartitionId { topic_id: known.id, partition: requested.partition_index };
        let partition = broker.replicas.find(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        Ok(Lookup { partition, requested: requested.clone(), query, isolation, leader_only })
    }

    async fn run(self, broker: &Broker, version: i16) -> ListOffsetsPartitionResponse {
        let Lookup { partition, requested, query, isolation, leader_only } = &self;
        let settings = broker.logs.settings(partition, &broker.metadata.current());
        let record_bytes_max = settings.decompressed_record_bytes_max;
        let role = (requested.current_leader_epoch, *leader_only);
        match partition.find_offset_in_replica(*query, role, *isolation, record_bytes_max).await {
            Ok(None) => nothing(requested.partition_index),
            Ok(Some(found)) => ListOffsetsPartitionResponse {
                partition_index: requested.partition_index,
                timestamp: found.timestamp,
                offset: found.offset.0,
                // Versions below 4 lack this field.
                leader_epoch: found.leader_epoch.filter(|_| version >= 4).unwrap_or(-1),
                ..Default::default()
            },
            // Older versions do not support OFFSET_NOT_AVAILABLE.
            Err(OffsetError::NotAvailable) if version < 5 => {
                refused(requested, ErrorCode::LeaderNotAvailable)
            }
            Err(error) => refused(requested, error.code()),
        }
    }
}

/// The response if no record matches: all values are -1, and there is no error.
fn nothing(index: i32) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse { partition_index: index, ..Default::default() }
}

/// Returns None for a special timestamp that the version does not support.
fn query(version: i16, timestamp: i64) -> Option<OffsetQuery> {
    Some(match timestamp {
        LATEST => OffsetQuery::Latest,
        EARLIEST => OffsetQuery::Earliest,
        MAX_TIMESTAMP if version >= 7 => OffsetQuery::MaxTimestamp,
        EARLIEST_LOCAL if version >= 8 => OffsetQuery::EarliestLocal,
        LATEST_TIERED if version >= 9 => OffsetQuery::LatestTiered,
        EARLIEST_PENDING_UPLOAD if version >= 11 => OffsetQuery::EarliestPendingUpload,
        wire::client::TOMBSTONES_KEPT => OffsetQuery::TombstonesKept,
        0.. => OffsetQuery::At(timestamp),
        _ => return None,
    })
}
