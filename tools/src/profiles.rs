//! Named clusters. A profile is a client properties file in the user's configuration directory.
//!
//! **Invariant:** a profile's credentials go to another address only if the command line names both.
#![allow(clippy::disallowed_methods)] // The user's files and environment.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use protocol::text_file;

use crate::cli::Target;
use crate::user_files;

const EXTENSION: &str = ".properties";
/// The file with the name of the current profile.
const CURRENT: &str = "current";

pub(crate) struct Profiles {
    dir: PathBuf,
}

impl Profiles {
    pub(crate) fn of_user() -> Result<Profiles, String> {
        let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
        Ok(Profiles { dir: base.ok_or("profiles need HOME or XDG_CONFIG_HOME")?.join("weir/profiles") })
    }

    pub(crate) fn path(&self, name: &str) -> Result<PathBuf, String> {
        if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c)) {
            return Err(format!("invalid name of a profile {name:?}; use letters, digits, - and _"));
        }
        Ok(self.dir.join(format!("{name}{EXTENSION}")))
    }

    pub(crate) fn existing(&self, name: &str) -> Result<PathBuf, String> {
        let missing =
            || format!("there is no profile {name}; see `weir profile list` and `weir profile use`");
        Some(self.path(name)?).filter(|path| path.exists()).ok_or_else(missing)
    }

    /// Sorted.
    pub(crate) fn names(&self) -> Result<Vec<String>, String> {
        let entries = match std::fs::read_dir(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(|error| format!("{}: {error}", self.dir.display()))?,
        };
        let name =
            |entry: std::fs::DirEntry| Some(entry.file_name().to_str()?.strip_suffix(EXTENSION)?.to_owned());
        let mut names: Vec<String> = entries.flatten().filter_map(name).collect();
        names.sort_unstable();
        Ok(names)
    }

    pub(crate) fn current(&self) -> Result<Option<String>, String> {
        let path = self.dir.join(CURRENT);
        let text = path.exists().then(|| user_files::read_text(&path)).transpose()?;
        Ok(text.map(|text| text_file::trim(&text).to_owned()).filter(|name| !name.is_empty()))
    }

    pub(crate) fn set_current(&self, name: Option<&str>) -> Result<(), String> {
        self.write(&self.dir.join(CURRENT), &format!("{}\n", name.unwrap_or_default()))
    }

    pub(crate) fn write(&self, path: &Path, text: &str) -> Result<(), String> {
        std::fs::create_dir_all(&self.dir).map_err(|error| format!("{}: {error}", self.dir.display()))?;
        user_files::write(path, text, true)
    }

    pub(crate) fn delete(&self, name: &str) -> Result<(), String> {
        let path = self.existing(name)?;
        std::fs::remove_file(&path).map_err(|error| format!("{}: {error}", path.display()))
    }
}

/// Makes the selected profile the `--command-config` of the target. The current profile applies only if nothing else
/// names a cluster.
pub(crate) fn apply(target: &mut Target) -> Result<(), String> {
    let name = match target.profile.take().filter(|name| !name.is_empty()) {
        Some(_) if target.command_config.is_some() => {
            return Err(
                "--profile and --command-config both have settings of a cluster; give only one".to_owned()
            );
        }
        None if target.bootstrap.is_none() && target.command_config.is_none() => {
            Profiles::of_user().map_or(Ok(None), |profiles| profiles.current())?
        }
        name => name,
    };
    let Some(name) = name else { return Ok(()) };
    let path = Profiles::of_user()?.existing(&name)?;
    if target.bootstrap.is_none() && !crate::client_config::values(&path)?.contains_key("bootstrap.servers") {
        return Err(format!("the profile {name} has no bootstrap.servers; add it to {}", path.display()));
    }
    target.command_config = Some(path);
    Ok(())
}
