//! The steps of a leader that compare the manifest with the objects, and correct one of the two.
//!
//! **Invariant:** a complete segment is deleted only if the log has the same records, or starts after them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use protocol::ids::Offset;
use tiered::{Broken, FlawKind, LocalView, Manifest, RemoteLog, RemoteSegment, missing_in};

use super::{COMMIT_BYTES, COMMIT_SEGMENTS_MAX, Claim};
use crate::tiering::round::{Next, Round, RoundError};
use crate::tiering::{OtherReplicas, check_store};

/// A former leader's upload may arrive after the sweep of the new one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// An operator, or the replication of the bucket, may bring the objects of a gap back.
const GAP_SWEEP_INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn warn_of_set_aside(round: &Round<'_>) {
    let (topic, partition) = (&round.partition.topic, round.partition.id.partition);
    logging::warn!( %topic, partition, "records in tiered storage were set aside, because the log lacks them: `weir topic set-aside` lists them, and `weir topic restore --set-aside` restores them");
}

impl Claim {
    /// Rebuilds a manifest that is damaged or missing, ends before the local log starts, or has a gap whose objects are back.
    pub(super) async fn rebuild(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let (partition, current) = (round.partition, Arc::clone(self.writer.manifest()));
        let (exists, damage) = (self.writer.exists(), self.writer.damage().cloned());
        let is_short = partition.has_remote_records() && current.end() < partition.local_start().0;
        // A restore writes the manifest last.
        let is_restoring =
            partition.awaits_manifest() && round.settings.tiering.is_some_and(|t| t.is_restored);
        let gaps: Vec<_> = current.segments.iter().filter(|segment| segment.is_gap()).collect();
        if damage.is_none()
            && ((exists && !is_short && gaps.is_empty()) || is_restoring || round.settings.deletes_remote)
        {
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
        let fills = |gap: &&RemoteSegment| {
            !next.segments.iter().any(|one| one.name == gap.name && one.end_offset >= gap.end_offset)
        };
        let is_better = if exists {
            next.end() >= view.local_start && (is_short || gaps.iter().any(fills))
        } else {
            !survey.unlisted.is_empty()
        };
        if damage.is_some() || is_better {
            let (topic, partition, segments) =
                (&partition.topic, partition.id.partition, next.segments.len());
            let cause = damage.map_or("it was missing or out of date".to_owned(), |error| error.to_string());
            self.commit(round, next).await?;
            logging::warn!( %topic, partition, segments, cause, "rebuilt the manifest in tiered storage from the indexes of its segments");
        }
        Ok(())
    }

    /// Finds missing objects, and deletes or sets aside those that the manifest does not list.
    pub(super) async fn sweep(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let now = round.logs.host.clock().now();
        if !self.writer.exists() || now < self.sweep_at || round.logs.config.broken.leaks_objects {
            return Ok(());
        }
        self.rebuild(round).await?;
        let survey = self.writer.survey().await?;
        if self.writer.is_stale() {
            return Ok(());
        }
        if !round.logs.config.broken.trusts_listed_objects {
            self.lost.extend(survey.lost.iter().map(|segment| segment.name.clone()));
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
        let has_gap = self.writer.manifest().segments.iter().any(RemoteSegment::is_gap);
        self.sweep_at = now + if has_gap { GAP_SWEEP_INTERVAL } else { SWEEP_INTERVAL };
        Ok(())
    }

    /// Replaces the segments with a flaw if a replica has their records, and reports the others.
    pub(super) async fn repair(&mut self, round: &Round<'_>) -> Result<Next, RoundError> {
        self.lost.extend(round.remote.take_suspects());
        if self.lost.remove(RemoteLog::MANIFEST) && !self.writer.is_current().await? {
            return Ok(Next::Soon);
        }
        if self.lost.is_empty() {
            return Ok(Next::Regular);
        }
        let mut next = Manifest::clone(self.writer.manifest());
        let mut lost: Vec<RemoteSegment> =
            next.segments.iter().filter(|s| self.lost.contains(&s.name)).cloned().collect();
        self.lost = lost.iter().map(|segment| segment.name.clone()).collect();
        // The segments that the disk has come first, because they keep it from deleting later ones.
        let local_start = round.partition.local_start().0;
        lost.sort_by_key(|segment| segment.end_offset <= local_start);
        let (mut segments, mut bytes, mut failure) = (0, 0, None);
        for segment in lost.iter().take(COMMIT_SEGMENTS_MAX) {
            match replacement(round, &next, segment).await {
                // An operator may have restored the objects.
                Ok(None) => drop(self.lost.remove(&segment.name)),
                Ok(Some(copies)) => {
                    next.replace(copies);
                    (segments, bytes) = (segments + 1, bytes + segment.size_bytes);
                }
                Err(error @ RoundError::Flaw(_)) => failure = failure.or(Some(error)),
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
            if bytes >= COMMIT_BYTES {
                break;
            }
        }
        if segments == 0 {
            return failure.map_or(Ok(if self.lost.is_empty() { Next::Regular } else { Next::Now }), Err);
        }
        self.commit(round, next).await?;
        let (topic, partition) = (&round.partition.topic, round.partition.id.partition);
        logging::warn!( %topic, partition, segments, "objects were missing in tiered storage; copied their segments again");
        Ok(Next::Now)
    }

    /// Carries out the decisions of operators to give up lost objects.
    pub(super) async fn give_up(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        while !self.writer.is_stale()
            && let Some(discard) = round.partition.next_bucket_discard()
        {
            let result = self.give_up_within(round, &discard.offsets, discard.is_forced).await;
            // The client may have gone.
            let _ = discard.done.send(result.map_err(Into::into));
            round.partition.request_tiering();
        }
        Ok(())
    }

    async fn give_up_within(
        &mut self,
        round: &Round<'_>,
        offsets: &Range<i64>,
        is_forced: bool,
    ) -> Result<Vec<Range<i64>>, RoundError> {
        // In a wrong or unmounted store, every object would look lost.
        check_store(round.logs, &round.image).await?;
        let (manifest, partition) = (Arc::clone(self.writer.manifest()), round.partition);
        let listed = manifest.segments_from(offsets.start).iter();
        let mut all_lost = Vec::new();
        for segment in listed.take_while(|segment| segment.base_offset < offsets.end) {
            let own = offsets.start.max(segment.base_offset)..offsets.end.min(segment.end_offset);
            let Some(flaw) = partition.find_flaw(segment, own).await? else { continue };
            if segment.end_offset > partition.local_start().0 {
                // The step `repair` first copies what the disk has.
                self.lost.insert(segment.name.clone());
                return Err(RoundError::Flaw(flaw));
            }
            let others = OtherReplicas { needs_all: !is_forced, ..other_replicas(round) };
            // Records below the log start were deleted before.
            let start = if offsets.start <= partition.offsets().log_start.0 { 0 } else { offsets.start };
            let new = rewrite(round, &manifest, segment, (&others, start..offsets.end)).await?;
            let mut next = Manifest::clone(self.writer.manifest());
            next.replace(vec![new.segment]);
            next.abandoned
                .extend(new.has_remains.then(|| (segment.clone(), round.logs.host.clock().latest_ms())));
            self.commit(round, next).await?;
            for lost in &new.lost {
                let (topic, first_offset, last_offset) = (&partition.topic, lost.start, lost.end - 1);
                logging::warn!( %topic, partition = partition.id.partition, first_offset, last_offset, object = flaw.key, "discarded records of a lost object in tiered storage on request");
            }
            all_lost.extend(new.lost);
        }
        Ok(all_lost)
    }
}

fn other_replicas<'a>(round: &'a Round<'_>) -> OtherReplicas<'a> {
    OtherReplicas { logs: round.logs, peers: round.peers, partition: round.partition, needs_all: false }
}

/// New copies of a segment or of its end. None if it has no flaw.
async fn replacement(
    round: &Round<'_>,
    manifest: &Manifest,
    segment: &RemoteSegment,
) -> Result<Option<Vec<RemoteSegment>>, RoundError> {
    let (start, end) = (segment.base_offset.max(round.partition.offsets().log_start.0), segment.end_offset);
    let Some(flaw) = round.flaw_of(segment, start..end).await? else { return Ok(None) };
    let local_start = round.partition.local_start();
    if flaw.kind == FlawKind::Differs {
        return Err(RoundError::Flaw(flaw));
    } else if end > local_start.0 {
        let copies = copy_again(round, local_start.max(Offset(start)), Offset(end)).await?;
        return copies.map(Some).ok_or(RoundError::Flaw(flaw));
    }
    let others = other_replicas(round);
    if missing_in(&others, segment, &flaw.offsets).await?.iter().any(|missing| missing.end > start) {
        return Err(RoundError::Flaw(flaw));
    }
    Ok(Some(vec![rewrite(round, manifest, segment, (&others, 0..start)).await?.segment]))
}

/// Writes a new segment from the intact blocks of `segment` and from other replicas.
async fn rewrite(
    round: &Round<'_>,
    manifest: &Manifest,
    segment: &RemoteSegment,
    (others, given_up): (&OtherReplicas<'_>, Range<i64>),
) -> Result<tiered::Rewritten, RoundError> {
    let (aborted, disk) = (round.partition.aborted_at(segment.end_offset).await?, round.partition.disk());
    let broken = Broken { manifest, segment, aborted_at_end: aborted.as_deref() };
    Ok(Box::pin(round.remote.rewrite(broken, (others, given_up), round.role.1, &disk)).await?)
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
