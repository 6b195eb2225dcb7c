//! The index of aborted transactions: a `.txnindex` file for each segment that contains an abort marker.
//!
//!     [version i16 = 0][producer id i64][first offset i64][last offset i64][last stable offset i64] ...   34 bytes an entry
//!
//! A fetch response for a read_committed consumer lists the aborted transactions that overlap the fetched range.
//!
//! A `.txncrc` file has the length and the checksum of the entries that were flushed. If the index does not begin with
//! them, opening the log rebuilds it from the batches. So a stale or damaged `.txncrc` only costs time. While the log
//! is open, each page that a search reads is compared with a checksum in memory.
//!
//! Invariant: entries are ordered by last offset, which is in this segment. The first offset may be in an earlier one.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{File, Fs, OpenMode, lasting};

use crate::segment::file_name;

const ENTRY_BYTES: usize = 34;
/// What a search reads at a time.
const PAGE_BYTES: usize = 120 * ENTRY_BYTES;

/// One aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of its abort marker.
    pub last_offset: i64,
    /// The last stable offset once it was aborted.
    pub last_stable_offset: i64,
}

impl AbortedTransaction {
    fn to_bytes(self) -> [u8; ENTRY_BYTES] {
        let mut bytes = [0; ENTRY_BYTES];
        let fields = [self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset];
        for (at, field) in bytes[2..].chunks_mut(8).zip(fields) {
            at.copy_from_slice(&field.to_be_bytes());
        }
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> AbortedTransaction {
        let field =
            |n: usize| i64::from_be_bytes(bytes[2 + 8 * n..10 + 8 * n].try_into().expect("eight bytes"));
        AbortedTransaction {
            producer_id: field(0),
            first_offset: field(1),
            last_offset: field(2),
            last_stable_offset: field(3),
        }
    }
}

/// Aborts are rare, so the file is created at the first abort and read on demand.
#[derive(Debug)]
pub(crate) struct TxnIndex {
    dir: Arc<Path>,
    base_offset: i64,
    /// Avoids a disk access for nearly every segment.
    exists: bool,
    dirty: bool,
    /// The file is unchanged until it is fully rebuilt, because a partial one would be trusted after another crash.
    damaged: bool,
    /// Of the whole file.
    checksum: Checksum,
    pages: Vec<Page>,
}

/// Up to `PAGE_BYTES` of the file.
#[derive(Clone, Copy, Debug, Default)]
struct Page {
    /// The marker of its last entry.
    last_offset: i64,
    checksum: Checksum,
}

/// The content of a `.txncrc` file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Checksum {
    length: u32,
    crc: u32,
}

impl Checksum {
    fn append(self, bytes: &[u8]) -> Checksum {
        let length = self.length.wrapping_add(bytes.len() as u32);
        Checksum { length, crc: crc32c::crc32c_append(self.crc, bytes) }
    }

    /// None for a file that a power failure has emptied.
    fn read(fs: &Fs, path: &Path) -> io::Result<Option<Checksum>> {
        let both = fs.read_to_end(path)?.try_into().ok().map(u64::from_be_bytes);
        Ok(both.map(|both| Checksum { length: (both >> 32) as u32, crc: both as u32 }))
    }

    fn write(self, fs: &Fs, path: &Path) -> io::Result<File> {
        let both = u64::from(self.length) << 32 | u64::from(self.crc);
        let file = fs.open(path, OpenMode::Create)?;
        file.write_all_at(&both.to_be_bytes(), 0).map(|()| file)
    }

    fn is_start_of(self, bytes: &[u8]) -> bool {
        bytes.get(..self.length as usize).is_some_and(|start| Checksum::default().append(start) == self)
    }
}

impl TxnIndex {
    /// An existing file counts as empty until `load` or `find_damage`.
    pub(crate) fn new(dir: &Arc<Path>, base_offset: i64, exists: bool) -> TxnIndex {
        TxnIndex {
            dir: Arc::clone(dir),
            base_offset,
            exists,
            dirty: false,
            damaged: false,
            checksum: Checksum::default(),
            pages: Vec::new(),
        }
    }

    /// Computes the checksums of the file, and returns its content.
    pub(crate) fn load(&mut self, fs: &Fs) -> io::Result<Vec<u8>> {
        let bytes = if self.exists { fs.read_to_end(&self.path())? } else { Vec::new() };
        self.remember_all(&bytes);
        Ok(bytes)
    }

    fn remember_all(&mut self, entries: &[u8]) {
        self.checksum = Checksum::default();
        self.pages.clear();
        entries.as_chunks::<ENTRY_BYTES>().0.iter().for_each(|entry| self.remember(entry));
    }

    fn remember(&mut self, entry: &[u8]) {
        let page = self.pages.pop_if(|page| (page.checksum.length as usize) < PAGE_BYTES).unwrap_or_default();
        let last_offset = AbortedTransaction::from_bytes(entry).last_offset;
        self.pages.push(Page { last_offset, checksum: page.checksum.append(entry) });
        self.checksum = self.checksum.append(entry);
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(file_name(self.base_offset, "txnindex"))
    }

    pub(crate) fn checksum_path(&self) -> PathBuf {
        self.dir.join(file_name(self.base_offset, "txncrc"))
    }

    fn write_checksum(&self, fs: &Fs) -> io::Result<File> {
        self.checksum.write(fs, &self.checksum_path())
    }

    pub(crate) fn exists(&self) -> bool {
        self.exists
    }

    /// Whether the file has disappeared or changed while the log was open.
    pub(crate) fn is_lost(&self, fs: &Fs) -> io::Result<bool> {
        let path = self.path();
        Ok(self.exists && !(fs.exists(&path) && self.checksum.is_start_of(&fs.read_to_end(&path)?)))
    }

    pub(crate) fn entries(&self, fs: &Fs) -> io::Result<Vec<AbortedTransaction>> {
        if !self.exists || self.damaged {
            return Ok(Vec::new());
        }
        let bytes = fs.read_to_end(&self.path())?;
        Ok(bytes.as_chunks::<ENTRY_BYTES>().0.iter().map(|it| AbortedTransaction::from_bytes(it)).collect())
    }

    /// Whether a transaction may have been aborted at or after `offset`.
    pub(crate) fn reaches(&self, offset: i64) -> bool {
        !self.damaged && self.pages.last().is_some_and(|page| page.last_offset >= offset)
    }

    /// Adds the transactions that overlap `offsets` to `found`. Returns true if later segments have none.
    ///
    /// Like a removed file, a changed one fails with `NotFound`.
    pub(crate) fn search(
        &self,
        fs: &Fs,
        offsets: Range<i64>,
        found: &mut Vec<AbortedTransaction>,
    ) -> io::Result<bool> {
        if !self.reaches(offsets.start) {
            return Ok(false);
        }
        let file = fs.open(&self.path(), OpenMode::Read)?;
        let first = self.pages.partition_point(|page| page.last_offset < offsets.start);
        let mut buffer = [0; PAGE_BYTES];
        for (number, Page { checksum, .. }) in self.pages.iter().enumerate().skip(first) {
            let page = &mut buffer[..checksum.length as usize];
            match file.read_exact_at(page, (number * PAGE_BYTES) as u64) {
                Ok(()) if checksum.is_start_of(page) => {}
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                _ => {
                    return Err(io::Error::new(
                        io::ErrorKind::NotFound,
                        format!("{} is damaged", self.path().display()),
                    ));
                }
            }
            for aborted in
                page.as_chunks::<ENTRY_BYTES>().0.iter().map(|it| AbortedTransaction::from_bytes(it))
            {
                if aborted.last_offset >= offsets.start && aborted.first_offset < offsets.end {
                    found.push(aborted);
                }
                // All transactions that end later begin after the range.
                if aborted.last_stable_offset >= offsets.end {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns true if the file was created, so that the directory must be synced too. A transient error changes nothing.
    pub(crate) fn append(&mut self, fs: &Fs, aborted: AbortedTransaction) -> io::Result<bool> {
        match fs.open(&self.path(), if self.exists { OpenMode::ReadWrite } else { OpenMode::Create }) {
            // A new file would hide the loss. The next reader causes a rebuild, which includes this transaction.
            Err(error) if self.exists && error.kind() == io::ErrorKind::NotFound => {}
            opened => {
                let (file, end) = (opened?, self.checksum.length.into());
                let written = file.write_all_at(&aborted.to_bytes(), end);
                if written.as_ref().is_err_and(host::is_transient) {
                    if self.exists { file.set_len(end) } else { fs.remove_file(&self.path()) }
                        .map_err(lasting)?;
                }
                written?;
            }
        }
        self.remember(&aborted.to_bytes());
        self.dirty = true;
        Ok(!std::mem::replace(&mut self.exists, true))
    }

    /// Drops transactions whose marker is at or beyond `offset`, and invalid entries such as zeros left by a crash.
    pub(crate) fn truncate(&mut self, fs: &Fs, offset: i64) -> io::Result<()> {
        if !self.exists || self.damaged {
            return Ok(());
        }
        let keep = self.count_valid(&self.entries(fs)?, offset);
        fs.open(&self.path(), OpenMode::ReadWrite)?.set_len((keep * ENTRY_BYTES) as u64)?;
        self.dirty = true;
        self.load(fs)?;
        self.write_checksum(fs).map(drop)
    }

    /// Counts the leading entries that are valid, in order, and have a marker below `offset`.
    fn count_valid(&self, entries: &[AbortedTransaction], offset: i64) -> usize {
        let mut last = i64::MIN;
        let is_valid = |e: &&AbortedTransaction| {
            let is_in_place =
                e.last_offset < offset && e.last_offset > last && e.last_offset >= self.base_offset;
            last = e.last_offset;
            // A marker always follows its records, so an entry of zeros is invalid.
            is_in_place && e.first_offset < e.last_offset && e.last_stable_offset >= 0
        };
        entries.iter().take_while(is_valid).count()
    }

    /// Whether the file is damaged or empty and must be rebuilt from the batches. It counts as empty until `replace`.
    pub(crate) fn find_damage(&mut self, fs: &Fs, has_checksum: bool) -> io::Result<bool> {
        if !self.exists && !has_checksum {
            return Ok(false);
        }
        let bytes = self.load(fs)?;
        let stored = if has_checksum { Checksum::read(fs, &self.checksum_path())? } else { None };
        let entries: Vec<_> =
            bytes.as_chunks::<ENTRY_BYTES>().0.iter().map(|it| AbortedTransaction::from_bytes(it)).collect();
        let valid_bytes = self.count_valid(&entries, i64::MAX) * ENTRY_BYTES;
        // A truncation can leave an empty file.
        self.damaged = !self.exists
            || valid_bytes == 0 && stored.is_none()
            || valid_bytes != bytes.len()
            || stored.is_some_and(|stored| !stored.is_start_of(&bytes));
        if stored.is_none() && !self.damaged {
            self.write_checksum(fs)?;
        }
        if self.damaged {
            tracing::warn!(file = %self.path().display(), "rebuilding an empty or damaged transaction index");
        }
        Ok(self.damaged)
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged
    }

    /// Durably replaces a damaged index with a complete one.
    pub(crate) fn replace(&mut self, fs: &Fs, aborted: &[AbortedTransaction]) -> io::Result<()> {
        let entries: Vec<u8> = aborted.iter().flat_map(|aborted| aborted.to_bytes()).collect();
        self.remember_all(&entries);
        if aborted.is_empty() {
            let paths = [self.path(), self.checksum_path()];
            paths.iter().filter(|path| fs.exists(path)).try_for_each(|path| fs.remove_file(path))?;
        } else {
            fs.atomic_write(&self.path(), &entries)?;
            self.write_checksum(fs)?.sync()?;
        }
        (self.exists, self.dirty, self.damaged) = (!aborted.is_empty(), false, false);
        Ok(())
    }

    /// Durably replaces the entries whose markers are at or after an offset.
    pub(crate) fn replace_from(
        &mut self,
        fs: &Fs,
        offset: i64,
        aborted: &[AbortedTransaction],
    ) -> io::Result<()> {
        let stored = self.entries(fs)?;
        let (earlier, later) = stored.split_at(stored.partition_point(|one| one.last_offset < offset));
        if later == aborted { Ok(()) } else { self.replace(fs, &[earlier, aborted].concat()) }
    }

    /// Durably completes the index with transactions that it lacks, or that began earlier than it says. `offsets` are
    /// those of its segment.
    pub(crate) fn merge(
        &mut self,
        fs: &Fs,
        offsets: Range<i64>,
        more: &[AbortedTransaction],
    ) -> io::Result<()> {
        let stored = self.entries(fs)?;
        let mut all: BTreeMap<i64, AbortedTransaction> =
            stored.iter().map(|one| (one.last_offset, *one)).collect();
        for one in more {
            // It was open when these ended, so a search must not stop at them.
            for (_, other) in all.range_mut(one.first_offset.min(one.last_offset)..one.last_offset) {
                other.last_stable_offset = other.last_stable_offset.min(one.first_offset);
            }
            if offsets.contains(&one.last_offset) {
                let entry = all.entry(one.last_offset).or_insert(*one);
                entry.first_offset = entry.first_offset.min(one.first_offset);
            }
        }
        let merged: Vec<AbortedTransaction> = all.into_values().collect();
        if merged == stored { Ok(()) } else { self.replace(fs, &merged) }
    }

    pub(crate) fn sync(&mut self, fs: &Fs) -> io::Result<()> {
        self.unsynced(fs)?.iter().try_for_each(File::sync)?;
        self.dirty = false;
        Ok(())
    }

    /// The file and its new checksum, if they are not known to be durable. An older checksum would not cover all entries.
    pub(crate) fn unsynced(&mut self, fs: &Fs) -> io::Result<Vec<File>> {
        if !self.dirty || !fs.exists(&self.path()) {
            return Ok(Vec::new());
        }
        Ok(vec![fs.open(&self.path(), OpenMode::ReadWrite)?, self.write_checksum(fs)?])
    }
}
