//! A directory as an object store. Several processes may share it, also over NFS.
//!
//! A writer fills a temporary file in the root and syncs it. It then takes the lock, checks the condition, creates the
//! directories and renames the file. Deletions hold the same lock. The version of an object is its SHA-256 hash.

mod handle;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use bucket::{Condition, Listed, Object, ObjectStore, Parts, StoreError, StoreFuture, Version};
use bytes::Bytes;
use host::{Entropy, Mutex};
use rustix::fs::{FileType, OFlags};

use self::handle::Handle;
use crate::threads::Threads;
use crate::{OWN_PREFIX, WHOLE_OBJECT_BYTES_MAX};

const LOCK: &str = ".weir-lock";
const TEMPORARY_PREFIX: &str = ".weir-upload-";
/// A temporary file that has not grown for this long belongs to a process that crashed.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);
/// Keeps the last sync of a large object within the time-out of a request.
const UNSYNCED_BYTES_MAX: usize = 64 << 20;

#[derive(Clone)]
pub(crate) struct Directory {
    files: Arc<Files>,
    threads: Arc<Threads>,
}

/// The blocking operations.
struct Files {
    root: PathBuf,
    /// For a delivery: the root or a directory above it. Below it, symbolic links are rejected and the root is created.
    base: Option<PathBuf>,
    entropy: Entropy,
    swept_at: Mutex<Option<Instant>>,
}

/// A file that is deleted when it is dropped, unless it was renamed.
struct Temporary {
    file: File,
    root: Handle,
    name: OsString,
    unsynced_bytes: usize,
}

impl Directory {
    pub(crate) fn new(
        root: PathBuf,
        base: Option<PathBuf>,
        threads: Arc<Threads>,
        entropy: Entropy,
    ) -> Directory {
        let files = Arc::new(Files { root, base, entropy, swept_at: Mutex::new(None) });
        Directory { files, threads }
    }

    /// Runs a job with the path of a key.
    fn run<T: Send + 'static>(
        &self,
        key: &str,
        job: impl FnOnce(&Files, &Path) -> io::Result<T> + Send + 'static,
    ) -> StoreFuture<'static, T> {
        let (Directory { files, threads }, key) = (self.clone(), key.to_owned());
        let job =
            move || files.path(&key).and_then(|path| job(&files, &path)).map_err(|e| files.explain(&key, e));
        Box::pin(async move { threads.run_blocking(job).await })
    }
}

impl ObjectStore for Directory {
    fn location(&self) -> String {
        format!("file://{}", self.files.root.display())
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Object> {
        let found = self.run(key, move |files, path| files.if_present(files.read(path, range)));
        Box::pin(async move { found.await?.ok_or_else(|| StoreError::NotFound(key.to_owned())) })
    }

    fn put<'a>(&'a self, key: &'a str, bytes: Bytes, condition: Condition) -> StoreFuture<'a, Version> {
        let written = self.run(key, move |files, path| {
            let mut temporary = files.temporary()?;
            temporary.write(&bytes)?;
            Ok(files.publish(&temporary, path, &condition)?.then(|| version(&bytes)))
        });
        Box::pin(async move { written.await?.ok_or_else(|| StoreError::Changed(key.to_owned())) })
    }

    fn begin<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn Parts>> {
        Box::pin(async move {
            let temporary = Some(self.run(key, |files, _| files.temporary()).await?);
            Ok(Box::new(FileParts { directory: self.clone(), key: key.to_owned(), temporary })
                as Box<dyn Parts>)
        })
    }

    fn copy<'a>(&'a self, from: &'a str, to: &'a str) -> StoreFuture<'a, ()> {
        let to = to.to_owned();
        let copied = self.run(from, move |files, from| {
            let Some((_, mut source)) = files.if_present(files.open_object(from))? else { return Ok(None) };
            let mut temporary = files.temporary()?;
            io::copy(&mut source, &mut temporary.file)?;
            files.publish(&temporary, &files.path(&to)?, &Condition::Always).map(|_| Some(()))
        });
        Box::pin(async move { copied.await?.ok_or_else(|| StoreError::NotFound(from.to_owned())) })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        let keys = keys.to_vec();
        self.run("", move |files, _| files.delete(&keys))
    }

    fn list<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        self.run(dir, move |files, path| {
            let mut found = Vec::new();
            files.walk(path, &prefix, usize::MAX, &mut found)?;
            found.sort_by(|a, b| a.key.cmp(&b.key));
            Ok(found)
        })
    }

    fn list_dirs<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<String>> {
        self.run(dir, |files, path| {
            let mut names = Vec::new();
            for (name, _) in files.entries(path)?.into_iter().filter(|(_, size_bytes)| size_bytes.is_none()) {
                // A crash can leave an empty directory.
                let mut first = Vec::new();
                files.walk(&path.join(&name), "", 1, &mut first)?;
                names.extend(first.first().map(|_| name));
            }
            names.sort();
            Ok(names)
        })
    }
}

impl Files {
    fn path(&self, key: &str) -> io::Result<PathBuf> {
        let is_relative = key.split('/').any(|part| ["", ".", ".."].contains(&part));
        if !key.is_empty() && (is_relative || key.starts_with(OWN_PREFIX)) {
            Err(invalid_key())
        } else {
            Ok(self.root.join(key))
        }
    }

    /// The directory that must exist.
    fn base(&self) -> &Path {
        self.base.as_ref().unwrap_or(&self.root)
    }

    fn explain(&self, key: &str, error: io::Error) -> StoreError {
        let root = self.base().display();
        let lacks_base = fs::metadata(self.base()).map_or_else(|e| is_missing(&e), |it| !it.is_dir());
        let is_denied = matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem);
        let is_refusal = self.base.is_some() && (lacks_base || is_denied);
        let variant = if is_refusal { StoreError::Refused } else { StoreError::Failed };
        variant(if lacks_base {
            format!(
                "the directory {root} does not exist: create or mount it, or correct weir.remote.storage.url"
            )
        } else {
            format!(
                "cannot access {}: {error}: check the files, the permissions and the free space of the directory in \
                 weir.remote.storage.url",
                self.root.join(key).display()
            )
        })
    }

    /// None if a file is missing. It is an error if the root is missing too, because the store is then unknown.
    fn if_present<T>(&self, result: io::Result<T>) -> io::Result<Option<T>> {
        match result {
            Err(e) if is_missing(&e) && self.base().is_dir() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Opens a directory below the base, one part at a time. `step` is `Handle::dir` or `Handle::dir_or_create`, which
    /// never creates the base: it may be a file system that is not mounted.
    fn open_dir(&self, path: &Path, step: fn(&Handle, &OsStr) -> io::Result<Handle>) -> io::Result<Handle> {
        let parts = path.strip_prefix(self.base()).map_err(|_| invalid_key())?;
        parts.iter().try_fold(Handle::open(self.base(), self.base.is_none())?, |dir, name| step(&dir, name))
    }

    /// The directory of a path, and its name there.
    fn locate<'a>(&self, path: &'a Path) -> io::Result<(Handle, &'a OsStr)> {
        let (parent, name) = self.split(path)?;
        Ok((self.open_dir(parent, Handle::dir)?, name))
    }

    fn split<'a>(&self, path: &'a Path) -> io::Result<(&'a Path, &'a OsStr)> {
        let parts = path.parent().zip(path.file_name()).filter(|_| path != self.root);
        parts.ok_or_else(|| ErrorKind::IsADirectory.into())
    }

    fn open_object(&self, path: &Path) -> io::Result<(Handle, File)> {
        let (dir, name) = self.locate(path)?;
        let file = dir.file(name, OFlags::RDONLY)?;
        if file.metadata()?.is_dir() { Err(ErrorKind::IsADirectory.into()) } else { Ok((dir, file)) }
    }

    fn temporary(&self) -> io::Result<Temporary> {
        let mut swept_at = self.swept_at.lock_anyway();
        let is_due = swept_at.is_none_or(|at| at.elapsed() > ABANDONED_AFTER);
        if is_due {
            *swept_at = Some(Instant::now());
        }
        drop(swept_at);
        let root = self.open_dir(&self.root, Handle::dir_or_create)?;
        let name = OsString::from(format!("{TEMPORARY_PREFIX}{:016x}", self.entropy.u64()));
        let file = root.file(&name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL)?;
        let temporary = Temporary { file, root, name, unsynced_bytes: 0 };
        if is_due {
            temporary.sweep()?;
        }
        Ok(temporary)
    }

    /// Makes a temporary file the object at `path`. False if the condition does not hold.
    fn publish(&self, temporary: &Temporary, path: &Path, condition: &Condition) -> io::Result<bool> {
        temporary.file.sync_all()?;
        let lock = lock(&temporary.root)?;
        let holds = match condition {
            Condition::Always => true,
            Condition::Absent => self.if_present(self.open_object(path))?.is_none(),
            Condition::Unchanged(expected) => {
                self.if_present(self.read(path, None))?.is_some_and(|object| object.version == *expected)
            }
        };
        if !holds {
            return Ok(false);
        }
        let (parent, name) = self.split(path)?;
        let parent = self.open_dir(parent, Handle::dir_or_create)?;
        temporary.root.rename(&temporary.name, &parent, name)?;
        drop(lock);
        parent.sync()?;
        Ok(true)
    }

    fn delete(&self, keys: &[String]) -> io::Result<()> {
        let mut changed_dirs = BTreeSet::new();
        for key in keys.iter().filter(|key| !key.is_empty()) {
            let path = self.path(key)?;
            let _lock = lock(&self.open_dir(&self.root, Handle::dir_or_create)?)?;
            self.if_present(self.locate(&path).and_then(|(dir, name)| dir.remove_file(name)))?;
            let remove = |dir: &Path| self.locate(dir).and_then(|(parent, name)| parent.remove_dir(name));
            let is_gone = |dir: &Path| remove(dir).map_or_else(|e| is_missing(&e), |()| true);
            let remaining = path.ancestors().skip(1).find(|dir| *dir == self.root || !is_gone(dir));
            changed_dirs.extend(remaining.map(Path::to_path_buf));
        }
        for dir in changed_dirs {
            self.if_present(self.open_dir(&dir, Handle::dir).and_then(|dir| dir.sync()))?;
        }
        Ok(())
    }

    /// The files with their sizes and the directories in `path`, without the store's own files and those that are
    /// deleted meanwhile.
    fn entries(&self, path: &Path) -> io::Result<Vec<(String, Option<u64>)>> {
        let mut entries = Vec::new();
        let Some(dir) = self.if_present(self.open_dir(path, Handle::dir))? else { return Ok(entries) };
        for name in self.if_present(dir.names())?.unwrap_or_default() {
            // Only the superuser can read `lost+found`, which the root of a file system has.
            if path == self.root && (name.starts_with(OWN_PREFIX) || name == "lost+found") {
                continue;
            }
            let Some(stat) = self.if_present(dir.stat(name.as_ref()))? else { continue };
            match handle::kind(&stat) {
                FileType::Symlink => {}
                FileType::Directory => entries.push((name, None)),
                _ => entries.push((name, Some(stat.st_size.unsigned_abs()))),
            }
        }
        Ok(entries)
    }

    /// Adds the objects below `dir` until `limit` are found.
    fn walk(&self, dir: &Path, prefix: &str, limit: usize, found: &mut Vec<Listed>) -> io::Result<()> {
        for (name, size_bytes) in self.entries(dir)? {
            match size_bytes {
                _ if found.len() >= limit => break,
                None => self.walk(&dir.join(&name), &format!("{prefix}{name}/"), limit, found)?,
                Some(size_bytes) => found.push(Listed { key: format!("{prefix}{name}"), size_bytes }),
            }
        }
        Ok(())
    }

    fn read(&self, path: &Path, range: Option<Range<u64>>) -> io::Result<Object> {
        let (dir, mut file) = self.open_object(path)?;
        let size = file.metadata()?.len();
        let Range { start, end } = match &range {
            Some(range) if range.start >= size => {
                return Err(io::Error::other("the file is shorter than expected"));
            }
            None if size > WHOLE_OBJECT_BYTES_MAX => {
                return Err(io::Error::other("the file is larger than expected"));
            }
            Some(range) => range.start..range.end.clamp(range.start, size),
            None => 0..size,
        };
        let mut bytes = vec![0; (end - start) as usize];
        file.seek(SeekFrom::Start(start))?;
        file.read_exact(&mut bytes)?;
        if range.is_some() {
            return Ok(Object { bytes: bytes.into(), version: Version::default() });
        }
        // A follower deletes local segments because of a manifest that it has read, but the writer may not have synced the
        // new name yet. The sync fails on a read-only file system, where it is not needed.
        let _ = dir.sync();
        Ok(Object { version: version(&bytes), bytes: bytes.into() })
    }
}

/// Excludes other threads and processes until the file is dropped. NFS locks only files that are open for writing.
fn lock(root: &Handle) -> io::Result<File> {
    let file = root.file(LOCK.as_ref(), OFlags::WRONLY | OFlags::CREATE)?;
    file.lock()?;
    Ok(file)
}

fn invalid_key() -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, "it is not a valid key")
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
}

fn version(bytes: &[u8]) -> Version {
    let hash = digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    Version { e_tag: Some(hash), generation: None }
}

impl Temporary {
    /// Deletes abandoned temporary files. This new one shows the time of the file server.
    fn sweep(&self) -> io::Result<()> {
        let limit = self.root.stat(&self.name)?.st_mtime - ABANDONED_AFTER.as_secs().cast_signed();
        for name in self.root.names()?.iter().filter(|name| name.starts_with(TEMPORARY_PREFIX)) {
            if self.root.stat(name.as_ref()).is_ok_and(|stat| stat.st_mtime < limit) {
                // Another process may have deleted it.
                let _ = self.root.remove_file(name.as_ref());
            }
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes > UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            self.file.sync_data()?;
        }
        Ok(())
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = self.root.remove_file(&self.name);
    }
}

struct FileParts {
    directory: Directory,
    key: String,
    /// None after a write that failed or was cancelled.
    temporary: Option<Temporary>,
}

impl Parts for FileParts {
    fn write(&mut self, bytes: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let mut temporary = self.temporary.take().ok_or_else(|| crate::incomplete(&self.key))?;
            let written =
                self.directory.run(&self.key, move |_, _| temporary.write(&bytes).map(|()| temporary));
            self.temporary = Some(written.await?);
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> StoreFuture<'static, ()> {
        Box::pin(async move {
            let temporary = self.temporary.take().ok_or_else(|| crate::incomplete(&self.key))?;
            let publish =
                move |files: &Files, path: &Path| files.publish(&temporary, path, &Condition::Always);
            self.directory.run(&self.key, publish).await.map(drop)
        })
    }
}

impl Drop for FileParts {
    /// Deleting a large file blocks.
    fn drop(&mut self) {
        if let Some(temporary) = self.temporary.take() {
            self.directory.threads.handle().spawn_blocking(move || drop(temporary));
        }
    }
}
