//! Divides a segment into intact batches and damaged ranges.
//!
//! The CRC of a batch does not cover the first fields of its header, so they are checked against their surroundings:
//!
//! | field | is wrong if |
//! |---|---|
//! | length | the CRC does not match, or the batch ends after the file |
//! | base offset | the batch overlaps a neighbour, or lies outside of its segment |
//! | leader epoch | it differs from the log's list of epochs, although the epochs of both neighbours match that list |
//!
//! Only other replicas reveal a base offset that moves within a gap of a compacted log. If a leader epoch differs, the
//! list may be the damaged one. The repair decides that (`log/patch/epochs.rs`).
//!
//! After damage, the checker searches byte by byte for the next intact batch. A record may contain batches as its value,
//! so a candidate must also fit what follows it.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use host::File;
use protocol::batch::{BatchHeader, HEADER_BYTES};

use crate::damage::Damage;
use crate::leader_epochs::has_listed_epoch;
use crate::scan::{BatchReader, LOOKUP_BYTES, Located, READ_BYTES, SCAN_BYTES};

/// The first byte of a batch that its CRC covers.
const CRC_FROM: u64 = 21;
/// How far the headers after a candidate are followed. A record is rarely larger.
const FOLLOW_BYTES: u64 = 16 << 20;

/// A segment as a checker sees it.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    pub(crate) file: File,
    pub(crate) path: PathBuf,
    pub(crate) base_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) size_bytes: u64,
    /// Damage that is skipped without another search.
    pub(crate) known: Vec<Damage>,
}

/// The boundary between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) position: u64,
    /// The lowest valid offset of the next batch.
    pub(crate) next_offset: i64,
    /// The previous batch has the listed leader epoch, or is unknown.
    epoch_matched: bool,
}

impl Cursor {
    pub(crate) fn new(position: u64, next_offset: i64) -> Cursor {
        Cursor { position, next_offset, epoch_matched: true }
    }

    /// The start of a batch whose base offset is trusted.
    pub(crate) fn before(batch: &Located) -> Cursor {
        Cursor::new(batch.position, batch.header.base_offset.0)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Batch(Located),
    Damage(Damage),
}

impl Step {
    pub(crate) fn end_position(&self) -> u64 {
        match self {
            Step::Batch(batch) => batch.end(),
            Step::Damage(damage) => damage.positions.end,
        }
    }

    pub(crate) fn end_offset(&self) -> i64 {
        match self {
            Step::Batch(batch) => batch.header.next_offset().0,
            Step::Damage(damage) => damage.offsets.end,
        }
    }
}

enum Verdict {
    Intact(Located),
    /// No batch begins at or before this position. If two batches overlap and either could be wrong, it is the position
    /// of the second.
    Damaged(u64),
}

pub(crate) struct Checker<'a> {
    extent: &'a Extent,
    pub(crate) reader: BatchReader,
    read_bytes: u64,
    /// Leader epochs and their start offsets. Without any, epochs are not checked.
    pub(crate) epochs: &'a [(i32, i64)],
    /// The list may lack the epochs from this offset on.
    pub(crate) epochs_end: i64,
    /// If false, CRCs are not checked.
    pub(crate) reads_records: bool,
    /// Where the log ended when it was flushed. The last batch of a log has no neighbour that confirms its offsets.
    pub(crate) last_batch_end: Option<i64>,
    /// A last batch above this offset must follow its predecessor without a gap.
    pub(crate) gaps_end: i64,
    pub(crate) at: Cursor,
    /// Damage that was found and is not among the known.
    pub(crate) found: Vec<Damage>,
}

fn is_within(header: &BatchHeader, from: i64, to: i64) -> bool {
    header.base_offset.0 >= from && header.last_offset_delta >= 0 && header.last_offset().0 < to
}

impl<'a> Checker<'a> {
    /// Each read takes at least `read_bytes`.
    pub(crate) fn new(extent: &'a Extent, at: Cursor, read_bytes: u64) -> io::Result<Checker<'a>> {
        // The missing end of a file is damage too.
        let reader = BatchReader::new(extent.file.clone(), extent.size_bytes.min(extent.file.len()?));
        Ok(Checker {
            extent,
            reader,
            read_bytes,
            epochs: &[],
            epochs_end: i64::MAX,
            reads_records: true,
            last_batch_end: None,
            gaps_end: i64::MAX,
            at,
            found: Vec::new(),
        })
    }

    /// The next batch or damaged range. None at the end of the segment.
    pub(crate) fn step(&mut self) -> io::Result<Option<Step>> {
        let Cursor { position, next_offset, .. } = self.at;
        if position >= self.extent.size_bytes {
            return Ok(None);
        }
        let damage = match self.extent.known.iter().find(|known| known.positions.contains(&position)) {
            Some(known) => known.clone(),
            None => match self.judge(self.at)? {
                Verdict::Intact(batch) if self.has_wrong_epoch(&batch)? => {
                    let offsets = batch.header.base_offset.0..batch.header.next_offset().0;
                    self.note(position..batch.end(), offsets)
                }
                Verdict::Intact(batch) => return Ok(Some(Step::Batch(self.pass(batch)))),
                Verdict::Damaged(last) => {
                    let next = self.next_intact(last + 1)?;
                    let next = next.map(|next| (next.position, next.header.base_offset.0));
                    let (end, end_offset) = next.unwrap_or_else(|| self.limits());
                    self.note(position..end, next_offset..end_offset.max(next_offset))
                }
            },
        };
        self.at = Cursor::new(damage.positions.end, damage.offsets.end);
        Ok(Some(Step::Damage(damage)))
    }

    fn note(&mut self, positions: Range<u64>, offsets: Range<i64>) -> Damage {
        let damage = Damage { file: self.extent.path.clone(), positions, offsets };
        self.found.push(damage.clone());
        damage
    }

    /// The next batch, if it is intact.
    pub(crate) fn intact(&mut self) -> io::Result<Option<Located>> {
        Ok(match self.judge(self.at)? {
            Verdict::Intact(batch) if !self.has_wrong_epoch(&batch)? => Some(self.pass(batch)),
            _ => None,
        })
    }

    /// The bytes of a batch that the checker has returned.
    pub(crate) fn bytes_of(&mut self, batch: &Located) -> io::Result<&[u8]> {
        let bytes = self.reader.bytes(batch.position, batch.header.size_bytes() as u64, self.read_bytes)?;
        bytes.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn pass(&mut self, batch: Located) -> Located {
        let epoch_matched = self.matches_epochs(&batch.header);
        self.at = Cursor { position: batch.end(), next_offset: batch.header.next_offset().0, epoch_matched };
        if !self.reads_records {
            // Reading ahead pays only if one read covers several headers.
            let is_large = batch.header.size_bytes() > LOOKUP_BYTES / 2;
            self.read_bytes = if is_large { HEADER_BYTES } else { SCAN_BYTES } as u64;
        }
        batch
    }

    fn matches_epochs(&self, header: &BatchHeader) -> bool {
        header.last_offset().0 >= self.epochs_end || has_listed_epoch(self.epochs, header)
    }

    /// Whether the batch at the cursor alone disagrees with the list. If its neighbours do too, the list is wrong.
    fn has_wrong_epoch(&mut self, batch: &Located) -> io::Result<bool> {
        if self.matches_epochs(&batch.header) || !self.at.epoch_matched {
            return Ok(false);
        }
        Ok(self.header(batch.end())?.is_none_or(|next| self.matches_epochs(&next.header)))
    }

    /// The position and offset at which the next known damage begins, or the segment ends.
    fn limits(&self) -> (u64, i64) {
        let Extent { base_offset, end_offset, size_bytes, known, .. } = self.extent;
        match known.iter().find(|known| known.positions.start >= self.at.position) {
            Some(known) => (known.positions.start, known.offsets.start),
            None => (*size_bytes, (*end_offset).min(base_offset.saturating_add(1 << 32))),
        }
    }

    /// The batch at a position, if its header is readable and it ends within the limits.
    fn header(&mut self, position: u64) -> io::Result<Option<Located>> {
        let end = self.limits().0.min(self.reader.length);
        let head = self.reader.bytes(position, HEADER_BYTES as u64, self.read_bytes)?;
        let header = head.and_then(|head| BatchHeader::read(head).ok());
        Ok(header.map(|header| Located { header, position }).filter(|batch| batch.end() <= end))
    }

    /// Reads in pieces, because a damaged length can be as large as the file.
    fn has_valid_crc(&mut self, batch: &Located) -> io::Result<bool> {
        let mut position = batch.position + CRC_FROM;
        let mut crc = 0;
        while position < batch.end() {
            let count = (batch.end() - position).min(READ_BYTES);
            let Some(bytes) = self.reader.bytes(position, count, self.read_bytes)? else { return Ok(false) };
            crc = crc32c::crc32c_append(crc, bytes);
            position += count;
        }
        Ok(crc == batch.header.crc)
    }

    fn judge(&mut self, at: Cursor) -> io::Result<Verdict> {
        let damaged = Verdict::Damaged(at.position);
        let end_offset = self.limits().1;
        let Some(batch) = self.header(at.position)? else { return Ok(damaged) };
        let header = &batch.header;
        if !is_within(header, at.next_offset, end_offset)
            || self.reads_records && !self.has_valid_crc(&batch)?
        {
            return Ok(damaged);
        }
        if header.base_offset.0 > at.next_offset {
            let next = self.header(batch.end())?;
            let end_without_gap = at.next_offset + i64::from(header.last_offset_delta) + 1;
            match next.map(|next| next.header.base_offset.0) {
                None if self.last_batch_end == Some(end_without_gap) => return Ok(damaged),
                None if header.base_offset.0 > self.gaps_end => return Ok(damaged),
                Some(base) if base == end_without_gap => return Ok(damaged),
                Some(base) if (end_without_gap..header.next_offset().0).contains(&base) => {
                    return Ok(Verdict::Damaged(batch.end()));
                }
                _ => {}
            }
        }
        Ok(Verdict::Intact(batch))
    }

    /// The first batch of the log after the damage at the cursor.
    fn next_intact(&mut self, mut from: u64) -> io::Result<Option<Located>> {
        let limit = self.limits().0;
        // The length of the damaged batch is probably right if it leads to an intact batch.
        let mut declared_end =
            self.header(self.at.position)?.map(|batch| batch.end()).filter(|end| *end >= from);
        if let Some(position) = declared_end.filter(|end| *end < limit)
            && let Verdict::Damaged(_) = self.judge(Cursor { position, ..self.at })?
        {
            declared_end = None;
        }
        while let Some(candidate) = self.search(from)? {
            let until = declared_end.unwrap_or(limit.min(candidate.position + FOLLOW_BYTES));
            let mut last = candidate;
            while last.end() < until
                && let Some(next) = self.header(last.end())?
            {
                last = next;
            }
            let is_in_record = match declared_end {
                Some(end) => candidate.position < end && last.end() != end,
                None if last.end() >= until => false,
                None => self.search(last.end())?.is_some_and(|later| {
                    // Otherwise a second damaged batch lies between them.
                    later.header.base_offset <= last.header.next_offset()
                        || later.position - last.end() < HEADER_BYTES as u64
                }),
            };
            if !is_in_record {
                return Ok(Some(candidate));
            }
            from = last.end().min(until);
        }
        Ok(None)
    }

    /// The first intact batch at or after a position that has later offsets than the batch at the cursor.
    fn search(&mut self, mut from: u64) -> io::Result<Option<Located>> {
        let (limit, end_offset) = self.limits();
        let end = limit.min(self.reader.length);
        let first_offset = self.at.next_offset.saturating_add(1);
        while from + HEADER_BYTES as u64 <= end {
            let count = (end - from).min(SCAN_BYTES as u64);
            let Some(bytes) = self.reader.bytes(from, count, self.read_bytes)? else { break };
            let is_header =
                |head: &[u8]| BatchHeader::read(head).is_ok_and(|h| is_within(&h, first_offset, end_offset));
            from = match bytes.windows(HEADER_BYTES).position(is_header) {
                None => from + count - (HEADER_BYTES as u64 - 1),
                Some(at) => match self.judge(Cursor { position: from + at as u64, ..self.at })? {
                    Verdict::Intact(batch) => return Ok(Some(batch)),
                    Verdict::Damaged(last) => last + 1,
                },
            };
        }
        Ok(None)
    }
}
