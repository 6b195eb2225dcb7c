//! The share session of a member with one partition leader.

use std::time::Duration;

use protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::share_fetch_response::PartitionData;
use protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use wire::client::{ClusterError, Node};

use super::member::Member;
use super::reader::FETCH_BYTES_MAX;

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// The `ShareAcquireMode` in which the leader acquires no more than the requested number of records.
const RECORD_LIMIT: i8 = 1;

pub(super) struct ShareSession {
    leader: Node,
    partitions: Vec<i32>,
    epoch: i32,
}

impl ShareSession {
    /// The first fetch opens the session.
    pub(super) fn new(leader: Node, partitions: Vec<i32>) -> ShareSession {
        ShareSession { leader, partitions, epoch: OPEN_EPOCH }
    }

    fn take_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }

    /// Acquires records. The caller must check the error code of each partition.
    pub(super) async fn fetch(
        &mut self,
        member: &Member,
        max_records: i32,
        wait: Duration,
    ) -> Result<Vec<PartitionData>, ClusterError> {
        let partition = |index: &i32| FetchPartition { partition_index: *index, ..Default::default() };
        let partitions = self.partitions.iter().map(partition).collect();
        let request = ShareFetchRequest {
            group_id: Some(member.group.clone()),
            member_id: Some(member.id.clone()),
            share_session_epoch: self.take_epoch(),
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT,
            topics: vec![FetchTopic { topic_id: member.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = self.leader.call(&request).await?;
        ClusterError::check(
            || format!("group {}", member.group),
            response.error_code,
            response.error_message.as_ref(),
        )?;
        Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    pub(super) async fn acknowledge(
        &mut self,
        member: &Member,
        partitions: Vec<AcknowledgePartition>,
    ) -> Result<(), ClusterError> {
        let topic = AcknowledgeTopic { topic_id: member.topic_id, partitions, ..Default::default() };
        let request = ShareAcknowledgeRequest {
            group_id: Some(member.group.clone()),
            member_id: Some(member.id.clone()),
            share_session_epoch: self.take_epoch(),
            topics: if topic.partitions.is_empty() { Vec::new() } else { vec![topic] },
            ..Default::default()
        };
        let response = self.leader.call(&request).await?;
        let what = || format!("topic {}", member.topic);
        ClusterError::check(what, response.error_code, response.error_message.as_ref())?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|p| ClusterError::check(what, p.error_code, p.error_message.as_ref()))
    }

    /// Releases the records that are not acknowledged, without counting their delivery.
    pub(super) async fn close(mut self, member: &Member) {
        if std::mem::replace(&mut self.epoch, CLOSE_EPOCH) != OPEN_EPOCH {
            // After an error, the session ends with its connection.
            let _ = self.acknowledge(member, Vec::new()).await;
        }
    }
}
