//! Files whose names explain why a log lacks offsets. Opening the log treats other missing offsets as lost.
//!
//!     00000000000000000431.CRC.log-start      the records below were deleted
//!     00000000000000001200.CRC.local-start    the records below are only in the bucket
//!     00000000000000002377.CRC.compacted      below, compaction may have removed the end of a segment
//!     00000000000000002500.CRC.copied-gaps    up to here, batches were copied from a log with gaps
//!     00000000000000000003.CRC.aborts         not an offset: so many segments have aborted transactions
//!
//! A name changes before the segments do, and file systems preserve the order of changes to a directory. The checkpoints
//! have these offsets too, but only seconds later.
//!
//! **Invariant:** a landmark never causes the deletion of a file, and one with a wrong checksum is ignored.

use std::io;
use std::path::{Path, PathBuf};

use host::{Fs, OpenMode};

use crate::segment::file_name;

#[derive(Clone, Copy, Debug)]
pub(super) enum Landmark {
    LogStart,
    LocalStart,
    Compacted,
    CopiedGaps,
    Aborts,
}

const SUFFIXES: [&str; 5] = ["log-start", "local-start", "compacted", "copied-gaps", "aborts"];

/// The offset of each landmark. One at offset 0 has no file.
#[derive(Debug, Default)]
pub(super) struct Landmarks([i64; SUFFIXES.len()]);

fn suffix_of(kind: usize, offset: i64) -> String {
    format!("{:08x}.{}", crc32c::crc32c(&offset.to_be_bytes()), SUFFIXES[kind])
}

fn path(dir: &Path, kind: usize, offset: i64) -> PathBuf {
    dir.join(file_name(offset, &suffix_of(kind, offset)))
}

impl Landmark {
    /// What follows the offset in the name of its file.
    pub(super) fn suffix(self, offset: i64) -> String {
        suffix_of(self as usize, offset)
    }
}

impl Landmarks {
    /// `names` is the sorted listing of the directory. Of several files of one kind, only the last stays.
    pub(super) fn load(fs: &Fs, dir: &Path, names: &[String]) -> io::Result<Landmarks> {
        let mut offsets = [0; SUFFIXES.len()];
        for (offset, suffix) in names.iter().filter_map(|name| name.split_once('.')) {
            let kind = SUFFIXES.iter().position(|known| suffix.ends_with(known));
            let (Some(kind), Ok(offset @ 1..)) = (kind, offset.parse()) else { continue };
            if suffix != suffix_of(kind, offset) {
                continue;
            }
            let earlier = std::mem::replace(&mut offsets[kind], offset);
            if earlier > 0 {
                fs.remove_file(&path(dir, kind, earlier))?;
            }
        }
        Ok(Landmarks(offsets))
    }

    pub(super) fn get(&self, landmark: Landmark) -> i64 {
        self.0[landmark as usize]
    }

    /// Below this offset, the compaction of this log or of its source may have left gaps.
    pub(super) fn gaps_end(&self) -> i64 {
        self.get(Landmark::CopiedGaps).max(self.get(Landmark::Compacted))
    }

    /// On a disk without free inodes, a new landmark is left out, so that retention can still free some.
    pub(super) fn set(&mut self, fs: &Fs, dir: &Path, landmark: Landmark, offset: i64) -> io::Result<()> {
        let (kind, offset) = (landmark as usize, offset.max(0));
        let (from, to) = (path(dir, kind, self.0[kind]), path(dir, kind, offset));
        let changed = match (self.0[kind], offset) {
            (before, after) if before == after => Ok(()),
            (_, 0) if fs.exists(&from) => fs.remove_file(&from),
            (_, 0) => Ok(()),
            (1.., _) if fs.exists(&from) => fs.rename(&from, &to),
            _ => fs.open(&to, OpenMode::Create).map(drop),
        };
        match changed {
            Err(error) if error.kind() == io::ErrorKind::StorageFull && offset > self.0[kind] => {
                return Ok(());
            }
            changed => changed?,
        }
        self.0[kind] = offset;
        Ok(())
    }

    /// Turns a `spare` file into a landmark that `set` has left out. That needs no space.
    pub(super) fn make_if_missing(
        &mut self,
        fs: &Fs,
        dir: &Path,
        (landmark, offset): (Landmark, i64),
        spare: &Path,
    ) {
        if self.get(landmark) < offset && fs.rename(spare, &path(dir, landmark as usize, offset)).is_ok() {
            self.0[landmark as usize] = offset;
        }
    }

    pub(super) fn raise(&mut self, fs: &Fs, dir: &Path, landmark: Landmark, offset: i64) -> io::Result<()> {
        self.set(fs, dir, landmark, offset.max(self.get(landmark)))
    }
}
