//! Replaces a damaged range of a segment: in place if the size stays the same, otherwise with a new file.

use std::io;
use std::path::Path;

use host::Fs;
use protocol::batch::BatchHeader;

use super::{Segment, keep_modified, later};
use crate::damage::Damage;

impl Segment {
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

    /// Swaps in a durable copy of the file in which `size_bytes` replace the damaged bytes. `rest` is the damage among
    /// those. The offset index is empty meanwhile, so after a crash it is valid for either file.
    pub(crate) fn replace_file(
        &mut self,
        fs: &Fs,
        copy: &Path,
        (damage, size_bytes): (&Damage, u64),
        rest: Vec<Damage>,
    ) -> io::Result<()> {
        let (start, end) = (damage.positions.start, damage.positions.end);
        let moved =
            |position: u64| if position < end { position } else { position - end + start + size_bytes };
        let entries = self.offset_index.take_all(fs)?;
        fs.rename(copy, &self.path())?;
        fs.sync_dir(&self.dir)?;
        (self.log, self.size_bytes) = (None, moved(self.size_bytes));
        self.forget_positions();
        self.damage.retain(|known| known != damage);
        for later in self.damage.iter_mut().filter(|known| known.positions.start >= end) {
            later.positions = moved(later.positions.start)..moved(later.positions.end);
        }
        rest.into_iter().for_each(|damage| self.note_damage(damage));
        for (offset, position) in entries.into_iter().filter(|(_, at)| !damage.positions.contains(at)) {
            self.offset_index.append(fs, offset, moved(position))?;
        }
        self.mark_dirty();
        self.sync(fs)
    }

    /// Includes the timestamps of repaired batches, which were unknown if the segment was loaded with the damage.
    pub(crate) fn note_repaired(
        &mut self,
        fs: &Fs,
        headers: impl Iterator<Item = BatchHeader>,
    ) -> io::Result<()> {
        self.timestamps_known = false;
        self.load_timestamps(fs)?;
        self.max_timestamp = headers.fold(self.max_timestamp, |max, header| later(max, &header));
        Ok(())
    }
}
