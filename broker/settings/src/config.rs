//! The static configuration from `server.properties`: listeners, directories and time-outs.
//!
//! **Invariant:** all configuration errors are detected here, before anything is opened, and reported in one sentence.
//! Dynamic settings are read from the Image when they are used.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bucket::Bucket;
use metadata::documents::{LEADER_SELECTOR, RACK_SELECTOR};
use metadata::zones::{self, ListenerZones, Subnets, Via};
use metadata::{ConfigResource, Image};
use protocol::config::{
    Configs, Endpoint, EndpointError, SecurityProtocol, SecurityProtocols, parse_listeners,
};
use protocol::{ClusterId, CollectMap, Str};
use security::{AuditLog, TextFetcher};
use tiered::backup::BackupKey;
use wire::client::AwsCredentialSource;

use crate::broken::Broken;
use crate::cordoned_dirs;
use crate::http_config::HttpConfig;
use crate::volume_grower::VolumeGrower;

/// An error in the broker configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("node.id must be set to 0 or more")]
    NodeId,
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    #[error("advertised.listeners names {0}, which is not among the listeners")]
    NotAListener(String),
    #[error("advertised.listeners must name {0} with a host that clients can connect to")]
    NoHost(String),
    #[error("a broker needs a listener besides those of the controller")]
    NoListener,
    #[error("inter.broker.listener.name is {0}, which is not among the listeners")]
    InterBroker(String),
    #[error(
        "security.inter.broker.protocol is {0}, but no listener has this protocol; set inter.broker.listener.name"
    )]
    InterBrokerProtocol(String),
    #[error(
        "replica.selector.class is {0}; only Kafka's LeaderSelector and RackAwareReplicaSelector are \
         supported"
    )]
    ReplicaSelector(String),
    #[error("log.dirs names no directory")]
    NoLogDirs,
    #[error("log.dirs names {} twice", .0.display())]
    LogDirTwice(PathBuf),
    #[error("{0}")]
    CordonedLogDirs(String),
    #[error(
        "weir.remote.backup.key needs at least {} characters; create one with `openssl rand -base64 32`",
        BackupKey::SECRET_CHARS_MIN
    )]
    BackupKey,
    #[error(transparent)]
    Zones(#[from] zones::SettingError),
}

/// `weir.remote.backup.key`, unless it is empty.
pub fn backup_secret(server: &Configs) -> Option<String> {
    let secret = server.opt_string("weir.remote.backup.key")?;
    Some(protocol::text_file::trim(&secret).to_owned()).filter(|secret| !secret.is_empty())
}

/// A listener and its advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    pub name: Str,
    pub protocol: SecurityProtocol,
    /// `host:port` to listen on; port 0 takes any free one.
    pub address: String,
    /// None if the listener is not advertised. Clients that know its address can still connect.
    pub advertised_host: Option<Str>,
    /// 0 advertises the bound port.
    pub advertised_port: u16,
}

/// The static configuration of a broker.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    pub node_id: i32,
    pub rack: Option<Str>,
    pub listeners: Vec<Listener>,
    /// The listener for connections between brokers.
    pub inter_broker_listener: Str,
    /// The listener on which the controllers are reached.
    pub controller_listener: Str,
    /// `weir.remote.restore.pending` in the properties. A cluster-wide value overrides it.
    pub awaits_restore: bool,
    pub controller_protocol: SecurityProtocol,
    pub log_dirs: Vec<PathBuf>,
    /// None uses the id stored in the log dirs.
    pub cluster_id: Option<ClusterId>,
    pub heartbeat_interval: Duration,
    /// `fetch.max.bytes`: the size limit of a fetch response. Only the first batch may exceed it.
    pub fetch_bytes_max: u64,
    /// `replica.selector.class` is Kafka's `RackAwareReplicaSelector`.
    pub selects_replicas_by_rack: bool,
    /// `weir.http.address`. None disables HTTP, as in a simulation.
    pub http: Option<HttpConfig>,
    /// Resizes the volumes of log dirs. None disables resizing.
    pub volume_grower: Option<VolumeGrower>,
    /// The object store for tiered storage. None if `remote.log.storage.system.enable` is false.
    pub bucket: Option<Bucket>,
    /// The store of `weir.replication.bucket.url`. Without it, parcels use `bucket`.
    pub parcel_bucket: Option<Bucket>,
    /// `weir.replication.via` in the file. Like the next two fields, a default of the cluster overrides it.
    pub via: Via,
    pub subnets: Subnets,
    pub listener_zones: ListenerZones,
    /// Downloads the URLs that settings refer to. None disables downloads.
    pub text_fetcher: Option<TextFetcher>,
    /// None unless mirrors may use the AWS credentials of this process.
    pub aws_credentials: Option<AwsCredentialSource>,
    /// Writes the audit log; None if auditing is disabled.
    pub auditor: Option<Arc<dyn wire::Auditor>>,
    /// The audit log whose lines are published to `weir.audit.topic`.
    pub audit_log: Option<Arc<AuditLog>>,
    /// The guarantees that a simulation deliberately violates.
    pub broken: Broken,
    /// The static settings. Dynamic settings in the metadata image override them.
    pub server: Arc<Configs>,
}

impl BrokerConfig {
    /// An applied configuration overrides the file.
    pub fn selects_by_rack_in(&self, image: &Image) -> bool {
        let applied = image.configs.value(&ConfigResource::cluster_default(), "replica.selector.class");
        applied.map_or(self.selects_replicas_by_rack, |class| *class == *RACK_SELECTOR)
    }

    /// Whether this broker enforces ACLs.
    pub fn has_authorizer(&self) -> bool {
        !self.server.string("authorizer.class.name").is_empty()
    }

    /// All values that are set in `server.properties`, as text.
    pub fn properties(&self) -> BTreeMap<String, String> {
        let of_all = self.server.set_values().map(|(name, value)| (name.to_owned(), value.to_string()));
        let of_listeners =
            self.server.of_listeners().map(|(name, value)| (name.to_owned(), value.to_string()));
        of_all.chain(of_listeners).collect_map()
    }

    /// Whether other nodes may send their private requests to this listener.
    pub fn is_for_nodes(&self, listener: &str) -> bool {
        let extra = || self.server.list("weir.inter.broker.extra.listeners");
        self.inter_broker_listener == listener
            || extra().iter().any(|name| name.eq_ignore_ascii_case(listener))
    }

    /// The security protocol of the inter-broker listener.
    pub fn inter_broker_protocol(&self) -> SecurityProtocol {
        let own = self.listeners.iter().find(|listener| listener.name == self.inter_broker_listener);
        own.expect("it was found among them").protocol
    }

    /// Builds the broker configuration from the server settings.
    pub fn from_server(mut server: Configs) -> Result<BrokerConfig, ConfigError> {
        let node_id = server.int("node.id");
        if node_id < 0 {
            return Err(ConfigError::NodeId);
        }
        // `broker.id` is the old name of `node.id`, and tools still read it.
        server.set("broker.id", &node_id.to_string()).expect("an int is valid");
        let listeners = listeners(&server)?;
        let inter_broker_listener = inter_broker_listener(&server, &listeners)?;
        let (controller_listener, controller_protocol) = controller_listener(&server)?;
        let log_dirs = log_dirs(&server)?;
        if let Some(mistake) = cordoned_dirs::mistake(&server.list(cordoned_dirs::SETTING), &log_dirs) {
            return Err(ConfigError::CordonedLogDirs(mistake));
        }
        if backup_secret(&server).is_some_and(|secret| secret.chars().count() < BackupKey::SECRET_CHARS_MIN) {
            return Err(ConfigError::BackupKey);
        }
        let millis = |name: &str| Duration::from_millis(server.long(name).max(1) as u64);
        Ok(BrokerConfig {
            node_id,
            rack: server.opt_string("broker.rack").filter(|rack| !rack.is_empty()).map(Str::from),
            listeners,
            inter_broker_listener,
            controller_listener: Str::from(controller_listener),
            awaits_restore: server.bool("weir.remote.restore.pending"),
            controller_protocol,
            log_dirs,
            cluster_id: None,
            heartbeat_interval: millis("broker.heartbeat.interval.ms"),
            fetch_bytes_max: u64::try_from(server.int("fetch.max.bytes")).unwrap_or(0),
            http: HttpConfig::of(&server),
            selects_replicas_by_rack: selects_by_rack(&server)?,
            volume_grower: None,
            bucket: None,
            parcel_bucket: None,
            via: Via::parse(&server.string(zones::VIA)),
            subnets: Subnets::parse(&text(&server, zones::SUBNETS))?,
            listener_zones: ListenerZones::parse(&text(&server, zones::LISTENERS))?,
            text_fetcher: None,
            aws_credentials: None,
            auditor: None,
            audit_log: None,
            broken: Broken::default(),
            server: Arc::new(server),
        })
    }
}

/// The first of `controller.listener.names`. It uses PLAINTEXT if the protocol map omits it. Kafka requires an explicit
/// map to list it, but earlier Weir releases did not.
fn controller_listener(server: &Configs) -> Result<(String, SecurityProtocol), ConfigError> {
    const MAP: &str = "listener.security.protocol.map";
    let name = server.list("controller.listener.names").first().map(|name| name.to_ascii_uppercase());
    let name = name.unwrap_or_default();
    let mut protocols = SecurityProtocols::parse(&server.string(MAP))?;
    protocols.or_insert(&name, SecurityProtocol::Plaintext);
    let protocol = protocols.of(&name)?;
    Ok((name, protocol))
}

/// Parses `replica.selector.class`. Only Kafka's built-in classes are supported.
fn selects_by_rack(server: &Configs) -> Result<bool, ConfigError> {
    match server.opt_string("replica.selector.class").as_deref() {
        None | Some("" | LEADER_SELECTOR) => Ok(false),
        Some(RACK_SELECTOR) => Ok(true),
        Some(class) => Err(ConfigError::ReplicaSelector(class.to_owned())),
    }
}

fn listeners(server: &Configs) -> Result<Vec<Listener>, ConfigError> {
    let protocols = SecurityProtocols::parse(&server.string("listener.security.protocol.map"))?;
    let of_controller: Vec<String> =
        server.list("controller.listener.names").iter().map(|name| name.to_ascii_uppercase()).collect();
    let mut bound = parse_listeners("listeners", &text(server, "listeners"))?;
    bound.retain(|endpoint| !of_controller.contains(&endpoint.name));
    let advertised = parse_listeners("advertised.listeners", &text(server, "advertised.listeners"))?;
    let is_known =
        |e: &&Endpoint| of_controller.contains(&e.name) || bound.iter().any(|own| own.name == e.name);
    if let Some(stranger) = advertised.iter().find(|endpoint| !is_known(endpoint)) {
        return Err(ConfigError::NotAListener(stranger.name.clone()));
    }
    if bound.is_empty() {
        return Err(ConfigError::NoListener);
    }
    let is_advertised = |own: &Endpoint| advertised.iter().any(|known| known.name == own.name);
    let some_are_advertised = bound.iter().any(is_advertised);
    let listener = |own: Endpoint| {
        let protocol = protocols.of(&own.name)?;
        let advertised_endpoints = advertised.iter().find(|known| known.name == own.name).unwrap_or(&own);
        // As in Kafka, `advertised.listeners` may omit a listener.
        let is_left_out = some_are_advertised && !is_advertised(&own);
        if advertised_endpoints.is_everywhere() && !is_left_out {
            return Err(ConfigError::NoHost(own.name));
        }
        Ok(Listener {
            advertised_host: (!advertised_endpoints.is_everywhere())
                .then(|| Str::from(advertised_endpoints.host.as_str())),
            advertised_port: advertised_endpoints.port,
            address: own.bind_address(),
            name: Str::from(own.name),
            protocol,
        })
    };
    bound.into_iter().map(listener).collect()
}

/// Returns a list or string setting as comma-separated text. Null becomes the empty string.
fn text(server: &Configs, name: &str) -> String {
    match server.value(name) {
        protocol::config::Value::Null => String::new(),
        value => value.to_string(),
    }
}

/// The items of a list or comma-separated setting.
fn items(server: &Configs, name: &str) -> Vec<String> {
    let text = text(server, name);
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn inter_broker_listener(server: &Configs, listeners: &[Listener]) -> Result<Str, ConfigError> {
    if let Some(name) = server.opt_string("inter.broker.listener.name") {
        let name = name.to_ascii_uppercase();
        let known = listeners.iter().find(|listener| listener.name == *name.as_str());
        return advertised(known.ok_or(ConfigError::InterBroker(name))?);
    }
    let protocol = server.string("security.inter.broker.protocol");
    let first = listeners.iter().find(|listener| listener.protocol.name() == protocol);
    advertised(first.ok_or(ConfigError::InterBrokerProtocol(protocol))?)
}

/// Returns the listener's name. Fails if it is not advertised, because other brokers must connect to it.
fn advertised(listener: &Listener) -> Result<Str, ConfigError> {
    let name = listener.name.clone();
    if listener.advertised_host.is_some() { Ok(name) } else { Err(ConfigError::NoHost(name.to_string())) }
}

fn log_dirs(server: &Configs) -> Result<Vec<PathBuf>, ConfigError> {
    let mut dirs = items(server, "log.dirs");
    if dirs.is_empty() {
        dirs = items(server, "log.dir");
    }
    let dirs: Vec<PathBuf> = dirs.into_iter().map(PathBuf::from).collect();
    match dirs.iter().enumerate().find(|(at, dir)| dirs[..*at].contains(dir)) {
        Some((_, twice)) => Err(ConfigError::LogDirTwice(twice.clone())),
        None if dirs.is_empty() => Err(ConfigError::NoLogDirs),
        None => Ok(dirs),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<BrokerConfig, ConfigError> {
        let mut all =
            vec![("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "CONTROLLER")];
        all.extend_from_slice(pairs);
        let configs = Configs::parse(protocol::config::server(), all).expect("valid values");
        BrokerConfig::from_server(configs)
    }

    #[test]
    fn listeners_are_distinguished_and_controller_listeners_are_excluded() {
        let config = read(&[
            ("listeners", "INSIDE://:9092,OUTSIDE://10.0.0.1:9093,CONTROLLER://:9094"),
            ("advertised.listeners", "INSIDE://b1.local:9092,OUTSIDE://b1.example.org:19093"),
            ("listener.security.protocol.map", "INSIDE:PLAINTEXT,OUTSIDE:plaintext,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "INSIDE"),
        ]);
        let config = config.expect("valid");
        let endpoint: Vec<_> = config
            .listeners
            .iter()
            .map(|l| (l.name.as_str(), l.address.as_str(), l.advertised_host.as_deref(), l.advertised_port))
            .collect();
        assert_eq!(
            endpoint,
            [
                ("INSIDE", "0.0.0.0:9092", Some("b1.local"), 9092),
                ("OUTSIDE", "10.0.0.1:9093", Some("b1.example.org"), 19093)
            ]
        );
        assert_eq!(config.inter_broker_listener, "INSIDE");
    }

    #[test]
    fn a_listener_may_be_left_out_of_those_that_are_advertised() {
        let own = |advertised: &str, inter_broker: &str| {
            read(&[
                ("listeners", "PLAINTEXT://:9092,EXTRA://:9093,FIXED://10.0.0.1:9094"),
                ("advertised.listeners", advertised),
                ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,EXTRA:PLAINTEXT,FIXED:PLAINTEXT"),
                ("inter.broker.listener.name", inter_broker),
            ])
        };
        let config = own("PLAINTEXT://b1.local:9092", "PLAINTEXT").expect("as Kafka takes it");
        let endpoint: Vec<Option<&str>> =
            config.listeners.iter().map(|l| l.advertised_host.as_deref()).collect();
        assert_eq!(endpoint, [Some("b1.local"), None, Some("10.0.0.1")]);
        for (advertised, inter_broker) in
            [("PLAINTEXT://b1.local:9092", "EXTRA"), ("PLAINTEXT://:9092", "PLAINTEXT")]
        {
            let refused = own(advertised, inter_broker).expect_err("nobody would find it").to_string();
            assert!(
                refused.contains("advertised.listeners must") && refused.contains(inter_broker),
                "{refused}"
            );
        }
    }

    #[test]
    fn an_error_is_reported_in_one_sentence() {
        let listeners = ("listeners", "PLAINTEXT://127.0.0.1:9092");
        let wrong = |pairs: &[(&str, &str)]| read(pairs).expect_err("refused").to_string();
        assert!(wrong(&[("listeners", "127.0.0.1:9092")]).contains("expected NAME://host:port"));
        assert!(wrong(&[("listeners", "PLAINTEXT://127.0.0.1:99999")]).contains("expected NAME://host:port"));
        assert!(wrong(&[("listeners", "A://h:1,a://h:2")]).contains("listed twice"));
        assert!(wrong(&[("listeners", "OTHER://h:1")]).contains("listener.security.protocol.map"));
        assert!(
            wrong(&[("listeners", "PLAINTEXT://:9092")]).contains("advertised.listeners must name PLAINTEXT")
        );
        assert!(wrong(&[("listeners", "CONTROLLER://h:1")]).contains("besides those of the controller"));
        assert!(wrong(&[listeners, ("advertised.listeners", "X://h:1")]).contains("not among the listeners"));
        assert!(
            wrong(&[listeners, ("inter.broker.listener.name", "X")]).contains("inter.broker.listener.name")
        );
    }
}
