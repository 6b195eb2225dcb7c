//! The steps of a leader that compare the manifest with the objects, and correct one of the two.
//!
//! **Invariant:** a complete segment is deleted only if the log has the same records, or starts after them.

use std::sync::Arc;
use std::time::Duration;

use protocol::ids::Offset;
use tiered::{LocalView, Manifest, RemoteSegment};

use super::{COMMIT_BYTES, COMMIT_SEGMENTS_MAX, Claim};
use crate::tiering::round::{Next, Round, RoundError};

/// A former leader's upload may arrive after the sweep of the new one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(6 * 3600);

pub(super) fn warn_of_set_aside(round: &Round<'_>) {
    let (topic, partition) = (&round.partition.topic, round.partition.id.partition);
    tracing::warn!(%topic, partition, "records in tiered storage were set aside, because the log lacks them: `weir topic set-aside` lists them, and `weir topic restore --set-aside` restores them");
}

impl Claim {
    /// Rebuilds a manifest that is damaged or missing, or that ends before the local log starts.
    pub(super) async fn rebuild(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let (partition, current) = (round.partition, Arc::clone(self.writer.manifest()));
        let (exists, damage) = (self.writer.exists(), self.writer.damage().cloned());
        let is_short = partition.has_remote_records() && current.end() < partition.local_start().0;
        // A restore writes the manifest last.
        let is_restoring =
            partition.awaits_manifest() && round.settings.tiering.is_some_and(|t| t.is_restored);
        if damage.is_none() && ((exists && !is_short) || is_restoring || round.settings.deletes_remote) {
            return Ok(());
        }
        let survey = match self.writer.survey().await {
            // The disk has all records. The sweep reports the failure.
            Err(_) if damage.is_none() && !is_short && !partition.awaits_manifest() => return Ok(()),
            survey => survey?,
        };
        let view = partition.compare_with(Arc::clone(&current)).await?;
        let remains = [survey.fragments, survey.unreadable].concat();
        let next = current.rebuilt(&survey.unlisted, &remains, &view, round.logs.host.clock().latest_ms());
        let is_better = if exists { next.end() >= view.local_start } else { !survey.unlisted.is_empty() };
        if damage.is_some() || is_better {
            let (topic, partition, segments) =
                (&partition.topic, partition.id.partition, next.segments.len());
            let cause = damage.map_or("it was missing or out of date".to_owned(), |error| error.to_string());
            self.commit(round, next).await?;
            tracing::warn!(%topic, partition, segments, cause, "rebuilt the manifest in tiered storage from the indexes of its segments");
        }
        Ok(())
    }

    /// Finds missing objects, and deletes or sets aside those that the manifest does not list.
    pub(super) async fn sweep(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let now = round.logs.host.clock().now();
        if !self.writer.exists() || now < self.sweep_at || round.logs.config.broken.leaks_objects {
            return Ok(());
        }
        let survey = self.writer.survey().await?;
        if self.writer.is_stale() {
            return Ok(());
        }
        if !round.logs.config.broken.trusts_listed_objects {
            self.lost = survey.lost.iter().map(|segment| segment.name.clone()).collect();
        }
        let mut next = Manifest::clone(self.writer.manifest());
        let view = round.partition.compare_with(Arc::clone(self.writer.manifest())).await?;
        let (before, latest_ms) = (next.abandoned.len(), round.logs.host.clock().latest_ms());
        for segment in survey.unlisted.iter().filter(|_| !round.settings.deletes_remote) {
            if !is_redundant(round, segment, &view, &survey.lost).await? {
                next.abandoned.push((segment.clone(), latest_ms));
            }
        }
        let sets_aside = next.abandoned.len() > before;
        self.writer.sweep(&survey, next, round.uses_pages()).await?;
        if sets_aside {
            warn_of_set_aside(round);
        }
        self.sweep_at = now + SWEEP_INTERVAL;
        Ok(())
    }

    /// Uploads the records of lost segments again if the disk has them, and reports the others.
    pub(super) async fn repair(&mut self, round: &Round<'_>) -> Result<Next, RoundError> {
        if self.lost.is_empty() {
            return Ok(Next::Regular);
        }
        let mut next = Manifest::clone(self.writer.manifest());
        let lost: Vec<RemoteSegment> =
            next.segments.iter().filter(|s| self.lost.contains(&s.name)).cloned().collect();
        self.lost = lost.iter().map(|segment| segment.name.clone()).collect();
        let local_start = round.partition.local_start().0;
        let (remote, local) =
            lost.split_at(lost.partition_point(|segment| segment.end_offset <= local_start));
        let (mut segments, mut bytes) = (0, 0);
        for segment in local.iter().take(COMMIT_SEGMENTS_MAX) {
            let from = Offset(segment.base_offset.max(local_start));
            let Some(copies) =
                round.step(copy_again(round, from, Offset(segment.end_offset)).await).flatten()
            else {
                break;
            };
            next.replace(copies);
            (segments, bytes) = (segments + 1, bytes + segment.size_bytes);
            if bytes >= COMMIT_BYTES {
                break;
            }
        }
        if segments > 0 {
            self.commit(round, next).await?;
            let (topic, partition) = (&round.partition.topic, round.partition.id.partition);
            tracing::warn!(%topic, partition, segments, "objects were missing in tiered storage; copied their segments again");
            return Ok(Next::Now);
        }
        // An operator may have restored the objects.
        for segment in remote.iter().chain(local).take(COMMIT_SEGMENTS_MAX) {
            if !round.remote.lost_among(std::slice::from_ref(segment)).await?.is_empty() {
                return Err(round.remote.loss_of(segment).into());
            }
            self.lost.remove(&segment.name);
        }
        Ok(Next::Now)
    }
}

/// Whether an unlisted segment has only records that were deleted, or that the log has in one of its tiers.
async fn is_redundant(
    round: &Round<'_>,
    segment: &RemoteSegment,
    view: &LocalView,
    lost: &[RemoteSegment],
) -> Result<bool, RoundError> {
    let overlaps = |other: &RemoteSegment| {
        other.base_offset < segment.end_offset && segment.base_offset < other.end_offset
    };
    if segment.end_offset <= view.log_start {
        return Ok(true);
    }
    if segment.end_offset > view.end || segment.is_contradicted_by(&view.epochs) || lost.iter().any(overlaps)
    {
        return Ok(false);
    }
    Ok(round.partition.last_equal(vec![(segment.end_offset, segment.last_crc)]).await?.is_some())
}

/// Uploads local records. None while some of them are not stable or not in a closed segment.
async fn copy_again(
    round: &Round<'_>,
    mut from: Offset,
    to: Offset,
) -> Result<Option<Vec<RemoteSegment>>, RoundError> {
    let (partition, mut parts) = (round.partition, Vec::new());
    while from < to {
        let Some(part) = partition.part_to_copy(from..to).await? else {
            // A new leader may have the records in its active segment.
            partition.roll_if(round.role, from, |_| true).await?;
            return Ok(None);
        };
        from = part.offsets.end;
        parts.push(part);
    }
    let mut copies = Vec::new();
    for part in &parts {
        partition.check_for_copy(part.offsets.clone()).await?;
        copies.push(round.upload(part).await?);
    }
    Ok(Some(copies))
}
