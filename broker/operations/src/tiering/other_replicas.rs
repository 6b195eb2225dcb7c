//! Reads the records of a damaged object from the other replicas, whose disks may still have them.

use std::ops::Range;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use protocol::batch::{Batch, batches};
use replica::partition::Partition;
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::CopyError;
use replica::replication::peers::Peers;
use tiered::{RemoteError, RemoteSegment, Run, Sources};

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
            match self.copy(broker, segment, &offsets).await {
                Ok(run) if start(&run) == offsets.start => return Ok(run),
                Ok(run) if start(&run) < start(&best) => best = run,
                Ok(_) => {}
                Err(why) => failure = Some(RemoteError::Unreachable { broker, why: why.to_string() }),
            }
        }
        failure.filter(|_| self.needs_all).map_or(Ok(best), Err)
    }

    async fn copy(
        &self,
        broker: i32,
        segment: &RemoteSegment,
        offsets: &Range<i64>,
    ) -> Result<Run, CopyError> {
        let copy = self.peers.copy(broker, self.partition, offsets.clone()).await?;
        let (end, mut next) = (offsets.end.min(copy.committed_end), None);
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
            aborted: copy
                .aborted
                .iter()
                .map(|one| (one.producer_id, one.first_offset, one.last_offset))
                .collect(),
        })
    }
}
