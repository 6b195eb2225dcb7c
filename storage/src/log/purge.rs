//! Keeps the records of a *purge* in a stray log, if the log has a grace period for that. A purge removes at least half of
//! the bytes at once, whatever its cause, so the steady work of retention keeps nothing.
//!
//! **Invariant:** a failure to keep the records never stops their deletion.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use host::{Fs, OpenMode};

use super::Log;
use crate::deletion::Authority;
use crate::deletion::segments::{Fate, create_stray};
use crate::log_dirs::Purge;
use crate::segment::{Found, copy_bytes, file_name};

/// The batch that has an offset, or the end of the segment.
struct Place {
    segment: usize,
    base_offset: i64,
    position: u64,
    end_position: u64,
}

impl Log {
    /// With zero, a purge deletes its records at once.
    pub fn set_purge_grace(&mut self, grace: Duration) {
        self.purge_grace = grace;
    }

    /// What happens to the segments below a new log start. The bucket has its own grace period.
    pub(super) fn fate_below(&mut self, fs: &Fs, start: i64, authority: Authority) -> Fate {
        if self.purge_grace.is_zero() || self.is_tiered {
            return Fate::Deleted(authority);
        }
        let kept = self.begin_keeping(fs, start).unwrap_or_else(|error| {
            tracing::warn!(log = %self.dir.display(), %error, "cannot keep purged records; deleting them");
            None
        });
        kept.map_or(Fate::Deleted(authority), Fate::SetAside)
    }

    /// Creates the stray log, and copies its part of the segment that stays. None if the deletion is no purge.
    fn begin_keeping(&mut self, fs: &Fs, start: i64) -> io::Result<Option<PathBuf>> {
        let (first, last) = (self.place_of(fs, self.log_start_offset)?, self.place_of(fs, start - 1)?);
        let bytes_before = |segment| self.segments[..segment].iter().map(|it| it.size_bytes).sum::<u64>();
        let hidden_bytes = bytes_before(first.segment) + first.position;
        let purged_bytes = (bytes_before(last.segment) + last.end_position).saturating_sub(hidden_bytes);
        if purged_bytes == 0 || 2 * purged_bytes < self.size_bytes() - hidden_bytes {
            return Ok(None);
        }
        if start == self.log_end_offset {
            self.roll(fs)?;
        }
        let to = create_stray(fs, &self.dir, self.log_start_offset..start)?;
        Purge::mark(fs, &to, self.purge_grace, self.log_start_offset)?;
        if self.segment_of(start) == last.segment {
            let segment = &mut self.segments[last.segment];
            let (base_offset, position) = match first.segment == last.segment {
                true => (first.base_offset, first.position),
                false => (segment.base_offset, 0),
            };
            let copy = fs.open(&to.join(file_name(base_offset, "log")), OpenMode::Create)?;
            copy_bytes(segment.log_file(fs)?, position..last.end_position, &copy, 0)?;
            copy.sync()?;
            fs.sync_dir(&to)?;
        }
        tracing::info!(log = %self.dir.display(), start, path = %to.display(), "keeping purged records");
        Ok(Some(to))
    }

    fn place_of(&mut self, fs: &Fs, offset: i64) -> io::Result<Place> {
        let segment = self.segment_of(offset);
        let size_bytes = self.segments[segment].size_bytes;
        let (base_offset, position, end_position) = match self.segments[segment].find(fs, offset)? {
            Found::Batch(batch) => (batch.header.base_offset.0, batch.position, batch.end()),
            Found::Damage(it) => (it.offsets.start, it.positions.start, it.positions.end),
            Found::End => (offset, size_bytes, size_bytes),
        };
        Ok(Place { segment, base_offset, position, end_position })
    }
}
