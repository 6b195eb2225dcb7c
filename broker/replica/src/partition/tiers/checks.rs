//! Compares a local log with the bucket beyond leader epochs, distinguishes an unused log from a lost one, and
//! copies segments back from the bucket.

use std::io;
use std::sync::Arc;

use host::Fs;
use protocol::ids::Offset;
use storage::Log;
use tiered::{Manifest, RemoteError, RemoteLog, SegmentIndex};

use super::is_empty;
use crate::partition::{Partition, Role};

/// One round deletes about this much, because it downloads the copies first and must not delay the uploads.
const DELETION_BYTES: u64 = 256 << 20;
const DELETION_SEGMENTS_MAX: usize = 64;

/// Whether the log may have a batch with this checksum before `end`. An unknown checksum contradicts nothing.
fn may_end_with(fs: &Fs, log: &mut Log, end: i64, crc: Option<u32>) -> io::Result<bool> {
    let Some(crc) = crc else { return Ok(true) };
    Ok(log.batch_crc(fs, Offset(end.saturating_sub(1)))?.is_none_or(|own| own == crc))
}

impl Partition {
    pub(super) fn confirmed_end_in(&self, fs: &Fs, log: &mut Log, manifest: &Manifest) -> io::Result<Offset> {
        let view = self.state().view(log);
        let common_end = manifest.common_end(&view.epochs, view.end);
        let local = manifest.segments_from(view.local_start);
        for segment in local[..local.partition_point(|one| one.end_offset <= common_end)].iter().rev() {
            if may_end_with(fs, log, segment.end_offset, segment.last_crc)? {
                return Ok(Offset(segment.end_offset));
            }
        }
        Ok(Offset(view.local_start.min(common_end)))
    }

    /// The end of the last remote segment that this log has too, by its epochs and by the checksum of its last batch.
    pub async fn confirmed_end(self: &Arc<Self>, manifest: Arc<Manifest>) -> io::Result<Offset> {
        self.inspect(move |partition, fs, log| partition.confirmed_end_in(fs, log, &manifest)).await
    }

    /// The end of the first local segments below `end` that `manifest` lists, if there are any.
    pub async fn deletable_end(
        self: &Arc<Self>,
        manifest: Arc<Manifest>,
        end: Offset,
    ) -> io::Result<Option<Offset>> {
        // The bucket may lack the first records, until the log start of the leader has arrived.
        if !(manifest.start()..manifest.end()).contains(&self.local_start().0) {
            return Ok(None);
        }
        self.inspect(move |partition, fs, log| {
            let end = end.min(partition.confirmed_end_in(fs, log, &manifest)?).min(log.high_watermark());
            let end = end.min(log.end_of_first_segments(DELETION_BYTES, DELETION_SEGMENTS_MAX));
            Ok(Some(log.segment_start(end)).filter(|end| *end > log.local_log_start_offset()))
        })
        .await
    }

    /// The end of the last of these batches that the log has too. Each is given by its end and its checksum.
    pub async fn last_equal(self: &Arc<Self>, batches: Vec<(i64, Option<u32>)>) -> io::Result<Option<i64>> {
        self.inspect(move |_, fs, log| {
            for (end, crc) in batches.into_iter().rev() {
                if may_end_with(fs, log, end, crc)? {
                    return Ok(Some(end));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Records on the disk whether the log is rightly empty. Returns false while this follower does not know.
    pub async fn note_emptiness(self: &Arc<Self>, role: (Role, i32)) -> bool {
        let wanted = {
            let state = self.state();
            let tiers = &state.tiers;
            let offsets = state.offsets;
            let wanted = (offsets.log_start == offsets.log_end).then_some(offsets.log_end);
            let is_known = match role.0 {
                Role::Leader => !tiers.awaits_manifest,
                _ => !tiers.is_unverified && state.replication.leader_high_watermark == offsets.log_end,
            };
            if tiers.noted_empty == Some(wanted) || (wanted.is_some() && !is_known) {
                return tiers.noted_empty == Some(wanted);
            }
            wanted
        };
        let note = move |partition: &Partition, fs: &Fs, log: &mut Log| {
            if wanted == is_empty(log).then(|| log.log_end_offset()) {
                log.set_known_empty(fs, wanted.is_some())?;
                partition.state().tiers.noted_empty = Some(wanted);
            }
            Ok(())
        };
        // Without the note, a restart only has to wait for the store. The next round tries again.
        let _ = self.change(role, note).await;
        true
    }

    /// Whether the disk says that the log was empty before, so that the bucket has no later records.
    pub async fn is_known_empty(self: &Arc<Self>) -> io::Result<bool> {
        self.inspect(|_, fs, log| Ok(is_empty(log) && log.is_known_empty(fs))).await
    }

    /// Downloads the records of a remote segment that precede the first local one, and adds them to the log.
    pub async fn copy_back(
        self: &Arc<Self>,
        role: (Role, i32),
        remote: &Arc<RemoteLog>,
        (base_offset, index): (Offset, SegmentIndex),
        index_interval_bytes: u64,
    ) -> Result<(), RemoteError> {
        let disk = self.disk();
        let end = self.local_start().0;
        let begin =
            move |_: &Partition, fs: &Fs, log: &mut Log| log.begin_earlier_segment(fs, base_offset).map(Some);
        let Some(mut earlier) = self.change(role, begin).await? else { return Ok(()) };
        for block in index.blocks.iter().take(index.block_of(end - 1) + 1) {
            let bytes = remote.read_block(&index.name, *block, &disk).await?;
            let write = move |fs: &Fs| earlier.write(fs, &bytes, index_interval_bytes).map(|()| earlier);
            earlier = disk.run_beside(write).await??;
        }
        let aborted = index.aborted_in(base_offset.0, end);
        let earlier = disk.run_beside(move |fs| earlier.finish(fs, &aborted).map(|()| earlier)).await??;
        Ok(self.change(role, move |_, fs, log| log.prepend(fs, earlier)).await?)
    }
}
