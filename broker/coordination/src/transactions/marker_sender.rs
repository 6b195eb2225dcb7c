//! Sends the markers of a decided transaction to the leaders of its partitions, until each has committed them.
//!
//! **Invariant:** a partition is given up only if it can never accept the marker. Otherwise a commit could be partial.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::{Markers, TopicPartition};
use futures_util::future::join_all;
use host::{Backoff, Instant, WarningLimiter};
use metadata::NO_LEADER;
use metrics::{Held, TransactionMetrics};
use protocol::ErrorCode;
use protocol::messages::WriteTxnMarkersRequest;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use replica::replication::peers::Peers;
use tokio::sync::Semaphore;
use wire::client::ClientSecurity;

use super::{MarkerWriter, by_topic};
use crate::coordinators::Marker;

const RETRY_WAIT_MIN: Duration = Duration::from_millis(5);
const RETRY_WAIT_MAX: Duration = Duration::from_millis(500);
/// How long a transaction waits for its markers before a warning, and the least time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Transactions that append local markers at the same time. Producers use the same disk queue.
const LOCAL_APPENDS_MAX: usize = 256;
/// Transactions that retry within `RETRY_WAIT_MAX`. All open transactions may be waiting for one offline partition.
const SLOW_RETRIES_MAX: usize = 2_000;

pub(super) struct MarkerSender {
    writer: MarkerWriter,
    peers: Peers,
    metrics: Arc<TransactionMetrics>,
    local_appends: Semaphore,
    slow_retries: Semaphore,
    delay_warnings: WarningLimiter,
    override_warnings: WarningLimiter,
}

impl MarkerSender {
    pub(super) fn new(
        writer: MarkerWriter,
        security: Option<ClientSecurity>,
        metrics: Arc<TransactionMetrics>,
    ) -> MarkerSender {
        let clock = writer.logs.host.clock();
        MarkerSender {
            peers: Peers::new(&writer.logs, security),
            metrics,
            local_appends: Semaphore::new(LOCAL_APPENDS_MAX),
            slow_retries: Semaphore::new(SLOW_RETRIES_MAX),
            delay_warnings: WarningLimiter::new(clock, 1, WARNING_INTERVAL),
            override_warnings: WarningLimiter::new(clock, 1, WARNING_INTERVAL),
            writer,
        }
    }

    /// Returns when all markers are committed, except in the returned partitions. These know a later coordinator epoch.
    ///
    /// Cancellation is safe: partitions accept a repeated marker.
    pub(super) async fn send(&self, markers: &Markers, coordinator_epoch: i32) -> Vec<TopicPartition> {
        let Markers { producer, is_commit, transaction_version, .. } = *markers;
        let decided_ms = (!self.writer.logs.config.broken.omits_decision_times).then_some(markers.decided_ms);
        let mut marker = Marker {
            producer,
            is_commit,
            decided_ms,
            coordinator_epoch,
            transaction_version,
            only_for: None,
        };
        if markers.overrides_coordinator_epoch {
            marker.coordinator_epoch = i32::MAX;
            self.warn_of_override(markers);
        }
        let clock = self.writer.logs.host.clock();
        let start = clock.now();
        let mut backoff = Backoff::new(self.writer.logs.host.entropy(), RETRY_WAIT_MIN, RETRY_WAIT_MAX);
        let mut missing = markers.partitions.clone();
        let mut fenced = Vec::new();
        loop {
            let by_leader = self.by_leader(std::mem::take(&mut missing));
            let _held =
                by_leader.contains_key(&NO_LEADER).then(|| Held::new(&self.metrics.markers_without_leader));
            let attempts =
                by_leader.iter().map(|(leader, partitions)| self.send_to(*leader, marker, partitions));
            let errors = join_all(attempts).await.into_iter().flatten();
            for (partition, error) in by_leader.into_values().flatten().zip(errors) {
                if error == ErrorCode::TransactionCoordinatorFenced {
                    fenced.push(partition);
                } else if self.needs_retry(markers, &partition, error, start) {
                    missing.push(partition);
                }
            }
            if missing.is_empty() {
                fenced.sort_unstable();
                return fenced;
            }
            // This coordinator may get a successor while it waits.
            marker.coordinator_epoch = coordinator_epoch;
            let _permit = if backoff.is_at_max() { self.slow_retries.acquire().await.ok() } else { None };
            clock.sleep(backoff.next_wait()).await;
        }
    }

    fn warn_of_override(&self, markers: &Markers) {
        if let Some((topic, partition)) = markers.partitions.first()
            && self.override_warnings.admit().is_some()
        {
            logging::warn!(
                transactional_id = &*markers.transactional_id,
                %topic,
                partition,
                "overriding a coordinator epoch that is too high in a partition; a new transactional id avoids the delay"
            );
        }
    }

    /// Leaves out the partitions of deleted topics.
    fn by_leader(&self, partitions: Vec<TopicPartition>) -> BTreeMap<i32, Vec<TopicPartition>> {
        let image = self.writer.logs.metadata.current();
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for (name, index) in partitions {
            if let Some(partition) = image.topics.by_name(&name).and_then(|topic| topic.partition(index)) {
                by_leader.entry(partition.leader).or_default().push((name, index));
            }
        }
        by_leader
    }

    /// Returns one code for each partition.
    async fn send_to(&self, leader: i32, marker: Marker, partitions: &[TopicPartition]) -> Vec<ErrorCode> {
        if leader == NO_LEADER {
            return vec![ErrorCode::LeaderNotAvailable; partitions.len()];
        }
        if leader == self.writer.logs.config.node_id {
            let permit = self.local_appends.acquire().await;
            let commits = self.writer.append(marker, partitions).await;
            drop(permit);
            return commits.await;
        }
        let response = self.peers.call(leader, &request(marker, partitions)).await;
        let response =
            response.inspect_err(|error| logging::debug!(%error, "cannot send transaction markers"));
        let mut errors = BTreeMap::new();
        for topic in
            response.into_iter().flat_map(|response| response.markers).flat_map(|marker| marker.topics)
        {
            for result in topic.partitions {
                errors.insert(
                    (topic.name.clone(), result.partition_index),
                    ErrorCode::from_code(result.error_code),
                );
            }
        }
        partitions
            .iter()
            .map(|partition| errors.remove(partition).unwrap_or(ErrorCode::NetworkException))
            .collect()
    }

    fn needs_retry(
        &self,
        markers: &Markers,
        partition: &TopicPartition,
        error: ErrorCode,
        start: Instant,
    ) -> bool {
        let transactional_id = &*markers.transactional_id;
        let (topic, partition) = partition;
        match error {
            ErrorCode::None => false,
            // A mirror's copy accepts no transactional batches, so it has nothing to end.
            ErrorCode::PolicyViolation => false,
            // The partition has seen a later epoch of the producer, and epochs never fall.
            ErrorCode::InvalidProducerEpoch => {
                logging::warn!(transactional_id, %topic, partition, "a partition rejected a transaction marker because it knows a later producer epoch");
                false
            }
            _ => {
                let now = self.writer.logs.host.clock().now();
                if now >= start + WARNING_INTERVAL && self.delay_warnings.admit().is_some() {
                    logging::warn!(transactional_id, %topic, partition, %error, "a transaction cannot end until this partition accepts its marker; check it with `weir topic describe`");
                }
                true
            }
        }
    }
}

fn request(marker: Marker, partitions: &[TopicPartition]) -> WriteTxnMarkersRequest {
    let topic =
        |(name, partition_indexes)| WritableTxnMarkerTopic { name, partition_indexes, ..Default::default() };
    let marker = WritableTxnMarker {
        producer_id: marker.producer.id,
        producer_epoch: marker.producer.epoch,
        transaction_result: marker.is_commit,
        decided_ms: marker.decided_ms.unwrap_or(-1),
        topics: by_topic(partitions.iter().cloned()).map(topic).collect(),
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: marker.transaction_version as i8,
        ..Default::default()
    };
    WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
}
