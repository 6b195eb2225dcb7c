//! A file of fixed-size entries, used by the offset index and the time index.
//!
//!     file     [entry 0][entry 1] ... [entry w-1]
//!     memory                                     [entry w] ... [entry w+p-1]      written in groups
//!
//! Entries are buffered in memory. One is added every few KiB of log, and writing each separately would double the
//! system calls. A crash loses the buffer, and recovery rebuilds the entries after the recovery point. The file is
//! opened on demand and closed when its segment is idle, so idle logs hold no descriptors for it.
//!
//! Invariant: `written` counts whole entries in the file; a partial one at its end is ignored and overwritten.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{File, Fs, OpenMode};

use crate::segment::file_name;

/// The maximum number of buffered entries.
const PENDING_ENTRIES_MAX: usize = 128;
/// The size of a time index entry, the larger of the two entry types.
pub(crate) const ENTRY_BYTES_MAX: usize = 12;
/// A search reads its last entries with one system call.
const PAGE_ENTRIES: u64 = 256;
/// An index up to this size is read entry by entry. The fixed seeds in `log/tests/crashes.rs` depend on those reads.
const TINY_ENTRIES: u64 = 32;

/// The bytes of an entry, at the front of the array.
type Entry = [u8; ENTRY_BYTES_MAX];

#[derive(Debug)]
pub(crate) struct IndexFile {
    dir: Arc<Path>,
    base_offset: i64,
    suffix: &'static str,
    entry_bytes: usize,
    file: Option<File>,
    /// None until the file's length has been read.
    written: Option<u64>,
    pending: Vec<u8>,
}

impl IndexFile {
    pub(crate) fn new(
        dir: &Arc<Path>,
        base_offset: i64,
        suffix: &'static str,
        entry_bytes: usize,
        exists: bool,
    ) -> IndexFile {
        let written = if exists { None } else { Some(0) };
        IndexFile {
            dir: Arc::clone(dir),
            base_offset,
            suffix,
            entry_bytes,
            file: None,
            written,
            pending: Vec::new(),
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(file_name(self.base_offset, self.suffix))
    }

    fn open(&mut self, fs: &Fs) -> io::Result<&File> {
        if self.file.is_none() {
            let length = self.written.unwrap_or(0) * self.entry_bytes as u64;
            let mode = if length > 0 { OpenMode::ReadWrite } else { OpenMode::Create };
            self.file = Some(match fs.open(&self.path(), mode) {
                // Another program has removed it. Entries of zeros point to the start of the segment.
                Err(error) if length > 0 && error.kind() == io::ErrorKind::NotFound => fs
                    .open(&self.path(), OpenMode::Create)
                    .and_then(|file| file.set_len(length).map(|()| file))?,
                opened => opened?,
            });
        }
        Ok(self.file.as_ref().expect("just opened"))
    }

    fn written(&mut self, fs: &Fs) -> io::Result<u64> {
        if let Some(written) = self.written {
            return Ok(written);
        }
        let written = self.open(fs)?.len()? / self.entry_bytes as u64;
        self.written = Some(written);
        Ok(written)
    }

    pub(crate) fn count(&mut self, fs: &Fs) -> io::Result<u64> {
        Ok(self.written(fs)? + (self.pending.len() / self.entry_bytes) as u64)
    }

    pub(crate) fn entry(&mut self, fs: &Fs, n: u64) -> io::Result<Entry> {
        let written = self.written(fs)?;
        let size = self.entry_bytes;
        let mut bytes = [0; ENTRY_BYTES_MAX];
        if n < written {
            self.open(fs)?.read_exact_at(&mut bytes[..size], n * size as u64)?;
        } else {
            let at = (n - written) as usize * size;
            bytes[..size].copy_from_slice(&self.pending[at..at + size]);
        }
        Ok(bytes)
    }

    /// The last entry for which `is_before` holds, and the entry after it.
    pub(crate) fn search(
        &mut self,
        fs: &Fs,
        is_before: impl Fn(&[u8]) -> bool,
    ) -> io::Result<(Option<Entry>, Option<Entry>)> {
        let (written, size) = (self.written(fs)?, self.entry_bytes);
        let (mut low, mut high) = (0, self.count(fs)?);
        let (mut before, mut after) = (None, None);
        let (mut page, mut loaded) = (Vec::new(), 0..0);
        while low < high {
            let middle = low + (high - low) / 2;
            if loaded.is_empty() && written > middle.max(TINY_ENTRIES) && high - low <= PAGE_ENTRIES {
                loaded = low..high.min(written);
                page.resize((loaded.end - low) as usize * size, 0);
                self.open(fs)?.read_exact_at(&mut page, low * size as u64)?;
            }
            let mut entry = Entry::default();
            if loaded.contains(&middle) {
                entry[..size].copy_from_slice(&page[(middle - loaded.start) as usize * size..][..size]);
            } else {
                entry = self.entry(fs, middle)?;
            }
            if is_before(&entry) {
                (before, low) = (Some(entry), middle + 1);
            } else {
                (after, high) = (Some(entry), middle);
            }
        }
        Ok((before, after))
    }

    /// All entries, concatenated.
    pub(crate) fn all(&mut self, fs: &Fs) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.written(fs)? as usize * self.entry_bytes];
        if !bytes.is_empty() {
            self.open(fs)?.read_exact_at(&mut bytes, 0)?;
        }
        bytes.extend_from_slice(&self.pending);
        Ok(bytes)
    }

    pub(crate) fn push(&mut self, fs: &Fs, entry: &[u8]) -> io::Result<()> {
        assert_eq!(entry.len(), self.entry_bytes, "all entries must have the same size");
        self.pending.extend_from_slice(entry);
        if self.pending.len() < PENDING_ENTRIES_MAX * self.entry_bytes {
            return Ok(());
        }
        match self.write_pending(fs) {
            // The write is retried with the next entry.
            Err(error) if host::is_transient(&error) => Ok(()),
            written => written,
        }
    }

    /// Writes the buffered entries, creating the file if needed.
    pub(crate) fn write_pending(&mut self, fs: &Fs) -> io::Result<()> {
        let written = self.written(fs)?;
        let at = written * self.entry_bytes as u64;
        let file = self.open(fs)?.clone();
        if !self.pending.is_empty() {
            file.write_all_at(&self.pending, at)?;
        }
        let pending = std::mem::take(&mut self.pending);
        self.written = Some(written + (pending.len() / self.entry_bytes) as u64);
        Ok(())
    }

    /// Keeps the first entries only.
    pub(crate) fn truncate(&mut self, fs: &Fs, keep: u64) -> io::Result<()> {
        self.write_pending(fs)?;
        let length = keep * self.entry_bytes as u64;
        self.open(fs)?.set_len(length)?;
        self.written = Some(keep);
        Ok(())
    }

    /// Writes the buffered entries and returns the file.
    pub(crate) fn whole(&mut self, fs: &Fs) -> io::Result<&File> {
        self.write_pending(fs)?;
        self.open(fs)
    }

    /// Closes the file. It is reopened on demand.
    pub(crate) fn release(&mut self) {
        self.file = None;
        self.pending.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_finds_both_neighbours_in_the_file_and_in_memory() {
        let world = host::sim::World::new(1);
        let disk = world.host().disk(Path::new("/index"));
        let job = |fs: &Fs| {
            let dir = Arc::from(Path::new("/index"));
            fs.create_dir_all(&dir).unwrap();
            let number = |entry: &[u8]| u64::from_be_bytes(entry[..8].try_into().unwrap());
            for count in [0, 1, 128, 129, 256, 257, 1100] {
                let mut index = IndexFile::new(&dir, count as i64, "index", 8, false);
                (0..count).for_each(|n: u64| index.push(fs, &n.to_be_bytes()).unwrap());
                for n in 0..=count {
                    let (before, after) = index.search(fs, |entry| number(entry) < n).unwrap();
                    let found = [before, after].map(|entry| entry.map(|entry| number(&entry)));
                    assert_eq!(found, [n.checked_sub(1), (n < count).then_some(n)], "of {count}");
                }
            }
        };
        world
            .block_on(std::time::Duration::from_secs(60), async move { disk.run(job).await.unwrap() })
            .unwrap();
    }
}
