//! The system calls that give a new process a mount namespace with its own `/tmp`.
//!
//! **Invariant:** `enter` runs between fork and exec, so it does not allocate and takes no lock.
#![allow(unsafe_code)]

use std::ffi::{CStr, CString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::fs::{Mode, OFlags};
use rustix::process::{getegid, geteuid};

use super::{PrivateTmp, TMP};

pub(super) struct Namespace {
    machine: Option<CString>,
    /// The target and the path of each link.
    links: Vec<(CString, CString)>,
    directory: Option<CString>,
    /// In a user namespace, these files and texts let the user keep the ids.
    id_maps: [(&'static CStr, String); 3],
}

fn c_path(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).expect("the path exists, so it has no zero byte")
}

fn result_of(code: libc::c_int) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn unshare(flags: libc::c_int) -> io::Result<()> {
    // SAFETY: the flags name only namespaces, so the memory and the descriptors stay as they are.
    result_of(unsafe { libc::unshare(flags) })
}

/// The kernel ignores the type for a bind mount and for a change of the propagation.
fn mount(source: &CStr, target: &CStr, flags: libc::c_ulong) -> io::Result<()> {
    // SAFETY: the strings end with a zero byte and outlast the call. The options may be null.
    result_of(unsafe {
        libc::mount(source.as_ptr(), target.as_ptr(), c"tmpfs".as_ptr(), flags, std::ptr::null())
    })
}

impl Namespace {
    pub(super) fn of(tmp: &PrivateTmp) -> Namespace {
        let paths = tmp.shared.iter().map(|name| Path::new(TMP).join(name));
        Namespace {
            machine: tmp.machine.as_deref().map(c_path),
            links: paths.filter_map(|path| Some((c_path(&tmp.moved(&path)?), c_path(&path)))).collect(),
            directory: tmp.directory.as_deref().map(c_path),
            id_maps: [
                (c"/proc/self/setgroups", "deny".to_owned()),
                (c"/proc/self/uid_map", format!("{0} {0} 1", geteuid().as_raw())),
                (c"/proc/self/gid_map", format!("{0} {0} 1", getegid().as_raw())),
            ],
        }
    }

    pub(super) fn apply(self, command: &mut Command) {
        // SAFETY: see the invariant.
        unsafe { command.pre_exec(move || self.enter()) };
    }

    /// Tries all steps in a process that runs no program.
    pub(super) fn check(self) -> io::Result<()> {
        let mut command = Command::new("/");
        self.apply(&mut command);
        // SAFETY: `_exit` is one system call.
        unsafe { command.pre_exec(|| libc::_exit(0)) };
        let status = command.status()?;
        if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
    }

    fn enter(&self) -> io::Result<()> {
        if unshare(libc::CLONE_NEWNS).is_err() {
            unshare(libc::CLONE_NEWUSER | libc::CLONE_NEWNS)?;
            for (path, text) in &self.id_maps {
                rustix::io::write(rustix::fs::open(*path, OFlags::WRONLY, Mode::empty())?, text.as_bytes())?;
            }
        }
        // Otherwise the next mounts would also appear on the machine.
        mount(c"none", c"/", libc::MS_REC | libc::MS_SLAVE)?;
        if let Some(machine) = &self.machine {
            mount(c"/tmp", machine, libc::MS_BIND | libc::MS_REC)?;
        }
        mount(c"tmpfs", c"/tmp", libc::MS_NOSUID | libc::MS_NODEV)?;
        for (target, path) in &self.links {
            rustix::fs::symlink(target.as_c_str(), path.as_c_str())?;
        }
        Ok(self.directory.as_deref().map_or(Ok(()), rustix::process::chdir)?)
    }
}
