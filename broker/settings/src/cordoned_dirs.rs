//! `cordoned.log.dirs` (KIP-1066): the entries of `log.dirs` that accept no new replicas, or `*` for all.
//!
//! `disks/log_dirs.rs` places new logs elsewhere. Heartbeats report the dirs to the controller, which assigns no new
//! replicas to a broker whose dirs are all cordoned. Existing replicas stay in use and can be moved to another dir.

use std::path::{Path, PathBuf};

use metadata::Image;
use metadata::config_layers::ConfigLayers;
use metadata::configs::ConfigResource;
use protocol::Str;
use protocol::config::{Configs, Value};

use crate::config::BrokerConfig;

pub const SETTING: &str = "cordoned.log.dirs";
const ALL: &str = "*";

/// The path of a log dir as clients see it.
pub fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned())
}

/// Whether `name` is the path of `dir` in `log.dirs`, or its absolute path.
pub fn is_same_dir(dir: &Path, name: &Path) -> bool {
    dir == name || absolute(dir) == absolute(name)
}

/// Validates a list, which must contain only log dirs of this broker, or only `*`.
pub(crate) fn mistake<P: AsRef<Path>>(entries: &[String], log_dirs: &[P]) -> Option<String> {
    if is_all(entries) {
        return None;
    }
    if entries.iter().any(|entry| entry == ALL) {
        return Some(format!("{SETTING}: {ALL} means all log dirs and must be the only entry"));
    }
    let is_known = |entry: &str| log_dirs.iter().any(|dir| is_same_dir(dir.as_ref(), Path::new(entry)));
    let strangers: Vec<&str> = entries.iter().map(String::as_str).filter(|entry| !is_known(entry)).collect();
    (!strangers.is_empty())
        .then(|| format!("{SETTING} lists directories that are not in log.dirs: {}", strangers.join(", ")))
}

fn is_all(entries: &[String]) -> bool {
    matches!(entries, [only] if only == ALL)
}

/// The entries in effect for a broker. Empty if the metadata version does not support cordoning.
pub fn entries(image: &Image, server: &Configs, node_id: i32) -> Vec<String> {
    if !image.features.metadata_version().has_cordoned_log_dirs() {
        return Vec::new();
    }
    match ConfigLayers::new(image, server, node_id).value(SETTING) {
        Value::List(entries) => entries,
        _ => Vec::new(),
    }
}

pub fn is_cordoned(entries: &[String], dir: &Path) -> bool {
    is_all(entries) || entries.iter().any(|entry| is_same_dir(dir, Path::new(entry)))
}

/// Removes and rejects the parts of a request that would cordon nonexistent log dirs. Only the broker knows its dirs,
/// and clients send its configs to it. `new_value` returns a resource's new `cordoned.log.dirs`.
pub fn take_refused<T>(
    config: &BrokerConfig,
    resources: &mut Vec<T>,
    id: impl Fn(&T) -> ConfigResource,
    new_value: impl Fn(&T) -> Option<&Str>,
) -> Vec<(ConfigResource, Str)> {
    let own = ConfigResource::broker(config.node_id);
    let mut refused = Vec::new();
    resources.retain(|resource| {
        let Some(value) = new_value(resource).filter(|_| id(resource) == own) else { return true };
        let entries = value.split(',').map(|entry| entry.trim().to_owned()).filter(|entry| !entry.is_empty());
        let why = mistake(&entries.collect::<Vec<_>>(), &config.log_dirs);
        why.map(|why| refused.push((own.clone(), Str::from(why)))).is_none()
    });
    refused
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_log_dirs_and_a_star_stands_for_all() {
        let list = |text: &str| text.split(',').map(str::to_owned).collect::<Vec<_>>();
        let dirs = ["/a", "/b"];
        let mistake = |text: &str| mistake(&list(text), &dirs).unwrap_or_default();
        assert_eq!((mistake("/b,/a"), mistake("*")), Default::default());
        assert!(mistake("*,/a").contains("only") && mistake("/a,/c").ends_with(": /c"));
        let cordoned = |text: &str| dirs.map(|dir| is_cordoned(&list(text), Path::new(dir)));
        assert_eq!((cordoned("/b"), cordoned("*")), ([false, true], [true, true]));
    }
}
