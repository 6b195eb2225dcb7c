//! WriteTxnMarkers (key 27): ends transactions in the partitions that this broker leads.
//!
//! Transaction coordinators send it, and administrators who abort a hanging transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordination::coordinators::Marker;
use coordination::transactions::by_topic;
use coordinator::{Producer, TopicPartition};
use protocol::ErrorCode;
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use security::{is_from_broker, is_from_registered_broker};
use wire::{Context, Operation, Reply, Resource};

use super::relay;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: WriteTxnMarkersRequest,
) -> Reply<WriteTxnMarkersResponse> {
    relay::handle(broker, cx, request, handle_here).await
}

async fn handle_here(
    broker: Arc<Broker>,
    cx: Context,
    request: WriteTxnMarkersRequest,
) -> Reply<WriteTxnMarkersResponse> {
    // In this order, neither a broker nor an administrator leaves a denial in the audit log.
    let is_broker = is_from_registered_broker(&cx, &broker.metadata.current()) || is_from_broker(&cx);
    let may = |operation| cx.allowed(operation, Resource::CLUSTER);
    let is_allowed = is_broker
        || relay::is_relayed(&broker, &cx)
        || may(Operation::Alter)
        || may(Operation::ClusterAction);
    if is_broker {
        // Exempts the connection from request quotas. It carries the requests of all producers.
        cx.mark_as_follower();
    }
    let mut appended = Vec::with_capacity(request.markers.len());
    for requested in &request.markers {
        let (marker, partitions) = read(requested);
        let commits =
            if is_allowed { Some(broker.marker_writer.append(marker, &partitions).await) } else { None };
        appended.push((marker.producer.id, partitions, commits));
    }
    Reply::later(async move {
        let mut by_producer: BTreeMap<i64, BTreeMap<TopicPartition, ErrorCode>> = BTreeMap::new();
        for (producer_id, partitions, commits) in appended {
            let errors = match commits {
                Some(commits) => commits.await,
                None => vec![ErrorCode::ClusterAuthorizationFailed; partitions.len()],
            };
            if !partitions.is_empty() || !is_allowed {
                by_producer.entry(producer_id).or_default().extend(partitions.into_iter().zip(errors));
            }
        }
        WriteTxnMarkersResponse {
            markers: by_producer.into_iter().map(result).collect(),
            ..Default::default()
        }
    })
}

fn read(requested: &WritableTxnMarker) -> (Marker, Vec<TopicPartition>) {
    let marker = Marker {
        producer: Producer { id: requested.producer_id, epoch: requested.producer_epoch },
        is_commit: requested.transaction_result,
        decided_ms: Some(requested.decided_ms).filter(|ms| *ms >= 0),
        coordinator_epoch: requested.coordinator_epoch,
        transaction_version: i16::from(requested.transaction_version),
        only_for: None,
    };
    let mut partitions = BTreeSet::new();
    for topic in &requested.topics {
        partitions.extend(topic.partition_indexes.iter().map(|index| (topic.name.clone(), *index)));
    }
    (marker, partitions.into_iter().collect())
}

fn result((producer_id, errors): (i64, BTreeMap<TopicPartition, ErrorCode>)) -> WritableTxnMarkerResult {
    let partitions = errors.into_iter().map(|((name, partition_index), error)| {
        (
            name,
            WritableTxnMarkerPartitionResult {
                partition_index,
                error_code: error.code(),
                ..Default::default()
            },
        )
    });
    let topic = |(name, partitions)| WritableTxnMarkerTopicResult { name, partitions, ..Default::default() };
    WritableTxnMarkerResult {
        producer_id,
        topics: by_topic(partitions).map(topic).collect(),
        ..Default::default()
    }
}
