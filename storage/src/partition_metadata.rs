//! The `partition.metadata` file: the topic id of a log.
//!
//!     version: 0
//!     topic_id: 4L6g3nShT-eMCtK--X86sw        (no line end)
//!
//! The file is not synced before the first flush, so a power failure can keep segments but lose its content. Until
//! then, the name of an empty file `<topic id>.topic-id` holds the id. It is created before the first segment, and file
//! systems preserve the order of changes to a directory.

use std::io;
use std::path::{Path, PathBuf};

use host::{Fs, OpenMode};
use protocol::Uuid;

pub(crate) const NAME: &str = "partition.metadata";
const MARK_SUFFIX: &str = ".topic-id";

fn mark_path(dir: &Path, topic_id: Uuid) -> PathBuf {
    dir.join(format!("{topic_id}{MARK_SUFFIX}"))
}

/// Creates the file whose name holds the id.
pub(crate) fn mark(fs: &Fs, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    fs.open(&mark_path(dir, topic_id), OpenMode::Create).map(drop)
}

/// Returns the topic id of a log that was never flushed.
pub(crate) fn read_mark(fs: &Fs, dir: &Path) -> io::Result<Option<Uuid>> {
    Ok(fs.list(dir)?.iter().find_map(|name| name.strip_suffix(MARK_SUFFIX)?.parse().ok()))
}

/// Returns the topic id. None if the file is missing, or incomplete as after a power failure.
pub(crate) fn read(fs: &Fs, dir: &Path) -> io::Result<Option<Uuid>> {
    let path = dir.join(NAME);
    if !fs.exists(&path) {
        return Ok(None);
    }
    Ok(parse(&fs.read_to_end(&path)?))
}

fn parse(bytes: &[u8]) -> Option<Uuid> {
    String::from_utf8_lossy(bytes)
        .lines()
        .find_map(|line| line.strip_prefix("topic_id:")?.trim().parse().ok())
}

/// Writes the file for a log without a topic id. The next flush syncs it before any record counts as durable.
pub(crate) fn write(fs: &Fs, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    let path = dir.join(NAME);
    if fs.exists(&path) {
        tracing::warn!(file = %path.display(), "partition.metadata is damaged and has no topic id; rewriting it");
    }
    let file = fs.open(&path, OpenMode::Create)?;
    file.set_len(0)?;
    file.write_all_at(format!("version: 0\ntopic_id: {topic_id}").as_bytes(), 0)
}

pub(crate) fn sync(fs: &Fs, dir: &Path) -> io::Result<()> {
    let path = dir.join(NAME);
    if !fs.exists(&path) {
        return Ok(());
    }
    let file = fs.open(&path, OpenMode::ReadWrite)?;
    file.sync()?;
    let Some(topic_id) = parse(&file.read_to_end()?) else { return Ok(()) };
    match fs.remove_file(&mark_path(dir, topic_id)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
