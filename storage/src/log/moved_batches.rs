//! Corrects a base offset that damage has moved within a gap of a compacted log. No checksum covers it.

use std::io;

use host::Fs;

use super::Log;
use crate::damage::Damage;

impl Log {
    /// Gives the record at `from` the offset `to`, together with its batch. Returns false if the batch would touch another
    /// one or leave its segment.
    ///
    /// # Errors
    /// When reading or writing fails. The log is offline after a failed write.
    pub fn move_batch(&mut self, fs: &Fs, from: i64, to: i64) -> io::Result<bool> {
        self.check_failed()?;
        if !(self.local_log_start_offset..self.log_end_offset).contains(&from) {
            return Ok(false);
        }
        let at = self.segment_of(from);
        let Some(batch) = self.segments[at].locate(fs, from)? else { return Ok(false) };
        let offsets = batch.header.base_offset.0..batch.header.next_offset().0;
        let shift = to - from;
        let edge = if shift < 0 { offsets.start } else { offsets.end - 1 };
        let gap = self.gap_at(fs, edge + shift.signum())?;
        let has_room =
            gap.is_some_and(|gap| gap.segment().contains(&from) && gap.offsets.contains(&(edge + shift)));
        if !has_room || !offsets.contains(&from) {
            return Ok(false);
        }
        let base_offset = (offsets.start + shift).to_be_bytes();
        let damage =
            Damage { file: self.segments[at].path(), positions: batch.position..batch.end(), offsets };
        self.guarded(|log| {
            log.segments[at].overwrite(fs, &damage, &base_offset)?;
            log.segments[at].forget_positions();
            log.repairs += 1;
            Ok(true)
        })
    }
}
