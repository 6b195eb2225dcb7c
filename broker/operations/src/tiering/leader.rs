//! A leader's round.
//!
//! ```text
//!   close      roll the active segment if its records must reach the bucket
//!   load       once in a leader epoch, and after a failed write; rebuild a manifest that is damaged or missing
//!   expire     compare the manifest with the log, apply retention, and write it; the first write fences former leaders
//!   copy       upload segments, then list them in the manifest
//!   bundle     add the records after the last segment to the broker's next bundle
//!   free       delete local segments whose copies were downloaded, and equal them
//!   sweep      compare the objects with the manifest
//!   repair     replace the segments whose objects are missing or damaged
//!   delete     delete the objects that the manifest has dropped
//! ```
//! The steps after `expire` need a known manifest, but not each other: if one fails, the next ones still run.
//!
//! **Invariant:** the log start rises before the manifest drops a segment, and the manifest lists a segment before the
//! disk drops it.

mod bundles;
mod compare;
mod repair;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use protocol::ids::Offset;
use replica::replication::isr_changes::raise_leader_epoch;
use settings::tiering::Tiering;
use tiered::{Document, LocalView, Manifest, ManifestWriter, RemoteError};

use super::round::{Next, Round, RoundError};
use super::{check_store, deadline, load_backup, mark, topic_entry, unsigned};

/// One write of the manifest lists small segments up to these limits, or as many as were uploaded since the last one.
const COMMIT_SEGMENTS_MAX: usize = 32;
const COMMIT_BYTES: u64 = 64 << 20;
/// How long producers wait for the store if the disk says that the partition has no records.
const EMPTY_LOG_WAIT: Duration = Duration::from_secs(2);

/// What a leader keeps between its rounds.
#[derive(Default)]
pub(super) struct Leadership {
    claim: Option<Claim>,
    /// The last leader epoch in which this replica led the partition with tiering on.
    tiered_in: Option<i32>,
}

struct Claim {
    writer: ManifestWriter,
    /// The manifest was compared with the log and written since it was loaded.
    is_reconciled: bool,
    sweep_at: Instant,
    /// The names of listed segments that may have a flaw.
    lost: BTreeSet<String>,
    bundled: bundles::Bundled,
}

impl Leadership {
    /// A cancelled round or a failed write loses the claim, because the outcome of the last request is unknown.
    pub(super) async fn run(&mut self, round: &Round<'_>) -> Result<Next, RoundError> {
        let (partition, leader_epoch) = (round.partition, round.role.1);
        if partition.awaits_manifest() {
            return start_empty_log(round).await;
        }
        if round.settings.tiering.is_some() {
            self.tiered_in = Some(leader_epoch);
        } else if round.settings.deletes_remote && self.tiered_in.take() == Some(leader_epoch) {
            // No other leader has chosen the log start, so this needs no store.
            partition.delete_below(round.role, partition.local_start()).await?;
        }
        round.step(deadline::close_segment(round).await);
        let expired = round.step(round.locally_expired().await).flatten();
        let mut claim = match self.claim.take().filter(|claim| claim.writer.leader_epoch() == leader_epoch) {
            Some(claim) => claim,
            None => Claim::load(round).await?,
        };
        claim.expire(round).await?;
        let next = claim.work(round, expired).await;
        if claim.writer.is_stale() {
            return Ok(Next::Soon);
        }
        let start = claim.writer.manifest().segments.last().filter(|_| round.replicas_skip_copied_records());
        partition.set_new_replicas_start(leader_epoch, start.map(|last| Offset(last.end_offset)));
        self.claim = Some(claim);
        Ok(next.unwrap_or(Next::Regular))
    }
}

/// Lets a leader with an empty log serve. It needs the store only if the log may have been lost.
async fn start_empty_log(round: &Round<'_>) -> Result<Next, RoundError> {
    if round.settings.backup.is_some_and(|backup| backup.is_restored) {
        return load_backup::run(round).await;
    }
    let is_restored = round.settings.tiering.is_some_and(|tiering| tiering.is_restored);
    if is_restored || !round.partition.is_known_empty().await? {
        return resume(round, &Claim::load_unpacked(round).await?.writer).await;
    }
    // The store still counts if it responds, because the disk may be an old copy.
    match round.logs.host.clock().timeout(EMPTY_LOG_WAIT, Claim::load_unpacked(round)).await {
        Ok(Ok(claim)) => return resume(round, &claim.writer).await,
        Ok(Err(RoundError::Remote(RemoteError::Store(_) | RemoteError::WrongStore(_)))) | Err(_) => {}
        Ok(Err(error)) => return Err(error),
    }
    round.partition.resume_as_leader(round.role.1, None).await?;
    Ok(Next::Now)
}

/// Continues an empty log after the records in the bucket.
async fn resume(round: &Round<'_>, writer: &ManifestWriter) -> Result<Next, RoundError> {
    let (partition, leader_epoch, manifest) = (round.partition, round.role.1, writer.manifest());
    if !writer.exists() && round.settings.tiering.is_some_and(|tiering| tiering.is_restored) {
        return Ok(Next::Soon);
    }
    if let Some((newest, _)) = manifest.epochs.last().filter(|(newest, _)| *newest >= leader_epoch) {
        raise_above(round, *newest).await;
        return Ok(Next::Soon);
    }
    let mut part = None;
    if manifest.end() > partition.offsets().log_end.0 {
        part = Some(round.remote.part_until(manifest, manifest.segments.last()).await?);
        let (topic, partition, end) = (&partition.topic, partition.id.partition, manifest.end());
        logging::info!( %topic, partition, end, "the local log is empty; continuing after the records in tiered storage");
    }
    partition.resume_as_leader(leader_epoch, part).await?;
    Ok(Next::Now)
}

/// Asks the controller for a leader epoch above `epoch`.
///
/// The request has its own task. If rounds waited for one connection together, tokio would choose the order in which
/// they continue, and simulations could not be replayed.
pub(super) async fn raise_above(round: &Round<'_>, epoch: i32) {
    let (link, partition) = (Arc::clone(round.link), Arc::clone(round.partition));
    let request = async move { raise_leader_epoch(&link, &partition, epoch.saturating_add(1)).await };
    let _ = round.logs.host.spawn("raise leader epoch", request).await;
}

impl Claim {
    async fn load(round: &Round<'_>) -> Result<Claim, RoundError> {
        let bundled = bundles::Bundled::new(round);
        mark::check_store_once(round).await?;
        let mut writer = load_writer(round).await?;
        // The second read excludes a store that was mounted after the first one.
        if !writer.exists() && check_store(round.logs, &round.image).await? {
            writer = load_writer(round).await?;
        }
        if mark::is_unrecorded(round) && mark::is_accepted(round) {
            mark::record(round).await?;
        }
        let sweep_at = round.logs.host.clock().now();
        let mut claim = Claim { writer, is_reconciled: false, sweep_at, lost: BTreeSet::new(), bundled };
        claim.rebuild(round).await?;
        Ok(claim)
    }

    /// A claim whose manifest lists all records in the bucket.
    async fn load_unpacked(round: &Round<'_>) -> Result<Claim, RoundError> {
        let mut claim = Claim::load(round).await?;
        claim.settle(round, None).await?;
        Ok(claim)
    }

    async fn commit(&mut self, round: &Round<'_>, next: Manifest) -> Result<(), RoundError> {
        let known: BTreeSet<_> =
            self.writer.manifest().abandoned.iter().map(|(_, since_ms)| *since_ms).collect();
        let is_new = next.abandoned.iter().any(|(_, since_ms)| !known.contains(since_ms));
        self.writer.commit(next, round.uses_pages()).await?;
        if is_new {
            repair::warn_of_set_aside(round);
        }
        Ok(())
    }

    /// Runs the steps after `expire`. Returns None if one has left the manifest in doubt.
    async fn work(&mut self, round: &Round<'_>, expired: Option<Offset>) -> Option<Next> {
        let copied = round.step(self.copy(round).await);
        self.is_usable()?;
        let bundled = round.step(self.bundle(round).await);
        self.is_usable()?;
        let freed = round.step(self.free(round, expired).await);
        self.is_usable()?;
        round.step(self.sweep(round).await);
        self.is_usable()?;
        if copied.is_none() {
            // A failed upload leaves objects.
            self.sweep_at = round.logs.host.clock().now();
        }
        let repaired = round.step(self.repair(round).await);
        self.is_usable()?;
        round.step(self.give_up(round).await);
        self.is_usable()?;
        round.step(self.discard(round).await);
        self.is_usable()?;
        round.step(self.writer.delete_dropped().await.map_err(RoundError::from));
        round.step(self.adopt_store(round).await);
        [copied, freed, repaired].into_iter().flatten().find(|next| *next == Next::Now).or(bundled)
    }

    fn is_usable(&self) -> Option<()> {
        (!self.writer.is_stale()).then_some(())
    }

    async fn expire(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let partition = round.partition;
        let view = partition.compare_with(Arc::clone(self.writer.manifest())).await?;
        self.settle(round, Some(&view)).await?;
        let current = Arc::clone(self.writer.manifest());
        let mut compared = view.clone();
        if !self.is_reconciled {
            compared.end = compare::equal_end(round, &current, &view).await?;
        }
        if round.settings.deletes_remote {
            compared.local_start = view.log_start;
        }
        let (mut next, latest_ms) = (Manifest::clone(&current), round.logs.host.clock().latest_ms());
        if let Err(missing) = next.reconcile(&compared, latest_ms) {
            round.step(expire_missing(round, &view).await);
            return Err(missing.into());
        }
        if let Some((first, _)) = next.abandoned.get(current.abandoned.len()) {
            let (topic, partition) = (&partition.topic, partition.id.partition);
            logging::warn!( %topic, partition, from = first.base_offset, to = current.end(), "abandoning records in tiered storage that this leader lacks");
        }
        if let Some(retention) = round.settings.retention {
            let uncopied = partition.measure_uncopied(Offset(next.end())).await?;
            let mut start = next.retained_from(retention, uncopied.bytes, round.now_ms);
            if let Some(hold) = round.hold().filter(|hold| hold.from.0 < start) {
                let uncopied = (uncopied.bytes, partition.uncopied_since_ms());
                start = start.min(next.held_from(hold, retention, uncopied, round.now_ms));
            }
            next.expire_below(start, latest_ms);
        }
        partition.delete_below(round.role, Offset(next.log_start)).await?;
        if round.settings.deletes_remote {
            if !current.segments.is_empty() {
                partition.delete_below(round.role, partition.local_start()).await?;
            }
            next.clear(partition.offsets().log_start.0, latest_ms);
        }
        let grace_ms = unsigned(round.logs, &round.image, "weir.remote.deleted.retention.ms") as i64;
        let mut retention = round.settings.retention.unwrap_or_default();
        if round.logs.config.broken.deletes_set_aside_segments {
            retention.age_ms_max = Some(0);
        }
        next.drop_due(grace_ms, retention, round.now_ms);
        self.fence_replaced(round, &mut next);
        if self.writer.exists() && (!self.is_reconciled || next != *current) {
            self.commit(round, next).await?;
        }
        self.is_reconciled = true;
        partition.manifest_reflects(&view);
        Ok(())
    }

    async fn copy(&mut self, round: &Round<'_>) -> Result<Next, RoundError> {
        let Some(tiering) = round.copying() else { return Ok(Next::Regular) };
        let is_due = round.partition.uncopied_since_ms().is_some_and(|ms| deadline::is_due(round, ms));
        self.plan_cut(round, is_due).await?;
        let lag = if is_due { Tiering::AT_ONCE } else { round.unless_short_of_space(tiering.copy_lag) };
        let mut next = Manifest::clone(self.writer.manifest());
        if !self.writer.exists() {
            next.log_start = round.partition.offsets().log_start.0;
        }
        let listed = next.segments.len();
        let uploaded = self.upload(round, &mut next, lag).await;
        if next.segments.len() == listed {
            return uploaded.map(|()| Next::Regular);
        }
        // The segments before a failed upload count.
        let committed = self.commit(round, next.clone()).await;
        if committed.is_err() && round.logs.config.broken.trusts_failed_manifest_writes {
            round.delete_copied(&Arc::new(next), Offset(i64::MAX)).await?;
        }
        uploaded.and(committed).map(|()| Next::Now)
    }

    /// Uploads the segments for one write of the manifest, and adds them to `next`.
    async fn upload(
        &mut self,
        round: &Round<'_>,
        next: &mut Manifest,
        lag: storage::Retention,
    ) -> Result<(), RoundError> {
        let (partition, mut count, mut bytes) = (round.partition, 0, 0);
        while (count < COMMIT_SEGMENTS_MAX && bytes < COMMIT_BYTES) || !self.writer.pause().is_zero() {
            let segment = match partition.segment_to_copy(Offset(next.end()), lag, round.now_ms).await? {
                None => self.cut(round, Offset(next.end())).await?,
                closed => closed,
            };
            let Some(segment) = segment else { break };
            if !self.writer.exists() {
                // Objects are found through their store, their topic and their manifest, so these come first.
                mark_store(round).await?;
                describe_topic(round).await?;
                self.commit(round, next.clone()).await?;
            }
            partition.check_for_copy(segment.offsets.clone()).await?;
            // After a power failure this log must not end below the records in the bucket.
            partition.flush_to(segment.offsets.end, true).await?;
            let uploaded = round.upload(&segment).await?;
            (count, bytes) = (count + 1, bytes + uploaded.size_bytes);
            next.append(uploaded, &segment.leader_epochs);
        }
        Ok(())
    }

    /// Deletes the local segments below `expired` that the bucket has now, whatever it had when they were copied.
    async fn free(&mut self, round: &Round<'_>, expired: Option<Offset>) -> Result<Next, RoundError> {
        let manifest = Arc::clone(self.writer.manifest());
        if let Some(expired) = expired
            && let Some(end) = round.partition.deletable_end(Arc::clone(&manifest), expired).await?
            && (round.logs.config.broken.trusts_listed_objects || self.writer.is_current().await?)
        {
            let flaws = round.delete_checked(&manifest, end).await?;
            self.lost.extend(flaws.into_iter().map(|(name, _)| name));
            return Ok(round.after_deletion(&manifest, end, expired));
        }
        Ok(Next::Regular)
    }

    async fn discard(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let segments = self.writer.discard(round.uses_pages()).await?;
        if segments > 0 {
            let (topic, partition) = (&round.partition.topic, round.partition.id.partition);
            logging::info!( %topic, partition, segments, "discarded segments that were set aside");
        }
        Ok(())
    }

    /// Marks a store that an earlier release has used. The manifest shows that it is the right one.
    async fn adopt_store(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        if mark::is_unrecorded(round)
            && !mark::is_being_recorded(round)
            && self.writer.exists()
            && self.writer.is_current().await?
        {
            mark::record(round).await?;
        }
        Ok(())
    }
}

async fn load_writer(round: &Round<'_>) -> Result<ManifestWriter, RemoteError> {
    let is_unconditional = round.logs.config.broken.overwrites_manifests;
    let loaded = ManifestWriter::load(round.remote, round.role.1, is_unconditional).await;
    if let Err(RemoteError::Fenced(newer)) = &loaded {
        // The controller refuses this for a former leader. A true leader is behind if the controllers were restored.
        raise_above(round, *newer).await;
    }
    loaded
}

/// Gives up records that are in neither tier once retention has reached the later ones on the disk. Otherwise they
/// would stop retention for good.
async fn expire_missing(round: &Round<'_>, view: &LocalView) -> Result<(), RoundError> {
    if let Some(retention) = round.settings.retention
        && round.partition.locally_expired(round.role, retention, round.now_ms).await?.is_some()
    {
        round.partition.delete_below(round.role, Offset(view.local_start)).await?;
    }
    Ok(())
}

/// Checks the mark of the store, or creates it.
async fn mark_store(round: &Round<'_>) -> Result<(), RemoteError> {
    if !check_store(round.logs, &round.image).await? && mark::is_unrecorded(round) {
        mark::record(round).await?;
    }
    Ok(())
}

/// Creates the entry of the topic, unless another leader has.
async fn describe_topic(round: &Round<'_>) -> Result<(), RemoteError> {
    let topic_id = round.partition.id.topic_id;
    let Some(topic) = round.image.topics.by_id(topic_id) else { return Ok(()) };
    topic_entry(&round.image, topic)
        .create(&round.store.bucket, &round.store.layout.topic_entry(topic_id))
        .await
}
