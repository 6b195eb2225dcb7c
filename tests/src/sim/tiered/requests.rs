//! The requests that tests of tiered storage send. Each function sends one request, without retries.

use protocol::batch::{Batch, batches};
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest,
    IncrementalAlterConfigsRequest, ListOffsetsRequest,
};
use protocol::{ErrorCode, Records, Uuid};
use wire::client::Node;

use crate::sim::connections::{call, checked};
use crate::sim::transactions::consumer::{BYTES_MAX, without_aborted};

/// The special timestamps of ListOffsets.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const MAX_TIMESTAMP: i64 = -3;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Resource types of configs.
pub const OF_TOPIC: i8 = 2;
pub const OF_GROUP: i8 = 32;

/// Shorter than the time-out of the connection.
const TIMEOUT_MS: i32 = 1500;

/// The parameters of a fetch from one partition.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub is_committed: bool,
    pub bytes_max: i32,
}

#[derive(Debug)]
pub struct Fetched {
    pub batches: Vec<Batch>,
    /// The offsets and values that a consumer passes to its application.
    pub records: Vec<(i64, String)>,
    /// The offset of the next fetch.
    pub next: i64,
    /// The high watermark, or the last stable offset for `read_committed`.
    pub end: i64,
}

impl Read {
    pub fn at(topic_id: Uuid, partition: i32, offset: i64) -> Read {
        Read { topic_id, partition, offset, leader_epoch: -1, is_committed: false, bytes_max: BYTES_MAX }
    }
}

pub async fn fetch(node: &Node, read: Read) -> Result<Fetched, ErrorCode> {
    let partitions = vec![FetchPartition {
        partition: read.partition,
        current_leader_epoch: read.leader_epoch,
        fetch_offset: read.offset,
        partition_max_bytes: read.bytes_max,
        ..Default::default()
    }];
    let request = FetchRequest {
        max_wait_ms: 200,
        min_bytes: 1,
        isolation_level: i8::from(read.is_committed),
        topics: vec![FetchTopic { topic_id: read.topic_id, partitions, ..Default::default() }],
        ..Default::default()
    };
    let mut response = call(node, &request).await?;
    checked(response.error_code)?;
    let data = response.responses.remove(0).partitions.remove(0);
    checked(data.error_code)?;
    let bytes = data.records.as_ref().and_then(Records::to_bytes).unwrap_or_default();
    let end = if read.is_committed { data.last_stable_offset } else { data.high_watermark };
    let visible = without_aborted(data, read.offset);
    let records = visible.records.into_iter().filter(|record| record.offset >= read.offset);
    Ok(Fetched {
        // The last batch may be incomplete.
        batches: batches(bytes).map_while(Result::ok).collect(),
        records: records.map(|record| (record.offset, record.value)).collect(),
        next: visible.next,
        end,
    })
}

pub async fn list_offset(
    node: &Node,
    partition: (&str, i32),
    timestamp: i64,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    list_offset_as(-1, node, partition, timestamp).await
}

/// The log start of any replica.
pub async fn own_log_start(node: &Node, partition: (&str, i32)) -> Result<i64, ErrorCode> {
    own_offset(node, partition, EARLIEST).await
}

/// Like `list_offset`, for any replica.
pub async fn own_offset(node: &Node, partition: (&str, i32), timestamp: i64) -> Result<i64, ErrorCode> {
    const DEBUGGING_REPLICA_ID: i32 = -2;
    Ok(list_offset_as(DEBUGGING_REPLICA_ID, node, partition, timestamp).await?.offset)
}

async fn list_offset_as(
    replica_id: i32,
    node: &Node,
    (topic, partition_index): (&str, i32),
    timestamp: i64,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let partition =
        ListOffsetsPartition { partition_index, timestamp, current_leader_epoch: -1, ..Default::default() };
    let topics =
        vec![ListOffsetsTopic { name: topic.into(), partitions: vec![partition], ..Default::default() }];
    let request = ListOffsetsRequest { replica_id, topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    let found = call(node, &request).await?.topics.remove(0).partitions.remove(0);
    checked(found.error_code).map(|()| found)
}

/// Returns the new log start.
pub async fn delete_records(
    node: &Node,
    (topic, partition_index): (&str, i32),
    offset: i64,
) -> Result<i64, ErrorCode> {
    let partitions = vec![DeleteRecordsPartition { partition_index, offset, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    let result = call(node, &request).await?.topics.remove(0).partitions.remove(0);
    checked(result.error_code).map(|()| result.low_watermark)
}

/// `replicas` has one entry for each partition.
pub fn create_request(name: &str, replicas: &[&[i32]], configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let assignment = |(partition_index, brokers): (i32, &&[i32])| CreatableReplicaAssignment {
        partition_index,
        broker_ids: brokers.to_vec(),
        ..Default::default()
    };
    // A later value replaces an earlier one.
    let configs: std::collections::BTreeMap<&str, &str> = configs.iter().copied().collect();
    let config = |(name, value): (&str, &str)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..).zip(replicas).map(assignment).collect(),
        configs: configs.into_iter().map(config).collect(),
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() }
}

pub async fn create_topic(
    node: &Node,
    name: &str,
    replicas: &[&[i32]],
    configs: &[(&str, &str)],
) -> Result<Uuid, ErrorCode> {
    let created = call(node, &create_request(name, replicas, configs)).await?.topics.remove(0);
    tracing::debug!("creating {name}: {:?}", created.error_message);
    checked(created.error_code).map(|()| created.topic_id)
}

pub async fn delete_topic(node: &Node, name: &str) -> Result<(), ErrorCode> {
    let topics = vec![DeleteTopicState { name: Some(name.into()), ..Default::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    checked(call(node, &request).await?.responses[0].error_code)
}

pub async fn configure(
    node: &Node,
    (resource_type, name): (i8, &str),
    configs: &[(&str, &str)],
) -> Result<(), ErrorCode> {
    let config = |&(name, value): &(&str, &str)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let (resource_name, configs) = (name.into(), configs.iter().map(config).collect());
    let resources =
        vec![AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    checked(call(node, &request).await?.responses[0].error_code)
}
