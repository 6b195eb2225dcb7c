//! Opens the object stores. Wrong settings stop the start; a store that is unavailable does not.

use bucket::Bucket;
use cloud::StoreSettings;
use host::Host;
use protocol::config::Configs;

use crate::NodeError;

const LOG_TARGET: &str = "tools::server::remote_storage";
const SWITCH: &str = "remote.log.storage.system.enable";
const URL: &str = "weir.remote.storage.url";
const PARCELS_URL: &str = "weir.replication.bucket.url";
/// The beginnings of the settings with which Kafka loads its plugins.
const PLUGINS: [&str; 2] = ["remote.log.storage.manager.", "remote.log.metadata.manager."];

/// Not an error, because earlier releases started with the switch alone.
const NO_URL: &str = "remote.log.storage.system.enable is true, but weir.remote.storage.url is not set: this broker \
                      keeps all records on its disks until you set it";

/// None if tiered storage is disabled or has no URL.
fn settings(configs: &Configs) -> Option<StoreSettings> {
    location(configs, URL).filter(|_| configs.bool(SWITCH))
}

fn location(configs: &Configs, url_setting: &str) -> Option<StoreSettings> {
    let settings = StoreSettings {
        url: configs.string(url_setting),
        endpoint: configs.string("weir.remote.storage.endpoint"),
        region: configs.string("weir.remote.storage.region"),
        credentials_file: configs.string("weir.remote.storage.credentials.file"),
        uses_instance_metadata: configs.bool("weir.remote.storage.instance.metadata.enable"),
    };
    (!settings.url.is_empty()).then_some(settings)
}

fn open_store(settings: &StoreSettings, configs: &Configs, host: &Host) -> Result<Bucket, NodeError> {
    let memory_bytes = configs.long("weir.remote.upload.memory.bytes");
    let takes_weak = configs.bool("weir.ssl.weak.certificates.enable");
    cloud::open_for_broker(settings, takes_weak, u64::try_from(memory_bytes).unwrap_or(0), host)
        .map_err(NodeError::ObjectStore)
}

/// Notes about a broker's settings that are ignored.
pub(crate) fn advice(configs: &Configs) -> Vec<String> {
    let mut notes = Vec::new();
    if !configs.bool(SWITCH) && !configs.string(URL).is_empty() {
        notes.push(format!("{URL} is ignored, because {SWITCH} is false"));
    }
    let has_store = settings(configs).is_some() || location(configs, PARCELS_URL).is_some();
    if !has_store && configs.string("weir.replication.via") != "network" {
        notes.push(format!(
            "weir.replication.via has no bucket, so replication uses the network: set {PARCELS_URL}, or enable tiered \
             storage"
        ));
    }
    if configs.set_values().any(|(name, _)| PLUGINS.iter().any(|start| name.starts_with(start))) {
        notes.push(format!(
            "Kafka's plugins for tiered storage are not used: Weir writes to the store in {URL} itself, and does not \
             read the objects of a plugin"
        ));
    }
    notes
}

/// For `weir server --check`. It sends no request. Returns a note for the operator.
pub(crate) fn check(
    host: &Host,
    configs: &Configs,
    may_lack_credentials: bool,
) -> Result<Option<String>, NodeError> {
    let tiered = settings(configs);
    let mut note = (tiered.is_none() && configs.bool(SWITCH)).then(|| NO_URL.to_owned());
    for settings in tiered.into_iter().chain(location(configs, PARCELS_URL)) {
        cloud::check_without_credentials(&settings).map_err(NodeError::ObjectStore)?;
        match open_store(&settings, configs, host) {
            Ok(_) => {}
            Err(why) if may_lack_credentials => {
                note = Some(format!("the object store was not checked: {why}"))
            }
            Err(why) => return Err(why),
        }
    }
    Ok(note)
}

/// The separate store for replication through the bucket, if there is one.
pub(crate) fn open_for_parcels(host: &Host, configs: &Configs) -> Result<Option<Bucket>, NodeError> {
    location(configs, PARCELS_URL).map(|settings| open_store(&settings, configs, host)).transpose()
}

/// Also sends one request in the background, so that the log shows a mistake before a topic needs the store.
pub(crate) fn open(host: &Host, configs: &Configs) -> Result<Option<Bucket>, NodeError> {
    let Some(settings) = settings(configs) else {
        if configs.bool(SWITCH) {
            tracing::warn!(target: LOG_TARGET, "{NO_URL}");
        }
        return Ok(None);
    };
    let bucket = open_store(&settings, configs, host)?;
    let tried = bucket.clone();
    host.spawn_isolated("object store check", async move {
        match tried.list_dirs("").await {
            Ok(_) => {
                tracing::info!(target: LOG_TARGET, location = tried.location(), "the object store is reachable");
            }
            Err(why) => tracing::warn!(target: LOG_TARGET, "the object store is not usable: {why}"),
        }
    });
    Ok(Some(bucket))
}
