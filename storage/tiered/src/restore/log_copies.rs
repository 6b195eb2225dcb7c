//! What the bucket has of one log: the segments of a tiered partition, or the generations of a compacted one.

use std::sync::Arc;

use bucket::Bucket;

use protocol::bounds::CLOCK_ERROR_MS;

use super::bundled;
use super::cut::{self, Limit, Outcome, Target};
use super::listing::{self, Listing};
use super::stored::{Selection, Stored};
use crate::backup::{Coverage, Generation, Generations};
use crate::bundles::Catalog;
use crate::error::RemoteError;
use crate::layout::PartitionKeys;
use crate::manifest::{Manifest, Validity};

/// The first copy of a generation is read within this time after the one in its name.
const FIRST_READ_MS: i64 = 1000;

/// One manifest. Its objects are checked when it is first used.
struct Candidate {
    manifest: Manifest,
    validity: Validity,
    stored: Stored,
    is_checked: bool,
}

pub(super) struct LogCopies {
    /// The one with the newest records is last.
    candidates: Vec<Candidate>,
    is_tiered: bool,
    coverages: Vec<Coverage>,
}

/// How to end a log at a point in time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) time_ms: i64,
    /// See `Target::read_until`.
    pub(super) read_until: i64,
    pub(super) includes_expired: bool,
    /// The log is restored as far as the bucket has it.
    pub(super) may_be_incomplete: bool,
}

impl Candidate {
    fn new(keys: &PartitionKeys, manifest: Manifest) -> Candidate {
        let stored = Stored { dir: keys.dir.clone(), manifest: manifest.with_expired(), ..Stored::default() };
        Candidate { validity: manifest.validity.unwrap_or_default(), manifest, stored, is_checked: false }
    }

    /// Includes the records in bundles.
    async fn of(
        bucket: &Bucket,
        catalog: &Arc<Catalog>,
        keys: &PartitionKeys,
        listing: Listing,
    ) -> Result<Candidate, RemoteError> {
        let Listing { mut manifest, is_rebuilt } = listing;
        let bundled = bundled::complete(bucket, catalog, keys, &mut manifest).await?;
        let mut candidate = Candidate::new(keys, manifest);
        (candidate.stored.is_rebuilt, candidate.stored.bundled) = (is_rebuilt, bundled);
        Ok(candidate)
    }

    /// Without an intact manifest, only coverages show until when the generation is complete.
    async fn of_generation(
        bucket: &Bucket,
        catalog: &Arc<Catalog>,
        generation: &Generation,
    ) -> Result<Candidate, RemoteError> {
        let listing = match generation.intact() {
            Some(manifest) => Listing { manifest: manifest.clone(), is_rebuilt: false },
            None => listing::read(bucket, &generation.keys, 0).await?,
        };
        let mut candidate = Candidate::of(bucket, catalog, &generation.keys, listing).await?;
        candidate.stored.is_rebuilt |= candidate.manifest.validity.is_none()
            && generation.intact().is_none()
            && !candidate.stored.bundled.is_empty();
        if candidate.stored.is_rebuilt {
            candidate.validity.since_ms = generation.begun_ms().saturating_add(FIRST_READ_MS);
        }
        Ok(candidate)
    }

    async fn cut(
        &mut self,
        bucket: &Bucket,
        manifest: Manifest,
        target: Target,
    ) -> Result<Result<Stored, Limit>, RemoteError> {
        if !self.is_checked {
            self.stored.check(bucket).await?;
            self.is_checked = true;
        }
        let Stored { dir, missing, reindexed, is_rebuilt, bundled, .. } = &self.stored;
        let stored = Stored {
            dir: dir.clone(),
            manifest,
            is_rebuilt: *is_rebuilt,
            missing: missing.clone(),
            reindexed: reindexed.clone(),
            bundled: bundled.clone(),
            source_end: Some(self.manifest.end()),
            tail: None,
            has_set_aside: !self.manifest.abandoned.is_empty(),
        };
        Ok(match cut::find(bucket, &stored, target).await? {
            Outcome::Cut(manifest, mut tail) => {
                tail.may_lack_records =
                    target.time_ms.is_some() && self.manifest.uncopied_deleted_ms > target.time_ms;
                Ok(Stored { manifest: *manifest, tail: Some(tail), ..stored })
            }
            Outcome::Incomplete(limit) => Err(limit),
        })
    }
}

impl LogCopies {
    /// The coverages must have been read first, because a running source continues to copy.
    pub(super) async fn tiered(
        bucket: &Bucket,
        catalog: &Arc<Catalog>,
        keys: &PartitionKeys,
        coverages: Vec<Coverage>,
    ) -> Result<LogCopies, RemoteError> {
        catalog.load().await?;
        let mut listing = listing::read(bucket, keys, 0).await?;
        // Unlisted segments are the last choice, because a running source deletes them.
        if catalog.tail(&keys.dir, &listing.manifest).saved_end < covered_end(&coverages) {
            listing = listing::read(bucket, keys, covered_end(&coverages)).await?;
        }
        let candidates = vec![Candidate::of(bucket, catalog, keys, listing).await?];
        Ok(LogCopies { candidates, is_tiered: true, coverages })
    }

    pub(super) async fn compacted(
        bucket: &Bucket,
        catalog: &Arc<Catalog>,
        generations: &Generations,
        coverages: Vec<Coverage>,
    ) -> Result<LogCopies, RemoteError> {
        let all = list(bucket, catalog, generations).await?;
        let mut candidates = Vec::new();
        for generation in &all {
            if generation.intact().is_some() {
                candidates.push(Candidate::of_generation(bucket, catalog, generation).await?);
            }
        }
        // The newest generation lacks a manifest during its first copy too, but then no coverage goes beyond the others.
        let end = candidates.iter().map(|one| one.manifest.end()).max();
        let is_needed = !coverages.is_empty() && end < Some(covered_end(&coverages));
        let is_lost = |one: &&Generation| one.manifest.as_ref().map_or(is_needed, Result::is_err);
        for generation in all.iter().filter(is_lost) {
            candidates.insert(0, Candidate::of_generation(bucket, catalog, generation).await?);
        }
        if candidates.is_empty() && is_needed && covered_end(&coverages) == 0 {
            // The manifest of an empty log was the only object of its generation.
            candidates.push(Candidate::new(&generations.restored(), Manifest::default()));
        }
        Ok(LogCopies { candidates, is_tiered: false, coverages })
    }

    /// The log at a point in time. The inner error says why the bucket lacks it.
    pub(super) async fn at(
        &mut self,
        bucket: &Bucket,
        request: Request,
    ) -> Result<Result<Stored, Limit>, RemoteError> {
        let time_ms = request.time_ms;
        let end = covered_end(&self.coverages);
        let is_lost = end > 0 && self.candidates.iter().all(|one| one.manifest == Manifest::default());
        let mut limit = Limit { time_ms: None, missing: is_lost.then_some((0, end)) };
        let is_old_enough = |one: &&mut Candidate| one.validity.since_ms <= time_ms - CLOCK_ERROR_MS;
        for candidate in self.candidates.iter_mut().rev().filter(is_old_enough) {
            // The offsets of a later leader's coverages mean other records than those that were set aside.
            let end = if candidate.validity.is_set_aside {
                -1
            } else {
                candidate.manifest.end().max(candidate.stored.manifest.end())
            };
            let coverages = self.coverages.iter().filter(|coverage| coverage.end_offset <= end);
            let covered_ms =
                coverages.map(|coverage| coverage.complete_ms).fold(candidate.validity.complete_ms, i64::max);
            let complete_ms = if request.may_be_incomplete { i64::MAX } else { covered_ms.min(i64::MAX - 1) };
            let target = Target {
                time_ms: Some(time_ms),
                complete_ms,
                read_until: request.read_until,
                has_snapshots: self.is_tiered,
            };
            let manifest =
                candidate.manifest.as_of(if request.includes_expired { i64::MIN } else { time_ms });
            if request.may_be_incomplete
                && !self.is_tiered
                && !std::mem::replace(&mut candidate.is_checked, true)
            {
                candidate.stored.check(bucket).await?;
                candidate.stored.leave_out_damaged(bucket).await?;
            }
            match candidate.cut(bucket, manifest, target).await? {
                Ok(stored) => return Ok(Ok(stored)),
                Err(own) => {
                    limit.time_ms = limit.time_ms.max(own.time_ms.filter(|ms| *ms > 0));
                    limit.missing = limit.missing.or(own.missing);
                }
            }
        }
        Ok(Err(Limit { missing: limit.missing.or_else(|| self.lost_end()), ..limit }))
    }

    /// The last offsets that were copied, if the bucket lacks them. Nothing else shows the loss of the newest bundle.
    fn lost_end(&self) -> Option<(i64, i64)> {
        let copied = self.coverages.iter().max_by_key(|coverage| coverage.complete_ms)?.end_offset;
        let end =
            self.candidates.iter().map(|one| one.manifest.end().max(one.stored.manifest.end())).max()?;
        let has_set_aside = self.candidates.iter().any(|one| !one.manifest.abandoned.is_empty());
        (end < copied && !has_set_aside).then_some((end, copied))
    }
}

/// Includes the generations of which only pieces in bundles remain.
async fn list(
    bucket: &Bucket,
    catalog: &Catalog,
    generations: &Generations,
) -> Result<Vec<Generation>, RemoteError> {
    catalog.load().await?;
    let mut all = generations.list(bucket).await?;
    for dir in catalog.logs_below(&generations.dir).into_iter().rev() {
        if all.iter().all(|one| one.keys.dir != dir) {
            all.insert(0, Generation { keys: PartitionKeys { dir }, leader_epoch: 0, manifest: None });
        }
    }
    Ok(all)
}

/// The bucket has had the records up to this offset.
fn covered_end(coverages: &[Coverage]) -> i64 {
    coverages.iter().map(|coverage| coverage.end_offset).max().unwrap_or(0)
}

/// All records of the selected generation of a compacted log.
pub(super) async fn whole_generation(
    bucket: &Bucket,
    catalog: &Arc<Catalog>,
    generations: &Generations,
    selection: Selection,
) -> Result<Stored, RemoteError> {
    let all = list(bucket, catalog, generations).await?;
    let mut intact = all.iter().filter(|one| one.intact().is_some());
    let selected = match selection {
        Selection::SetAside(number) => intact.filter(|one| one.is_set_aside()).nth(number.saturating_sub(1)),
        _ => intact.clone().rfind(|one| !one.is_set_aside()).or(intact.next_back()),
    };
    // The damaged manifest may be the newest one, unless the leader has begun another generation since.
    let is_newer = |one: &&Generation| selected.is_none_or(|selected| one.keys.dir > selected.keys.dir);
    let is_lost = |one: &&Generation| one.manifest.as_ref().map_or(selected.is_none(), Result::is_err);
    let lost =
        all.iter().filter(is_newer).rfind(is_lost).filter(|_| !matches!(selection, Selection::SetAside(_)));
    let Some(generation) = lost.or(selected) else { return Ok(Stored::default()) };
    let mut candidate = Candidate::of_generation(bucket, catalog, generation).await?;
    let manifest = &candidate.manifest;
    let wanted = if selection == Selection::Expired { manifest.as_of(i64::MIN) } else { manifest.live() };
    let target = Target { time_ms: None, complete_ms: i64::MAX, read_until: 0, has_snapshots: false };
    let stored = candidate.cut(bucket, wanted, target).await?.unwrap_or_default();
    let is_other = |one: &Generation| one.is_set_aside() && one.keys.dir != stored.dir;
    Ok(Stored {
        has_set_aside: !matches!(selection, Selection::SetAside(_)) && all.iter().any(is_other),
        ..stored
    })
}
