//! Appends transaction markers to the partitions that this broker leads, and waits for their commit.

use std::sync::Arc;
use std::time::Duration;

use coordinator::TopicPartition;
use futures_util::future::join_all;
use protocol::ids::PartitionId;
use protocol::{ErrorCode, InternalTopic};
use replica::errors::Coded;
use replica::partition::CommitWait;
use replica::partition::waiters::Commit;
use replica::replication::local_logs::LocalLogs;

use crate::coordinators::{Marker, PendingResponse};
use crate::group_coordinator::GroupCoordinator;

/// Shorter than the sender's request time-out, so that the sender learns which partitions have the marker.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A marker that has its position in a partition, but may not be committed yet.
enum PendingMarker {
    InLog(CommitWait),
    InGroupShard(PendingResponse<()>),
}

#[derive(Clone)]
pub struct MarkerWriter {
    pub logs: LocalLogs,
    pub groups: Arc<GroupCoordinator>,
}

impl MarkerWriter {
    /// Appends the marker to each partition. The returned future waits for the commits and yields one code for each.
    pub async fn append(
        &self,
        marker: Marker,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = Vec<ErrorCode>> + use<> {
        let mut pending = Vec::with_capacity(partitions.len());
        // Concurrent appends share a wake-up of the disk thread, and their flushes overlap.
        for some in partitions.chunks(64) {
            pending.extend(join_all(some.iter().map(|partition| self.append_to(marker, partition))).await);
        }
        let clock = self.logs.host.clock().clone();
        let deadline = clock.now() + COMMIT_TIMEOUT;
        async move {
            let mut errors = Vec::with_capacity(pending.len());
            for pending in pending {
                errors.push(match clock.timeout_at(deadline, committed(pending)).await {
                    Ok(Ok(())) => ErrorCode::None,
                    Ok(Err(
                        ErrorCode::NotCoordinator
                        | ErrorCode::CoordinatorNotAvailable
                        | ErrorCode::CoordinatorLoadInProgress,
                    )) => ErrorCode::NotLeaderOrFollower,
                    Ok(Err(error)) => error,
                    Err(_) => ErrorCode::RequestTimedOut,
                });
            }
            errors
        }
    }

    async fn append_to(
        &self,
        marker: Marker,
        (name, index): &TopicPartition,
    ) -> Result<PendingMarker, ErrorCode> {
        let image = self.logs.metadata.current();
        let id =
            image.topics.by_name(name).map(|topic| PartitionId { topic_id: topic.id, partition: *index });
        let partition =
            id.and_then(|id| self.logs.replicas.find(id)).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if marker.producer.id < 0 || marker.producer.epoch < 0 {
            return Err(ErrorCode::UnknownServerError);
        }
        if InternalTopic::of(name) == Some(InternalTopic::ConsumerOffsets) {
            return self.groups.submit_marker(*index, marker).map(PendingMarker::InGroupShard);
        }
        let now_ms = self.logs.host.clock().bounds().latest_ms;
        let request = marker.append_request(self.logs.settings(&partition, &image), now_ms);
        match partition.append_as_leader(request).await {
            Ok((appended, epoch)) => {
                Ok(PendingMarker::InLog(partition.committed(appended.last_offset, epoch)))
            }
            Err(error) => {
                if error.is_failure() {
                    partition.log_failed(&self.logs.log_dirs, &error.to_string());
                }
                Err(error.code())
            }
        }
    }
}

async fn committed(pending: Result<PendingMarker, ErrorCode>) -> Result<(), ErrorCode> {
    match pending? {
        PendingMarker::InGroupShard(response) => response.await,
        PendingMarker::InLog(commit) => match commit.wait().await {
            Commit::Reached => Ok(()),
            Commit::Lost => Err(ErrorCode::NotLeaderOrFollower),
        },
    }
}
