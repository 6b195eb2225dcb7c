//! Looks up offsets of many partitions by timestamp, with one request to each leader, and the ends of epochs.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

use super::cluster::{Cluster, ClusterError, Leader};
use super::connection::CallError;
use super::node::Node;

// The special timestamps of ListOffsets.
/// Selects the offset after the last readable record.
pub const LATEST: i64 = -1;
/// Selects the log start offset.
pub const EARLIEST: i64 = -2;
/// Selects the record with the highest timestamp.
pub const MAX_TIMESTAMP: i64 = -3;
/// Selects the first offset on the broker's disk. Earlier records are in tiered storage.
pub const EARLIEST_LOCAL: i64 = -4;
/// Selects the last offset in tiered storage, or -1 if there is none.
pub const LATEST_TIERED: i64 = -5;
/// Only in Weir: the offset from which compaction has removed no tombstone.
pub const TOMBSTONES_KEPT: i64 = -10_000;

/// A partition by the name of its topic.
pub type NamedPartition = (Str, i32);

/// An offset with the timestamp of its record, for each partition in a response.
type ListedOffsets = BTreeMap<NamedPartition, Result<(i64, i64), ClusterError>>;

impl Cluster {
    /// `offset_for` for many partitions. Each has its own result, and retriable errors are retried.
    pub async fn offsets_for(
        &self,
        partitions: impl IntoIterator<Item = NamedPartition>,
        timestamp: i64,
    ) -> BTreeMap<NamedPartition, Result<i64, ClusterError>> {
        self.readable_offsets_for(partitions, timestamp, false).await
    }

    /// Like `offsets_for`. With `read_committed`, a log ends at its last stable offset.
    pub async fn readable_offsets_for(
        &self,
        partitions: impl IntoIterator<Item = NamedPartition>,
        timestamp: i64,
        read_committed: bool,
    ) -> BTreeMap<NamedPartition, Result<i64, ClusterError>> {
        let mut retry = self.retry();
        let mut responses = BTreeMap::new();
        let mut open: Vec<NamedPartition> = partitions.into_iter().collect();
        loop {
            let by_leader = self.by_leader(open, retry.is_again(), &mut responses).await;
            for (leader, led) in by_leader.into_values() {
                let mut listed = leader.node.list_offsets(&led, timestamp, read_committed).await;
                for key in led {
                    let result = match &mut listed {
                        Ok(listed) => listed.remove(&key).unwrap_or_else(|| Err(leader.incomplete())),
                        Err(error) => Err(error.clone().into()),
                    };
                    responses.insert(key, result.map(|(offset, _)| offset));
                }
            }
            let failed = |(key, response): (&NamedPartition, &Result<i64, ClusterError>)| match response {
                Err(error) if error.is_retriable() => Some((key.clone(), error.clone())),
                _ => None,
            };
            let failed: Vec<_> = responses.iter().filter_map(failed).collect();
            match failed.first() {
                Some((_, error)) if retry.wait(error).await => {}
                _ => return responses,
            }
            open = failed.into_iter().map(|(key, _)| key).collect();
        }
    }

    /// The leader's largest epoch up to `leader_epoch`, and its end offset. None if its log does not know that epoch.
    pub async fn end_of_epoch(
        &self,
        (topic, partition): &NamedPartition,
        leader_epoch: i32,
        fresh: bool,
    ) -> Result<Option<(i32, i64)>, ClusterError> {
        let leader = self.leader(topic, *partition, fresh).await?;
        let wanted = OffsetForLeaderPartition {
            partition: *partition,
            current_leader_epoch: leader.leader_epoch,
            leader_epoch,
            ..Default::default()
        };
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![OffsetForLeaderTopic {
                topic: topic.clone(),
                partitions: vec![wanted],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = leader.node.call(&request).await?;
        let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let found = found.ok_or_else(|| leader.incomplete())?;
        ClusterError::check(|| format!("{topic}-{partition}"), found.error_code, None)?;
        Ok(Some((found.leader_epoch, found.end_offset)).filter(|(epoch, end)| *epoch >= 0 && *end >= 0))
    }

    /// Groups partitions by leader. For partitions without a known leader, inserts the error into `responses`.
    pub async fn by_leader<T>(
        &self,
        partitions: Vec<NamedPartition>,
        fresh: bool,
        responses: &mut BTreeMap<NamedPartition, Result<T, ClusterError>>,
    ) -> BTreeMap<i32, (Leader, Vec<NamedPartition>)> {
        let mut topics: Vec<Str> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
        topics.sort_unstable();
        topics.dedup();
        let view = self.view();
        let is_known = topics.iter().all(|topic| view.topics.contains_key(topic));
        // Refreshes all topics in one request; `leader` would send one for each. An error applies to all partitions.
        if (fresh || !is_known)
            && let Err(error) = self.refresh(Some(&topics)).await
        {
            responses.extend(partitions.into_iter().map(|key| (key, Err(error.clone()))));
            return BTreeMap::new();
        }
        let mut found: BTreeMap<i32, (Leader, Vec<NamedPartition>)> = BTreeMap::new();
        for key in partitions {
            match self.leader(&key.0, key.1, false).await {
                Ok(leader) => {
                    found.entry(leader.broker_id).or_insert_with(|| (leader, Vec::new())).1.push(key);
                }
                Err(error) => drop(responses.insert(key, Err(error))),
            }
        }
        found
    }
}

impl Node {
    /// Sends one ListOffsets request to the leader of these partitions, without retries.
    pub async fn list_offsets(
        &self,
        partitions: &[NamedPartition],
        timestamp: i64,
        read_committed: bool,
    ) -> Result<ListedOffsets, CallError> {
        let mut topics: BTreeMap<Str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (topic, partition_index) in partitions {
            let partition =
                ListOffsetsPartition { partition_index: *partition_index, timestamp, ..Default::default() };
            topics.entry(topic.clone()).or_default().push(partition);
        }
        let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name, partitions });
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: i8::from(read_committed),
            topics: topics.collect(),
            ..ListOffsetsRequest::default()
        };
        let mut listed = BTreeMap::new();
        for topic in self.call(&request).await?.topics {
            for found in topic.partitions {
                let name = || format!("{}-{}", topic.name, found.partition_index);
                let result = ClusterError::check(name, found.error_code, None);
                let key = (topic.name.detached(), found.partition_index);
                listed.insert(key, result.map(|()| (found.offset, found.timestamp)));
            }
        }
        Ok(listed)
    }
}
