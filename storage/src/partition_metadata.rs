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
    let file = fs.open(&path, OpenMode::Create)?;
    file.set_len(0)?;
    file.write_all_at(text(topic_id).as_bytes(), 0)
}

pub(crate) fn text(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Gives a log another id, durably.
pub(crate) fn replace(fs: &Fs, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    for name in fs.list(dir)?.iter().filter(|name| name.ends_with(MARK_SUFFIX)) {
        fs.remove_file(&dir.join(name))?;
    }
    fs.atomic_write(&dir.join(NAME), text(topic_id).as_bytes())
}

/// Whether `bytes` are the file of this topic with one or two changed bytes. The id of another topic cannot be that
/// similar, because ids have 122 random bits. Reserved ids are small numbers, so they do not count.
pub(crate) fn is_damaged_form(bytes: &[u8], topic_id: Uuid) -> bool {
    let intact = text(topic_id);
    let changed = bytes.iter().zip(intact.as_bytes()).filter(|(found, intact)| found != intact).count();
    topic_id.0 >> 64 != 0 && bytes.len() == intact.len() && (1..=2).contains(&changed)
}

/// Rewrites the file if it is a damaged form of this topic's file. Returns whether it was.
pub(crate) fn repair(fs: &Fs, dir: &Path, topic_id: Uuid) -> io::Result<bool> {
    let path = dir.join(NAME);
    if !fs.exists(&path) || !is_damaged_form(&fs.read_to_end(&path)?, topic_id) {
        return Ok(false);
    }
    tracing::warn!(file = %path.display(), %topic_id, "partition.metadata has a damaged topic id; rewriting it");
    // The mark stays: until the first flush, a log without any id counts as that of another topic.
    fs.atomic_write(&path, text(topic_id).as_bytes()).map(|()| true)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_bit_is_damage_and_another_id_is_not() {
        let id = Uuid(0x1234_5678_9abc_4ef0_8123_4567_89ab_cdef);
        for bit in 0..text(id).len() * 8 {
            let mut bytes = text(id).into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(is_damaged_form(&bytes, id), "bit {bit}");
        }
        assert!(!is_damaged_form(text(id).as_bytes(), id));
        assert!(!is_damaged_form(text(Uuid(id.0.rotate_left(7))).as_bytes(), id));
        assert!(!is_damaged_form(text(Uuid(2)).as_bytes(), Uuid(3)));
    }
}
