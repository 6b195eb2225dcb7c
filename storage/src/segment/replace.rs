//! Replaces the removed file of a segment, or a damaged range: in place if the size stays the same, otherwise with a new file.

use std::io;
use std::path::Path;

use host::{Fs, OpenMode};

use super::{Segment, copy_bytes, keep_modified};
use crate::damage::Damage;

/// What takes the place of a damaged range.
pub(crate) struct Replacement {
    pub(crate) bytes: Vec<u8>,
    /// The damage that remains among the bytes.
    pub(crate) rest: Vec<Damage>,
    /// Entries for the offset index.
    pub(crate) index: Vec<(i64, u64)>,
}

impl Segment {
    /// Writes the file again if another program has removed it. A file that is still open supplies its batches.
    /// Otherwise zeros stand for them, which count as damage, also after a restart.
    pub(crate) fn replace_if_removed(&mut self, fs: &Fs) -> io::Result<()> {
        let path = self.path();
        if fs.exists(&path) {
            return Ok(());
        }
        // After a failure, the open file must still supply the batches.
        let copy = path.with_extension("removed.tmp");
        if let Err(error) = self.copy_open_file(fs, &copy) {
            let _ = fs.remove_file(&copy);
            return Err(error);
        }
        fs.rename(&copy, &path)?;
        tracing::error!(file = %path.display(), "a segment was removed while its log was open; free space with `weir topic delete-records` instead");
        self.log = None;
        self.inherited_bytes = self.size_bytes;
        self.forget_positions();
        fs.sync_dir(&self.dir)
    }

    fn copy_open_file(&self, fs: &Fs, to: &Path) -> io::Result<()> {
        let file = fs.open(to, OpenMode::Create)?;
        file.set_len(self.size_bytes)?;
        if let Some(removed) = &self.log {
            copy_bytes(removed, 0..self.size_bytes.min(removed.len()?), &file, 0)?;
            keep_modified(&file, removed.modified_ms()?);
        }
        file.sync()
    }

    /// Like `replace_if_removed`, without a system call while the file is open.
    pub(crate) fn prepare_append(&mut self, fs: &Fs) -> io::Result<()> {
        if self.log.is_some() { Ok(()) } else { self.replace_if_removed(fs) }
    }

    /// Durably overwrites the damaged bytes. A crash leaves them damaged or repaired, and touches no other batch.
    pub(crate) fn overwrite(&mut self, fs: &Fs, damage: &Damage, bytes: &[u8]) -> io::Result<()> {
        let file = self.log_file(fs)?;
        let modified_ms = file.modified_ms()?;
        file.write_all_at(bytes, damage.positions.start)?;
        keep_modified(file, modified_ms);
        file.sync()?;
        self.damage.retain(|known| known != damage);
        Ok(())
    }

    /// Swaps in a durable copy of the file with the replacement. The offset index is empty meanwhile, so
    /// after a crash it is valid for either file.
    pub(crate) fn replace_file(
        &mut self,
        fs: &Fs,
        copy: &Path,
        damage: &Damage,
        Replacement { bytes, rest, mut index }: Replacement,
    ) -> io::Result<()> {
        let (start, end, size_bytes) = (damage.positions.start, damage.positions.end, bytes.len() as u64);
        let moved =
            |position: u64| if position < end { position } else { position - end + start + size_bytes };
        let entries = self.offset_index.take_all(fs)?.into_iter();
        let kept = entries.filter(|(_, at)| *at < self.size_bytes && !damage.positions.contains(at));
        index.extend(kept.map(|(offset, position)| (offset, moved(position))));
        index.sort_unstable_by_key(|(_, position)| *position);
        fs.rename(copy, &self.path())?;
        fs.sync_dir(&self.dir)?;
        (self.log, self.size_bytes) = (None, moved(self.size_bytes));
        self.forget_positions();
        self.damage.retain(|known| known != damage);
        for later in self.damage.iter_mut().filter(|known| known.positions.start >= end) {
            later.positions = moved(later.positions.start)..moved(later.positions.end);
        }
        rest.into_iter().for_each(|damage| self.note_damage(damage));
        for (offset, position) in index {
            self.offset_index.append(fs, offset, position)?;
        }
        self.mark_dirty();
        self.sync(fs)
    }
}
