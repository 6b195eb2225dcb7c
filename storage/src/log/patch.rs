//! Collects the replacement of one damaged range from other copies of the log.
//!
//! ```text
//!   damaged      |100 ............................... 130|
//!   replica 2    |100 ... 110|   damaged too  |120 .. 130|
//!   replica 3                |110 ........ 120|
//! ```
//! **Invariant:** a batch is accepted only if its CRC is valid and this log confirms its leader epoch (`epochs`). An
//! offset and an epoch identify a record, so a replica that has diverged contributes nothing.

mod epochs;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use protocol::batch::{Batch, BatchHeader, HEADER_BYTES, batches};
use protocol::ids::{LeaderEpoch, Offset};

pub(super) use self::epochs::KnownEpochs;
use super::{IntactRange, marker_of};
use crate::checker::{Checker, Cursor, Extent};
use crate::damage::Damage;
use crate::leader_epochs::{epoch_in, has_listed_epoch};
use crate::scan::READ_BYTES;
use crate::segment::{REBUILT_INTERVAL_BYTES, Replacement};
use crate::txn_index::AbortedTransaction;

/// A patch stops growing at this size. The next one continues.
const PATCH_BYTES_MAX: u64 = 64 << 20;
/// Discarded offsets get an empty batch each, so that every replica's log end is a batch boundary. Beyond this number,
/// they share batches.
const EMPTY_BATCHES_MAX: i64 = 100_000;

/// The batches that replace a damaged range.
#[derive(Clone, Debug)]
pub struct Patch {
    pub(super) damage: Damage,
    pub(super) extent: Extent,
    pub(super) version: u64,
    pub(super) epochs: KnownEpochs,
    /// The damaged batch, if it is intact except that its leader epoch is not the listed one.
    pub(super) own: Option<Batch>,
    /// Offsets below the log start need no replacement.
    pub(super) first_offset: i64,
    /// This log's aborted transactions among the damaged offsets.
    pub(super) aborted: Vec<AbortedTransaction>,
    /// Compaction has reached the damaged offsets.
    pub is_compacted: bool,
    /// The aborted transactions that only other copies list, because the index here was lost, or was rebuilt without the
    /// damaged batches.
    pub(super) adopted: BTreeMap<i64, AbortedTransaction>,
    /// By the first offset that each covers.
    pub(super) pieces: BTreeMap<i64, Piece>,
    /// The markers that `discard` writes instead of empty batches, by offset.
    pub(super) lost_markers: BTreeMap<i64, Batch>,
}

#[derive(Clone, Debug)]
pub(super) struct Piece {
    end_offset: i64,
    /// Each with whether compaction has removed its aborted transaction from this log.
    batches: Vec<(Batch, bool)>,
}

/// The aborted transaction that a batch or marker belongs to.
fn aborted_with(aborted: &[AbortedTransaction], header: &BatchHeader) -> Option<AbortedTransaction> {
    let holds = |t: &&AbortedTransaction| {
        t.producer_id == header.producer_id.0
            && (t.first_offset..=t.last_offset).contains(&header.base_offset.0)
    };
    header.is_transactional().then(|| aborted.iter().find(holds).copied())?
}

impl Patch {
    /// The offsets that have no replacement yet.
    pub fn missing(&self) -> Vec<Range<i64>> {
        let starts =
            std::iter::once(self.first_offset).chain(self.pieces.values().map(|piece| piece.end_offset));
        let ends = self.pieces.keys().copied().chain([self.damage.offsets.end]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|range| !range.is_empty()).collect()
    }

    /// Whether applying the patch would change the log.
    pub fn is_useful(&self) -> bool {
        !self.pieces.is_empty() || self.missing().is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.size_bytes() >= PATCH_BYTES_MAX
    }

    /// Whether the patch is complete and has the size of the damaged bytes.
    pub fn is_exact(&self) -> bool {
        self.missing().is_empty()
            && self.size_bytes() == self.damage.positions.end - self.damage.positions.start
    }

    /// Whether it has a batch for each offset, which either has all its records or results from a discard.
    pub fn is_whole_or_discarded(&self) -> bool {
        let is_plain = |header: &BatchHeader| {
            header.record_count > header.last_offset_delta
                || header.record_count == 0 && !header.has_producer_id()
        };
        let offsets_of =
            |header: BatchHeader| header.next_offset().0 - header.base_offset.0.max(self.first_offset);
        self.headers().filter(is_plain).map(offsets_of).sum::<i64>()
            == self.damage.offsets.end - self.first_offset
    }

    fn size_bytes(&self) -> u64 {
        self.headers().map(|header| header.size_bytes() as u64).sum()
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        self.pieces.values().flat_map(|piece| &piece.batches).map(|(batch, _)| batch.header)
    }

    /// Whether it has an abort marker that this log's index lacked. Only this log shows where that transaction begins,
    /// because compaction may have removed its first batches from the other copies.
    pub(super) fn has_unlisted_abort(&self) -> bool {
        let batches = self.pieces.values().flat_map(|piece| &piece.batches);
        batches.map(|(batch, _)| batch).any(|batch| {
            matches!(marker_of(batch), Ok(Some(marker)) if !marker.commit)
                && aborted_with(&self.aborted, &batch.header).is_none()
        })
    }

    /// Takes the batches from this log's own file if they are intact, because the page cache may hold a good copy of
    /// what the disk has damaged. Call it inside a disk job.
    ///
    /// # Errors
    /// When reading fails.
    pub fn take_own(&mut self) -> io::Result<()> {
        let Damage { positions, offsets, .. } = self.damage.clone();
        let extent = Extent {
            size_bytes: positions.end,
            end_offset: offsets.end,
            known: Vec::new(),
            ..self.extent.clone()
        };
        let mut checker = Checker::new(&extent, Cursor::new(positions.start, offsets.start), READ_BYTES)?;
        let mut batches = Vec::new();
        while checker.at.position - positions.start < PATCH_BYTES_MAX
            && let Some(located) = checker.intact()?
        {
            let batch = Batch {
                header: located.header,
                payload: Bytes::copy_from_slice(&checker.bytes_of(&located)?[HEADER_BYTES..]),
            };
            if batch.check_crc().is_err() {
                return Ok(());
            }
            batches.push((batch, false));
        }
        if checker.at.position != positions.end {
            return Ok(());
        }
        if batches.iter().all(|(batch, _)| has_listed_epoch(&self.epochs.listed, &batch.header)) {
            self.pieces = BTreeMap::from([(self.first_offset, Piece { end_offset: offsets.end, batches })]);
        } else if batches.len() == 1 {
            self.own = batches.pop().map(|(batch, _)| batch);
        }
        Ok(())
    }

    /// Keeps a batch whose leader epoch is in doubt, if its neighbours confirm an epoch. Call it only after all sources
    /// were queried, because a neighbour may be the damaged one.
    pub fn confirm_own(&mut self) {
        self.keep_own(self.own.as_ref().and_then(|own| self.epochs.confirmed(&own.header)));
    }

    fn keep_own(&mut self, epoch: Option<i32>) {
        if let (Some(mut batch), Some(epoch), true) = (self.own.clone(), epoch, self.pieces.is_empty()) {
            batch.header.leader_epoch = LeaderEpoch(epoch);
            let piece = Piece { end_offset: self.damage.offsets.end, batches: vec![(batch, false)] };
            self.pieces.insert(self.first_offset, piece);
        }
    }

    /// Takes what is missing from another copy. With `allows_gaps`, it also believes that offsets have no records.
    pub fn take(&mut self, range: &IntactRange, allows_gaps: bool) {
        for missing in self.missing() {
            let start = missing.start.max(range.offsets.start);
            let end = missing.end.min(range.offsets.end);
            let believes_gap = |until: i64| allows_gaps && until <= range.committed_end;
            // The log start may be inside a batch.
            let lowest = if start == self.first_offset { self.damage.offsets.start } else { start };
            let mut piece = Piece { end_offset: start, batches: Vec::new() };
            let mut gap_end = end;
            for batch in batches(range.batches.clone()) {
                let Ok(batch) = batch else { return };
                let header = &batch.header;
                let next = batch.header.next_offset().0;
                let base = header.base_offset.0;
                if next <= start {
                    continue;
                }
                let is_next = base == piece.end_offset
                    || piece.batches.is_empty() && (lowest..start).contains(&base)
                    || base > piece.end_offset && believes_gap(base);
                let own = self.own.as_ref().map(|own| &own.header);
                let continues = (self.epochs.is_guessed || !piece.batches.is_empty())
                    && next <= range.committed_end
                    && self.epochs.fits(header.leader_epoch.0);
                let is_valid = header.last_offset_delta >= 0
                    && (continues || self.epochs.accepts(header, range.committed_end, own));
                let has_all_records = header.record_count > header.last_offset_delta;
                let is_wanted = base < end && next <= missing.end && (allows_gaps || has_all_records);
                if !is_next || !is_valid || !is_wanted || batch.check_crc().is_err() {
                    gap_end = if base >= end { end } else { piece.end_offset };
                    break;
                }
                let is_removed = !self.knows_outcome(range, header);
                piece.end_offset = next;
                piece.batches.push((batch, is_removed));
            }
            if believes_gap(gap_end) {
                piece.end_offset = piece.end_offset.max(gap_end);
            }
            if piece.end_offset > start {
                self.pieces.insert(start, piece);
            }
        }
    }

    /// False for a batch of an aborted transaction that compaction has removed from this log.
    fn knows_outcome(&mut self, range: &IntactRange, header: &BatchHeader) -> bool {
        let Some(theirs) = aborted_with(&range.aborted, header) else { return true };
        if aborted_with(&self.aborted, header).is_some() {
            return true;
        }
        let is_damaged = self.damage.offsets.contains(&theirs.last_offset);
        let is_removed = self.is_compacted && !(is_damaged && self.damage.is_missing());
        if !is_removed && (is_damaged || theirs.last_offset < range.committed_end) {
            // The last stable offset is not known. A low one only makes searches longer.
            self.adopted.insert(theirs.last_offset, AbortedTransaction { last_stable_offset: 0, ..theirs });
        }
        !is_removed || header.is_control()
    }

    /// The offset after the last batch, if the patch is complete and has no batch for its last offsets.
    pub(super) fn gap_start(&self) -> Option<i64> {
        let next = self.headers().last().map_or(self.damage.offsets.start, |last| last.next_offset().0);
        Some(next).filter(|next| *next < self.damage.offsets.end && self.missing().is_empty())
    }

    /// Replaces the missing offsets within a range by empty batches. Returns those offsets. A batch with intact records
    /// is kept instead, with the listed leader epoch.
    pub fn discard(&mut self, within: &Range<i64>) -> Vec<Range<i64>> {
        if within.start <= self.first_offset && self.damage.offsets.end <= within.end {
            self.keep_own(
                self.own.as_ref().and_then(|own| epoch_in(&self.epochs.listed, own.header.base_offset.0)),
            );
        }
        // Part of a damaged range may be part of a batch, which could not be repaired later.
        let mut discarded = self.missing();
        discarded.retain(|missing| within.start <= missing.start && missing.end <= within.end);
        for offsets in &discarded {
            let mut base = offsets.start;
            let mut batches = Vec::new();
            let span = (offsets.end - offsets.start) / EMPTY_BATCHES_MAX + 1;
            while base < offsets.end {
                let listed = &self.epochs.listed;
                let next_epoch = listed.iter().map(|(_, start)| *start).find(|start| *start > base);
                let end = base.saturating_add(span).min(offsets.end).min(next_epoch.unwrap_or(i64::MAX));
                let mut batch = match self.lost_markers.range(base..end).next() {
                    Some((offset, marker)) if *offset == base => marker.clone(),
                    next => Batch::empty(base..next.map_or(end, |(offset, _)| *offset)),
                };
                // The checksum covers neither field.
                batch.header.base_offset = Offset(base);
                batch.header.leader_epoch = LeaderEpoch(epoch_in(listed, base).unwrap_or(-1));
                base = batch.header.next_offset().0;
                batches.push((batch, false));
            }
            self.pieces.insert(offsets.start, Piece { end_offset: offsets.end, batches });
        }
        discarded
    }

    /// The new bytes, and the damage that remains among them. Missing offsets become an unreadable header, so that they
    /// do not look like a gap.
    pub(super) fn encode(&self) -> Replacement {
        let (mut bytes, mut rest, mut index) = (Vec::new(), Vec::new(), Vec::<(i64, u64)>::new());
        let is_exact = self.is_exact();
        let mut missing = self.missing().into_iter().peekable();
        let end = Piece { end_offset: i64::MAX, batches: Vec::new() };
        for (start, piece) in self.pieces.iter().chain([(&i64::MAX, &end)]) {
            if let Some(offsets) = missing.next_if(|missing| missing.start < *start) {
                let position = self.damage.positions.start + bytes.len() as u64;
                let positions = position..position + HEADER_BYTES as u64;
                rest.push(Damage { file: self.damage.file.clone(), positions, offsets });
                bytes.extend_from_slice(&[0; HEADER_BYTES]);
            }
            for (batch, is_removed) in &piece.batches {
                let position = self.damage.positions.start + bytes.len() as u64;
                if position > index.last().map_or(0, |(_, last)| *last) + REBUILT_INTERVAL_BYTES {
                    index.push((batch.header.last_offset().0, position));
                }
                // Without its entry in the index, an aborted batch would count as committed.
                if *is_removed && !is_exact {
                    bytes.extend_from_slice(&batch.header.emptied().to_bytes());
                } else {
                    bytes.extend_from_slice(&batch.header.to_bytes());
                    bytes.extend_from_slice(&batch.payload);
                }
            }
        }
        Replacement { bytes, rest, index }
    }
}
