//! Reads records with `read_committed`, and the committed offsets of groups.

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::{Batch, ControlRecordType, batches};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{FetchRequest, OffsetFetchRequest};
use protocol::{ErrorCode, Records, Str, Uuid};
use wire::client::Node;

use crate::history::transactions::{FinalState, Record};
use crate::sim::connections::{Endpoints, RETRY_TIMEOUT, Route, call, checked};

pub const BYTES_MAX: i32 = 1 << 20;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    pub records: Vec<Record>,
    /// The offset of the next fetch.
    pub next: i64,
    /// The leader epoch of the last batch.
    pub epoch: Option<i32>,
    pub last_stable: i64,
    pub high_watermark: i64,
}

/// Fetches once from a leader or follower.
pub async fn fetch(
    node: &Node,
    topic_id: Uuid,
    (partition, fetch_offset): (i32, i64),
    partition_max_bytes: i32,
    max_wait_ms: i32,
) -> Result<Fetched, ErrorCode> {
    let partitions =
        vec![FetchPartition { partition, fetch_offset, partition_max_bytes, ..Default::default() }];
    let topics = vec![FetchTopic { topic_id, partitions, ..Default::default() }];
    let request =
        FetchRequest { max_wait_ms, min_bytes: 1, isolation_level: 1, topics, ..Default::default() };
    let mut response = call(node, &request).await?;
    checked(response.error_code)?;
    let data = response.responses.remove(0).partitions.remove(0);
    checked(data.error_code)?;
    Ok(without_aborted(data, fetch_offset))
}

/// Like real consumers, drops a producer's batches from the first offset of an aborted transaction to its marker.
pub(crate) fn without_aborted(data: PartitionData, from: i64) -> Fetched {
    let mut upcoming = data.aborted_transactions.unwrap_or_default();
    upcoming.sort_by_key(|aborted| -aborted.first_offset);
    let (mut aborting, mut records, mut next) = (BTreeSet::new(), Vec::new(), from);
    let bytes = data.records.as_ref().and_then(Records::to_bytes).unwrap_or_default();
    let mut epoch = None;
    // The last batch may be incomplete.
    for batch in batches(bytes).map_while(Result::ok) {
        next = batch.header.next_offset().0;
        epoch = Some(batch.header.leader_epoch.0);
        while let Some(aborted) = upcoming.pop_if(|aborted| aborted.first_offset < next) {
            aborting.insert(aborted.producer_id);
        }
        let producer = batch.header.producer_id.0;
        if is_abort_marker(&batch) {
            aborting.remove(&producer);
        }
        if batch.header.is_control() || aborting.contains(&producer) {
            continue;
        }
        for record in batch.records(1 << 20).expect("the batch is valid") {
            let record = record.expect("the record is valid");
            let value = String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned();
            records.push(Record { partition: data.partition_index, offset: record.offset.0, value });
        }
    }
    Fetched {
        records,
        next,
        epoch,
        last_stable: data.last_stable_offset,
        high_watermark: data.high_watermark,
    }
}

pub fn is_abort_marker(batch: &Batch) -> bool {
    let key = || batch.records(1 << 20).ok()?.next()?.ok()?.key;
    batch.header.is_control() && key().is_some_and(|key| key[..] == ControlRecordType::Abort.key())
}

/// Reads a replica up to its last stable offset.
pub async fn read_all(node: Node, topic_id: Uuid, partition: i32) -> Result<Fetched, ErrorCode> {
    let (mut records, mut offset) = (Vec::new(), 0);
    loop {
        let mut fetched = fetch(&node, topic_id, (partition, offset), BYTES_MAX, 0).await?;
        records.append(&mut fetched.records);
        if fetched.next == offset {
            return Ok(Fetched { records, ..fetched });
        }
        offset = fetched.next;
    }
}

/// Fetches a group's offsets once. None stands for UNSTABLE_OFFSET_COMMIT.
pub async fn offsets(
    node: Node,
    group: &str,
    topic_id: Uuid,
    partition_indexes: Vec<i32>,
    require_stable: bool,
) -> Result<BTreeMap<i32, Option<i64>>, ErrorCode> {
    let topics = Some(vec![OffsetFetchRequestTopics { topic_id, partition_indexes, ..Default::default() }]);
    let groups = vec![OffsetFetchRequestGroup { group_id: Str::from(group), topics, ..Default::default() }];
    let group = call(&node, &OffsetFetchRequest { groups, require_stable, ..Default::default() })
        .await?
        .groups
        .remove(0);
    checked(group.error_code)?;
    let mut offsets = BTreeMap::new();
    for partition in group.topics.iter().flat_map(|topic| &topic.partitions) {
        let offset = match checked(partition.error_code) {
            Err(ErrorCode::UnstableOffsetCommit) => None,
            result => result.map(|()| Some(partition.committed_offset))?,
        };
        offsets.insert(partition.partition_index, offset);
    }
    Ok(offsets)
}

/// Reads the logs and offsets. Fails if a follower returns other records than its leader.
pub async fn final_state(
    endpoints: Endpoints,
    topic: &'static str,
    partitions: i32,
    groups: &[&'static str],
) -> Result<FinalState, String> {
    let (connections, mut state) = (endpoints.connect(), FinalState::default());
    let found = connections
        .retry(&Route::Leader(topic, 0), RETRY_TIMEOUT, |_, topic_id| async move { Ok(topic_id) })
        .await;
    let topic_id = found.map_err(|code| format!("cannot find {topic}: {code:?}"))?;
    for partition in 0..partitions {
        let attempt = |node, _| read_all(node, topic_id, partition);
        let read = connections.retry(&Route::Leader(topic, partition), RETRY_TIMEOUT, attempt).await;
        let read = read.map_err(|code| format!("cannot read partition {partition}: {code:?}"))?;
        for (broker, _) in &endpoints.brokers {
            let node = connections.client.node(*broker).expect("it is a broker");
            if let Ok(other) = read_all(node, topic_id, partition).await
                && other.high_watermark == read.high_watermark
                && other.records != read.records
            {
                let first = other.records.iter().zip(&read.records).find(|(one, other)| one != other);
                return Err(format!(
                    "broker {broker} and the leader of partition {partition} differ: {first:?}"
                ));
            }
        }
        state.ends.insert(partition, (read.last_stable, read.high_watermark));
        state.logs.insert(
            partition,
            read.records.into_iter().map(|record| (record.offset, record.value)).collect(),
        );
    }
    for &group in groups {
        let attempt = |node, _| offsets(node, group, topic_id, (0..partitions).collect(), true);
        let offsets = connections.retry(&Route::Group(group.into()), RETRY_TIMEOUT, attempt).await;
        let offsets = offsets.map_err(|code| format!("cannot fetch the offsets of {group}: {code:?}"))?;
        state
            .offsets
            .extend(offsets.into_iter().map(|(partition, offset)| ((group.to_owned(), partition), offset)));
    }
    Ok(state)
}
