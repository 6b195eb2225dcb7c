//! Describes a log that is not open, without changing its files.

use std::io;
use std::path::Path;

use host::{File, Fs, OpenMode};
use protocol::Uuid;

use crate::leader_epochs::LeaderEpochs;
use crate::partition_metadata;
use crate::scan::{self, LOOKUP_BYTES, SCAN_BYTES};

/// The file in a log whose earlier records may be in the bucket.
pub(super) const TIERED_MARK: &str = "tiered";

/// What the files of a log contain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSummary {
    pub topic_id: Option<Uuid>,
    /// The base offset of the first segment.
    pub start_offset: i64,
    pub end_offset: i64,
    /// The latest leader epoch, or -1.
    pub last_epoch: i32,
    /// The leader epoch of the last batch, or -1. A leader that has written nothing leaves a later `last_epoch`.
    pub last_batch_epoch: i32,
    pub size_bytes: u64,
    /// When the last segment with records was written, or -1.
    pub modified_ms: i64,
    pub is_tiered: bool,
    /// It is a stray log that expires by itself.
    pub is_purged: bool,
}

/// The base offset and size of each segment, in order.
pub(super) fn segments(fs: &Fs, dir: &Path) -> io::Result<Vec<(i64, u64)>> {
    let mut segments = Vec::new();
    for name in fs.list(dir)? {
        if let Some(base) = name.strip_suffix(".log").and_then(|base| base.parse().ok()) {
            segments.push((base, fs.open(&dir.join(&name), OpenMode::Read)?.len()?));
        }
    }
    segments.sort_unstable();
    Ok(segments)
}

impl LogSummary {
    pub(super) fn read(fs: &Fs, dir: &Path) -> io::Result<LogSummary> {
        let segments = segments(fs, dir)?;
        let topic_id = match partition_metadata::read(fs, dir)? {
            None => partition_metadata::read_mark(fs, dir)?,
            stored => stored,
        };
        let mut summary = LogSummary {
            topic_id,
            start_offset: segments.first().map_or(0, |(base, _)| *base),
            end_offset: segments.last().map_or(0, |(base, _)| *base),
            last_epoch: LeaderEpochs::load(fs, dir, &fs.list(dir)?)?.latest().unwrap_or(-1),
            size_bytes: segments.iter().map(|(_, size)| size).sum(),
            last_batch_epoch: -1,
            modified_ms: -1,
            is_tiered: fs.exists(&dir.join(TIERED_MARK)),
            is_purged: super::Purge::of(fs, dir).is_some(),
        };
        if let Some(&(base, size)) = segments.iter().rfind(|(_, size)| *size > 0) {
            let path = dir.join(format!("{base:020}.log"));
            let file = fs.open(&path, OpenMode::Read)?;
            summary.modified_ms = file.modified_ms()?;
            let position = last_indexed(fs, &path, &file, (base, size))?;
            scan::headers(&file, position, size, SCAN_BYTES, |batch| {
                summary.end_offset = summary.end_offset.max(end_of(&batch));
                summary.last_epoch = summary.last_epoch.max(batch.header.leader_epoch.0);
                summary.last_batch_epoch = batch.header.leader_epoch.0;
                true
            })?;
        }
        Ok(summary)
    }

    /// Whether this log covers the offsets of `other`, apart from those below the log start offset `deleted_below`.
    pub fn covers(&self, other: &LogSummary, deleted_below: i64) -> bool {
        let is_same_topic = self.topic_id.is_some() && self.topic_id == other.topic_id;
        let has_start = self.start_offset <= other.start_offset.max(deleted_below);
        other.size_bytes == 0 || is_same_topic && has_start && self.end_offset >= other.end_offset
    }
}

/// Saturates, because no checksum covers the base offset.
fn end_of(batch: &scan::Located) -> i64 {
    batch.header.base_offset.0.saturating_add(i64::from(batch.header.last_offset_delta) + 1)
}

/// The position of the last batch in a segment's offset index, or 0 if the index does not match the segment.
fn last_indexed(fs: &Fs, path: &Path, file: &File, (base, size): (i64, u64)) -> io::Result<u64> {
    let path = path.with_extension("index");
    if !fs.exists(&path) {
        return Ok(0);
    }
    let index = fs.open(&path, OpenMode::Read)?;
    let Some(last) = (index.len()? / 8).checked_sub(1) else { return Ok(0) };
    let mut entry = [0; 8];
    index.read_exact_at(&mut entry, last * 8)?;
    let entry = u64::from_be_bytes(entry);
    let (offset, position) = (base.saturating_add((entry >> 32) as i64), entry & 0xffff_ffff);
    let mut matches = false;
    scan::headers(file, position, size, LOOKUP_BYTES, |batch| {
        matches = (batch.header.base_offset.0..end_of(&batch)).contains(&offset);
        false
    })?;
    Ok(if matches { position } else { 0 })
}
