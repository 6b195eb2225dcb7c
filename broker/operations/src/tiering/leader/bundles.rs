//! The steps of a leader for `weir.remote.copy.max.delay.ms`. `tiered::bundles` describes the objects.
//!
//! ```text
//!   settle     find the pieces of former leaders; unpack all pieces if the manifest has to deal with their records
//!   bundle     add the new records to the broker's next bundle
//!   cut        copy the records of a busy partition as a segment of the bucket, while the local one stays open
//! ```
//!
//! **Invariant:** new pieces begin where this leader has compared the earlier ones with its log.

use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use protocol::ids::Offset;
use settings::tiering::LogBackup;
use storage::{ClosedSegment, LogEnd};
use tiered::{BundleOptions, Bundling, LocalView, Manifest, RemoteError};

use super::{Claim, describe_topic, mark_store, raise_above};
use crate::tiering::round::{Next, Round, RoundError};
use crate::tiering::{deadline, lineage};

/// What a claim knows of the bundles.
#[derive(Default)]
pub(super) struct Bundled {
    /// The number of listings before this claim. A later one shows the pieces of former leaders.
    stale_listings: Option<u64>,
    /// Where the next piece begins. None if this round could not find that out.
    next_offset: Option<i64>,
    /// The end of the last piece of this claim. None before the first one, and after a loss.
    queued_end: Option<i64>,
    /// Where the next segment in the bucket ends, once the records before are stable.
    cut: Option<LogEnd>,
}

impl Bundled {
    pub(super) fn new(round: &Round<'_>) -> Bundled {
        Bundled { stale_listings: Some(round.store.bundles.listings()), ..Bundled::default() }
    }
}

/// Bundles need a lineage for their keys.
async fn needs_own_objects(round: &Round<'_>, copied_end: i64) -> Result<bool, RoundError> {
    Ok(lineage(&round.image).is_none() || round.partition.outgrows_bundles(Offset(copied_end)).await?)
}

/// Records that have waited on another broker, or whose bundle was lost, cannot wait for the regular upload.
fn upload_deadline(round: &Round<'_>, is_urgent: bool) -> Instant {
    let regular = round.logs.config.server.long("weir.remote.backup.interval.ms").unsigned_abs();
    let interval = LogBackup::interval(Duration::from_millis(regular), deadline::bundle_delay_ms(round));
    let now = round.logs.host.clock().now();
    let wait = if is_urgent { Duration::ZERO } else { LogBackup::until_next(interval, now) };
    now + wait + LogBackup::gathering(interval)
}

impl Claim {
    /// Retention, DeleteRecords and the loss of records act on segments, so their pieces become segments first. Without
    /// a view, all pieces do.
    pub(super) async fn settle(
        &mut self,
        round: &Round<'_>,
        view: Option<&LocalView>,
    ) -> Result<(), RoundError> {
        let (current, is_on) =
            (Arc::clone(self.writer.manifest()), deadline::bundle_delay_ms(round).is_some());
        self.bundled.next_offset = None;
        if !is_on && round.remote.tail(&current).newest.is_none() {
            return Ok(());
        }
        if let Some(listings) = self.bundled.stale_listings {
            let listed = round.store.bundles.refresh_after(listings).await.map_err(RoundError::from);
            if listed.is_err() && view.is_some() {
                // Retention and the copies of segments need no listing.
                round.step(listed);
                return Ok(());
            }
            listed?;
            self.bundled.stale_listings = None;
        }
        let tail = round.remote.tail(&current);
        if let Some((newer, _)) = tail.newest.filter(|(epoch, _)| *epoch > round.role.1) {
            raise_above(round, newer).await;
            return Err(RemoteError::Fenced(newer).into());
        }
        round.remote.release_pieces(&current);
        let mut next_offset = tail.queued_end;
        if let Some(last) = tail.last {
            let is_long_enough = view.is_some_and(|view| view.end >= last.end());
            let is_in_log = is_long_enough && round.partition.continues(Arc::new(last)).await?;
            if !is_in_log || !is_on || view.is_some_and(|view| view.log_start > current.end()) {
                let mut next = Manifest::clone(&current);
                mark_store(round).await?;
                Box::pin(round.remote.unpack(&mut next, round.role.1, (i64::MAX, !is_in_log))).await?;
                self.commit(round, next).await?;
                self.is_reconciled &= is_in_log;
                (next_offset, self.bundled.queued_end) = (0, None);
            }
        }
        self.bundled.next_offset = Some(next_offset);
        Ok(())
    }

    /// Pieces that the manifest had replaced must not count again if it ends earlier.
    pub(super) fn fence_replaced(&mut self, round: &Round<'_>, next: &mut Manifest) {
        if next.end() < self.writer.manifest().end() && self.bundled.next_offset.is_some() {
            round.remote.tail(next).fence(next, round.role.1);
            (self.bundled.next_offset, self.bundled.queued_end) = (Some(0), None);
        }
    }

    pub(super) async fn bundle(&mut self, round: &Round<'_>) -> Result<Next, RoundError> {
        let partition = round.partition;
        let is_on = deadline::bundle_delay_ms(round).is_some();
        let Some(from) = self.bundled.next_offset.filter(|_| is_on) else { return Ok(Next::Regular) };
        let log_start = partition.offsets().log_start.0;
        if !self.writer.exists() && log_start > 0 && from == 0 {
            // A restore could not distinguish the deleted records from lost ones.
            mark_store(round).await?;
            describe_topic(round).await?;
            self.commit(round, Manifest { log_start, ..Manifest::default() }).await?;
        }
        let manifest = Arc::clone(self.writer.manifest());
        let from = from.max(manifest.end());
        if self.bundled.queued_end.take_if(|end| *end > from).is_some() {
            let (topic, partition) = (&partition.topic, partition.id.partition);
            logging::warn!( %topic, partition, from, "records are missing in the bundles of tiered storage; copying them again");
            // They may have been deleted for a manifest that a former leader has written.
            if !self.writer.is_current().await? {
                return Ok(Next::Soon);
            }
        }
        let mut next = if self.bundled.cut.is_some() { Next::Soon } else { Next::Regular };
        if partition.offsets().last_stable.0 > from && !needs_own_objects(round, manifest.end()).await? {
            next = self.queue(round, &manifest, from).await?;
        }
        let tail = round.remote.tail(&manifest);
        let failure = round.store.bundle_error().filter(|_| tail.saved_end < tail.queued_end);
        round.step(failure.map_or(Ok(()), |error| Err(error.into())));
        Ok(next)
    }

    async fn queue(&mut self, round: &Round<'_>, manifest: &Manifest, from: i64) -> Result<Next, RoundError> {
        let partition = round.partition;
        let parts = partition.parts_to_bundle(Offset(from)).await?;
        let (Some(first), Some(last)) = (parts.first(), parts.last()) else { return Ok(Next::Regular) };
        let (is_first, end) = (self.bundled.queued_end.is_none(), last.offsets.end);
        if is_first && from == 0 {
            mark_store(round).await?;
            // Reading is cheaper than a conditional write for each partition.
            let entry = round.store.layout.topic_entry(partition.id.topic_id);
            if round.store.bucket.get(&entry).await.map_err(RemoteError::from)?.is_none() {
                describe_topic(round).await?;
            }
        }
        partition.check_for_copy(first.offsets.start..end).await?;
        // After a power failure this log must not end below the records in the bucket.
        partition.flush_to(end, true).await?;
        let is_urgent = is_first && deadline::has_missed_a_round(round, first.appended_ms.0);
        let deadline = upload_deadline(round, is_urgent);
        let options = BundleOptions { leader_epoch: round.role.1, deadline, refuses_compacted: false };
        let replica = partition.as_replica();
        let outcome = round.remote.bundle(manifest, &parts, options, &replica).await;
        if let Bundling::QueueIsFull = outcome.inspect_err(|_| partition.distrust_check_for_copy())? {
            return Ok(Next::Soon);
        }
        self.bundled.queued_end = Some(end.0);
        Ok(Next::Regular)
    }

    /// Notes the end of the log, if its records are due and too many for bundles.
    pub(super) async fn plan_cut(&mut self, round: &Round<'_>, is_due: bool) -> Result<(), RoundError> {
        let is_on = deadline::bundle_delay_ms(round).is_some();
        let (offsets, copied_end) = (round.partition.offsets(), self.writer.manifest().end());
        self.bundled.cut.take_if(|cut| !is_on || cut.offset > offsets.log_end);
        if is_on && is_due && self.bundled.cut.is_none() && needs_own_objects(round, copied_end).await? {
            self.bundled.cut = Some(round.partition.describe_end().await?);
        }
        Ok(())
    }

    /// The records from `from` to the planned cut, once they are stable.
    pub(super) async fn cut(
        &mut self,
        round: &Round<'_>,
        from: Offset,
    ) -> Result<Option<ClosedSegment>, RoundError> {
        let stable = round.partition.offsets().last_stable;
        let Some(end) = self.bundled.cut.take_if(|cut| cut.offset <= stable) else { return Ok(None) };
        Ok(round.partition.part_until(from, end).await?)
    }
}
