//! Events and order for a function that reads its topic as a Kinesis stream.
//!
//! **Invariant:** a batch has one shard, and starts after the offsets of all its ancestors are committed.

use std::collections::BTreeSet;
use std::sync::Arc;

use admin::streams::{NO_KEY, Position, Shard, ShardMap, partition_key, shard_id};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use host::Mutex;
use serde_json::{Value, json};
use wire::client::Cluster;

use super::event::REGION;
use super::reply::{ItemFailure, ReplyError, read_object};
use crate::batch::Record;
use crate::task::TaskError;

/// What a task knows about the shards of its topic.
pub(super) struct Stream {
    topic: String,
    pub(super) arn: String,
    state: Mutex<State>,
}

struct State {
    map: Arc<ShardMap>,
    /// The shards whose ancestors are finished.
    ready: BTreeSet<i32>,
}

/// The place of a record in a stream.
pub(super) struct Place {
    pub(super) shard_id: String,
    pub(super) sequence_number: String,
}

pub(super) fn key_of(record: &Record) -> Value {
    partition_key(record.key.as_deref()).as_deref().unwrap_or(NO_KEY).into()
}

impl Stream {
    pub(super) fn new(topic: &str, arn: String) -> Stream {
        let state = Mutex::new(State { map: Arc::default(), ready: BTreeSet::new() });
        Stream { topic: topic.to_owned(), arn, state }
    }

    pub(super) fn region(&self) -> &str {
        self.arn.split(':').nth(3).unwrap_or(REGION)
    }

    /// Call it after the record was read.
    pub(super) async fn refresh(
        &self,
        cluster: &Cluster,
        record: &Record,
    ) -> Result<Arc<ShardMap>, TaskError> {
        let (known, (partition, _)) = (Arc::clone(&self.state.lock().map), record.position_in_topic());
        let fetched = ShardMap::fetch(cluster, &self.topic, partition, &known).await;
        let fetched =
            fetched.map_err(|why| TaskError::Unavailable(format!("cannot read the shards: {why}")))?;
        let mut state = self.state.lock();
        if let Some(map) = fetched.filter(|map| map.version >= state.map.version) {
            *state = State { map: Arc::new(map), ready: BTreeSet::new() };
        }
        Ok(Arc::clone(&state.map))
    }

    /// How many records from the start may be passed to the handler now.
    pub(super) async fn ready_count(
        &self,
        cluster: &Cluster,
        group: &str,
        records: &[Record],
    ) -> Result<usize, TaskError> {
        let map = self.refresh(cluster, &records[0]).await?;
        let Some(shard) = map.shard_at(records[0].partition, records[0].offset) else { return Ok(0) };
        if !shard.parents.is_empty() && !self.state.lock().ready.contains(&shard.number) {
            let committed = cluster.committed_offsets(&group.into()).await?;
            // The task itself passes the records of one partition in order.
            let is_finished = |(partition, end): (i32, i64)| {
                partition == shard.partition
                    || committed
                        .get(&(self.topic.as_str().into(), partition))
                        .is_some_and(|it| it.offset >= end)
            };
            if !map.ends_of_ancestors(shard).into_iter().all(is_finished) {
                return Ok(0);
            }
            self.state.lock().ready.insert(shard.number);
        }
        Ok(records.partition_point(|record| record.offset < map.readable_end(shard)).max(1))
    }

    pub(super) fn places(&self, records: &[Record]) -> Vec<Place> {
        let (map, unknown) = (Arc::clone(&self.state.lock().map), Shard::default());
        let mut last: Option<&Shard> = None;
        let place = |record: &Record| {
            let (partition, offset) = record.position_in_topic();
            // A reshard that has begun since the records were read does not change their shard.
            let contains = |it: &&Shard| {
                it.partition == partition
                    && (it.start_offset..it.end_offset.unwrap_or(i64::MAX)).contains(&offset)
            };
            last = last
                .filter(contains)
                .or_else(|| map.shards.values().find(contains))
                .or_else(|| map.shard_at(partition, offset));
            let shard = last.unwrap_or(&unknown);
            Place {
                shard_id: shard_id(shard.number),
                sequence_number: map.sequence_number(shard, Position::of_record(offset)),
            }
        };
        records.iter().map(place).collect()
    }

    pub(super) fn event(&self, records: &[Record]) -> String {
        let encode = |(record, Place { shard_id, sequence_number }): (&Record, Place)| {
            json!({
                "kinesis": {
                    "kinesisSchemaVersion": "1.0",
                    "partitionKey": key_of(record),
                    "sequenceNumber": sequence_number,
                    "data": STANDARD.encode(record.value.as_deref().unwrap_or_default()),
                    "approximateArrivalTimestamp": record.timestamp_ms as f64 / 1000.0,
                },
                "eventSource": "aws:kinesis",
                "eventVersion": "1.0",
                "eventID": format!("{shard_id}:{sequence_number}"),
                "eventName": "aws:kinesis:record",
                "invokeIdentityArn": "arn:aws:iam::000000000000:role/weir",
                "awsRegion": self.region(),
                "eventSourceARN": self.arn,
            })
            .to_string()
        };
        format!(
            r#"{{"Records":[{}]}}"#,
            records.iter().zip(self.places(records)).map(encode).collect::<Vec<_>>().join(",")
        )
    }

    /// The index of the first record in `batchItemFailures`, or the number of records if there is none.
    pub(super) fn first_failure(&self, body: &[u8], records: &[Record]) -> Result<usize, ReplyError> {
        let response: Response = read_object(body).map_err(ReplyError::StreamResponse)?;
        let items = response.batch_item_failures;
        let mut failed: BTreeSet<String> =
            items.into_iter().flatten().map(|item| item.item_identifier).collect();
        let places = self.places(records);
        let first = (0..places.len()).filter(|at| failed.remove(&places[*at].sequence_number)).min();
        match failed.first() {
            Some(other) => Err(ReplyError::UnknownSequenceNumber(other.clone())),
            None => Ok(first.unwrap_or(records.len())),
        }
    }
}

#[derive(Default, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    batch_item_failures: Option<Vec<ItemFailure<String>>>,
}
