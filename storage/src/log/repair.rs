//! Writes a [`Patch`] to the log.
//!
//! ```text
//!   begin_repair       with the log     an empty patch, which the caller fills
//!   repair_in_place    with the log     overwrites the damaged bytes, if the patch has their size. Otherwise:
//!   Patch::rewrite     without it       copies the segment with the patch to <segment>.log.tmp
//!   finish_rewrite     with the log     renames the copy
//! ```
//! The size differs if replicas are compacted differently, or if offsets are missing or discarded. In both cases, the
//! damaged bytes are saved in `<first offset>.damaged`, until retention deletes their segment.
//!
//! **Invariant:** a repair changes no offset and no intact batch, also if a crash interrupts it.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use host::{Fs, OpenMode, lasting};
use protocol::ids::Offset;

use super::patch::KnownEpochs;
use super::{Landmark, Log, Patch};
use crate::damage::Damage;
use crate::leader_epochs::has_listed_epoch;
use crate::segment::{Found, SEGMENT_BYTES_MAX, copy_bytes, file_name, keep_modified};

const SAVED_SUFFIX: &str = "damaged";

/// Removes the saved damaged bytes of deleted segments.
pub(super) fn remove_saved_below(fs: &Fs, dir: &Path, names: &[String], offset: i64) -> io::Result<()> {
    let is_below = |name: &&String| {
        name.split_once('.').is_some_and(|(first, suffix)| {
            suffix == SAVED_SUFFIX && first.parse().is_ok_and(|first: i64| first < offset)
        })
    };
    names.iter().filter(is_below).try_for_each(|name| fs.remove_file(&dir.join(name)))
}

impl Patch {
    /// Opening the log removes this file.
    fn copy_path(&self) -> PathBuf {
        self.damage.file.with_extension("log.tmp")
    }

    /// Writes a durable copy of the segment with the patch. Call it inside a disk job.
    ///
    /// # Errors
    /// When reading or writing fails, for example on a full disk. The log is unchanged.
    pub fn rewrite(&self, fs: &Fs) -> io::Result<()> {
        let saved = if self.damage.is_missing() { Ok(()) } else { self.save_damaged_bytes(fs) };
        saved.and_then(|()| self.write_copy(fs)).inspect_err(|_| {
            let _ = fs.remove_file(&self.copy_path());
        })
    }

    fn save_damaged_bytes(&self, fs: &Fs) -> io::Result<()> {
        let (source, Damage { file, positions, offsets }) = (&self.extent.file, &self.damage);
        let saved =
            fs.open(&file.with_file_name(file_name(offsets.start, SAVED_SUFFIX)), OpenMode::Create)?;
        // An earlier repair may have saved a larger range that began at the same offset.
        if saved.len()? < positions.end - positions.start {
            copy_bytes(source, positions.start..positions.end.min(source.len()?), &saved, 0)?;
        }
        saved.sync()
    }

    fn write_copy(&self, fs: &Fs) -> io::Result<()> {
        let (source, Range { start, end }) = (&self.extent.file, self.damage.positions.clone());
        let bytes = self.encode().bytes;
        if self.extent.size_bytes - (end - start) + bytes.len() as u64 > SEGMENT_BYTES_MAX {
            return Err(io::Error::other("the repaired segment would be larger than 2 GiB"));
        }
        let target = fs.open(&self.copy_path(), OpenMode::Create)?;
        target.set_len(0)?;
        copy_bytes(source, 0..start, &target, 0)?;
        target.write_all_at(&bytes, start)?;
        copy_bytes(source, end..self.extent.size_bytes, &target, start + bytes.len() as u64)?;
        keep_modified(&target, source.modified_ms()?);
        target.sync()
    }
}

impl Log {
    /// Begins the repair of the known damage that ends after `offset`. Returns None if there is none.
    ///
    /// # Errors
    /// When reading fails, or the log is offline.
    pub fn begin_repair(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<(Damage, Patch)>> {
        self.check_failed()?;
        let offset = offset.max(self.local_log_start_offset);
        let found = self.segments.iter().enumerate().find_map(|(at, segment)| {
            segment
                .damage
                .iter()
                .find(|damage| damage.offsets.end > offset)
                .map(|damage| (at, damage.clone()))
        });
        let Some((at, damage)) = found else { return Ok(None) };
        let Range { start, end } = damage.offsets;
        let epochs = KnownEpochs {
            listed: self.leader_epochs.entries().to_vec(),
            is_guessed: self.leader_epochs.is_rebuilt && start <= self.high_watermark,
            previous: self.neighbour_epoch(fs, start - 1, &(i64::MIN..start))?,
            next: self.neighbour_epoch(fs, end, &(end..i64::MAX))?,
        };
        let patch = Patch {
            extent: self.segments[at].extent(fs)?,
            version: self.version(),
            epochs,
            own: None,
            first_offset: start.max(self.local_log_start_offset),
            aborted: self.aborted_transactions(fs, Offset(start), Offset(end))?,
            is_compacted: start < self.cleaned_to.max(self.landmarks.gaps_end()),
            adopted: BTreeMap::new(),
            pieces: BTreeMap::new(),
            lost_markers: BTreeMap::new(),
            damage: damage.clone(),
        };
        Ok(Some((damage, patch)))
    }

    /// The leader epoch of the batch at or next after an offset, if it begins `within` a range and agrees with the list.
    fn neighbour_epoch(&mut self, fs: &Fs, offset: i64, within: &Range<i64>) -> io::Result<Option<i32>> {
        let at = self.segment_of(offset);
        let Found::Batch(batch) = self.segments[at].find(fs, offset)? else { return Ok(None) };
        let (epoch, base) = (batch.header.leader_epoch.0, batch.header.base_offset.0);
        Ok(self.leader_epochs.epoch_of(base).filter(|listed| *listed == epoch && within.contains(&base)))
    }

    /// The segment of a patch, unless the files have changed since its start.
    fn patched_segment(&self, patch: &Patch) -> Option<usize> {
        let at = self.segment_of(patch.extent.base_offset);
        (patch.version == self.version() && self.segments[at].damage.contains(&patch.damage)).then_some(at)
    }

    /// Overwrites the damaged bytes with an exact patch. Returns false if the files have changed since its start.
    ///
    /// # Errors
    /// When writing fails. The log is then offline.
    ///
    /// # Panics
    /// When the patch is not exact.
    pub fn repair_in_place(&mut self, fs: &Fs, patch: &Patch) -> io::Result<bool> {
        assert!(patch.is_exact(), "only the damaged bytes are overwritten");
        let Some(at) = self.patched_segment(patch) else { return Ok(false) };
        // An exact patch restores what was written, so it must also work on a full disk.
        if let Err(error) = patch.save_damaged_bytes(fs) {
            let file = patch.damage.file.display();
            tracing::warn!(%file, %error, "cannot save damaged bytes before their repair");
        }
        self.guarded(|log| {
            log.before_repair(fs, patch)?;
            log.segments[at].overwrite(fs, &patch.damage, &patch.encode().bytes)?;
            log.after_repair(fs, at, patch).map_err(lasting)
        })?;
        Ok(true)
    }

    /// Closes the segment of a patch for [`Patch::rewrite`]. Returns false if the files have changed since its start.
    ///
    /// # Errors
    /// When writing fails. The log is then offline.
    pub fn begin_rewrite(&mut self, fs: &Fs, patch: &mut Patch) -> io::Result<bool> {
        let Some(at) = self.patched_segment(patch) else { return Ok(false) };
        if at + 1 == self.segments.len() {
            self.roll(fs)?;
        }
        self.split_after(fs, at, patch)?;
        patch.extent = self.segments[at].extent(fs)?;
        Ok(true)
    }

    /// Swaps in the rewritten segment. Returns false if the files have changed since the start of the patch.
    ///
    /// # Errors
    /// When renaming fails. The log is then offline.
    pub fn finish_rewrite(&mut self, fs: &Fs, patch: &Patch) -> io::Result<bool> {
        let Some(at) = self.patched_segment(patch) else {
            // The directory may be gone.
            let _ = fs.remove_file(&patch.copy_path());
            return Ok(false);
        };
        self.guarded(|log| {
            log.before_repair(fs, patch)?;
            let segment = &mut log.segments[at];
            if let Some(start) = patch.gap_start().filter(|_| patch.damage.offsets.end == segment.end_offset)
            {
                // Otherwise the next start would take the gap for a loss.
                log.landmarks.raise(fs, &log.dir, Landmark::Compacted, segment.end_offset)?;
                segment.time_index.keep_valid(fs, start)?;
            }
            segment.replace_file(fs, &patch.copy_path(), &patch.damage, patch.encode()).map_err(lasting)?;
            // The other replica may have had records that compaction has removed here.
            log.cleaned_to = log.cleaned_to.min(patch.extent.base_offset);
            log.after_repair(fs, at, patch).map_err(lasting)
        })?;
        Ok(true)
    }

    /// Removes the snapshots that lack the batches of a patch, so that a start after a crash also replays them.
    fn before_repair(&mut self, fs: &Fs, patch: &Patch) -> io::Result<()> {
        // A snapshot from before a restart may lack the batches too. A transaction then continues beyond its marker.
        let was_missed = |marker: protocol::batch::BatchHeader| {
            let (id, offset) = (marker.producer_id.0, marker.base_offset.0);
            let open_since = self.producers.producers().get(&id).and_then(|it| it.transaction_first_offset);
            open_since.is_some_and(|first| first < offset)
                || patch
                    .aborted
                    .iter()
                    .any(|it| it.producer_id == id && (it.first_offset..it.last_offset).contains(&offset))
        };
        self.lacks_producer_batches |= patch.has_unlisted_abort()
            || patch.headers().filter(|header| header.is_control()).any(was_missed);
        if self.needs_replay(patch) {
            let first = self.damage().first().map_or(i64::MAX, |damage| damage.offsets.start);
            self.remove_snapshots_after(fs, first.min(patch.damage.offsets.start))?;
            fs.sync_dir(&self.dir)?;
        }
        self.adopt_aborted(fs, patch)
    }

    /// Must precede the batches, which would otherwise count as committed after a crash.
    fn adopt_aborted(&mut self, fs: &Fs, patch: &Patch) -> io::Result<()> {
        let adopted: Vec<_> = patch.adopted.range(..self.log_end_offset).map(|(_, one)| *one).collect();
        let (Some(first_offset), Some(last)) =
            (adopted.iter().map(|one| one.first_offset).min(), adopted.last())
        else {
            return Ok(());
        };
        for at in self.segment_of(first_offset)..=self.segment_of(last.last_offset) {
            let offsets = self.segments[at].base_offset..self.end_of_segment(at);
            self.segments[at].txn_index.merge(fs, offsets, &adopted)?;
        }
        Ok(())
    }

    fn after_repair(&mut self, fs: &Fs, at: usize, patch: &Patch) -> io::Result<()> {
        self.repairs += 1;
        for header in patch.headers() {
            if !has_listed_epoch(self.leader_epochs.entries(), &header) {
                self.leader_epochs
                    .correct(header.leader_epoch.0, header.base_offset.0..header.next_offset().0);
                self.leader_epochs.write(fs)?;
            }
        }
        self.segments[at].note_repaired(fs, patch.headers())?;
        if self.needs_replay(patch) {
            self.verifications.clear();
            self.rebuild_producers(fs, i64::MAX)?;
        }
        Ok(())
    }

    /// Whether the producer state must be rebuilt with the batches of a patch.
    fn needs_replay(&self, patch: &Patch) -> bool {
        self.lacks_producer_batches && patch.headers().any(|header| header.has_producer_id())
    }
}
