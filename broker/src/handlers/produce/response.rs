//! Builds Produce responses from the results of appends and from errors.

use std::collections::BTreeMap;

use metadata::Image;
use protocol::batch::{self};
use protocol::messages::ProduceResponse;
use protocol::messages::produce_request::TopicProduceData;
use protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use protocol::{ErrorCode, Str};
use replica::errors::Coded;
use replica::partition::{AppendError, Partition};
use settings::write_policy::WriteRefusal;
use wire::{Context, Reply};
use zones::steering;

use super::verification::Refusal;
use crate::broker::Broker;

pub(super) fn topic_response(
    topic: &TopicProduceData,
    partition_responses: Vec<PartitionProduceResponse>,
) -> TopicProduceResponse {
    TopicProduceResponse {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partition_responses,
        ..Default::default()
    }
}

pub(super) fn accepted(index: i32, appended: &storage::Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: ErrorCode::None.code(),
        base_offset: appended.first_offset.0,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: appended.log_start_offset.0,
        ..Default::default()
    }
}

/// A response without offsets, which stands in until the batch is appended.
pub(super) fn pending(index: i32) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        ..Default::default()
    }
}

pub(super) fn refused(index: i32, error: ErrorCode) -> PartitionProduceResponse {
    PartitionProduceResponse { error_code: error.code(), ..pending(index) }
}

pub(super) fn explained(index: i32, (error, error_message): Refusal) -> PartitionProduceResponse {
    PartitionProduceResponse { error_message, ..refused(index, error) }
}

pub(super) fn failed(
    broker: &Broker,
    partition: &Partition,
    error: &AppendError,
) -> PartitionProduceResponse {
    let code = error.code();
    if error.is_failure() {
        partition.log_failed(&broker.log_dirs, &error.to_string());
    }
    let mut response = refused(partition.id.partition, code);
    if let AppendError::Refused(WriteRefusal::ClosedShard { leader_epoch }) = error {
        response.current_leader.leader_id = broker.config.node_id;
        response.current_leader.leader_epoch = *leader_epoch;
    }
    let reports_log_start = matches!(
        error,
        AppendError::NotEnoughReplicas { .. } | AppendError::Log(storage::AppendError::Producer(_))
    );
    if reports_log_start {
        response.log_start_offset = partition.offsets().log_start.0;
    }
    let is_final = matches!(error, AppendError::Refused(refusal) if refusal.is_final());
    if is_final || matches!(error, AppendError::UnexpectedOffset { .. }) {
        response.error_message = Some(Str::from(error.to_string()));
    }
    response
}

/// The response for a batch that failed validation.
pub(super) fn invalid(
    index: i32,
    partition: &Partition,
    error: &batch::AppendError,
) -> PartitionProduceResponse {
    use batch::AppendError as E;
    partition.metrics.refused(error);
    let mut response = refused(index, error.code());
    // Kafka reports the log start offset only if the batch reached the log.
    let before_the_log = matches!(
        error,
        E::BatchCount(_) | E::OldFormat(_) | E::Corrupt(_) | E::TooLarge { .. } | E::ZstdBefore7(_)
    );
    if !before_the_log {
        response.log_start_offset = partition.offsets().log_start.0;
    }
    let record_error = |record: &batch::RecordError| BatchIndexAndErrorMessage {
        batch_index: record.index,
        batch_index_error_message: Some(Str::from(record.fault.to_string())),
        ..Default::default()
    };
    response.record_errors = error.record_errors().iter().map(record_error).collect();
    // Kafka sends a message for rejected records and malformed batches, but not for a wrong CRC.
    let is_no_batch = matches!(error, E::Corrupt(what) if !matches!(what, batch::BatchError::Crc { .. }));
    if !response.record_errors.is_empty() || is_no_batch {
        response.error_message = Some(Str::from(error.to_string()));
    }
    response
}

/// A request with acks=0 has no response. As in Kafka, the broker reports an error by closing the connection.
pub(super) fn reply_to_acks_0(response: &ProduceResponse) -> Reply<ProduceResponse> {
    let mut responses = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if responses.any(|reply| reply.error_code != ErrorCode::None.code()) {
        return Reply::Close("a produce request with acks=0 failed");
    }
    Reply::Nothing
}

impl Broker {
    /// Adds the current leader of each partition that this broker does not lead (version 10 and later).
    pub(super) fn add_current_leaders(&self, cx: &Context, image: &Image, response: &mut ProduceResponse) {
        let mut replies = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let has_moved = replies.any(|reply| reply.error_code == ErrorCode::NotLeaderOrFollower.code());
        if !has_moved || cx.version < 10 || !self.metadata.write_switch.is_on() {
            return;
        }
        let mut reported = BTreeMap::new();
        for topic in &mut response.responses {
            for reply in &mut topic.partition_responses {
                if reply.error_code != ErrorCode::NotLeaderOrFollower.code() {
                    continue;
                }
                let Ok(found) = self.resolve(image, cx.version >= 13, &topic.name, topic.topic_id) else {
                    continue;
                };
                let Some(partition) = found.partition(reply.index) else { continue };
                let leader = steering::leader_for(&self.config, image, cx, &found.name, partition);
                reply.current_leader = LeaderIdAndEpoch {
                    leader_id: leader,
                    leader_epoch: partition.leader_epoch,
                    ..Default::default()
                };
                if let Some((endpoint, rack)) = self.endpoint(image, leader, &cx.listener().name) {
                    reported.entry(leader).or_insert_with(|| NodeEndpoint {
                        node_id: leader,
                        host: endpoint.host,
                        port: i32::from(endpoint.port),
                        rack,
                        ..Default::default()
                    });
                }
            }
        }
        response.node_endpoints = reported.into_values().collect();
    }
}
