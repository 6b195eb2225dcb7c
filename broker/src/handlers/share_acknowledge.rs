//! ShareAcknowledge (key 79): accepts, releases or rejects the records that a member holds, or renews their locks.

use std::sync::Arc;

use coordination::share_partitions::ShareSession;
use coordinator::share_partition::Acknowledgement;
use protocol::ids::PartitionId;
use protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use wire::{Context, Reply};

use super::share_request::{Leaders, ShareRequest, by_topic, member};
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ShareAcknowledgeRequest,
) -> Reply<ShareAcknowledgeResponse> {
    let session = member(&broker, &cx, request.group_id.as_ref(), request.member_id.as_ref())
        .and_then(|member| broker.share_partitions.sessions.resume(&member, request.share_session_epoch));
    let mut share = match session {
        Ok(session) => ShareRequest::new(broker, cx, session),
        Err(error) => {
            return ShareAcknowledgeResponse { error_code: error.code(), ..Default::default() }.into();
        }
    };
    for topic in &request.topics {
        for partition in &topic.partitions {
            let id = PartitionId { topic_id: topic.topic_id, partition: partition.partition_index };
            let batches = partition.acknowledgement_batches.iter();
            let batches =
                batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            share.acknowledge(id, Acknowledgement::parse(batches, request.is_renew_ack));
        }
    }
    if request.share_session_epoch == ShareSession::CLOSING_EPOCH {
        share.broker.share_partitions.close_session(&share.session);
    }
    Reply::later(respond(share))
}

async fn respond(mut share: ShareRequest) -> ShareAcknowledgeResponse {
    let outcomes = share.acknowledged().await;
    let mut leaders = Leaders::new();
    let topics = by_topic(outcomes.into_iter().map(|(id, (error, error_message))| {
        let (leader_id, leader_epoch) = share.current_leader(id, error, &mut leaders);
        let data = PartitionData {
            partition_index: id.partition,
            error_code: error.code(),
            error_message,
            current_leader: LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() },
            ..Default::default()
        };
        (id, data)
    }));
    let topic =
        |(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions, ..Default::default() };
    let endpoints = leaders.into_iter().map(|(node_id, (endpoint, rack))| NodeEndpoint {
        node_id,
        host: endpoint.host,
        port: i32::from(endpoint.port),
        rack,
        ..Default::default()
    });
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: share.settings.lock_duration_ms,
        responses: topics.into_iter().map(topic).collect(),
        node_endpoints: endpoints.collect(),
        ..Default::default()
    }
}
