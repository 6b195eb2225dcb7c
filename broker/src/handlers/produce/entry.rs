//! Passes a validated batch to `parcels` instead of the log, and builds its response from the leader's result.

use std::sync::Arc;
use std::time::Duration;

use metadata::zones::Via;
use protocol::batch::Batch;
use protocol::ids::Offset;
use protocol::messages::AlterPartitionRequest;
use protocol::messages::envelope_request::CarriedBatch;
use protocol::messages::envelope_response::AppendResult;
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::{ErrorCode, Str};
use replica::partition::waiters::Commit;
use replica::partition::{AppendRequest, CommitWait, Partition, Role};
use settings::topic_settings::TopicSettings;
use zones::parcels::{Parcels, Submission, Transaction, Transport, failure};
use zones::steering;

use super::Produce;
use super::verification::{Target, VerifiedBy};
use super::waiting::LaterAppend;

impl Produce<'_> {
    #[inline]
    fn is_ordinary(&self, settings: &TopicSettings) -> bool {
        settings.via == Via::Network && !Parcels::are_queued(self.cx)
    }

    /// Whether a former entry passes the batch on, until its producer refreshes the metadata. After a rejection, a
    /// producer with `acks=0` would lose the batch, and one without sequences would retry it behind later ones.
    #[inline]
    fn is_left_behind(&self, target: &Target, batch: &Batch) -> bool {
        self.broker.parcels.was_used()
            && self.image.features.has_weir_formats_3()
            // Idempotent batches are decided without the partition's lock.
            && (self.acks == 0 || (!batch.header.has_producer_id() && target.partition.is_in_isr()))
            && target.partition.took_writes_as_follower()
    }

    /// Whether the producer's next batch may go to another broker, and overtake this one while it waits for the bucket.
    fn is_about_to_move(&self, partition: &Partition, batch: &Batch) -> bool {
        !batch.header.has_producer_id()
            && steering::sends_elsewhere(&self.broker.config, self.image, self.cx, partition.id)
    }

    /// Whether a transactional batch goes to the queue, so that the leader verifies it later.
    pub(super) fn defers_verification(&self, partition: &Partition) -> bool {
        let parcels = &self.broker.parcels;
        let config = &self.broker.config;
        let is_used = self.image.configs.has_via() || config.via != Via::Network;
        (is_used && parcels.is_entry(self.image, partition.id, &self.settings(partition)))
            || (Parcels::are_queued(self.cx) && parcels.has_queue(self.cx, partition.id))
    }

    /// None if the batch goes straight to the log.
    #[inline]
    pub(super) fn transport(&self, target: &Target, request: &AppendRequest) -> Option<Transport> {
        let AppendRequest { batch, settings, .. } = request;
        if settings.follows_savings {
            self.follow_savings(&target.partition, batch);
        }
        match target.verifier {
            VerifiedBy::ThisRequest => None,
            VerifiedBy::None if self.is_ordinary(settings) && !self.is_left_behind(target, batch) => None,
            VerifiedBy::None | VerifiedBy::AppendCall { .. } => {
                self.transport_at_entry(target, settings, batch)
            }
        }
    }

    fn transport_at_entry(
        &self,
        target: &Target,
        settings: &TopicSettings,
        batch: &Batch,
    ) -> Option<Transport> {
        let parcels = &self.broker.parcels;
        let id = target.partition.id;
        if parcels.is_entry(self.image, id, settings) {
            let timeout = if self.is_about_to_move(&target.partition, batch) {
                Duration::ZERO
            } else if self.acks == 0 {
                Duration::MAX
            } else {
                Duration::from_millis(u64::try_from(self.timeout_ms).unwrap_or(0))
            };
            let transport = parcels.route(self.cx, self.image, (id, settings.via), batch, timeout);
            if matches!(transport, Transport::Bucket { .. }) || target.partition.role() != Role::Leader {
                return Some(transport);
            }
        }
        (matches!(target.verifier, VerifiedBy::AppendCall { .. })
            || parcels.has_queue(self.cx, id)
            || self.is_left_behind(target, batch))
        .then_some(Transport::Direct)
    }

    /// After a failure, a later batch repeats the request.
    fn follow_savings(&self, partition: &Partition, batch: &Batch) {
        let Some(change) = self.broker.parcels.steering_change(self.image, partition.id, batch) else {
            return;
        };
        let link = Arc::clone(&self.broker.link);
        let (broker_id, broker_epoch) = link.registration();
        let request =
            AlterPartitionRequest { broker_id, broker_epoch, topics: vec![change], ..Default::default() };
        drop(self.broker.host.spawn("steering change", async move { drop(link.call_once(&request).await) }));
    }

    pub(super) async fn enqueue(
        &self,
        target: &Target,
        data: &PartitionProduceData,
        request: AppendRequest,
        transport: Transport,
    ) -> LaterAppend {
        let AppendRequest { batch, settings, requires_min_isr, .. } = request;
        let partition = Arc::clone(&target.partition);
        let header = batch.header;
        if requires_min_isr && settings.via == Via::Network {
            partition.watch_commits();
        }
        let transaction = match &target.verifier {
            VerifiedBy::AppendCall { transactional_id } => Some(Transaction {
                id: Str::clone(transactional_id),
                producer: (header.producer_id.0, header.producer_epoch),
                produce_version: self.cx.version,
            }),
            VerifiedBy::None | VerifiedBy::ThisRequest => None,
        };
        let expected_offset = data.expected_offset;
        let stream_shard = data.stream_shard;
        let conditions =
            CarriedBatch { requires_min_isr, expected_offset, stream_shard, ..Default::default() };
        // After a fail-over, the log would take the next batch for the gap that it accepts.
        let disconnects_on_error =
            self.acks == 0 || (settings.log.failover_epoch > 0 && header.has_producer_id());
        let submission = Submission {
            partition: partition.id,
            batch,
            transport,
            conditions,
            transaction,
            disconnects_on_error,
        };
        let result = self.broker.parcels.submit(self.cx, submission).await;
        Box::pin(async move {
            let result = result.await.unwrap_or_else(|_| failure(ErrorCode::NotLeaderOrFollower, ""));
            let mut commit = Commit::Reached;
            if result.error_code != ErrorCode::None.code() {
                partition.metrics.failed_produce_requests.inc();
            } else if requires_min_isr {
                let last_offset = Offset(result.base_offset + i64::from(header.last_offset_delta));
                commit = partition.committed_on_any_replica(last_offset, result.leader_epoch).await;
            }
            (response(partition.id.partition, result), CommitWait::Ready(commit))
        })
    }
}

fn response(index: i32, result: AppendResult) -> PartitionProduceResponse {
    let mut response = PartitionProduceResponse {
        index,
        error_code: result.error_code,
        base_offset: result.base_offset,
        log_append_time_ms: result.append_time_ms,
        log_start_offset: result.log_start_offset,
        error_message: Some(result.error_message).filter(|message| !message.is_empty()),
        ..Default::default()
    };
    if result.leader_id >= 0 {
        response.current_leader.leader_id = result.leader_id;
        response.current_leader.leader_epoch = result.leader_epoch;
    }
    response
}
