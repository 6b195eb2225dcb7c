//! Warns about settings in the config file that the cluster overrides: dynamic settings, and `min.insync.replicas`,
//! which a new cluster takes from the file of its first controller.
//!
//! The broker logs them at startup and when the cluster's values change. `weir server --check` reads the cluster's
//! values from the file `dynamic-settings` in the first log dir:
//!
//! ```text
//!   default min.insync.replicas=1     for all brokers
//!   2 log.cleaner.threads=4           for broker 2
//! ```
//!
//! Only this check uses the file. It contains no secrets, and corrupt lines are skipped.

use std::sync::Arc;

use host::{Clock, Fs, Host};
use metadata::Image;
use metadata::config_layers::{definition_of, names_of};
use metadata::configs::ConfigResource;
use metadata::deliveries::is_secret;
use protocol::bounds;
use protocol::config::{Configs, Definition, READ_AT_START};
use replica::cluster::metadata_cache::MetadataCache;
use replica::disks::log_dirs::LogDirs;
use settings::config::BrokerConfig;

const FILE: &str = "dynamic-settings";
const ALL_BROKERS: &str = "default";
/// The entries of these lists in the config file count for the names that the dynamic value lacks.
const MERGED: [&str; 3] = ["weir.aws.destinations", "weir.aws.functions", "weir.aws.roles"];

/// A dynamic setting for one broker or for all brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Dynamic {
    broker: String,
    name: String,
    value: String,
}

impl Dynamic {
    fn line(&self) -> String {
        format!("{} {}={}\n", self.broker, self.name, self.value)
    }

    fn parse(line: &str) -> Option<Dynamic> {
        let (broker, (name, value)) =
            line.split_once(' ').and_then(|(b, rest)| Some((b, rest.split_once('=')?)))?;
        Some(Dynamic { broker: broker.to_owned(), name: name.to_owned(), value: value.to_owned() })
    }
}

/// Checks for overridden settings until shutdown.
pub(crate) async fn run(clock: &Clock, config: &BrokerConfig, metadata: &MetadataCache, log_dirs: &LogDirs) {
    let (mut known, mut logged) = (None, Vec::new());
    loop {
        let image = metadata.applied();
        let dynamic = dynamic_settings(&image, config.node_id);
        if known.as_ref() != Some(&dynamic) {
            let sentences = overridden(&config.server, &dynamic);
            sentences
                .iter()
                .filter(|sentence| !logged.contains(*sentence))
                .for_each(|sentence| logging::warn!("{sentence}"));
            write(log_dirs, dynamic.iter().map(Dynamic::line).collect()).await;
            (known, logged) = (Some(dynamic), sentences);
        }
        let again = clock.now() + bounds::CLIENT_WAIT_MAX;
        metadata.wait_for(clock, again, |other| !Arc::ptr_eq(&other.configs, &image.configs)).await;
    }
}

/// Returns a warning for each setting of the config file that the cluster overrode when this node last ran.
pub async fn check_overridden_settings(host: &Host, config: &BrokerConfig) -> Vec<String> {
    let Some(dir) = config.log_dirs.first().cloned() else { return Vec::new() };
    let path = dir.join(FILE);
    let disk = host.disk(&dir);
    let read = disk.run(move |fs: &Fs| if fs.exists(&path) { fs.read_to_end(&path) } else { Ok(Vec::new()) });
    // Ignore errors: either the node has never run, or startup reports the unreadable directory.
    let text = read.await.ok().and_then(Result::ok).unwrap_or_default();
    let dynamic: Vec<Dynamic> = String::from_utf8_lossy(&text).lines().filter_map(Dynamic::parse).collect();
    overridden(&config.server, &dynamic)
}

async fn write(log_dirs: &LogDirs, text: String) {
    let Some(dir) = log_dirs.all().find(|dir| dir.is_usable()) else { return };
    let path = dir.files.path().join(FILE);
    // Ignore errors: without the file, the configuration check only reports less.
    let _ = dir.disk.run(move |fs| fs.atomic_write(&path, text.as_bytes())).await;
}

/// Lists this broker's settings first, because they override the cluster-wide ones.
fn dynamic_settings(image: &Image, node_id: i32) -> Vec<Dynamic> {
    let layers = [
        (node_id.to_string(), ConfigResource::broker(node_id)),
        (ALL_BROKERS.to_owned(), ConfigResource::cluster_default()),
    ];
    let of = |(broker, resource): (String, ConfigResource)| {
        let values = image.configs.values(&resource).into_iter().flat_map(|values| values.iter());
        let shown =
            values.filter(|(name, _)| definition_of(name).is_some_and(|d| !Definition::is_sensitive(d)));
        let shown = shown.filter(|(name, value)| !MERGED.contains(&name.as_str()) && !is_secret(name, value));
        let one = |(name, value): (&protocol::Str, &protocol::Str)| Dynamic {
            broker: broker.clone(),
            name: name.to_string(),
            value: value.to_string(),
        };
        shown.map(one).collect::<Vec<_>>()
    };
    layers.into_iter().flat_map(of).collect()
}

/// Returns a warning for each setting of the config file that a dynamic setting overrides.
fn overridden(server: &Configs, dynamic: &[Dynamic]) -> Vec<String> {
    let in_file = server.set_values().map(|(name, value)| (name, value.to_string()));
    let in_file = in_file.chain(server.of_listeners().map(|(name, value)| (name, value.to_string())));
    let sentence = |(name, value): (&str, String)| {
        // A listener-specific setting overrides the general one.
        let names = if name.starts_with("listener.name.") { vec![name] } else { names_of(name) };
        let is_read = |one: &&Dynamic| !READ_AT_START.contains(&one.name.as_str());
        let winner = dynamic.iter().filter(is_read).find(|one| names.contains(&one.name.as_str()))?;
        let in_force = definition_of(&winner.name)?.parse(&winner.value).ok()?.to_string();
        if (winner.name == name && in_force == value) || MERGED.contains(&name) || is_secret(name, &value) {
            return None;
        }
        let (broker, other) = (&winner.broker, &winner.name);
        // The config file may use a synonym that cannot be set dynamically.
        let cure = match winner.name == name && !metadata::documents::RUN_TIME_SETTINGS.contains(&name) {
            true => format!("weir config set broker {broker} {name}={value}"),
            false => format!("weir config delete broker {broker} {other}"),
        };
        Some(format!(
            "{name}={value} in the config file has no effect: the cluster has {other}={in_force}. `{cure}` changes that"
        ))
    };
    in_file.filter_map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use protocol::config;

    use super::*;

    #[test]
    fn settings_of_the_file_that_the_cluster_overrides_are_named() {
        let dynamic: Vec<Dynamic> = [
            "2 log.cleaner.threads=4",
            "default min.insync.replicas=1",
            "default log.retention.ms=5",
            "default weir.aws.roles=a=b",
            "2 num.replica.fetchers=4",
            "x",
        ]
        .iter()
        .filter_map(|line| Dynamic::parse(line))
        .collect();
        assert_eq!(dynamic[0].line(), "2 log.cleaner.threads=4\n");
        let of = |name: &str, value: &str| {
            let server = Configs::parse(config::server(), [(name, value)]).expect("valid");
            overridden(&server, &dynamic).pop().unwrap_or_default()
        };
        assert!(
            of("min.insync.replicas", "2").contains("weir config set broker default min.insync.replicas=2")
        );
        assert!(of("log.cleaner.threads", "3").contains("log.cleaner.threads=4"));
        let hours = of("log.retention.hours", "7");
        assert!(hours.contains(
            "the cluster has log.retention.ms=5. `weir config delete broker default log.retention.ms`"
        ));
        for (name, value) in [
            ("min.insync.replicas", "1"),
            ("log.cleaner.threads", "4"),
            ("num.partitions", "3"),
            ("num.replica.fetchers", "2"),
            ("weir.aws.roles", "c=d"),
        ] {
            assert_eq!(of(name, value), "");
        }
    }
}
