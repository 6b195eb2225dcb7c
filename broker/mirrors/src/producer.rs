//! Forwards records produced to a copy to the source, and acknowledges them after they are copied back.
//!
//! ```text
//!   Produce ──► leader of the copy ──► leader at the source: gets its offset
//!      ^                ^                     │
//!      └── committed ───┴──── fetched, as every other record
//! ```
//!
//! This lets clients migrate one by one before the cut-over. An acknowledged record exists in both clusters, so the
//! cut-over cannot lose it. Batches keep their producer id and sequence, so a retry after the cut-over is detected as a
//! duplicate.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::Mirror;
use protocol::ids::Offset;
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::{ErrorCode, Str, batch, bounds};
use replica::partition::waiters::Commit;
use replica::partition::{CommitWait, ForwardedProduce, Partition};
use wire::BoxFuture;
use wire::client::{Cluster, SecurityError};

use super::context::MirrorContext;
use super::source;

/// Uses its own connections, so that other requests do not delay producers.
pub struct SourceProducer {
    source: Cluster,
}

/// Nothing was sent; a retry may succeed.
#[derive(Debug)]
pub struct NotForwarded;

impl SourceProducer {
    pub(super) fn new(context: &MirrorContext, mirror: &Mirror) -> Result<SourceProducer, SecurityError> {
        Ok(SourceProducer { source: source::client(context, mirror)? })
    }

    /// Forwards a batch. Batches reach the source in call order. The returned future waits for the response and yields
    /// the offset at which the records will be committed locally.
    pub async fn forward(
        &self,
        partition: &Arc<Partition>,
        records: Bytes,
        timeout_ms: i32,
    ) -> Result<BoxFuture<'static, (PartitionProduceResponse, CommitWait)>, NotForwarded> {
        let forwarded = partition.forward_produce().ok_or(NotForwarded)?;
        let count = batch::batches(records.clone()).next().and_then(Result::ok);
        let last = count.map_or(0, |batch| i64::from(batch.header.last_offset_delta));
        let topic = partition.topic.clone();
        let index = partition.id.partition;
        let leader = self.source.leader(&topic, index, false).await.map_err(|_| NotForwarded)?;
        let partitions = vec![PartitionProduceData::new(index, records)];
        let request = ProduceRequest::new(-1, timeout_ms, [(topic.clone(), leader.topic_id, partitions)]);
        let limit =
            Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)) + bounds::CLIENT_REQUEST_TIMEOUT;
        let session = leader.node.session().await.map_err(|_| NotForwarded)?;
        let response = session.begin(limit, &request).await.map_err(|_| NotForwarded)?;
        let partition = Arc::clone(partition);
        let source = self.source.clone();
        Ok(Box::pin(async move {
            let reported = response.await.ok().and_then(|response| response.into_partitions().next());
            let reported = reported.unwrap_or_else(|| PartitionProduceResponse {
                index,
                // The outcome is unknown, as after a broker failure.
                error_code: ErrorCode::RequestTimedOut.code(),
                base_offset: -1,
                ..Default::default()
            });
            if is_elsewhere(ErrorCode::from_code(reported.error_code)) {
                refresh(&source, &topic).await;
            }
            let commit = committed(&partition, &forwarded, &reported, last);
            (without_leader(reported), commit)
        }))
    }
}

fn is_elsewhere(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId
    )
}

/// Refreshes the source's metadata, so that the next attempt finds the leader.
async fn refresh(source: &Cluster, topic: &Str) {
    if let Err(error) = source.refresh(Some(std::slice::from_ref(topic))).await {
        logging::debug!(%topic, %error, "cannot find the leader at the mirror source");
    }
}

/// Waits until the last forwarded record is copied back and committed locally.
fn committed(
    partition: &Partition,
    forwarded: &ForwardedProduce,
    response: &PartitionProduceResponse,
    last: i64,
) -> CommitWait {
    match response.error_code == ErrorCode::None.code() {
        true => partition.committed(Offset(response.base_offset + last), forwarded.leader_epoch),
        false => CommitWait::Ready(Commit::Reached),
    }
}

/// Removes the leader hint, because it names a broker of the source cluster.
fn without_leader(response: PartitionProduceResponse) -> PartitionProduceResponse {
    PartitionProduceResponse { current_leader: Default::default(), ..response }
}
