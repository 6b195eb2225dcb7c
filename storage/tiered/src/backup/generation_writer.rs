//! A leader's hold on one generation of the backup of a compacted log.
//!
//! After a failure the stored manifest is unknown, so the caller must drop the writer.

use std::sync::Arc;

use host::Instant;
use storage::ClosedSegment;

use super::Coverage;
use crate::error::RemoteError;
use crate::layout::PartitionKeys;
use crate::manifest::{Manifest, Validity};
use crate::manifest_writer::ManifestWriter;
use crate::remote_log::{BundleOptions, Bundling, RemoteLog, Uploaded};
use crate::replica::Replica;

/// Each object counts as this many bytes more, because it costs requests in a restore and an entry in the manifest.
const OBJECT_COST_BYTES: u64 = 256 << 10;
/// A smaller generation is not worth replacing.
const COST_BYTES_MIN: u64 = 64 << 20;
/// The records in bundles become a segment of the generation at this size.
const BUNDLED_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug)]
pub struct GenerationWriter {
    log: Arc<RemoteLog>,
    writer: ManifestWriter,
    /// Its `complete_ms` may be later than the stored one.
    validity: Validity,
    /// The end of its records, including those in bundles.
    end: i64,
}

impl GenerationWriter {
    /// Opens an existing generation, or the empty directory of a new one.
    pub async fn open(log: Arc<RemoteLog>, leader_epoch: i32) -> Result<GenerationWriter, RemoteError> {
        let writer = ManifestWriter::load(&log, leader_epoch, false).await?;
        let end = log.tail(writer.manifest()).saved_end;
        Ok(GenerationWriter { validity: writer.manifest().validity.unwrap_or_default(), log, writer, end })
    }

    /// Writes the manifest unchanged, so that no delayed write can take effect. Its fence would exclude the next pieces.
    pub async fn claim(&mut self) -> Result<(), RemoteError> {
        self.writer.commit(Manifest::clone(self.manifest()), true).await
    }

    pub fn end(&self) -> i64 {
        self.end
    }

    /// Lowers the end if a bundle was lost, so that its records are copied again.
    pub fn check_bundles(&mut self) {
        self.log.release_pieces(self.manifest());
        self.lower_end(self.log.tail(self.manifest()).saved_end);
    }

    fn lower_end(&mut self, end: i64) {
        if end < self.end {
            self.validity.complete_ms = self.manifest().validity.map_or(0, |stored| stored.complete_ms);
            self.end = end;
        }
    }

    /// A manifest that ends with the last record of the generation, also if that is in a bundle.
    pub fn last_records(&self) -> Arc<Manifest> {
        self.log.tail(self.manifest()).last.map_or_else(|| Arc::clone(self.manifest()), Arc::new)
    }

    pub fn keys(&self) -> &PartitionKeys {
        &self.log.keys
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        self.writer.manifest()
    }

    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// Takes what an earlier writer knew. The manifest of an idle log is not written, so it may show an earlier time.
    pub fn recall(&mut self, coverage: Coverage) {
        if coverage.end_offset <= self.end {
            self.validity.complete_ms = self.validity.complete_ms.max(coverage.complete_ms);
        }
    }

    /// Keeps a new generation from standing for earlier points, because the log has lost records.
    pub fn exclude_before(&mut self, time_ms: i64) {
        self.validity.since_ms = time_ms;
    }

    /// Whether all its objects exist.
    pub async fn is_complete(&self) -> Result<bool, RemoteError> {
        let objects = self.log.list().await?;
        Ok(self.writer.exists()
            && self.manifest().segments.iter().all(|one| self.log.is_complete_in(&objects, one)))
    }

    /// Whether a new copy of a log with this size and this number of segments would be less than half as large.
    pub fn is_wasteful(&self, (log_bytes, segment_count): (u64, usize)) -> bool {
        let cost = |bytes: u64, objects: usize| bytes + objects as u64 * OBJECT_COST_BYTES;
        let Manifest { segments, expired, .. } = &**self.manifest();
        let all = segments.iter().chain(expired.iter().map(|(segment, _)| segment));
        let own = cost(all.map(|segment| segment.size_bytes).sum(), segments.len() + expired.len());
        own > 2 * cost(log_bytes, segment_count) + COST_BYTES_MIN
    }

    /// Adds the next records of the log, or all of them to a new generation. They were read at `read_ms`, and include
    /// all that were appended before `complete_ms`. With a deadline, few records go into the broker's next bundle.
    ///
    /// Returns false and lists nothing if the records do not continue the generation, or compaction has changed them.
    pub async fn extend(
        &mut self,
        (log_start, parts): (i64, &[ClosedSegment]),
        (read_ms, complete_ms): (i64, i64),
        bundle_deadline: Option<Instant>,
        replica: &dyn Replica,
    ) -> Result<bool, RemoteError> {
        if let Some(deadline) = bundle_deadline.filter(|_| log_start <= self.manifest().log_start)
            && let Some(continues) = self.bundle(parts, (complete_ms, deadline), replica).await?
        {
            return Ok(continues);
        }
        let end = self.end;
        let mut next = self.unpacked().await?;
        if self.end < end {
            return Ok(false);
        }
        let is_new = !self.writer.exists();
        if is_new && log_start > 0 {
            (next.log_start, self.validity.since_ms) = (log_start, read_ms);
        } else if log_start > next.end() {
            return Ok(false);
        }
        for part in parts {
            let Uploaded { entry, is_compacted, .. } =
                self.log.upload(part, self.writer.leader_epoch(), true, replica).await?;
            if is_compacted && !is_new {
                return Ok(false);
            } else if is_compacted {
                self.validity.since_ms = read_ms;
            }
            next.append(entry, &part.leader_epochs);
        }
        next.expire_below(log_start, read_ms);
        self.validity.complete_ms = self.validity.complete_ms.max(complete_ms);
        if is_new || next != **self.manifest() {
            self.commit(next).await?;
        }
        Ok(true)
    }

    /// Like `extend`, but None if the records need a segment.
    async fn bundle(
        &mut self,
        parts: &[ClosedSegment],
        (complete_ms, deadline): (i64, Instant),
        replica: &dyn Replica,
    ) -> Result<Option<bool>, RemoteError> {
        let (tail, leader_epoch) = (self.log.tail(self.manifest()), self.writer.leader_epoch());
        if let Some((newer, _)) = tail.newest.filter(|(epoch, _)| *epoch > leader_epoch) {
            return Err(RemoteError::Fenced(newer));
        }
        let new_bytes: u64 = parts.iter().map(|part| part.region.length).sum();
        if !self.writer.exists() || tail.size_bytes + new_bytes >= BUNDLED_BYTES_MAX {
            return Ok(None);
        }
        if let Some(last) = parts.last() {
            let options = BundleOptions { leader_epoch, deadline, refuses_compacted: true };
            match self.log.bundle(self.manifest(), parts, options, replica).await? {
                Bundling::Queued(Some(uploaded)) => {
                    uploaded.await.expect("a piece leaves the queue by its upload")
                }
                Bundling::Queued(None) | Bundling::QueueIsFull => return Ok(None),
                Bundling::Compacted => return Ok(Some(false)),
            }
            self.end = last.offsets.end.0;
        }
        self.validity.complete_ms = self.validity.complete_ms.max(complete_ms);
        Ok(Some(true))
    }

    /// The manifest with segments for the records in bundles.
    async fn unpacked(&mut self) -> Result<Manifest, RemoteError> {
        let mut next = Manifest::clone(self.manifest());
        if self.log.tail(&next).last.is_some() {
            self.log.unpack(&mut next, self.writer.leader_epoch(), (self.end, false)).await?;
        }
        self.lower_end(next.end());
        Ok(next)
    }

    /// Stores how far the generation is complete, which decides whether it counts as the newest one.
    pub async fn save_validity(&mut self) -> Result<(), RemoteError> {
        let next = self.unpacked().await?;
        self.commit(next).await
    }

    /// Stores how far the generation is complete. It gets no more records.
    pub async fn finish(mut self, is_set_aside: bool) -> Result<(), RemoteError> {
        self.validity.is_set_aside = is_set_aside;
        self.save_validity().await
    }

    async fn commit(&mut self, mut next: Manifest) -> Result<(), RemoteError> {
        next.validity = Some(self.validity);
        self.writer.commit(next, true).await?;
        self.end = self.manifest().end();
        self.log.release_pieces(self.manifest());
        // These are replaced pages. They are deleted with the generation at the latest.
        let _ = self.writer.delete_dropped().await;
        Ok(())
    }
}
