//! An open directory, whose operations name only its own entries.
//!
//! **Invariant:** unless it `follows_links`, no operation follows a symbolic link, also if another process creates one
//! at the same time.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{self, AtFlags, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;

pub(super) struct Handle {
    file: File,
    follows_links: bool,
}

impl Handle {
    /// The path itself may contain links.
    pub(super) fn open(path: &Path, follows_links: bool) -> io::Result<Handle> {
        let file = fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?.into();
        Ok(Handle { file, follows_links })
    }

    pub(super) fn file(&self, name: &OsStr, flags: OFlags) -> io::Result<File> {
        let links = if self.follows_links { OFlags::empty() } else { OFlags::NOFOLLOW };
        let opened =
            fs::openat(&self.file, name, flags | links | OFlags::CLOEXEC, Mode::from_raw_mode(0o666));
        // For a link to a directory, the system's error would mean that the object is missing.
        opened.map(File::from).map_err(|error| match self.stat(name) {
            Ok(stat) if kind(&stat) == FileType::Symlink => {
                io::Error::other(format!("{} is a symbolic link", name.display()))
            }
            _ => error.into(),
        })
    }

    pub(super) fn dir(&self, name: &OsStr) -> io::Result<Handle> {
        Ok(Handle { file: self.file(name, OFlags::DIRECTORY)?, follows_links: self.follows_links })
    }

    /// The tasks of a delivery may create its root at the same time.
    pub(super) fn dir_or_create(&self, name: &OsStr) -> io::Result<Handle> {
        match self.dir(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => return found,
        }
        match fs::mkdirat(&self.file, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(Errno::EXIST) => self.sync().and_then(|()| self.dir(name)),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn stat(&self, name: &OsStr) -> io::Result<Stat> {
        let flags = if self.follows_links { AtFlags::empty() } else { AtFlags::SYMLINK_NOFOLLOW };
        Ok(fs::statat(&self.file, name, flags)?)
    }

    /// Leaves out names that are not UTF-8.
    pub(super) fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::Dir::read_from(&self.file)? {
            let entry = entry?;
            let name = entry.file_name().to_str().ok().filter(|name| ![".", ".."].contains(name));
            names.extend(name.map(str::to_owned));
        }
        Ok(names)
    }

    pub(super) fn rename(&self, name: &OsStr, to: &Handle, new_name: &OsStr) -> io::Result<()> {
        Ok(fs::renameat(&self.file, name, &to.file, new_name)?)
    }

    pub(super) fn remove_file(&self, name: &OsStr) -> io::Result<()> {
        Ok(fs::unlinkat(&self.file, name, AtFlags::empty())?)
    }

    pub(super) fn remove_dir(&self, name: &OsStr) -> io::Result<()> {
        Ok(fs::unlinkat(&self.file, name, AtFlags::REMOVEDIR)?)
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}

pub(super) fn kind(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}
