//! Checks the segments in the bucket against this replica, and passes an operator's decision to give up a lost one to
//! the leader's rounds.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use host::Disk;
use protocol::ids::Offset;
use storage::{CheckPoint, Depth};
use tiered::{Abort, Broken, Flaw, FlawKind, RemoteError, RemoteSegment, Replica, Scope};
use tokio::sync::oneshot;

use crate::partition::{CHECK_STEP_BYTES, Partition, Role};

/// The client repeats its command if the new segment takes longer.
const DISCARD_WAIT: Duration = Duration::from_secs(20);
const DISCARDS_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum DiscardError {
    #[error(transparent)]
    Round(#[from] wire::BoxError),
    #[error("the leader has not replaced the object yet ({0}); run the command again")]
    Blocked(String),
    #[error("the leader has not replaced the object yet; run the command again")]
    Pending,
}

/// An operator's decision to give up the unreadable records among some offsets in the bucket.
#[derive(Debug)]
pub struct BucketDiscard {
    pub offsets: Range<i64>,
    /// Also if a replica cannot be reached.
    pub is_forced: bool,
    /// Gets the offsets that were given up.
    pub done: oneshot::Sender<Result<Vec<Range<i64>>, wire::BoxError>>,
}

struct LocalLog<'a>(&'a Arc<Partition>);

impl Replica for LocalLog<'_> {
    fn disk(&self) -> Disk {
        self.0.disk()
    }

    fn read(&self, offsets: Range<i64>) -> BoxFuture<'_, Result<Option<(Bytes, i64)>, RemoteError>> {
        let start = offsets.start;
        let end = offsets.end.min(self.0.offsets().high_watermark.0);
        let read = async move {
            if start >= end {
                return Ok(None);
            }
            let range = self.0.copy_intact(start..end).await?;
            let until = range.offsets.end.max(start + 1).min(end);
            let mut damage = self.0.damage().into_iter();
            match damage.find(|damage| damage.offsets.start < until && start < damage.offsets.end) {
                Some(damage) => Err(std::io::Error::from(damage).into()),
                None => Ok((range.offsets.end > start).then_some((range.batches, range.offsets.end))),
            }
        };
        read.boxed()
    }

    fn skip_open(&self, from: i64, producers: Vec<i64>) -> BoxFuture<'_, Result<i64, RemoteError>> {
        let skip = self.0.inspect(move |_, fs, log| log.skip_open_transactions(fs, from, &producers));
        async move { Ok(skip.await?) }.boxed()
    }
}

impl Partition {
    /// This replica, as uploads and checks read it.
    pub fn as_replica(self: &Arc<Self>) -> impl Replica + '_ {
        LocalLog(self)
    }

    /// Downloads a segment of the manifest, verifies its checksums, and compares it with the batches and the markers
    /// that this replica has. The next round of a leader repairs a flaw.
    pub async fn check_in_bucket(
        self: &Arc<Self>,
        segment: &RemoteSegment,
    ) -> Result<Option<Flaw>, RemoteError> {
        self.check_part_in_bucket(segment, segment.base_offset..segment.end_offset).await
    }

    /// Like `check_in_bucket`, for the blocks with some offsets of the segment.
    pub async fn check_part_in_bucket(
        self: &Arc<Self>,
        segment: &RemoteSegment,
        offsets: Range<i64>,
    ) -> Result<Option<Flaw>, RemoteError> {
        let flaw = self.find_flaw(segment, offsets).await?;
        if let Some(remote) = self.remote().filter(|_| flaw.is_some()) {
            remote.suspect(&segment.name);
        }
        Ok(flaw)
    }

    /// Checks some offsets of a segment. A leader rebuilds a damaged index if its disk lacks records of the segment.
    pub async fn find_flaw(
        self: &Arc<Self>,
        segment: &RemoteSegment,
        offsets: Range<i64>,
    ) -> Result<Option<Flaw>, RemoteError> {
        let remote = self.remote().ok_or(RemoteError::NoStore)?;
        let manifest = remote.manifest().unwrap_or_default();
        let listed = Arc::clone(&manifest);
        let downloaded = offsets.clone();
        let scope = self.inspect(move |partition, _, log| {
            let view = partition.state().view(log);
            let end = listed.common_end(&view.epochs, view.end).min(log.high_watermark().0);
            let start = downloaded.start.max(view.local_start);
            let compared = start..downloaded.end.min(end).max(start);
            Ok(Scope { downloaded, compared, compacted_to: log.cleaned_to().0 })
        });
        let scope = scope.await?;
        let replica = self.as_replica();
        let flaw = remote.verify(segment, &scope, &replica).await?;
        let is_remote = segment.base_offset < self.local_start().0 && self.role() == Role::Leader;
        if !is_remote || flaw.as_ref().is_none_or(|flaw| flaw.kind != FlawKind::Index) {
            return Ok(flaw);
        }
        let aborted = self.aborted_at(segment.end_offset).await?;
        let broken = Broken { manifest: &manifest, segment, aborted_at_end: aborted.as_deref() };
        if !Box::pin(remote.mend_index(broken)).await? {
            return Ok(flaw);
        }
        let topic = &self.topic;
        let partition = self.id.partition;
        logging::warn!(%topic, partition, segment = segment.name, "rebuilt a damaged or missing index in tiered storage from its records");
        remote.verify(segment, &scope, &replica).await
    }

    /// The aborted transactions that are open at an offset. None unless the disk has the log from there on.
    pub async fn aborted_at(self: &Arc<Self>, offset: i64) -> std::io::Result<Option<Vec<Abort>>> {
        self.inspect(move |_, fs, log| {
            if offset < log.local_log_start_offset().0 {
                return Ok(None);
            }
            let aborted = log.aborted_transactions(fs, Offset(offset), Offset(offset))?;
            Ok(Some(aborted.iter().map(|one| (one.producer_id, one.first_offset, one.last_offset)).collect()))
        })
        .await
    }

    /// Reads the segments with these offsets from the disk, which corrects their indexes of aborted transactions.
    pub async fn correct_aborts(self: &Arc<Self>, offsets: Range<i64>) -> std::io::Result<()> {
        let bounds = move |_: &Partition, _: &host::Fs, log: &mut storage::Log| {
            Ok((log.segment_start(Offset(offsets.start)).0, log.segment_end(Offset(offsets.end - 1)).0))
        };
        let (start, end) = self.inspect(bounds).await?;
        let mut point = CheckPoint::at(start);
        while point.offset < end
            && let Some(step) = self.check(point, CHECK_STEP_BYTES, Depth::Disk).await?
        {
            point = step.next;
        }
        Ok(())
    }

    /// Lets the leader's next round give up the unreadable records among these offsets that no replica has. Returns
    /// their offsets.
    pub async fn discard_in_bucket(
        self: &Arc<Self>,
        offsets: Range<i64>,
        is_forced: bool,
    ) -> Result<Vec<Range<i64>>, DiscardError> {
        let (done, result) = oneshot::channel();
        let clock = {
            let mut state = self.state();
            state.tiers.discards.retain(|waiting| !waiting.done.is_closed());
            if state.tiers.discards.len() < DISCARDS_MAX {
                state.tiers.discards.push(BucketDiscard { offsets, is_forced, done });
            }
            state.context.clock.clone()
        };
        self.request_tiering();
        match clock.timeout(DISCARD_WAIT, result).await {
            Ok(Ok(result)) => Ok(result?),
            _ => Err(match self.state().tiers.error.clone() {
                Some(error) => DiscardError::Blocked(error),
                None => DiscardError::Pending,
            }),
        }
    }

    /// The next decision whose client still waits.
    pub fn next_bucket_discard(&self) -> Option<BucketDiscard> {
        let discards = &mut self.state().tiers.discards;
        discards.retain(|waiting| !waiting.done.is_closed());
        discards.pop()
    }
}
