//! Reads the records of a damaged object from the other replicas, whose disks may still have them.

use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use protocol::batch::{Batch, batches};
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::{ErrorCode, stored_batches};
use tiered::{RemoteError, RemoteSegment, Run, Sources};

use crate::partition::Partition;
use crate::replication::local_logs::LocalLogs;
use crate::replication::peers::Peers;

const REPLICA_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct OtherReplicas<'a> {
    pub(crate) logs: &'a LocalLogs,
    pub(crate) peers: &'a Peers,
    pub(crate) partition: &'a Partition,
    /// Offsets count as missing only if every replica has responded.
    pub(crate) needs_all: bool,
}

impl Sources for OtherReplicas<'_> {
    fn first_run<'a>(
        &'a self,
        segment: &'a RemoteSegment,
        offsets: Range<i64>,
    ) -> BoxFuture<'a, Result<Run, RemoteError>> {
        self.earliest(segment, offsets).boxed()
    }
}

impl OtherReplicas<'_> {
    async fn earliest(&self, segment: &RemoteSegment, offsets: Range<i64>) -> Result<Run, RemoteError> {
        let (image, id) = (self.logs.metadata.current(), self.partition.id);
        let replicas = image.topics.partition(id.topic_id, id.partition).map(|one| one.replicas.clone());
        let start = |run: &Run| run.batches.first().map_or(i64::MAX, |first| first.header.base_offset.0);
        let (mut best, mut failure) = (Run::default(), None);
        for broker in replicas.unwrap_or_default().into_iter().filter(|id| *id != self.logs.config.node_id) {
            // Cancellation is safe: the request only reads.
            let copied =
                self.logs.host.clock().timeout(REPLICA_TIMEOUT, self.copy(broker, segment, &offsets));
            match copied.await.unwrap_or_else(|_| Err("no response".to_owned())) {
                Ok(run) if start(&run) == offsets.start => return Ok(run),
                Ok(run) if start(&run) < start(&best) => best = run,
                Ok(_) => {}
                Err(why) => failure = Some(RemoteError::Unreachable { broker, why }),
            }
        }
        failure.filter(|_| self.needs_all).map_or(Ok(best), Err)
    }

    async fn copy(&self, broker: i32, segment: &RemoteSegment, offsets: &Range<i64>) -> Result<Run, String> {
        let topic = TopicRequest {
            name: self.partition.topic.clone(),
            partition_indexes: vec![self.partition.id.partition],
            ..Default::default()
        };
        let request = DescribeProducersRequest {
            topics: vec![topic],
            batch_action: stored_batches::COPY,
            topic_id: self.partition.id.topic_id,
            from_offset: offsets.start,
            to_offset: offsets.end,
            ..Default::default()
        };
        let response = self.peers.call(broker, &request).await.map_err(|error| error.to_string())?;
        let copy =
            response.topics.into_iter().flat_map(|topic| topic.partitions).next().ok_or("empty response")?;
        match ErrorCode::from_code(copy.error_code) {
            ErrorCode::None if copy.to_offset < 0 => return Err("its release cannot copy records".to_owned()),
            ErrorCode::None => {}
            error => return Err(error.to_string()),
        }
        let (end, mut next) = (offsets.end.min(copy.high_watermark), None);
        let fits = |batch: &Batch| {
            let (base, after) = (batch.header.base_offset.0, batch.header.next_offset().0);
            // A replica that was offline during an unclean election has another history.
            next.replace(after).is_none_or(|next| next == base)
                && after <= end
                && segment.epoch_of(base).is_none_or(|epoch| epoch == batch.header.leader_epoch.0)
                && batch.check_crc().is_ok()
        };
        let all = batches(copy.batches).map_while(Result::ok);
        Ok(Run {
            batches: all
                .skip_while(|one| one.header.base_offset.0 < offsets.start)
                .take_while(fits)
                .collect(),
            aborted: copy.aborted_offsets.chunks_exact(3).map(|one| (one[0], one[1], one[2])).collect(),
        })
    }
}
