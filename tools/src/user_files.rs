//! Reads and writes the files that a user names. For reading, `-` stands for standard input.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // Commands are not simulated.

use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use protocol::text_file;

const TEXT_BYTES_MAX: usize = 4 << 20;

/// The name of the file in messages.
pub(crate) fn name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Reads up to one byte more than `bytes_max`, so that the caller can detect a larger file.
pub(crate) fn read(path: &Path, bytes_max: usize) -> std::io::Result<Vec<u8>> {
    let source: Box<dyn Read> = match path.to_str() {
        Some("-") => Box::new(std::io::stdin()),
        _ => Box::new(std::fs::File::open(path)?),
    };
    let mut bytes = Vec::new();
    source.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The result does not depend on the encoding or the line endings of the file.
pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    read_text_up_to(path, TEXT_BYTES_MAX)
}

pub(crate) fn read_text_up_to(path: &Path, bytes_max: usize) -> Result<String, String> {
    let failed = |why: &dyn std::fmt::Display| format!("cannot read {}: {why}", name(path));
    let bytes = read(path, bytes_max).map_err(|error| failed(&error))?;
    if bytes.len() > bytes_max {
        return Err(failed(&format!("it has more than {bytes_max} bytes")));
    }
    let text = text_file::decode(&bytes).map_err(|error| failed(&error))?;
    Ok(text_file::lines(&text).collect::<Vec<_>>().join("\n"))
}

/// Writes a file. A secret file is created with owner-only permissions. A file that is replaced keeps its owner and
/// its mode, so that a node with another user can still read it.
pub(crate) fn write(path: &Path, text: &str, is_secret: bool) -> Result<(), String> {
    let failed = |e: std::io::Error| format!("{}: {e}", path.display());
    let new = path.with_extension("new");
    // A file left by an interrupted run would keep its permissions.
    let _ = std::fs::remove_file(&new);
    let mut options = std::fs::OpenOptions::new();
    options.write(true).create_new(true).mode(if is_secret { 0o600 } else { 0o644 });
    let mut file = options.open(&new).map_err(failed)?;
    if let Ok(former) = path.metadata() {
        std::os::unix::fs::fchown(&file, Some(former.uid()), Some(former.gid())).map_err(failed)?;
        file.set_permissions(former.permissions()).map_err(failed)?;
    }
    file.write_all(text.as_bytes()).map_err(failed)?;
    // The rename is atomic, so a running node never reads a partial file.
    std::fs::rename(&new, path).map_err(failed)
}
