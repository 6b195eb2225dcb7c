//! Keeps a listener's dynamic key store and truststore settings in a file of the node.
//!
//! A node needs its certificates before it can read the metadata, which has the dynamic settings. Without this file, it
//! could not start after the operator has deleted a store that only `server.properties` still names.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // A few kilobytes, like the stores themselves.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use host::Mutex;
use protocol::CollectMap;

use crate::settings::group_of;

type Settings = BTreeMap<String, String>;

/// The broker and the controller of one process may write the same file.
static WRITING: Mutex<()> = Mutex::new(());

/// The file of one listener.
pub(crate) struct SavedStores(Option<PathBuf>);

impl SavedStores {
    pub(crate) fn of(properties: &Settings, listener: &str) -> SavedStores {
        let dirs =
            ["metadata.log.dir", "log.dirs", "log.dir"].iter().filter_map(|name| properties.get(*name));
        let dir = dirs.flat_map(|list| list.split(',')).map(str::trim).find(|dir| !dir.is_empty());
        let name = format!("listener-{}-stores.json", listener.to_ascii_lowercase().replace('/', "_"));
        SavedStores(dir.map(|dir| Path::new(dir).join(name)))
    }

    /// The settings with the saved stores, if a store that they name does not exist.
    pub(crate) fn instead_of_missing(&self, settings: &Settings) -> Option<Settings> {
        let locations = ["ssl.keystore.location", "ssl.truststore.location"].map(|name| settings.get(name));
        let missing =
            locations.into_iter().flatten().find(|path| !path.is_empty() && !Path::new(path).exists())?;
        let saved: Settings = serde_json::from_slice(&std::fs::read(self.0.as_ref()?).ok()?).ok()?;
        tracing::warn!(
            missing,
            "a store in the configuration file does not exist; using the dynamic settings of the previous run"
        );
        Some(settings.clone().into_iter().chain(saved).collect())
    }

    /// Saves the store settings in which `applied` differs from `of_file`. Without any, it removes the file.
    pub(crate) fn save(&self, applied: &Settings, of_file: &Settings) {
        let Some(path) = &self.0 else { return };
        let is_dynamic =
            |(name, value): &(&String, &String)| group_of(name) != *name && of_file.get(*name) != Some(value);
        let dynamic: BTreeMap<&String, &String> = applied.iter().filter(is_dynamic).collect_map();
        let _writing = WRITING.lock();
        let result = match dynamic.is_empty() {
            true if path.exists() => std::fs::remove_file(path),
            true => Ok(()),
            false => write(path, &serde_json::to_vec(&dynamic).expect("a map of strings")),
        };
        if let Err(error) = result {
            tracing::warn!(
                path = %path.display(), %error,
                "cannot save the dynamic key store settings; the next start needs the stores of the configuration file"
            );
        }
    }
}

/// Only the owner may read the file, because it can contain passwords.
fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    if std::fs::read(path).is_ok_and(|present| present == content) {
        return Ok(());
    }
    let temporary = path.with_extension("new");
    let mut file =
        std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(temporary, path)
}
