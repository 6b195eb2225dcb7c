//! Gives each handler process its own `/tmp`, which ends with it.
//!
//! A command may need files in the machine's `/tmp`. The process then finds that directory at another path, and its own
//! `/tmp` has symbolic links to these entries.
//!
//! **Invariant:** nothing is mounted below `/tmp`, so a handler that empties it removes only links.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // Only the command starts processes.

#[cfg(target_os = "linux")]
mod namespace;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use super::Environment;

const TMP: &str = "/tmp";
const SCRIPT_BYTES_MAX: u64 = 64 << 10;
/// Lambda has none of them. They would lead all processes to one directory.
const REMOVED_VARIABLES: [&str; 5] = ["TMPDIR", "TMP", "TEMP", "OLDPWD", "_"];

pub(super) struct PrivateTmp {
    /// Where the process finds the machine's `/tmp`, if it needs that.
    machine: Option<PathBuf>,
    /// The entries that get a link.
    pub(super) shared: BTreeSet<OsString>,
    /// The working directory, if it has moved with the machine's `/tmp`.
    directory: Option<PathBuf>,
}

impl PrivateTmp {
    /// Fails if the system does not permit it. The environment is then unchanged.
    pub(super) fn new(
        program: &Path,
        arguments: &[OsString],
        environment: &mut Environment,
    ) -> io::Result<PrivateTmp> {
        let directory = std::env::current_dir()?;
        let mut paths = named_paths(program, arguments, environment);
        paths.push(directory.clone());
        paths.retain(|path| path.starts_with(TMP));
        let machine = (!paths.is_empty()).then(mount_point).transpose()?;
        let mut tmp = PrivateTmp {
            machine,
            shared: paths.iter().filter_map(|it| entry_of(it)).collect(),
            directory: None,
        };
        tmp.directory = tmp.moved(&directory);
        tmp.check()?;
        environment.remove(&REMOVED_VARIABLES);
        for (_, value) in environment.variables.iter_mut().filter(|(name, _)| names_code(name)) {
            let paths = std::env::split_paths(value).map(|path| tmp.moved(&path).unwrap_or(path));
            *value = std::env::join_paths(paths).expect("the paths were split at the separator");
        }
        Ok(tmp)
    }

    fn moved(&self, path: &Path) -> Option<PathBuf> {
        Some(self.machine.as_ref()?.join(path.strip_prefix(TMP).ok()?))
    }

    #[cfg(target_os = "linux")]
    fn check(&self) -> io::Result<()> {
        namespace::Namespace::of(self).check()
    }

    #[cfg(not(target_os = "linux"))]
    fn check(&self) -> io::Result<()> {
        Err(io::Error::other("it needs Linux"))
    }

    pub(super) fn apply(&self, command: &mut Command) {
        #[cfg(target_os = "linux")]
        namespace::Namespace::of(self).apply(command);
    }
}

/// Such a variable may name `/tmp` itself, which no link can replace.
fn names_code(variable: &OsStr) -> bool {
    let names = "PWD PATH PYTHONPATH NODE_PATH CLASSPATH LD_LIBRARY_PATH LAMBDA_TASK_ROOT LAMBDA_RUNTIME_DIR";
    names.split(' ').any(|name| variable == name)
}

/// The existing entry of `/tmp` that has this path.
fn entry_of(path: &Path) -> Option<OsString> {
    let Component::Normal(name) = path.strip_prefix(TMP).ok()?.components().next()? else { return None };
    Path::new(TMP).join(name).exists().then(|| name.to_owned())
}

fn words(text: &str) -> impl Iterator<Item = PathBuf> {
    text.split(|c: char| c.is_whitespace() || "!\"'(),:;=".contains(c)).chain([text]).map(PathBuf::from)
}

/// The paths in the command and its variables, and the programs that its script starts. Each comes with the targets of
/// its links.
fn named_paths(program: &Path, arguments: &[OsString], environment: &Environment) -> Vec<PathBuf> {
    let mut in_path =
        std::env::split_paths(environment.get("PATH").unwrap_or_default()).map(|it| it.join(program));
    let found = in_path.find(|path| program.components().count() == 1 && path.is_file());
    let program = found.unwrap_or_else(|| program.to_owned());
    let is_program = |path: &PathBuf| path.metadata().is_ok_and(|it| it.is_file() && it.mode() & 0o111 != 0);
    let mut paths: Vec<PathBuf> =
        words(&script_in(&program).unwrap_or_default()).filter(is_program).collect();
    paths.push(program);
    let variables =
        environment.variables.iter().filter(|(name, _)| !REMOVED_VARIABLES.iter().any(|it| name == it));
    for text in variables.map(|(_, value)| value).chain(arguments) {
        paths.extend(words(&text.to_string_lossy()));
    }
    let targets: Vec<_> =
        paths.iter().flat_map(|it| it.ancestors()).filter_map(|it| it.canonicalize().ok()).collect();
    paths.extend(targets);
    paths
}

fn script_in(program: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(program).ok()?.take(SCRIPT_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    bytes.starts_with(b"#!").then(|| String::from_utf8_lossy(&bytes).into_owned())
}

/// An empty directory of this user outside of `/tmp`. All commands use the same one.
fn mount_point() -> io::Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let create = |parent: &str| {
        let path = Path::new(parent)
            .canonicalize()
            .ok()
            .filter(|it| !it.starts_with(TMP))?
            .join(format!("weir-{user}"));
        std::fs::create_dir_all(&path).ok()?;
        path.symlink_metadata().is_ok_and(|it| it.is_dir() && it.uid() == user).then_some(path)
    };
    ["/var/tmp", "/dev/shm"]
        .into_iter()
        .find_map(create)
        .ok_or_else(|| io::Error::other("the command names files in /tmp, and /var/tmp is not writable"))
}
