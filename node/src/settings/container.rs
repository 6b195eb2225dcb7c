//! Settings in a container: default listeners that are reachable from outside, and the variables of Kafka's images.
//!
//! The image built by `make package` sets `WEIR_CONTAINER=true`. Outside that image, `KAFKA_...` variables may belong
//! to a Kafka installation on the same machine, so Weir prints a note and ignores them.
//!
//! The submodules do what the start scripts of the Apache, Confluent and Bitnami images do.
//!
//! **Invariant:** a derived value never replaces a setting that the operator has given.

mod bitnami_users;
pub(super) mod error;
mod jaas_file;
mod key_stores;
mod listeners;
mod setup;
mod storage;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use protocol::config::{self, Endpoint, parse_listeners};

use self::setup::{Setup, exists, read_text};
use super::{Settings, setting_of};
use crate::settings::container::error::ContainerError;

pub(super) const VARIABLE: &str = "WEIR_CONTAINER";

/// The longer prefix must come first.
const PREFIXES: [&str; 2] = ["KAFKA_CFG_", "KAFKA_"];

/// The prefixes of settings that contain a name which the operator chooses.
const FAMILIES: [&str; 2] = ["listener.name.", "config.providers."];

/// Listen on all interfaces, because published ports are forwarded to the container's address.
const DEFAULTS: [(&str, &str); 2] =
    [("listeners", "PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093"), ("weir.http.address", "0.0.0.0:9644")];

/// Where the images of Apache and Bitnami look for a config file.
const CONFIG_FILES: [&str; 3] = [
    "mnt/shared/config/server.properties",
    "bitnami/kafka/config/server.properties",
    "opt/bitnami/kafka/config/server.properties",
];

pub(super) fn mounted_config_file(root: &Path) -> Option<PathBuf> {
    CONFIG_FILES.into_iter().map(|file| root.join(file)).find(|path| exists(path))
}

/// Derives settings from the variables and files of Kafka's images, and notes the variables that have no effect.
pub(super) fn translate(
    settings: &mut Settings,
    environment: &BTreeMap<String, String>,
    root: &Path,
    log_dirs_of_kafka: Option<&str>,
) -> Result<(), ContainerError> {
    let mut setup = Setup { settings, environment, root, used: Default::default() };
    if setup.settings.no_file || log_dirs_of_kafka.is_some() {
        storage::use_mounted_volume(&mut setup, log_dirs_of_kafka);
    }
    if setup.settings.no_file {
        storage::translate(&mut setup)?;
        listeners::translate(&mut setup);
    }
    key_stores::translate(&mut setup)?;
    // A JAAS file takes precedence, and needs the mechanisms that Bitnami's image enables.
    bitnami_users::enable_mechanisms(&mut setup);
    jaas_file::translate(&mut setup)?;
    bitnami_users::translate(&mut setup)?;
    let used = setup.used.into_inner();
    let is_ignored = |name: &&String| {
        name.starts_with("KAFKA_")
            && !is_of_kubernetes_service(name, &environment[*name])
            && setting_of_kafkas(name).is_none()
            && !used.contains(*name)
    };
    let ignored = environment.keys().filter(is_ignored);
    settings.notes.extend(ignored.map(|name| format!("{name} is ignored: it is not a broker setting")));
    Ok(())
}

fn is_bitnami(setup: &Setup<'_>) -> bool {
    setup.environment.keys().any(|name| name.starts_with(PREFIXES[0]))
}

/// The value of one of Bitnami's variables, or the content of the file that `VARIABLE_FILE` names.
fn secret(setup: &Setup<'_>, variable: &str) -> Result<Option<String>, ContainerError> {
    let of_file = format!("{variable}_FILE");
    match setup.variable(&of_file) {
        Some(path) => read_text(&setup.path(path), &of_file).map(Some),
        None => Ok(setup.variable(variable).map(str::to_owned)),
    }
}

/// The setting for a variable of a Kafka image, or `None` for other variables such as `KAFKA_HEAP_OPTS`.
pub(super) fn setting_of_kafkas(variable: &str) -> Option<String> {
    let rest = PREFIXES.iter().find_map(|prefix| variable.strip_prefix(prefix))?;
    let is_setting = |name: &String| {
        config::server().get(name).is_some() || FAMILIES.iter().any(|it| name.starts_with(it))
    };
    let name = setting_of(rest)?;
    // These listener names would need a double underscore, but Bitnami's image accepts a single one.
    let joined = |name: String, protocol: &str| {
        name.replacen(
            &format!("listener.name.sasl.{protocol}."),
            &format!("listener.name.sasl_{protocol}."),
            1,
        )
    };
    let is_bitnami = variable.starts_with(PREFIXES[0]);
    Some(if is_bitnami { ["plaintext", "ssl"].into_iter().fold(name, joined) } else { name })
        .filter(is_setting)
}

/// Whether Kubernetes sets this variable for a service, such as `KAFKA_PORT=tcp://...` for one named kafka.
fn is_of_kubernetes_service(variable: &str, value: &str) -> bool {
    let words: Vec<&str> = variable.split('_').collect();
    let is_of_port = |words: &[&str]| matches!(words, ["PORT", number, "TCP" | "UDP" | "SCTP"] if number.parse::<u16>().is_ok());
    variable.ends_with("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || variable.ends_with("_PORT") && value.contains("://")
        || words.windows(3).any(is_of_port)
}

/// Fills in the defaults of a node without a config file.
pub(super) fn fill_in(values: &mut BTreeMap<String, String>) {
    for (name, value) in DEFAULTS {
        values.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }
    if let Some(advertised) = advertised_at_localhost(values) {
        values.entry("advertised.listeners".to_owned()).or_insert(advertised);
    }
}

/// Whether the node is the only broker and controller that its settings mention.
pub(crate) fn is_alone(values: &BTreeMap<String, String>) -> bool {
    let value = |name: &str, default: &'static str| values.get(name).map_or(default, String::as_str);
    let quorum = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    value("process.roles", "broker,controller").contains(',')
        && quorum.iter().all(|name| !value(name, "").contains(','))
}

/// Clients of a single container connect to its published ports on their own machine. A node of a larger cluster gets
/// no default, because the other brokers would connect to themselves.
fn advertised_at_localhost(values: &BTreeMap<String, String>) -> Option<String> {
    let value = |name: &str, default: &'static str| values.get(name).map_or(default, String::as_str);
    let of_controller = value("controller.listener.names", "CONTROLLER").to_ascii_uppercase();
    let mut listeners = parse_listeners("listeners", value("listeners", "")).ok()?;
    listeners.retain(|listener| of_controller.split(',').all(|name| name.trim() != listener.name));
    let advertised = |listener: &Endpoint| match listener.is_everywhere() {
        true => format!("{}://localhost:{}", listener.name, listener.port),
        false => format!("{}://{}", listener.name, listener.bind_address()),
    };
    (is_alone(values) && listeners.iter().any(Endpoint::is_everywhere))
        .then(|| listeners.iter().map(advertised).collect::<Vec<_>>().join(","))
}
