//! The `partition.metadata` file: the topic id of a log.
//!
//!     version: 0
//!     topic_id: 4L6g3nShT-eMCtK--X86sw        (no line end)

use std::io;
use std::path::Path;

use host::{Fs, OpenMode};
use protocol::Uuid;

const NAME: &str = "partition.metadata";

/// Returns the topic id. None if the file is missing, or incomplete as after a power failure.
pub(crate) fn read(fs: &Fs, dir: &Path) -> io::Result<Option<Uuid>> {
    let path = dir.join(NAME);
    if !fs.exists(&path) {
        return Ok(None);
    }
    let text = String::from_utf8_lossy(&fs.read_to_end(&path)?).into_owned();
    Ok(text.lines().find_map(|line| line.strip_prefix("topic_id:")?.trim().parse().ok()))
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
    if fs.exists(&path) { fs.open(&path, OpenMode::ReadWrite)?.sync() } else { Ok(()) }
}
