//! What the offset index and the time index have in common: ascending entries, of which the last is kept in memory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{File, Fs};

use crate::index_file::IndexFile;

pub(crate) trait IndexEntry: Copy {
    const SUFFIX: &'static str;
    const BYTES: usize;

    fn decode(bytes: &[u8]) -> Self;
}

#[derive(Debug)]
pub(crate) struct Index<E> {
    pub(crate) base_offset: i64,
    pub(crate) entries: IndexFile,
    /// None if the index is empty or not checked yet.
    pub(crate) last: Option<E>,
    pub(crate) checked: bool,
}

impl<E: IndexEntry> Index<E> {
    pub(crate) fn new(dir: &Arc<Path>, base_offset: i64, exists: bool) -> Self {
        let entries = IndexFile::new(dir, base_offset, E::SUFFIX, E::BYTES, exists);
        Index { base_offset, entries, last: None, checked: !exists }
    }

    /// Tests the last entry and the number of entries, once. An invalid file counts as empty. That of a segment which
    /// Kafka left open when it was killed has a tail of zeros.
    pub(crate) fn check_last(&mut self, fs: &Fs, is_valid: impl Fn(E, u64) -> bool) -> io::Result<bool> {
        if self.checked {
            return Ok(true);
        }
        let count = self.entries.count(fs)?;
        let last = count.checked_sub(1).map(|n| self.entries.entry(fs, n)).transpose()?;
        self.checked = true;
        let Some(last) = last.map(|bytes| E::decode(&bytes)) else { return Ok(true) };
        if !is_valid(last, count) {
            let dir = Arc::from(self.path().parent().expect("an index path has a parent"));
            *self = Index::new(&dir, self.base_offset, false);
            return Ok(false);
        }
        self.last = Some(last);
        Ok(true)
    }

    /// Keeps the leading entries that are valid after their predecessor.
    pub(crate) fn keep_while(&mut self, fs: &Fs, is_valid: impl Fn(Option<E>, E) -> bool) -> io::Result<()> {
        let (mut keep, mut last) = (0, None);
        for entry in self.entries.all(fs)?.chunks_exact(E::BYTES).map(E::decode) {
            if !is_valid(last, entry) {
                break;
            }
            last = Some(entry);
            keep += 1;
        }
        self.entries.truncate(fs, keep)?;
        (self.last, self.checked) = (last, true);
        Ok(())
    }

    pub(crate) fn clear(&mut self, fs: &Fs) -> io::Result<()> {
        (self.last, self.checked) = (None, true);
        self.entries.truncate(fs, 0)
    }

    pub(crate) fn write_pending(&mut self, fs: &Fs) -> io::Result<()> {
        self.entries.write_pending(fs)
    }

    /// Writes the buffered entries and returns the file.
    pub(crate) fn whole(&mut self, fs: &Fs) -> io::Result<&File> {
        self.entries.whole(fs)
    }

    pub(crate) fn release(&mut self) {
        self.entries.release();
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.entries.path()
    }
}
