//! Recovers a log. After a clean shutdown all files are trusted; after a crash, only data below the recovery point.
//!
//!     [ older segments ][ segment with the recovery point ][ newer ones ]
//!     trusted            trusted  |  every batch is read, its CRC checked and its index entry rebuilt
//!                                 '- from the last index entry below the recovery point
//!
//! The log ends before the first invalid batch, or before the first gap that a power failure left between two segments
//! (`unflushed`). All later data is removed, or set aside if it has committed batches. An invalid batch
//! that is known to have been durable is damage instead: it stays for a repair, and so do the batches after it.
//!
//! Data after the recovery point is read from the disk, not from the page cache. A sync that failed before the restart
//! leaves unwritten pages that are marked clean. Recovery would accept them, the next sync would succeed, and the next
//! power failure would lose data below the recovery point. A broker with a failing disk cannot always record the failed
//! sync, so this applies to every unclean shutdown. Dirty pages stay in the cache and are read from there.
//!
//! Rewriting the tail in place would not work. ext4 marks a new block as "unwritten" until its data arrives. After a
//! failed write the page still treats the block as in use, and data written through that page reads as zeros after the
//! next mount. XFS looks up the state of the block each time. Dropping the pages works on both.
//!
//! Invariant: recovery reads the data after the recovery point, and at most one index interval before it. The search
//! for losses (`open/losses`) also reads the end of each closed segment.

use std::io;
use std::path::Path;

use host::{Fs, OpenMode};

use super::LogConfig;
use super::unflushed::Unflushed;
use crate::checker::{Checker, Cursor, Extent, Step};
use crate::deletion::Authority;
use crate::deletion::segments::{self, Fate};
use crate::leader_epochs::LeaderEpochs;
use crate::scan::{self, Located, READ_BYTES, SCAN_BYTES};
use crate::segment::Segment;

/// How far recovery looks for intact batches after an invalid one.
const SEARCH_BYTES_MAX: u64 = 16 << 20;

/// The result of a recovery.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recovery {
    /// The producer state and aborted transactions must be rebuilt from this offset or earlier.
    pub(super) from: i64,
    pub(super) log_end_offset: i64,
    /// Bytes of batches that were read and checked.
    pub(super) checked_bytes: u64,
    /// The base offset of the last checked batch that follows a gap, or 0.
    pub(super) gaps_end: i64,
    /// An incomplete tail was truncated.
    is_cut: bool,
}

/// The log to recover.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) dir: &'a Path,
    pub(super) recovery_point: i64,
    /// The batches below this offset were durable.
    pub(super) durable_end: i64,
    /// A truncation has lowered `durable_end`, so no batch need end there.
    pub(super) was_truncated: bool,
    /// The batches below this offset were committed.
    pub(super) high_watermark: i64,
    /// No later batch was appended after a gap.
    pub(super) gaps_end: i64,
    pub(super) unflushed: &'a Unflushed,
}

/// The list of leader epochs that recovery rebuilds, and its entries from before the recovery.
struct Epochs<'a> {
    rebuilt: &'a mut LeaderEpochs,
    /// Complete for the batches that were durable. Each segment truncates `rebuilt`, so that cannot take its place.
    stored: Vec<(i32, i64)>,
}

impl Epochs<'_> {
    fn of(rebuilt: &mut LeaderEpochs) -> Epochs<'_> {
        Epochs { stored: rebuilt.entries().to_vec(), rebuilt }
    }
}

/// Recovers a log after an unclean shutdown.
pub(super) fn recover(
    fs: &Fs,
    place: Place<'_>,
    segments: &mut Vec<Segment>,
    epochs: &mut LeaderEpochs,
    config: &LogConfig,
) -> io::Result<Recovery> {
    // Start at the segment of the last record below the recovery point. Indexes that an earlier recovery rebuilt may
    // not be durable, even if the recovery point is at the end of the segment.
    let Place { recovery_point, unflushed, .. } = place;
    let first = segments.partition_point(|s| s.base_offset < recovery_point).saturating_sub(1);
    let base_offset = segments[first].base_offset;
    let mut found = Recovery {
        from: base_offset,
        log_end_offset: base_offset,
        checked_bytes: 0,
        gaps_end: 0,
        is_cut: false,
    };
    let epochs = &mut Epochs::of(epochs);
    for at in first..segments.len() {
        let segment = &mut segments[at];
        let is_lost = found.is_cut || unflushed.contains(segment.base_offset);
        if at > first && segment.base_offset != found.log_end_offset && is_lost {
            remove_behind_hole(fs, place, segments.split_off(at))?;
            break;
        }
        distrust_indexes(fs, segment)?;
        let from = if at == first { recovery_point } else { segment.base_offset };
        let part = recover_segment(fs, segment, (from, place), epochs, config)?;
        found.log_end_offset = part.log_end_offset;
        found.checked_bytes += part.checked_bytes;
        found.gaps_end = found.gaps_end.max(part.gaps_end);
        found.is_cut = part.is_cut;
        found.from = if at == first { part.from } else { found.from };
    }
    let mut end_offset = found.log_end_offset;
    for segment in segments.iter_mut().rev() {
        segment.end_offset = std::mem::replace(&mut end_offset, segment.base_offset);
    }
    Ok(found)
}

impl Place<'_> {
    /// What happens to intact batches from an offset on, which follow the end of the log.
    fn fate_from(&self, fs: &Fs, offset: i64) -> io::Result<Fate> {
        if offset < self.high_watermark {
            return Fate::set_aside(fs, self.dir, offset..self.high_watermark);
        }
        Ok(Fate::Deleted(Authority::UncommittedTail))
    }
}

fn remove_behind_hole(fs: &Fs, place: Place<'_>, mut segments: Vec<Segment>) -> io::Result<()> {
    for segment in &segments {
        tracing::warn!(
            base_offset = segment.base_offset,
            bytes = segment.size_bytes,
            "removed a segment beyond the recovered end of the log"
        );
    }
    let first = segments.iter().find(|segment| segment.size_bytes > 0);
    let fate = place.fate_from(fs, first.map_or(i64::MAX, |first| first.base_offset))?;
    segments.reverse();
    segments::remove(fs, place.dir, segments, &fate)?;
    // Otherwise a power failure could bring them back after new batches that end at their base offset.
    fs.sync_dir(place.dir)
}

/// Drops a segment's indexes from the page cache, so that they are read from the disk.
fn distrust_indexes(fs: &Fs, segment: &mut Segment) -> io::Result<()> {
    segment.offset_index.whole(fs)?.drop_cache(0)?;
    segment.time_index.whole(fs)?.drop_cache(0)?;
    if segment.txn_index.exists() {
        fs.open(&segment.txn_index.path(), OpenMode::Read)?.drop_cache(0)?;
    }
    Ok(())
}

/// Checks a segment's batches starting at `from`, truncates at the first invalid one, and rebuilds the indexes.
fn recover_segment(
    fs: &Fs,
    segment: &mut Segment,
    (from, place): (i64, Place<'_>),
    epochs: &mut Epochs<'_>,
    config: &LogConfig,
) -> io::Result<Recovery> {
    let length = segment.size_bytes;
    let (position, believed_end) = believed(fs, segment, from)?;
    let (is_whole, gaps_end) =
        read_batches(fs, segment, Cursor::new(position, believed_end), place, epochs, config)?;
    let next = segment.end_offset;
    // Keep entries below the recovery point. Rebuilt entries would not be durable until the next flush.
    let durable_end = believed_end.max(from).min(next);
    segment.txn_index.truncate(fs, durable_end)?;
    let end = segment.size_bytes;
    if end < length {
        tracing::warn!(
            base_offset = segment.base_offset,
            cut_bytes = length - end,
            "truncated the incomplete end of a segment"
        );
        let has_more = next < place.high_watermark && is_followed_by_batch(fs, segment, length)?;
        let fate = place.fate_from(fs, if has_more { next } else { i64::MAX })?;
        segment.truncate(fs, end, next, &fate)?;
    }
    segment.mark_dirty();
    Ok(Recovery {
        from: durable_end,
        log_end_offset: next,
        checked_bytes: end - position,
        gaps_end,
        is_cut: end < length || !is_whole,
    })
}

/// Whether an intact batch follows the invalid one at which a segment now ends. `length` is that of its file.
fn is_followed_by_batch(fs: &Fs, segment: &mut Segment, length: u64) -> io::Result<bool> {
    let start = Cursor::new(segment.size_bytes, segment.end_offset);
    let size_bytes = length.min(start.position + SEARCH_BYTES_MAX);
    let extent = Extent { size_bytes, end_offset: i64::MAX, known: Vec::new(), ..segment.extent(fs)? };
    let step = Checker::new(&extent, start, READ_BYTES)?.step()?;
    Ok(step.is_some_and(|step| matches!(step, Step::Batch(_)) || step.end_position() < size_bytes))
}

/// Makes the segment end after its last valid batch from `start` on. Damage below `flushed_end` does not end it. Returns
/// false if it ends with damage that reaches beyond `flushed_end`, and the base offset of the last batch after a gap.
fn read_batches(
    fs: &Fs,
    segment: &mut Segment,
    start: Cursor,
    Place { durable_end: flushed_end, recovery_point, gaps_end, was_truncated, .. }: Place<'_>,
    Epochs { rebuilt, stored }: &mut Epochs<'_>,
    config: &LogConfig,
) -> io::Result<(bool, i64)> {
    let mut after_gap = 0;
    rebuilt.truncate_from_end(start.next_offset);
    let mut extent = segment.extent(fs)?;
    extent.file.drop_cache(start.position)?;
    extent.known.clear();
    segment.restart_at(fs, start.position, start.next_offset)?;
    let mut checker = Checker::new(&extent, start, READ_BYTES)?;
    checker.epochs = stored.as_slice();
    // A missing `.unflushed` file does not show that the list has the latest epochs.
    checker.epochs_end = stored.last().map_or(0, |(_, start)| *start).max(recovery_point).min(flushed_end);
    checker.last_batch_end = (extent.end_offset == i64::MAX && !was_truncated).then_some(flushed_end);
    loop {
        let step = if segment.end_offset < flushed_end {
            checker.step()?
        } else {
            checker.last_batch_end = None;
            checker.gaps_end = if extent.end_offset == i64::MAX { gaps_end } else { i64::MAX };
            checker.intact()?.map(Step::Batch)
        };
        match step {
            None => return Ok((true, after_gap)),
            Some(Step::Batch(Located { header, .. })) => {
                if header.base_offset.0 > segment.end_offset {
                    after_gap = header.base_offset.0;
                }
                rebuilt.assign_stored(header.leader_epoch.0, header.base_offset.0);
                segment.note(fs, &header, config.index_interval_bytes)?;
            }
            Some(Step::Damage(mut damage)) => {
                let is_whole = damage.offsets.end <= flushed_end;
                damage.offsets.end = damage.offsets.end.min(flushed_end);
                let unread = segment.end_offset..damage.offsets.end;
                for (epoch, start) in stored.iter().filter(|(_, start)| unread.contains(start)) {
                    rebuilt.assign(*epoch, *start);
                }
                (segment.size_bytes, segment.end_offset) = (damage.positions.end, damage.offsets.end);
                segment.note_damage(damage);
                if !is_whole {
                    return Ok((false, after_gap));
                }
            }
        }
    }
}

/// Finds where recovery can start: at the batch of the last index entry below `from`, if that entry is valid. Returns
/// the position and the lowest valid offset there. Removes all later index entries.
fn believed(fs: &Fs, segment: &mut Segment, from: i64) -> io::Result<(u64, i64)> {
    let entry = segment.offset_index.keep_valid(fs, from, segment.size_bytes)?;
    if let Some((offset, position)) = entry
        && let Some(located) = segment.batch_at(fs, position)?
        && located.header.last_offset().0 == offset
    {
        segment.time_index.keep_valid(fs, located.header.base_offset.0)?;
        return Ok((position, located.header.base_offset.0));
    }
    segment.offset_index.clear(fs)?;
    segment.time_index.clear(fs)?;
    Ok((0, segment.base_offset))
}

/// After a clean shutdown, checks only the end of the last segment. Rebuilds its indexes if they do not match.
#[allow(clippy::ptr_arg)] // It has the signature of `recover`.
pub(super) fn load_active(
    fs: &Fs,
    place: Place<'_>,
    segments: &mut Vec<Segment>,
    epochs: &mut LeaderEpochs,
    config: &LogConfig,
) -> io::Result<Recovery> {
    let segment = segments.last_mut().expect("a log has a segment");
    let (length, base_offset) = (segment.size_bytes, segment.base_offset);
    let is_valid = segment.offset_index.check(fs, length)? && segment.time_index.check(fs)?;
    let from = segment.offset_index.lookup(fs, i64::MAX)?;
    let (mut next, mut end) = (base_offset, from);
    scan::headers(segment.log_file(fs)?, from, length, SCAN_BYTES, |located| {
        (next, end) = (located.header.next_offset().0, located.end());
        true
    })?;
    if !is_valid || end != length || place.durable_end > base_offset && next != place.durable_end {
        if !is_valid {
            segment.offset_index.clear(fs)?;
        }
        // The producer snapshot and the aborted transactions must stay, because no flush is due after this start.
        let from = place.durable_end.max(base_offset);
        return recover_segment(fs, segment, (from, place), &mut Epochs::of(epochs), config);
    }
    segment.end_offset = next;
    segment.load_timestamps(fs)?;
    Ok(Recovery { from: i64::MAX, log_end_offset: next, checked_bytes: 0, gaps_end: 0, is_cut: false })
}
