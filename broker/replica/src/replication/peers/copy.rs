//! Asks another replica for its intact batches, to repair a log or an object in the bucket.

use std::ops::Range;
use std::time::Duration;

use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::{ErrorCode, stored_batches};
use storage::{AbortedTransaction, IntactRange};

use super::Peers;
use crate::partition::Partition;

/// It doubles after a time-out, so that a repair also ends on a slow network or disk.
const TIMEOUT: Duration = Duration::from_secs(5);
const DOUBLINGS_MAX: u32 = 3;

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error(transparent)]
    Peer(#[from] super::PeerError),
    #[error(transparent)]
    Refused(#[from] ErrorCode),
    #[error("no response")]
    TimedOut,
    #[error("empty response")]
    Empty,
    #[error("its release cannot repair records")]
    OldRelease,
}

impl Peers {
    /// Cancellation is safe: the request only reads.
    pub async fn copy(
        &self,
        broker: i32,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Result<IntactRange, CopyError> {
        let topic = TopicRequest {
            name: partition.topic.clone(),
            partition_indexes: vec![partition.id.partition],
            ..Default::default()
        };
        let request = DescribeProducersRequest {
            topics: vec![topic],
            batch_action: stored_batches::COPY,
            topic_id: partition.id.topic_id,
            from_offset: offsets.start,
            to_offset: offsets.end,
            ..Default::default()
        };
        let clock = self.logs.host.clock();
        let limit = self.copy_growth.apply(TIMEOUT, clock.now());
        let Ok(response) = clock.timeout(limit, self.call(broker, &request)).await else {
            self.copy_growth.timed_out(DOUBLINGS_MAX, clock.now());
            return Err(CopyError::TimedOut);
        };
        let response = response?;
        let copy =
            response.topics.into_iter().flat_map(|topic| topic.partitions).next().ok_or(CopyError::Empty)?;
        match ErrorCode::from_code(copy.error_code) {
            ErrorCode::None if copy.to_offset < 0 => {
                return Err(CopyError::OldRelease);
            }
            ErrorCode::None => {}
            error => return Err(error.into()),
        }
        let aborted = |numbers: &[i64; 3]| AbortedTransaction {
            producer_id: numbers[0],
            first_offset: numbers[1],
            last_offset: numbers[2],
            last_stable_offset: -1,
        };
        Ok(IntactRange {
            offsets: copy.from_offset..copy.to_offset,
            batches: copy.batches,
            committed_end: copy.high_watermark,
            aborted: copy.aborted_offsets.as_chunks::<3>().0.iter().map(aborted).collect(),
        })
    }
}
