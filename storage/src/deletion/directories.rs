//! Deletes whole logs. No other code removes the directory of a log, or gives it a name that the next start removes.
//!
//! **Invariant:** the content of a file is no authority. A log with another topic id, a mark of a move without the
//! other copy, and a log that the metadata does not know are set aside instead.

use std::io;
use std::path::Path;

use host::Fs;

use super::Authority;

/// Removing large files is slow, so most logs are first renamed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step<'a> {
    Rename(&'a Path),
    Remove,
}

/// # Panics
/// If the authority concerns only some records of a log.
pub(crate) fn delete(fs: &Fs, dir: &Path, step: Step<'_>, authority: Authority) -> io::Result<()> {
    use Authority::{Empty, Metadata, Operator, OtherLogDir};
    assert!(
        matches!(authority, Metadata | OtherLogDir | Operator | Empty),
        "{authority:?} does not permit deleting the log {}",
        dir.display()
    );
    tracing::debug!(dir = %dir.display(), ?step, ?authority, "deleting a log");
    match step {
        Step::Rename(to) => fs.rename(dir, to),
        Step::Remove => fs.remove_dir_all(dir),
    }
}
