//! Reads and ends the open transactions of partitions at their leaders.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use protocol::CollectMap;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::ProducerState;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{DescribeProducersRequest, WriteTxnMarkersRequest};
use wire::client::{ClusterError, NamedPartition, Node};

use crate::client::Client;
use crate::error::check_about;
use crate::wait_limit::retried;
use crate::{AdminError, ErrorKind, by_key};

const PARTITIONS_PER_REQUEST: usize = 500;

/// Open transactions by partition and start offset.
pub type OpenTransactions = BTreeMap<(NamedPartition, i64), ProducerState>;
type Responses = BTreeMap<NamedPartition, Result<Vec<ProducerState>, ClusterError>>;

/// Those of `producers` that have an open transaction.
pub async fn read(
    client: &Client,
    partitions: Vec<NamedPartition>,
    failures: &mut Vec<AdminError>,
) -> OpenTransactions {
    let (all, errors) = producers(client, &partitions).await;
    failures.extend(errors);
    let open = all.into_iter().filter(|(_, producer)| producer.current_txn_start_offset >= 0);
    open.map(|(partition, producer)| ((partition, producer.current_txn_start_offset), producer)).collect_map()
}

/// The transactional producers of the partitions. Waits for leader elections, and returns an error for each
/// partition that cannot be read.
pub async fn producers(
    client: &Client,
    partitions: &[NamedPartition],
) -> (Vec<(NamedPartition, ProducerState)>, Vec<AdminError>) {
    let is_transient =
        |all: &Responses| all.values().any(|r| r.as_ref().is_err_and(ClusterError::is_retriable));
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for (partition, response) in
        retried(client, || describe_at_leaders(client, partitions), is_transient).await
    {
        match response {
            Ok(producers) => found.extend(producers.into_iter().map(|p| (partition.clone(), p))),
            Err(error) => {
                errors.push(AdminError::from(error).about(format!("{}-{}", partition.0, partition.1)))
            }
        }
    }
    (found, errors)
}

async fn describe_at_leaders(client: &Client, partitions: &[NamedPartition]) -> Responses {
    let mut responses = Responses::new();
    let by_leader = client.cluster.by_leader(partitions.to_vec(), true, &mut responses).await;
    let calls = by_leader.into_values().map(|(leader, led)| async move {
        let mut responses = Responses::new();
        for chunk in led.chunks(PARTITIONS_PER_REQUEST) {
            describe_producers(&leader.node, chunk, &mut responses).await;
        }
        responses
    });
    responses.extend(join_all(calls).await.into_iter().flatten());
    responses
}

async fn describe_producers(leader: &Node, partitions: &[NamedPartition], responses: &mut Responses) {
    let topics = by_key(partitions.iter().cloned());
    let topic = |(name, partition_indexes)| TopicRequest { name, partition_indexes, ..Default::default() };
    let request =
        DescribeProducersRequest { topics: topics.into_iter().map(topic).collect(), ..Default::default() };
    let (topics, missing) = match leader.call(&request).await {
        Ok(response) => (response.topics, ClusterError::Incomplete(leader.name().to_owned())),
        Err(error) => (Vec::new(), error.into()),
    };
    responses.extend(partitions.iter().map(|partition| (partition.clone(), Err(missing.clone()))));
    for topic in topics {
        for mut p in topic.partitions {
            p.active_producers.retain(|p| p.current_txn_start_offset >= 0 || p.coordinator_epoch >= 0);
            let what = || format!("cannot read the producers of topic {}", topic.name);
            let response = ClusterError::check(what, p.error_code, None).map(|()| p.active_producers);
            responses.insert((topic.name.detached(), p.partition_index), response);
        }
    }
}

/// Ends an open transaction without its coordinator. There is no retry, because `producer` would be outdated.
pub async fn write_marker(
    client: &Client,
    (topic, index): &NamedPartition,
    producer: &ProducerState,
    is_commit: bool,
) -> Result<(), AdminError> {
    let marker = WritableTxnMarker {
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch as i16,
        transaction_result: is_commit,
        topics: vec![WritableTxnMarkerTopic {
            name: topic.clone(),
            partition_indexes: vec![*index],
            ..Default::default()
        }],
        // A higher epoch would fence the real coordinator. It is -1 before the producer's first marker.
        coordinator_epoch: producer.coordinator_epoch.max(0),
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
    let leader = client.cluster.leader(topic, *index, false).await?;
    let response = client.call_broker(leader.broker_id, &request).await?;
    let result = response.markers.iter().flat_map(|m| &m.topics).flat_map(|t| &t.partitions).next();
    let partition = format!("{topic}-{index}");
    let what = format!("cannot write the transaction marker to {partition}");
    let Some(result) = result else {
        return Err(
            AdminError::new(ErrorKind::Corrupt, format!("{what}: the response is empty")).about(partition)
        );
    };
    check_about(&partition, &what, result.error_code, None)
}
