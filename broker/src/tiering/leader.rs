//! A leader's round.
//!
//! ```text
//!   load       once in a leader epoch, and after every failure
//!   expire     compare the manifest with the log, apply retention, and write it; the first write fences former leaders
//!   sweep      delete objects that the manifest does not list
//!   copy       upload segments, then list them in the manifest
//!   free       delete local segments that the manifest lists
//! ```
//! **Invariant:** the log start rises before the manifest drops a segment, and the manifest lists a segment before the
//! disk drops it.

use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use protocol::ids::Offset;
use tiered::{Document, Manifest, ManifestWriter, RemoteError};

use super::round::{Next, Round, RoundError};
use super::{topic_entry, unsigned};
use crate::replication::isr_changes::raise_leader_epoch;

/// A former leader's upload may arrive after the sweep of the new one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// One write of the manifest lists small segments up to these limits.
const COMMIT_SEGMENTS_MAX: usize = 32;
const COMMIT_BYTES: u64 = 64 << 20;

/// What a leader keeps between its rounds.
#[derive(Default)]
pub(super) struct Leadership(Option<Claim>);

struct Claim {
    writer: ManifestWriter,
    /// The manifest was written since it was loaded.
    is_written: bool,
    sweep_at: Instant,
}

impl Leadership {
    /// A failed or cancelled round loses the claim, because the outcome of its last request is unknown.
    pub(super) async fn run(&mut self, round: &Round<'_>) -> Result<Next, RoundError> {
        let leader_epoch = round.role.1;
        let mut claim = match self.0.take().filter(|claim| claim.writer.leader_epoch() == leader_epoch) {
            Some(claim) => claim,
            None => Claim::load(round).await?,
        };
        if round.partition.awaits_manifest() {
            return resume(round, &claim.writer).await;
        }
        let expired = round.locally_expired().await?;
        claim.expire(round).await?;
        claim.sweep(round).await?;
        let next = claim.copy(round).await?;
        let manifest = claim.writer.manifest();
        if let Some(end) = expired {
            round.delete_copied(manifest, end).await?;
        }
        let start = manifest.segments.last().filter(|_| round.replicas_skip_copied_records());
        round.partition.set_new_replicas_start(leader_epoch, start.map(|last| Offset(last.end_offset)));
        self.0 = Some(claim);
        Ok(next)
    }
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
        tracing::info!(%topic, partition, end, "the local log is empty; continuing after the records in tiered storage");
    }
    partition.resume_as_leader(leader_epoch, part).await?;
    Ok(Next::Now)
}

/// Asks the controller for a leader epoch above `epoch`.
///
/// The request has its own task. If rounds waited for one connection together, tokio would choose the order in which
/// they continue, and simulations could not be replayed.
async fn raise_above(round: &Round<'_>, epoch: i32) {
    let (link, partition) = (Arc::clone(round.link), Arc::clone(round.partition));
    let request = async move { raise_leader_epoch(&link, &partition, epoch.saturating_add(1)).await };
    let _ = round.logs.host.spawn("raise leader epoch", request).await;
}

impl Claim {
    async fn load(round: &Round<'_>) -> Result<Claim, RoundError> {
        let is_unconditional = round.logs.config.broken.overwrites_manifests;
        let loaded = ManifestWriter::load(round.remote, round.role.1, is_unconditional).await;
        if let Err(RemoteError::Fenced(newer)) = &loaded {
            // The controller refuses this for a former leader. A true leader is behind if the controllers were restored.
            raise_above(round, *newer).await;
        }
        Ok(Claim { writer: loaded?, is_written: false, sweep_at: round.logs.host.clock().now() })
    }

    async fn commit(&mut self, next: Manifest) -> Result<(), RoundError> {
        self.writer.commit(next).await?;
        self.is_written = true;
        Ok(())
    }

    async fn expire(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let (partition, current) = (round.partition, Arc::clone(self.writer.manifest()));
        let view = partition.compare_with(Arc::clone(&current)).await?;
        let mut next = Manifest::clone(&current);
        next.reconcile(&view, round.logs.host.clock().latest_ms())?;
        if let Some((first, _)) = next.abandoned.get(current.abandoned.len()) {
            let (topic, partition) = (&partition.topic, partition.id.partition);
            tracing::warn!(%topic, partition, from = first.base_offset, to = current.end(), "abandoning records in tiered storage that this leader lacks");
        }
        if let Some(retention) = round.settings.retention {
            let uncopied = partition.measure_uncopied(Offset(next.end())).await?;
            next.advance_start(next.retained_from(retention, uncopied.bytes, round.now_ms));
        }
        partition.delete_below(round.role, Offset(next.log_start)).await?;
        if round.settings.deletes_remote {
            next.clear(partition.offsets().log_start.0);
        }
        let kept_ms = unsigned(round.logs, &round.image, "weir.remote.deleted.retention.ms") as i64;
        next.abandoned.retain(|(_, since_ms)| round.now_ms.saturating_sub(*since_ms) < kept_ms);
        if self.writer.exists() && (!self.is_written || next != *current) {
            self.commit(next).await?;
        }
        partition.manifest_reflects(&view);
        Ok(())
    }

    async fn sweep(&mut self, round: &Round<'_>) -> Result<(), RoundError> {
        let now = round.logs.host.clock().now();
        if self.writer.exists() && now >= self.sweep_at && !round.logs.config.broken.leaks_objects {
            self.writer.sweep().await?;
            self.sweep_at = now + SWEEP_INTERVAL;
        }
        Ok(())
    }

    async fn copy(&mut self, round: &Round<'_>) -> Result<Next, RoundError> {
        let Some(tiering) = round.copying() else { return Ok(Next::Regular) };
        let (partition, lag) = (round.partition, round.unless_short_of_space(tiering.copy_lag));
        let mut next = Manifest::clone(self.writer.manifest());
        if !self.writer.exists() {
            next.log_start = partition.offsets().log_start.0;
        }
        let (mut count, mut bytes) = (0, 0);
        while count < COMMIT_SEGMENTS_MAX && bytes < COMMIT_BYTES {
            let Some(segment) = partition.segment_to_copy(Offset(next.end()), lag, round.now_ms).await?
            else {
                break;
            };
            if !self.writer.exists() {
                // Objects are found through their topic and their manifest, so these come first.
                describe_topic(round).await?;
                self.commit(next.clone()).await?;
            }
            // After a power failure this log must not end below the records in the bucket.
            partition.flush_to(segment.offsets.end, true).await?;
            let uploaded = round.remote.upload(&segment, round.role.1, partition.disk()).await?;
            (count, bytes) = (count + 1, bytes + uploaded.size_bytes);
            next.append(uploaded, &segment.leader_epochs);
        }
        if count == 0 {
            return Ok(Next::Regular);
        }
        let committed = self.commit(next.clone()).await;
        if committed.is_err() && round.logs.config.broken.trusts_failed_manifest_writes {
            round.delete_copied(&Arc::new(next), Offset(i64::MAX)).await?;
        }
        committed.map(|()| Next::Now)
    }
}

/// Creates the entry of the topic, unless another leader has.
async fn describe_topic(round: &Round<'_>) -> Result<(), RemoteError> {
    let topic_id = round.partition.id.topic_id;
    let Some(topic) = round.image.topics.by_id(topic_id) else { return Ok(()) };
    topic_entry(&round.image, topic)
        .create(&round.store.bucket, &round.store.layout.topic_entry(topic_id))
        .await
}
