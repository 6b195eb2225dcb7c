//! Loads the files of a log, marks its losses and recovers its end.

use std::io;
use std::path::Path;
use std::sync::Arc;

use host::Fs;
use protocol::batch::HEADER_BYTES;

use super::losses::Listing;
use super::{LogFiles, swaps};
use crate::deletion::Authority;
use crate::deletion::segments::{self, Fate};
use crate::leader_epochs::LeaderEpochs;
use crate::log::landmarks::{Landmark, Landmarks};
use crate::log::recover::{self, Recovery};
use crate::log::truncate::{self, UnsyncedRange};
use crate::log::unflushed::Unflushed;
use crate::log::{LogConfig, placeholders, tiered};
use crate::segment::{Existing, Segment, file_name};
use crate::{producer_snapshot, scan};

/// What the directory of a log contains.
pub(super) struct Found {
    /// Sorted.
    pub(super) names: Vec<String>,
    pub(super) segments: Vec<Segment>,
    pub(super) unflushed: Unflushed,
    pub(super) landmarks: Landmarks,
    pub(super) leader_epochs: LeaderEpochs,
    pub(super) is_tiered: bool,
    /// The directory had no segment.
    pub(super) is_new: bool,
}

/// A log whose end is known.
pub(super) struct Recovered {
    pub(super) found: Found,
    pub(super) recovery: Recovery,
    pub(super) is_clean: bool,
    pub(super) unsynced: Option<UnsyncedRange>,
    pub(super) recovery_point: i64,
}

impl Found {
    /// Returns None after it has corrected names, or written placeholders for lost first segments.
    fn load(fs: &Fs, dir: &Arc<Path>, files: &LogFiles) -> io::Result<Option<Found>> {
        let mut names = swaps::finish(fs, dir)?;
        names.sort();
        if (Listing { dir, names: &names }).correct_names(fs)? {
            return Ok(None);
        }
        let mut segments = load_segments(fs, dir, &names)?;
        let (mut unflushed, landmarks) = (Unflushed::of(&names), Landmarks::load(fs, dir, &names)?);
        let leader_epochs = LeaderEpochs::load(fs, dir, &names)?;
        // Kafka and earlier releases change a log without its landmarks.
        let landmark = |kind| if files.is_foreign { 0 } else { landmarks.get(kind) };
        let start = files.log_start_offset.max(landmark(Landmark::LogStart));
        let local_start = landmark(Landmark::LocalStart);
        let first_base = segments.first().map(|first| first.base_offset);
        let mut is_tiered = names.iter().any(|name| name == tiered::MARK);
        if !is_tiered && start < local_start && first_base.is_none_or(|base| start < base) {
            tracing::warn!(log = %dir.display(), "restoring the lost mark of a log whose older records are in the bucket");
            fs.atomic_write(&dir.join(tiered::MARK), &[])?;
            is_tiered = true;
        }
        // A clean shutdown has also stored the start in the leader epochs, which `fill_start` consults.
        let is_confirmed = !files.is_foreign || files.clean && leader_epochs.latest().is_some();
        let is_known = is_confirmed && (!is_tiered || local_start > 0);
        let expected = is_known.then_some(start.max(local_start));
        let listing = Listing { dir, names: &names };
        match first_base {
            Some(base) if listing.fill_start(fs, (expected, base), &leader_epochs)? => {
                return unflushed.forget_below(fs, dir, base).map(|()| None);
            }
            Some(_) => {}
            None => segments.push(Segment::create(fs, dir, expected.unwrap_or(start))?),
        }
        let is_new = first_base.is_none();
        Ok(Some(Found { names, segments, unflushed, landmarks, leader_epochs, is_tiered, is_new }))
    }
}

impl Recovered {
    /// Returns None after it has written placeholders. The files must then be loaded again.
    pub(super) fn load(
        fs: &Fs,
        dir: &Arc<Path>,
        files: &LogFiles,
        config: &LogConfig,
    ) -> io::Result<Option<Recovered>> {
        let Some(mut found) = Found::load(fs, dir, files)? else { return Ok(None) };
        let Found { names, segments, unflushed, landmarks, leader_epochs, is_tiered, is_new } = &mut found;
        let listing = Listing { dir, names };
        // Records without a leader epoch mean that the log was not closed, so it needs recovery.
        let has_records = segments.iter().any(|segment| segment.size_bytes > 0);
        let was_flushed = leader_epochs.latest().is_some();
        let is_clean = files.clean && (was_flushed || !has_records);
        let unsynced = if is_clean { None } else { UnsyncedRange::read(fs, dir, files.recovery_point)? };
        let recovery_point =
            unsynced.map_or(files.recovery_point, |unsynced| files.recovery_point.min(unsynced.from));
        let lost_aborts_from = Segment::find_damaged_txn_indexes(fs, segments, names)?;
        let durable_end = durable_end(files, recovery_point, names, segments, unflushed);
        mark_emptied_segments(fs, dir, segments, durable_end)?;
        // After a clean shutdown, the inventory of the log dir has shown that no segment is missing or shorter.
        if (!files.clean || files.is_foreign)
            && listing.fill_gaps(fs, files, (segments, durable_end), landmarks)?
        {
            return Ok(None);
        }
        let closed = segments.len() - 1;
        for segment in segments[..closed].iter_mut().filter(|segment| segment.end_offset <= durable_end) {
            segment.find_placeholder(fs)?;
        }
        leader_epochs.confirm_or_rebuild(fs, segments, recovery_point.max(durable_end))?;
        let high_watermark = files.high_watermark;
        let gaps_end = if files.is_foreign { i64::MAX } else { landmarks.gaps_end() };
        let place = recover::Place {
            dir,
            recovery_point,
            durable_end,
            was_truncated: unsynced.is_some(),
            high_watermark,
            gaps_end,
            unflushed,
        };
        let recover = if is_clean { recover::load_active } else { recover::recover };
        let mut recovery = recover(fs, place, segments, leader_epochs, config)?;
        let lost = recovery.log_end_offset..high_watermark.min(recovery_point);
        // Without its landmark, a tiered log would copy all of its records back from the bucket.
        let is_in_bucket = *is_new && *is_tiered && landmarks.get(Landmark::LocalStart) == 0;
        let is_deleted = lost.end <= files.log_start_offset;
        if !lost.is_empty()
            && (was_flushed || has_records)
            && !is_in_bucket
            && !is_deleted
            && !truncate::is_interrupted(fs, dir)?
        {
            let is_first = segments.len() == 1 && segments[0].size_bytes == 0;
            return listing.fill_end(fs, &lost, is_first).map(|()| None);
        }
        listing.remove_orphans(fs)?;
        if !is_clean {
            truncate::finish_cut(fs, dir, segments.last_mut().expect("a log has a segment"), unsynced)?;
        }
        recovery.from = recovery.from.min(lost_aborts_from);
        Ok(Some(Recovered { found, recovery, is_clean, unsynced, recovery_point }))
    }
}

/// The offset below which all batches were durable, so that an invalid one is damage and not the effect of a crash. The
/// checkpoint may be old or lost, so the files are consulted too.
fn durable_end(
    files: &LogFiles,
    recovery_point: i64,
    names: &[String],
    segments: &[Segment],
    unflushed: &Unflushed,
) -> i64 {
    let bases = segments.iter().map(|segment| segment.base_offset);
    let flushed =
        bases.take_while(|base| *base == segments[0].base_offset || !unflushed.contains(*base)).last();
    // Closing a log writes a snapshot at its end.
    let closed = producer_snapshot::list(names).pop().filter(|_| files.clean);
    let end = flushed.max(closed).map_or(recovery_point, |end| end.max(recovery_point));
    // A recovery point at the log start does not mean that anything was flushed.
    if end > files.log_start_offset { end } else { 0 }
}

/// An empty segment looks like a result of compaction, unless its time index shows that it had batches. Such a file
/// becomes a placeholder.
fn mark_emptied_segments(fs: &Fs, dir: &Path, segments: &mut [Segment], durable_end: i64) -> io::Result<()> {
    let closed = segments.len() - 1;
    for segment in
        segments[..closed].iter_mut().filter(|one| one.size_bytes == 0 && one.end_offset <= durable_end)
    {
        let time_index = segment.path().with_extension("timeindex");
        if fs.exists(&time_index) && fs.read_to_end(&time_index)?.iter().any(|byte| *byte != 0) {
            placeholders::write(fs, dir, segment.base_offset)?;
            (segment.size_bytes, segment.inherited_bytes) = (HEADER_BYTES as u64, HEADER_BYTES as u64);
            segment.mark_durable(segment.size_bytes);
        }
    }
    Ok(())
}

/// Loads the existing segments. `names` is the sorted listing of the log's directory.
fn load_segments(fs: &Fs, dir: &Arc<Path>, names: &[String]) -> io::Result<Vec<Segment>> {
    for name in names.iter().filter(|name| name.ends_with(".tmp")) {
        fs.remove_file(&dir.join(name))?;
    }
    let mut segments: Vec<Segment> = Vec::with_capacity(1);
    for base in names.iter().filter_map(|n| n.strip_suffix(".log")?.parse::<i64>().ok()) {
        let mut segment =
            Segment::new(dir, base, Existing::of(base, |name| names.binary_search(name).is_ok()));
        segment.size_bytes = segment.log_file(fs)?.len()?;
        segment.mark_durable(segment.size_bytes);
        segment.release();
        segment.inherited_bytes = segment.size_bytes;
        if let Some(previous) = segments.last_mut() {
            let was_rolled = || names.binary_search(&file_name(base, "snapshot")).is_ok();
            if segment.size_bytes == 0 && !was_rolled() && has_offset(fs, previous, base)? {
                // Up to release 0.3, a deleted log could create such files in its successor.
                tracing::warn!(file = %segment.path().display(), "removing an empty segment that hides records of the previous one");
                segments::remove(fs, dir, vec![segment], &Fate::Deleted(Authority::Empty))?;
                continue;
            }
            previous.end_offset = base;
        }
        segments.push(segment);
    }
    Ok(segments)
}

/// Whether one of the batches of a segment includes an offset.
fn has_offset(fs: &Fs, segment: &mut Segment, offset: i64) -> io::Result<bool> {
    let mut is_found = false;
    let size_bytes = segment.size_bytes;
    scan::headers(segment.log_file(fs)?, 0, size_bytes, scan::SCAN_BYTES, |batch| {
        let delta = offset.saturating_sub(batch.header.base_offset.0);
        is_found = (0..=i64::from(batch.header.last_offset_delta)).contains(&delta);
        !is_found
    })?;
    segment.release();
    Ok(is_found)
}
