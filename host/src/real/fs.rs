//! File access on the real host.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // This is where the seam is.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{FlockOperation, Mode, OFlags};
use rustix::io::Errno;

use crate::fs::FileKind;
use crate::real::watchdog::{long_operation, operation};
use crate::{File, OpenMode};

pub(crate) fn open(path: &Path, mode: OpenMode) -> io::Result<File> {
    let flags = match mode {
        OpenMode::Read => OFlags::RDONLY,
        OpenMode::ReadWrite => OFlags::RDWR,
        OpenMode::Create => OFlags::RDWR | OFlags::CREATE,
        OpenMode::CreateNew => OFlags::RDWR | OFlags::CREATE | OFlags::EXCL,
    };
    let fd = operation(|| rustix::fs::open(path, flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o644)))?;
    Ok(File(FileKind::Real(Arc::new(fd))))
}

pub(crate) fn create_dir_all(path: &Path) -> io::Result<()> {
    operation(|| std::fs::create_dir_all(path))
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    long_operation(|| std::fs::rename(from, to))
}

pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    long_operation(|| std::fs::remove_file(path))
}

pub(crate) fn remove_dir_all(path: &Path) -> io::Result<()> {
    std::fs::remove_dir_all(path)
}

pub(crate) fn list(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in operation(|| std::fs::read_dir(path))? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let dir = rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    long_operation(|| rustix::fs::fsync(dir)).map_err(|errno| crate::lasting(errno.into()))
}

pub(crate) fn sync(fd: &OwnedFd) -> io::Result<()> {
    long_operation(|| rustix::fs::fdatasync(fd)).map_err(|errno| crate::lasting(errno.into()))
}

pub(crate) fn room_bytes(path: &Path) -> io::Result<(u64, u64)> {
    let stat = operation(|| rustix::fs::statvfs(path))?;
    Ok((stat.f_blocks.saturating_mul(stat.f_frsize), stat.f_bavail.saturating_mul(stat.f_frsize)))
}

pub(crate) fn room_inodes(path: &Path) -> io::Result<(u64, u64)> {
    let stat = operation(|| rustix::fs::statvfs(path))?;
    Ok((stat.f_files, stat.f_favail))
}

pub(crate) fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = operation(|| rustix::fs::statvfs(path))?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

pub(crate) fn adjust_ballast(dir: &Path) -> io::Result<()> {
    const BALLAST_BYTES_MAX: u64 = 8 << 20;
    const FULL_BELOW_BYTES: u64 = 256 << 10;
    let ((size_bytes, free_bytes), path) = (room_bytes(dir)?, dir.join(".ballast"));
    if free_bytes < FULL_BELOW_BYTES {
        remove_file(&path)?;
    } else if free_bytes > size_bytes / 8 {
        let (file, length) = (
            operation(|| std::fs::File::options().create(true).append(true).open(&path))?,
            BALLAST_BYTES_MAX.min(size_bytes / 32),
        );
        long_operation(|| rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, length))?;
    }
    Ok(())
}

/// Takes two independent locks: `flock`, and the `fcntl` lock that Java's `FileLock` uses. The latter belongs to the
/// open file description, so closing another descriptor of the file does not release it.
pub(crate) fn lock(fd: &OwnedFd) -> io::Result<()> {
    rustix::fs::flock(fd, FlockOperation::NonBlockingLockExclusive)?;
    match lock_records(fd) {
        // Kernels before 3.15, and sandboxes that imitate them, get only the `flock`.
        Err(Errno::INVAL) => Ok(()),
        result => Ok(result?),
    }
}

#[allow(unsafe_code)]
fn lock_records(fd: &OwnedFd) -> rustix::io::Result<()> {
    // Lock the whole file, however large it grows.
    let whole = libc::flock {
        l_type: libc::F_WRLCK as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    };
    // SAFETY: the descriptor is open, and the kernel reads one `flock`, which outlives the call. Tested by
    // `a_file_lock_and_a_java_file_lock_exclude_each_other`.
    match unsafe { libc::fcntl(fd.as_raw_fd(), libc::F_OFD_SETLK, &raw const whole) } {
        0 => Ok(()),
        _ => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)),
    }
}

pub(crate) fn modified_ms(fd: &OwnedFd) -> io::Result<i64> {
    let stat = rustix::fs::fstat(fd)?;
    Ok(stat.st_mtime.saturating_mul(1000).saturating_add(stat.st_mtime_nsec as i64 / 1_000_000))
}

pub(crate) fn set_modified_ms(fd: &OwnedFd, time_ms: i64) -> io::Result<()> {
    let modified = rustix::fs::Timespec {
        tv_sec: time_ms.div_euclid(1000),
        tv_nsec: time_ms.rem_euclid(1000) * 1_000_000,
    };
    let unchanged = rustix::fs::Timespec { tv_sec: 0, tv_nsec: rustix::fs::UTIME_OMIT };
    let times = rustix::fs::Timestamps { last_access: unchanged, last_modification: modified };
    Ok(rustix::fs::futimens(fd, &times)?)
}

pub(crate) fn read_at(fd: &OwnedFd, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    loop {
        match operation(|| rustix::io::pread(fd, &mut *buffer, position)) {
            Err(rustix::io::Errno::INTR) => {}
            result => return Ok(result?),
        }
    }
}

pub(crate) fn write_all_vectored_at(fd: &OwnedFd, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
    let mut slices: Vec<io::IoSlice<'_>> =
        parts.iter().filter(|p| !p.is_empty()).map(|p| io::IoSlice::new(p)).collect();
    let mut rest = slices.as_mut_slice();
    while !rest.is_empty() {
        let most = rest.len().min(1024); // IOV_MAX
        let written = match operation(|| rustix::io::pwritev(fd, &rest[..most], position)) {
            Err(rustix::io::Errno::INTR) => continue,
            result => result?,
        };
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        position += written as u64;
        io::IoSlice::advance_slices(&mut rest, written);
    }
    Ok(())
}

/// After a truncation to zero, ext4 starts writing the whole file to the disk when it is next closed (`auto_da_alloc`).
/// For a full segment, that blocks the caller for a tenth of a second.
pub(crate) fn set_len(fd: &OwnedFd, length: u64) -> io::Result<()> {
    if length > 0 {
        long_operation(|| rustix::fs::ftruncate(fd, length))?;
    } else if rustix::fs::fstat(fd)?.st_size > 0 {
        long_operation(|| rustix::fs::ftruncate(fd, 0))?;
        // Close it once while it is empty. Without /proc, only the delay remains.
        drop(std::fs::File::open(format!("/proc/self/fd/{}", fd.as_raw_fd())));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn an_empty_file_is_not_truncated() -> io::Result<()> {
        let fd = OwnedFd::from(tempfile::tempfile()?);
        // Every truncation sets the modification time.
        set_modified_ms(&fd, 1000)?;
        set_len(&fd, 0)?;
        assert_eq!(modified_ms(&fd)?, 1000);
        Ok(())
    }

    #[test]
    fn a_file_is_closed_once_after_a_truncation_to_zero() -> io::Result<()> {
        use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init};
        let file = tempfile::NamedTempFile::new()?;
        let fd = OwnedFd::from(file.reopen()?);
        let closes = init(CreateFlags::NONBLOCK)?;
        add_watch(&closes, file.path(), WatchFlags::CLOSE_NOWRITE)?;
        for (length, is_closed) in [(100, false), (0, true)] {
            set_len(&fd, length)?;
            assert_eq!(rustix::io::read(&closes, &mut [0; 256]).is_ok(), is_closed);
        }
        Ok(())
    }

    #[test]
    fn a_file_lock_and_a_java_file_lock_exclude_each_other() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join(".lock");
        let open = || -> io::Result<OwnedFd> {
            Ok(File::options().create(true).truncate(false).read(true).write(true).open(&path)?.into())
        };
        let (ours, java) = (open()?, open()?);
        // Java's `FileChannel.tryLock` takes this kind of lock.
        let lock_as_java =
            |fd: &OwnedFd| rustix::fs::fcntl_lock(fd, FlockOperation::NonBlockingLockExclusive);
        lock_as_java(&java)?;
        assert_eq!(lock(&ours).map_err(|error| error.kind()), Err(io::ErrorKind::WouldBlock));
        drop(java);
        lock(&ours)?;
        drop(open()?);
        assert_eq!(
            lock_as_java(&open()?),
            Err(Errno::AGAIN),
            "closing another descriptor does not unlock it"
        );
        Ok(())
    }
}
