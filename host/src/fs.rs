//! Synchronous file access, available only inside disk jobs such as `Disk::run` and `Disk::read`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::{FileAccess, real, sim};

/// The largest page size of any supported machine.
const PAGE_BYTES_MAX: u64 = 64 << 10;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    Read,
    /// For reading and writing; it must exist.
    ReadWrite,
    /// For reading and writing. Creates a missing file and does not truncate an existing one.
    Create,
    /// For reading and writing; it must not exist.
    CreateNew,
}

/// The file system of a node.
#[derive(Clone, Debug)]
pub struct Fs {
    kind: FsKind,
    access: Option<FileAccess>,
}

#[derive(Clone, Debug)]
pub(crate) enum FsKind {
    Real,
    Sim(sim::SimFs),
}

/// An open file. Cloning shares it; it is closed with its last clone.
#[derive(Clone, Debug)]
pub struct File(pub(crate) FileKind);

#[derive(Clone, Debug)]
pub(crate) enum FileKind {
    Real(Arc<std::os::fd::OwnedFd>),
    Sim(sim::SimFile),
}

/// Holds an exclusive lock on a file until it is dropped.
#[derive(Debug)]
pub struct LockGuard {
    file: File,
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        // The kernel unlocks a real file when it is closed.
        if let FileKind::Sim(file) = &self.file.0 {
            file.unlock();
        }
    }
}

macro_rules! either {
    ($self:expr, $real:expr, $sim:ident => $simulated:expr) => {
        $self.unless_revoked(|| match &$self.kind {
            FsKind::Real => $real,
            FsKind::Sim($sim) => $simulated,
        })
    };
}

impl Fs {
    pub(crate) const fn new(kind: FsKind) -> Fs {
        Fs { kind, access: None }
    }

    pub(crate) fn with_access(&self, access: Option<FileAccess>) -> Fs {
        Fs { kind: self.kind.clone(), access }
    }

    fn unless_revoked<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match &self.access {
            Some(access) => access.unless_revoked(operation),
            None => operation(),
        }
    }

    pub fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        either!(self, real::fs::open(path, mode), s => s.open(path, mode))
    }

    /// Creates a directory and its ancestors. Their entries are durable once the parents are synced.
    pub fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        either!(self, real::fs::create_dir_all(path), s => s.create_dir_all(path))
    }

    /// Replaces `to` if it exists. Durable once the directory is synced.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        either!(self, real::fs::rename(from, to), s => s.rename(from, to))
    }

    pub fn remove_file(&self, path: &Path) -> io::Result<()> {
        either!(self, real::fs::remove_file(path), s => s.remove_file(path))
    }

    pub fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        either!(self, real::fs::remove_dir_all(path), s => s.remove_dir_all(path))
    }

    /// The names in a directory, sorted.
    pub fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        either!(self, real::fs::list(path), s => s.list(path))
    }

    /// Returns true if the disk returns an error, so that the caller gets the error when it opens the file.
    pub fn exists(&self, path: &Path) -> bool {
        either!(self, path.try_exists(), s => Ok(s.exists(path))).unwrap_or(true)
    }

    pub fn is_dir(&self, path: &Path) -> bool {
        either!(self, Ok(path.is_dir()), s => Ok(s.is_dir(path))).unwrap_or(false)
    }

    /// Makes the names in a directory durable.
    pub fn sync_dir(&self, path: &Path) -> io::Result<()> {
        either!(self, real::fs::sync_dir(path), s => s.sync_dir(path))
    }

    /// Bytes that may still be written to the file system of `path`.
    pub fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        either!(self, real::fs::free_bytes(path), s => Ok(s.free_bytes()))
    }

    /// The total and available bytes of the file system of `path`.
    pub fn room_bytes(&self, path: &Path) -> io::Result<(u64, u64)> {
        either!(self, real::fs::room_bytes(path), s => Ok((s.capacity_bytes(), s.free_bytes())))
    }

    /// The total and available inodes of the file system of `path`. The total is 0 if it has no such limit.
    pub fn room_inodes(&self, path: &Path) -> io::Result<(u64, u64)> {
        either!(self, real::fs::room_inodes(path), s => Ok(s.room_inodes()))
    }

    pub fn read_to_end(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.open(path, OpenMode::Read)?.read_to_end()
    }

    /// Replaces a small file atomically and durably: writes and syncs a temporary file, renames it, and syncs the
    /// directory. A crash leaves either the old or the new content.
    pub fn atomic_write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut aside = path.as_os_str().to_owned();
        aside.push(".tmp");
        let aside = Path::new(&aside);
        let file = self.open(aside, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(bytes, 0)?;
        file.sync()?;
        self.rename(aside, path)?;
        self.sync_dir(path.parent().unwrap_or(Path::new(".")))
    }

    /// Keeps a few megabytes allocated in an empty file of `dir`, and frees them if the disk is full. A node can then
    /// still start and delete records. Simulated disks have no such file.
    pub fn adjust_ballast(&self, dir: &Path) {
        if matches!(self.kind, FsKind::Real) {
            // Some file systems cannot allocate ahead.
            let _ = real::fs::adjust_ballast(dir);
        }
    }

    /// Locks a file against other processes and nodes, creating it if necessary. `WouldBlock` if it is already locked.
    pub fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        let file = self.open(path, OpenMode::Create)?;
        match &file.0 {
            FileKind::Real(fd) => real::fs::lock(fd)?,
            FileKind::Sim(f) => f.lock()?,
        }
        Ok(LockGuard { file })
    }
}

impl File {
    /// Reads at most `buffer.len()` bytes at `position`; 0 at the end of the file.
    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match &self.0 {
            FileKind::Real(fd) => real::fs::read_at(fd, buffer, position),
            FileKind::Sim(f) => f.read_at(buffer, position),
        }
    }

    /// Fills `buffer`, or fails with `UnexpectedEof`.
    pub fn read_exact_at(&self, mut buffer: &mut [u8], mut position: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.read_at(buffer, position)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => {
                    buffer = &mut buffer[n..];
                    position += n as u64;
                }
            }
        }
        Ok(())
    }

    /// Like `read_exact_at`, but reads from the disk and leaves the page cache as it is. On a file system without direct
    /// I/O, it reads through the cache and drops those pages afterwards.
    pub fn read_uncached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        let FileKind::Real(fd) = &self.0 else { return self.read_exact_at(buffer, position) };
        if read_direct(fd, buffer, position).is_some() {
            return Ok(());
        }
        self.read_exact_at(buffer, position)?;
        let length = std::num::NonZeroU64::new(buffer.len() as u64);
        // This is only advice.
        let _ = length.map(|_| rustix::fs::fadvise(fd, position, length, rustix::fs::Advice::DontNeed));
        Ok(())
    }

    pub fn read_to_end(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len()? as usize];
        self.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    pub fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_all_vectored_at(&[bytes], position)
    }

    /// Writes all parts consecutively, in one system call if possible.
    pub fn write_all_vectored_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        match &self.0 {
            FileKind::Real(fd) => real::fs::write_all_vectored_at(fd, parts, position),
            FileKind::Sim(f) => f.write_all_vectored_at(parts, position),
        }
    }

    /// Makes the data and length durable (fdatasync). Every error is permanent, because the kernel may have dropped the
    /// unwritten pages.
    pub fn sync(&self) -> io::Result<()> {
        match &self.0 {
            FileKind::Real(fd) => real::fs::sync(fd),
            FileKind::Sim(f) => f.sync(),
        }
    }

    /// Drops the file's clean pages from the page cache, so that later reads of them come from the disk. After a failed
    /// sync, cache and disk differ, even for the next process: the unwritten pages are marked clean and later syncs
    /// succeed.
    ///
    /// Pages in use elsewhere stay cached, such as data that the previous process's socket has yet to send. Pages
    /// before the one that contains `from` may also stay.
    pub fn drop_cache(&self, from: u64) -> io::Result<()> {
        // The kernel skips partly covered pages.
        let from = from - from % PAGE_BYTES_MAX;
        match &self.0 {
            FileKind::Real(fd) => Ok(rustix::fs::fadvise(fd, from, None, rustix::fs::Advice::DontNeed)?),
            FileKind::Sim(f) => f.drop_cache(from),
        }
    }

    pub fn len(&self) -> io::Result<u64> {
        match &self.0 {
            FileKind::Real(fd) => Ok(rustix::fs::fstat(fd)?.st_size as u64),
            FileKind::Sim(f) => f.len(),
        }
    }

    /// The wall-clock modification time in ms since 1970.
    pub fn modified_ms(&self) -> io::Result<i64> {
        match &self.0 {
            FileKind::Real(fd) => real::fs::modified_ms(fd),
            FileKind::Sim(f) => f.modified_ms(),
        }
    }

    pub fn set_modified_ms(&self, time_ms: i64) -> io::Result<()> {
        match &self.0 {
            FileKind::Real(fd) => real::fs::set_modified_ms(fd, time_ms),
            FileKind::Sim(f) => f.set_modified_ms(time_ms),
        }
    }

    pub fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    pub fn set_len(&self, length: u64) -> io::Result<()> {
        match &self.0 {
            FileKind::Real(fd) => real::fs::set_len(fd, length),
            FileKind::Sim(f) => f.set_len(length),
        }
    }

    /// Allocates disk space for a range if that makes later writes cheaper. The length and content stay the same.
    pub fn allocate(&self, position: u64, length: u64) {
        if let FileKind::Real(fd) = &self.0 {
            real::allocation::allocate(fd, position, length);
        }
    }

    /// Whether both are the same open file.
    pub fn is_same(&self, other: &File) -> bool {
        match (&self.0, &other.0) {
            (FileKind::Real(a), FileKind::Real(b)) => Arc::ptr_eq(a, b),
            (FileKind::Sim(a), FileKind::Sim(b)) => a.is_same(b),
            _ => false,
        }
    }
}

/// Reads with `O_DIRECT` through a second descriptor. Returns None after any error.
fn read_direct(fd: &std::os::fd::OwnedFd, buffer: &mut [u8], position: u64) -> Option<()> {
    use std::os::fd::AsRawFd;

    use rustix::fs::{Mode, OFlags};

    /// Direct I/O requires that the address, position and length are multiples of the block size.
    const BLOCK_BYTES: usize = 4096;
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    let direct = rustix::fs::open(format!("/proc/self/fd/{}", fd.as_raw_fd()), flags, Mode::empty()).ok()?;
    let skipped = (position % BLOCK_BYTES as u64) as usize;
    let length = (skipped + buffer.len()).next_multiple_of(BLOCK_BYTES);
    let mut memory = vec![0_u8; length + BLOCK_BYTES];
    let start = memory.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
    let blocks = &mut memory[start..start + length];
    let count = rustix::io::pread(&direct, &mut *blocks, position - skipped as u64).ok()?;
    buffer.copy_from_slice(blocks[..count].get(skipped..skipped + buffer.len())?);
    Some(())
}
