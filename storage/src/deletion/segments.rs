//! Takes segments, or the end of one, out of a log: deletes them, or sets them aside.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use host::{Fs, OpenMode};
use protocol::Uuid;

use super::Authority;
use crate::log_dirs::stray_dir_beside;
use crate::partition_metadata;
use crate::segment::{Segment, copy_bytes, file_name};

/// Limits the search for an unused name, because on a failing disk every name appears to exist.
const NAMES_MAX: usize = 16;

/// What happens to records that leave a log.
#[derive(Clone, Debug)]
pub(crate) enum Fate {
    Deleted(Authority),
    /// They move to this directory.
    SetAside(PathBuf),
}

impl Fate {
    /// Creates the directory for the `offsets` of the log in `dir`.
    pub(crate) fn set_aside(fs: &Fs, dir: &Path, offsets: Range<i64>) -> io::Result<Fate> {
        let to = create_stray(fs, dir, offsets.clone())?;
        tracing::error!(
            log = %dir.display(),
            first_offset = offsets.start,
            path = %to.display(),
            "setting records aside, because they cannot stay in the log and nothing allows their deletion"
        );
        Ok(Fate::SetAside(to))
    }
}

/// Creates an empty stray log beside the log in `dir`.
pub(crate) fn create_stray(fs: &Fs, dir: &Path, offsets: Range<i64>) -> io::Result<PathBuf> {
    let unique = (offsets.start as u128) << 64 | (offsets.end as u128) << 8;
    let name = |number: usize| stray_dir_beside(dir, Uuid(unique | number as u128));
    let to = (0..NAMES_MAX * NAMES_MAX).map(name).find(|name| !fs.exists(name));
    let to = to.ok_or_else(|| io::Error::other("found no unused name to set records aside"))?;
    fs.create_dir_all(&to)?;
    if let Some(topic_id) = partition_metadata::read(fs, dir)? {
        partition_metadata::write(fs, &to, topic_id)?;
        partition_metadata::sync(fs, &to)?;
    }
    fs.sync_dir(&to)?;
    fs.sync_dir(to.parent().unwrap_or(dir))?;
    Ok(to)
}

/// Removes segments in the given order.
pub(crate) fn remove(fs: &Fs, dir: &Path, segments: Vec<Segment>, fate: &Fate) -> io::Result<()> {
    match fate {
        Fate::Deleted(authority) => {
            check(dir, &segments, *authority);
            take_away(fs, dir, segments, |path| fs.remove_file(path))
        }
        Fate::SetAside(to) => {
            let rename = |path: &Path| fs.rename(path, &to.join(path.file_name().unwrap_or_default()));
            take_away(fs, dir, segments, rename)?;
            fs.sync_dir(to)
        }
    }
}

/// Renames the segments' files to `.deleted` in order, like Kafka, and returns the paths to remove. Opening the log
/// removes any that remain.
pub(crate) fn mark_deleted(
    fs: &Fs,
    dir: &Path,
    segments: Vec<Segment>,
    authority: Authority,
) -> io::Result<Vec<PathBuf>> {
    check(dir, &segments, authority);
    let mut marked = Vec::new();
    take_away(fs, dir, segments, |path| {
        let to = deleted_name(fs, path);
        fs.rename(path, &to)?;
        marked.push(to);
        Ok(())
    })?;
    Ok(marked)
}

/// Removes the files of segments whose compacted replacement is complete, after a crash has interrupted the swap.
pub(crate) fn remove_replaced<'a>(
    fs: &Fs,
    dir: &Path,
    mut names: impl Iterator<Item = &'a String>,
) -> io::Result<()> {
    tracing::debug!(log = %dir.display(), authority = ?Authority::Compaction, "deleting segments");
    names.try_for_each(|name| fs.remove_file(&dir.join(name)))
}

/// Ends the file of a segment at a position. The remaining batches end at or below `end_offset`.
pub(crate) fn shorten(
    fs: &Fs,
    segment: &mut Segment,
    (position, end_offset): (u64, i64),
    fate: &Fate,
) -> io::Result<()> {
    let file = segment.log_file(fs)?;
    if let Fate::SetAside(to) = fate
        && position < file.len()?
    {
        let saved = fs.open(&to.join(file_name(end_offset, "log")), OpenMode::Create)?;
        copy_bytes(file, position..file.len()?, &saved, 0)?;
        saved.sync()?;
        fs.sync_dir(to)?;
    }
    file.set_len(position)
}

fn check(dir: &Path, segments: &[Segment], authority: Authority) {
    let bytes: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
    assert!(authority != Authority::Empty || bytes == 0, "{} deletes records as empty", dir.display());
    tracing::debug!(log = %dir.display(), segments = segments.len(), bytes, ?authority, "deleting segments");
}

/// Removes the `.log` files first, durably if there is a transaction index. A segment that reappeared without that
/// index would expose aborted records. Orphaned indexes are removed when the log is opened.
fn take_away(
    fs: &Fs,
    dir: &Path,
    segments: Vec<Segment>,
    mut away: impl FnMut(&Path) -> io::Result<()>,
) -> io::Result<()> {
    for segment in &segments {
        match away(&segment.path()) {
            // An operator has removed it already.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !fs.exists(&segment.path()) => {}
            result => result?,
        }
    }
    if segments.iter().any(|segment| segment.txn_index.exists()) {
        fs.sync_dir(dir)?;
    }
    for segment in &segments {
        let indexes = [segment.offset_index.path(), segment.time_index.path(), segment.txn_index.path()];
        let checksum = segment.txn_index.exists().then(|| segment.txn_index.checksum_path());
        for path in indexes.iter().chain(&checksum).filter(|path| fs.exists(path)) {
            away(path)?;
        }
    }
    Ok(())
}

/// Returns an unused name if possible. Renaming over a large file is as slow as deleting it, and would happen for a
/// segment that is cleaned often.
fn deleted_name(fs: &Fs, path: &Path) -> PathBuf {
    let name = |number: usize| {
        let mut name = path.as_os_str().to_owned();
        name.push(if number == 0 { ".deleted".to_owned() } else { format!(".{number}.deleted") });
        PathBuf::from(name)
    };
    (0..NAMES_MAX).map(name).find(|name| !fs.exists(name)).unwrap_or_else(|| name(0))
}
