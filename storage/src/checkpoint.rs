//! Kafka's checkpoint files: text, one entry a line, replaced as a whole.
//!
//!     0                          version
//!     2                          number of entries
//!     orders 0 1200              topic, partition, offset      (or: epoch, start offset)
//!     orders 1 7
//!
//! The entries can be rebuilt from the logs or the other replicas. A file that a power failure emptied or truncated is
//! therefore treated as empty and does not prevent start-up. A new Kafka broker also leaves empty files.

use std::io;
use std::path::Path;

use host::Fs;

/// Reads the entries; `parse` converts the words of one line. A missing or damaged file has no entries. A damaged file
/// is logged as a warning.
pub(crate) fn read<T>(fs: &Fs, path: &Path, parse: impl Fn(&[&str]) -> Option<T>) -> io::Result<Vec<T>> {
    Ok(read_valid(fs, path, parse)?.unwrap_or_default())
}

/// Like `read`, but None for a missing or damaged file.
pub(crate) fn read_valid<T>(
    fs: &Fs,
    path: &Path,
    parse: impl Fn(&[&str]) -> Option<T>,
) -> io::Result<Option<Vec<T>>> {
    if !fs.exists(path) {
        return Ok(None);
    }
    let text = String::from_utf8_lossy(&fs.read_to_end(path)?).into_owned();
    let entries = entries(&text, parse);
    if entries.is_none() {
        warn_of_damage(path, text.len());
    }
    Ok(entries)
}

pub(crate) fn warn_of_damage(path: &Path, bytes: usize) {
    tracing::warn!(
        file = %path.display(),
        bytes,
        "ignoring an empty or damaged checkpoint file; its entries are rebuilt from the logs and the other replicas"
    );
}

/// Returns None if the file is damaged. Without the final newline, the last number may be truncated.
fn entries<T>(text: &str, parse: impl Fn(&[&str]) -> Option<T>) -> Option<Vec<T>> {
    let text = text.strip_suffix('\n')?;
    let mut lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<&str>>());
    let version = lines.next()?;
    let count: usize = lines.next()?.first()?.parse().ok()?;
    let entries: Vec<T> =
        lines.filter(|words| !words.is_empty()).map(|words| parse(&words)).collect::<Option<_>>()?;
    (version == ["0"] && entries.len() == count).then_some(entries)
}

pub(crate) fn write(fs: &Fs, path: &Path, entries: &[String]) -> io::Result<()> {
    let mut text = format!("0\n{}\n", entries.len());
    for entry in entries {
        text.push_str(entry);
        text.push('\n');
    }
    fs.atomic_write(path, text.as_bytes())
}
