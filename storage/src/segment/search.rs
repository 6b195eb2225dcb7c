//! Finds batches in a segment, and distinguishes a gap from damage.
//!
//! A search first follows the headers from an index entry, and accepts them while each batch begins where the previous
//! one ended. At anything else it starts again with the `checker`, which also reads the records. The segment remembers
//! the damage that it finds.
//!
//! **Invariant:** an offset counts as a gap only if the batches on both sides of it are intact.

use std::io;
use std::ops::Range;

use host::Fs;

use super::Segment;
use crate::checker::{Checker, Cursor, Extent, Step};
use crate::damage::Damage;
use crate::scan::{self, LOOKUP_BYTES, Located, READ_BYTES, SCAN_BYTES};

/// A look-up by time checks the batches that it skips, up to this many bytes.
const SKIPPED_BYTES_MAX: u64 = 4 << 20;

/// What a segment has at an offset, or next after it.
#[derive(Clone, Debug)]
pub(crate) enum Found {
    Batch(Located),
    Damage(Damage),
    End,
}

impl Segment {
    pub(crate) fn extent(&mut self, fs: &Fs) -> io::Result<Extent> {
        Ok(Extent {
            file: self.log_file(fs)?.clone(),
            path: self.path(),
            base_offset: self.base_offset,
            end_offset: self.end_offset,
            size_bytes: self.size_bytes,
            known: self.damage.clone(),
        })
    }

    /// The known damage that holds an offset.
    pub(crate) fn damage_at(&self, offset: i64) -> Option<&Damage> {
        self.damage.iter().find(|damage| damage.offsets.contains(&offset))
    }

    /// The position of the next known damage, or the size of the segment.
    pub(crate) fn intact_until(&self, position: u64) -> u64 {
        let next = self.damage.iter().find(|damage| damage.positions.end > position);
        next.map_or(self.size_bytes, |damage| damage.positions.start)
    }

    /// Whether a damaged batch may have a larger timestamp than the time index shows. The index of a closed segment
    /// ends with its largest timestamp.
    pub(crate) fn may_hide_timestamps(&self, is_active: bool) -> bool {
        match self.time_index.last() {
            Some((_, indexed)) => is_active && self.damage.iter().any(|damage| damage.offsets.end > indexed),
            None => !self.damage.is_empty(),
        }
    }

    /// Remembers damage, unless another check has found it meanwhile.
    pub(crate) fn note_damage(&mut self, damage: Damage) {
        let at = self.damage.partition_point(|known| known.positions.end <= damage.positions.start);
        if self.damage.get(at).is_none_or(|next| next.positions.start >= damage.positions.end) {
            self.damage.insert(at, damage);
        }
    }

    /// A batch boundary at or before an offset. An index entry counts only if the header at its position confirms it.
    pub(crate) fn anchor(&mut self, fs: &Fs, mut offset: i64) -> io::Result<Cursor> {
        self.offset_index.check(fs, self.size_bytes)?;
        while let Some((last_offset, position)) = self.offset_index.entry_for(fs, offset)? {
            if self.intact_until(position) > position
                && let Some(batch) = self.batch_at(fs, position)?
                && batch.header.last_offset().0 == last_offset
            {
                return Ok(Cursor::before(&batch));
            }
            offset = last_offset - 1;
        }
        Ok(Cursor::new(0, self.base_offset))
    }

    /// Checks the batches from `start` on, until `visit` returns false. Returns where it stopped.
    pub(crate) fn walk(
        &mut self,
        fs: &Fs,
        start: Cursor,
        visit: impl FnMut(Step) -> bool,
    ) -> io::Result<Cursor> {
        self.walk_by(fs, (start, 2 * LOOKUP_BYTES as u64), &[], visit)
    }

    fn walk_by(
        &mut self,
        fs: &Fs,
        (start, read_bytes): (Cursor, u64),
        epochs: &[(i32, i64)],
        mut visit: impl FnMut(Step) -> bool,
    ) -> io::Result<Cursor> {
        let extent = self.extent(fs)?;
        let mut checker = Checker::new(&extent, start, read_bytes)?;
        checker.epochs = epochs;
        while checker.step()?.is_some_and(&mut visit) {}
        // Recovery decides about the last segment, whose end is not known before.
        if self.end_offset < i64::MAX {
            checker.found.into_iter().for_each(|damage| self.note_damage(damage));
        }
        Ok(checker.at)
    }

    /// The first batch whose last offset is not below `offset`. Fails if damage comes before it.
    pub(crate) fn locate(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<Located>> {
        let listed = self.listed_end.filter(|(end, _)| *end == offset);
        self.locate_near(fs, offset, listed.map(|(_, position)| position))
    }

    /// Like `locate`, for a batch that is probably at a position.
    pub(crate) fn locate_near(
        &mut self,
        fs: &Fs,
        offset: i64,
        position: Option<u64>,
    ) -> io::Result<Option<Located>> {
        if let Some(position) = position.filter(|position| self.intact_until(*position) > *position)
            && let Some(batch) = self.batch_at(fs, position)?
            && batch.header.base_offset.0 == offset
        {
            return Ok(Some(batch));
        }
        match self.find(fs, offset)? {
            Found::Batch(batch) => Ok(Some(batch)),
            Found::Damage(damage) => Err(damage.into()),
            Found::End => Ok(None),
        }
    }

    /// The position of the batch or damage that holds an offset, or of the next one.
    pub(crate) fn position_of(&mut self, fs: &Fs, offset: i64) -> io::Result<u64> {
        Ok(match self.find(fs, offset)? {
            Found::Batch(batch) => batch.position,
            Found::Damage(damage) => damage.positions.start,
            Found::End => self.size_bytes,
        })
    }

    pub(crate) fn find(&mut self, fs: &Fs, offset: i64) -> io::Result<Found> {
        let offset = offset.max(self.base_offset);
        if offset >= self.end_offset || self.size_bytes == 0 {
            return Ok(Found::End);
        }
        if let Some(damage) = self.damage_at(offset) {
            return Ok(Found::Damage(damage.clone()));
        }
        if let Some(batch) = self.find_by_headers(fs, offset)? {
            return Ok(Found::Batch(batch));
        }
        let start = self.anchor(fs, offset)?;
        let mut found = Found::End;
        self.walk(fs, start, |step| {
            if step.end_offset() <= offset {
                return true;
            }
            found = match step {
                Step::Batch(batch) => Found::Batch(batch),
                Step::Damage(damage) => Found::Damage(damage),
            };
            false
        })?;
        Ok(found)
    }

    /// The batch that holds an offset, if the headers lead to it without a gap.
    fn find_by_headers(&mut self, fs: &Fs, offset: i64) -> io::Result<Option<Located>> {
        self.offset_index.check(fs, self.size_bytes)?;
        let entry = self.offset_index.entry_for(fs, offset)?;
        let position = entry.map_or(0, |(_, position)| position);
        let end = self.intact_until(position);
        let end_offset = self.end_offset;
        let mut next = entry.is_none().then_some(self.base_offset);
        let mut found = None;
        scan::headers(self.log_file(fs)?, position, end, LOOKUP_BYTES, |batch| {
            let base = batch.header.base_offset.0;
            let last = batch.header.last_offset().0;
            let is_expected = next.map_or(entry == Some((last, position)), |next| next == base);
            if !is_expected || !(base..end_offset).contains(&last) {
                return false;
            }
            (next, found) = (Some(last + 1), (last >= offset).then_some(batch));
            found.is_none()
        })?;
        Ok(found)
    }

    /// Visits the headers from an offset or a little before it, until `visit` returns false. Skips damage.
    pub(crate) fn scan(
        &mut self,
        fs: &Fs,
        offset: i64,
        mut visit: impl FnMut(Located) -> bool,
    ) -> io::Result<()> {
        let start = self.anchor(fs, offset)?;
        let end = self.intact_until(start.position);
        let end_offset = self.end_offset;
        let (mut next, mut last, mut is_done) = (start, None, false);
        scan::headers(self.log_file(fs)?, start.position, end, SCAN_BYTES, |batch| {
            let header = &batch.header;
            if header.base_offset.0 < next.next_offset || header.next_offset().0 > end_offset {
                return false;
            }
            last = Some(next);
            next = Cursor::new(batch.end(), header.next_offset().0);
            is_done = !visit(batch);
            !is_done
        })?;
        if is_done || next.position == self.size_bytes {
            return Ok(());
        }
        // The fault may be in the header of the last batch.
        self.walk_by(fs, (last.unwrap_or(start), READ_BYTES), &[], |step| match step {
            Step::Batch(batch) if last.is_none_or(|last| batch.position > last.position) => visit(batch),
            _ => true,
        })?;
        Ok(())
    }

    /// The first batch that ends at or after `from` and has a timestamp of at least `timestamp`. Fails if a damaged batch
    /// could be the first.
    pub(crate) fn locate_timestamp(
        &mut self,
        fs: &Fs,
        timestamp: i64,
        from: i64,
    ) -> io::Result<Option<Located>> {
        let start = self.offset_before_time(fs, timestamp)?.max(from);
        let (mut found, mut first_position) = (None, None);
        self.scan(fs, start, |batch| {
            let header = &batch.header;
            first_position.get_or_insert(batch.position);
            let fits = header.max_timestamp >= timestamp
                && header.last_offset().0 >= from
                && header.record_count > 0;
            found = fits.then_some(batch);
            !fits
        })?;
        let (end, end_offset) = found.map_or((self.size_bytes, self.end_offset), |batch| {
            (batch.position, batch.header.next_offset().0)
        });
        if end - first_position.unwrap_or(end) <= SKIPPED_BYTES_MAX {
            self.require_intact(fs, start..end_offset)?
        } else {
            self.require_no_known_damage(start..end_offset)?
        }
        Ok(found)
    }

    /// Checks the batches that overlap the offsets, and fails if one is damaged.
    pub(crate) fn require_intact(&mut self, fs: &Fs, offsets: Range<i64>) -> io::Result<()> {
        let start = self.anchor(fs, offsets.start)?;
        self.walk(fs, start, |step| step.end_offset() < offsets.end)?;
        self.require_no_known_damage(offsets)
    }

    fn require_no_known_damage(&self, offsets: Range<i64>) -> io::Result<()> {
        let overlaps =
            |damage: &&Damage| damage.offsets.start < offsets.end && damage.offsets.end > offsets.start;
        self.damage.iter().find(overlaps).map_or(Ok(()), |damage| Err(damage.clone().into()))
    }

    /// Checks the batches from `first` up to a position. Returns false if that finds new damage.
    pub(crate) fn check_listed(
        &mut self,
        fs: &Fs,
        first: &Located,
        end: u64,
        epochs: &[(i32, i64)],
    ) -> io::Result<bool> {
        // Consecutive lists often share a large batch.
        if end <= first.position || self.listed.start <= first.position && end <= self.listed.end {
            return Ok(true);
        }
        let known = self.damage.len();
        let read_bytes = (end - first.position).min(READ_BYTES);
        self.walk_by(fs, (Cursor::before(first), read_bytes), epochs, |step| step.end_position() < end)?;
        let is_intact = self.damage.len() == known;
        self.listed = if is_intact { first.position..end } else { 0..0 };
        Ok(is_intact)
    }
}
