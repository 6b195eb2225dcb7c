//! Builds Fetch responses from the results of reads and from errors.

use std::sync::Arc;

use metadata::Image;
use protocol::messages::fetch_request::FetchPartition;
use protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, Records, Str};
use replica::fetch_sessions::{PartitionRequest, PartitionResponse, TopicRef};
use replica::partition::read_set::ReadSet;
use replica::partition::waiters::Isolation;
use replica::partition::{Fetched, Offsets, Partition};
use replica::replication::append_marks;
use wire::Context;
use zones::steering;

use super::Fetch;
use crate::broker::Broker;
use crate::handlers::standby::hides_epochs;

/// The first version whose responses name the current leader (KIP-951). The field itself is older.
const CURRENT_LEADER_FROM: i16 = 16;

impl Fetch {
    /// Builds the response. An incremental session omits the partitions that have not changed.
    pub(super) fn response(self, set: ReadSet<Fetch>) -> FetchResponse {
        let wait = self.charge(&set);
        for (requested, partition, bytes) in set.with_records() {
            partition.note_fetch(self.cx.connection_id(), requested.fetch_offset, bytes);
        }
        let is_idle = |(requested, partition, seen): &(&PartitionRequest, &Arc<Partition>, &Offsets)| {
            requested.fetch_offset >= seen.readable_end(set.isolation()).0 && !self.has_topic_quota(partition)
        };
        self.session.set_idle(set.isolation(), set.without_records().filter(is_idle));
        let Fetch { broker, cx, image, session, mut refused, .. } = self;
        let read = set.into_responses();
        let mut responses = Vec::with_capacity(read.len() + refused.len());
        responses.extend(read.map(|(requested, data)| PartitionResponse { requested, data }));
        responses.append(&mut refused);
        let reply = broker.fetch_sessions.finish(&session, responses);
        let mut response = FetchResponse { session_id: reply.session_id, ..Default::default() };
        response.error_code = reply.error.code();
        response.throttle_time_ms = wait.as_millis() as i32;
        let mut leaders = std::collections::BTreeMap::new();
        for PartitionResponse { requested, data } in reply.responses {
            let leader = data.current_leader.leader_id;
            if leader >= 0
                && cx.version >= CURRENT_LEADER_FROM
                && let Some((endpoint, rack)) = broker.endpoint(&image, leader, &cx.listener().name)
            {
                leaders.insert(leader, (endpoint, rack));
            }
            add_partition(&mut response, &requested.topic, data);
        }
        let endpoint = |(node_id, (endpoint, rack)): (i32, (metadata::Endpoint, Option<Str>))| NodeEndpoint {
            node_id,
            host: endpoint.host,
            port: i32::from(endpoint.port),
            rack,
            ..Default::default()
        };
        if !leaders.is_empty() {
            response.node_endpoints = leaders.into_iter().map(endpoint).collect();
        }
        response
    }

    pub(super) fn refuse(&mut self, requested: PartitionRequest, error: ErrorCode) {
        let mut data = error_response(&self.broker, &self.image, &self.cx, &requested, error);
        // Kafka returns an empty list if it did not try to read the log, and null if the read failed.
        data.aborted_transactions = Some(Vec::new());
        self.refused.push(PartitionResponse { requested, data });
    }

    /// The response for a partition whose read failed or that has no local replica.
    pub(super) fn failed(
        &self,
        requested: &PartitionRequest,
        partition: &Result<Arc<Partition>, ErrorCode>,
        error: ErrorCode,
    ) -> PartitionData {
        let is_gone = partition.as_ref().is_ok_and(|partition| {
            let image = self.broker.metadata.current();
            image.topics.by_id(partition.id.topic_id).is_none()
        });
        let error = match requested.topic.id() {
            Some(_) if is_gone => ErrorCode::UnknownTopicId,
            None if is_gone => ErrorCode::UnknownTopicOrPartition,
            _ => error,
        };
        error_response(&self.broker, &self.image, &self.cx, requested, error)
    }
}

/// The response to a request that is rejected as a whole. From version 13 on it has only the top-level error code.
pub(super) fn refused_all(request: &FetchRequest, version: i16, error: ErrorCode) -> FetchResponse {
    let error_code = error.code();
    let partition = |requested: &FetchPartition| PartitionData {
        partition_index: requested.partition,
        error_code,
        high_watermark: -1,
        aborted_transactions: Some(Vec::new()),
        records: Some(Records::default()),
        ..Default::default()
    };
    let topics = request.topics.iter().filter(|_| version < 13);
    let responses = topics.map(|topic| FetchableTopicResponse {
        topic: topic.topic.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    });
    let session_id = request.session_id;
    let responses = responses.collect();
    FetchResponse { error_code, session_id, responses, ..Default::default() }
}

/// Adds a partition to the last topic of a response, or else to a new one.
pub(super) fn add_partition(response: &mut FetchResponse, topic: &TopicRef, data: PartitionData) {
    let new = match (topic, response.responses.last_mut()) {
        (TopicRef::Name(name), Some(last)) if last.topic == *name => return last.partitions.push(data),
        (TopicRef::Id(id, _), Some(last)) if last.topic_id == *id => return last.partitions.push(data),
        (TopicRef::Name(name), _) => FetchableTopicResponse { topic: name.clone(), ..Default::default() },
        (TopicRef::Id(id, _), _) => FetchableTopicResponse { topic_id: *id, ..Default::default() },
    };
    response.responses.push(FetchableTopicResponse { partitions: vec![data], ..new });
}

/// The response for a partition with an error. It names the current leader if this broker is the wrong one.
pub(super) fn error_response(
    broker: &Broker,
    image: &Image,
    cx: &Context,
    requested: &PartitionRequest,
    error: ErrorCode,
) -> PartitionData {
    let mut response = PartitionData {
        partition_index: requested.partition,
        error_code: error.code(),
        high_watermark: -1,
        aborted_transactions: None,
        records: Some(Records::default()),
        ..Default::default()
    };
    let reports_leader = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
        && cx.version >= CURRENT_LEADER_FROM
        && !hides_epochs(image);
    let topic = match &requested.topic {
        TopicRef::Name(name) | TopicRef::Id(_, Some(name)) => image.topics.by_name(name),
        TopicRef::Id(id, None) => image.topics.by_id(*id),
    };
    if let Some(topic) = topic.filter(|_| reports_leader)
        && let Some(partition) = topic.partition(requested.partition)
    {
        response.current_leader = LeaderIdAndEpoch {
            leader_id: steering::leader_for(&broker.config, image, cx, &topic.name, partition),
            leader_epoch: partition.leader_epoch,
            ..Default::default()
        };
    }
    response
}

pub(super) fn partition_response(index: i32, fetched: Fetched, isolation: Isolation) -> PartitionData {
    let aborted = fetched.aborted.unwrap_or_default().into_iter().map(|aborted| AbortedTransaction {
        producer_id: aborted.producer_id,
        first_offset: aborted.first_offset,
        ..Default::default()
    });
    let diverging = fetched.diverging.map(|(epoch, end)| EpochEndOffset {
        epoch,
        end_offset: end.0,
        ..Default::default()
    });
    PartitionData {
        partition_index: index,
        high_watermark: fetched.offsets.high_watermark.0,
        last_stable_offset: fetched.offsets.last_stable.0,
        log_start_offset: fetched.offsets.log_start.0,
        aborted_transactions: (isolation == Isolation::ReadCommitted && diverging.is_none())
            .then(|| aborted.collect()),
        diverging_epoch: diverging.unwrap_or_default(),
        append_marks: append_marks::write(&fetched.append_marks),
        records: Some(fetched.records),
        references: fetched.references,
        ..Default::default()
    }
}
