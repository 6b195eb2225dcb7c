//! Validates the settings, and turns them into the configuration of each part of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use broker::{BrokerConfig, HttpConfig};
use controller::ControllerConfig;
use protocol::config::{self, Configs, EndpointError, SecurityProtocol, SecurityProtocols, parse_listeners};
use protocol::{ClusterId, CollectMap};
use tokio::sync::oneshot;

use self::controller_config::controller_config;
use self::quorum::Quorum;
use crate::NodeError;
use crate::audit::AuditSettings;
use crate::services::{Services, deliveries, http_port};
use crate::settings::{FirstStart, Settings};
use crate::{former_dirs, remote_storage, state_topics};

mod check;
mod controller_config;
mod quorum;

/// The validated configuration of a node, built before any file is changed.
pub struct Plan {
    pub(crate) broker: Option<BrokerConfig>,
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) controller: Option<ControllerConfig>,
    pub(crate) quorum: Quorum,
    /// `weir.http.address`
    pub(crate) http: Option<HttpConfig>,
    pub(crate) services: Services,
    pub(crate) audit: Option<AuditSettings>,
    pub(crate) first_start: Option<FirstStart>,
}

/// The defaults without a config file: a single node on loopback.
const ALONE: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
    ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
    ("controller.listener.names", "CONTROLLER"),
    ("log.dirs", "weir-data"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];

/// The cluster id for an unformatted node. Kafka has no such setting, because it requires formatting.
const CLUSTER_ID: &str = "cluster.id";

impl Plan {
    /// Validates the settings, and finds directories created by earlier releases. Adds notes for the operator, also if
    /// it fails.
    pub fn prepare(settings: &Settings, notes: &mut Vec<String>) -> Result<Plan, NodeError> {
        notes.extend(settings.notes.iter().cloned());
        let mut plan = Plan::new(settings, notes)?;
        let mut about_dirs = BTreeSet::new();
        let logs = plan.broker.iter_mut().flat_map(|broker| &mut broker.log_dirs);
        for dir in logs.chain(plan.controller.iter_mut().map(|controller| &mut controller.metadata_dir)) {
            if let Some((used, note)) = former_dirs::find(dir) {
                about_dirs.insert(note);
                *dir = used;
            }
        }
        notes.extend(about_dirs);
        Ok(plan)
    }

    fn new(settings: &Settings, notes: &mut Vec<String>) -> Result<Plan, NodeError> {
        Plan::of(settings, notes).map_err(|why| NodeError::Setting(settings.with_place(&why.to_string())))
    }

    fn of(settings: &Settings, notes: &mut Vec<String>) -> Result<Plan, NodeError> {
        let values = with_defaults(settings, notes);
        let configs = Configs::parse(config::server(), &values)?;
        if let Some(why) = wire::unsupported_setting(&values) {
            return Err(NodeError::Setting(why));
        }
        if configs.bool("remote.log.storage.system.enable") {
            let properties = values.iter().map(|(name, value)| (name.as_str().into(), value.as_str().into()));
            controller::decide::check_local_retention(&properties.collect()).map_err(NodeError::Setting)?;
        }
        name_ignored(settings, &configs, notes);
        notes.extend(config::unread_settings(&values).iter().map(|note| settings.with_place(note)));
        let roles = roles_of(&configs, &values)?;
        if !configs.is_set("node.id") || configs.int("node.id") < 0 {
            return Err(NodeError::Setting("node.id must be set to a non-negative integer".to_owned()));
        }
        let dirs = log_dirs(&configs);
        if dirs.is_empty() {
            return Err(NodeError::Setting("log.dirs must list at least one directory".to_owned()));
        }
        let listeners = parse_listeners("listeners", &items(&configs, "listeners").join(","));
        let listeners = listeners?;
        if listeners.is_empty() {
            return Err(NodeError::Setting(
                "listeners is empty; set it to e.g. PLAINTEXT://127.0.0.1:9092".to_owned(),
            ));
        }
        let controller_names: Vec<String> =
            items(&configs, "controller.listener.names").iter().map(|n| n.to_uppercase()).collect();
        let map = protocol_map(&configs, &controller_names)?;
        for listener in &listeners {
            map.of(&listener.name)?;
        }
        let is_controller = roles.iter().any(|r| r == "controller");
        let quorum = Quorum::new(&configs, &listeners, &controller_names)?;
        let cluster_id =
            values.get(CLUSTER_ID).filter(|id| !id.is_empty()).map(|id| ClusterId::from(id.as_str()));
        let controller = if is_controller {
            let own = controller_config(&configs, &values, &listeners, &controller_names, &map, &quorum)?;
            Some(ControllerConfig { cluster_id: cluster_id.clone(), ..own })
        } else {
            None
        };
        let (http, audit) = (HttpConfig::of(&configs), AuditSettings::of(&configs)?);
        let services = Services::of(&configs, &values, settings)?;
        let is_broker = roles.iter().any(|r| r == "broker");
        if is_broker {
            notes.extend(state_topics::advice(&configs).chain(remote_storage::advice(&configs)));
        }
        let broker = is_broker.then(|| BrokerConfig::from_server(configs)).transpose()?;
        Ok(Plan {
            broker,
            cluster_id,
            controller,
            quorum,
            http,
            services,
            audit,
            first_start: settings.first_start.clone(),
        })
    }

    /// Why the node cannot start before `weir storage format` has run.
    pub fn obstacle(&self) -> Option<&str> {
        self.first_start.as_ref()?.obstacle.as_deref()
    }

    /// Receives a value when the broker and its services accept requests.
    pub fn readiness(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.services.ready = Some(sender);
        receiver
    }

    pub fn node_id(&self) -> i32 {
        let broker = self.broker.as_ref().map(|broker| broker.node_id);
        broker.or(self.controller.as_ref().map(|controller| controller.node_id)).expect("a node has a role")
    }

    /// The controller configuration, if the node has that role.
    pub(crate) fn controller(&self) -> Option<&ControllerConfig> {
        self.controller.as_ref()
    }

    /// The broker's log dirs and the metadata log dir.
    pub fn directories(&self) -> BTreeSet<PathBuf> {
        let logs = self.broker.iter().flat_map(|broker| broker.log_dirs.iter().cloned());
        logs.chain(self.controller.iter().map(|controller| controller.metadata_dir.clone())).collect()
    }
}

fn roles_of(configs: &Configs, values: &BTreeMap<String, String>) -> Result<Vec<String>, NodeError> {
    let roles = items(configs, "process.roles");
    let why = match roles.iter().find(|r| !["broker", "controller"].contains(&r.as_str())) {
        Some(role) => format!("process.roles: unknown role {role:?}; expected broker, controller or both"),
        None if !roles.is_empty() => return Ok(roles),
        None if values.keys().any(|name| name.starts_with("zookeeper.")) => {
            "process.roles must be broker, controller or both, because Weir does not use ZooKeeper. Also set \
             controller.quorum.voters, controller.listener.names and the same cluster.id on all nodes"
                .to_owned()
        }
        None => "process.roles must be broker, controller or both".to_owned(),
    };
    Err(NodeError::Setting(why))
}

/// The settings, and the defaults of a node without a config file.
fn with_defaults(settings: &Settings, notes: &mut Vec<String>) -> BTreeMap<String, String> {
    let mut values = settings.values.clone();
    name_node(&mut values, notes);
    if settings.no_file {
        let warning =
            state_topics::replicate_offsets_topic(&mut values, settings.has_quorum_of_kafka_image());
        notes.extend(warning);
        state_topics::follow_offsets_topic(&mut values);
    }
    if settings.is_dev {
        for port in http_port::ALL {
            values.entry(port.address.to_owned()).or_insert_with(|| port.dev_address.to_owned());
        }
        values.entry(deliveries::ALLOWED.to_owned()).or_insert_with(deliveries::dev_destinations);
    }
    settings.fill_in(&mut values, ALONE);
    values
}

/// All of `server.properties`.
pub(crate) fn properties_of(config: &ControllerConfig) -> BTreeMap<String, String> {
    config.properties.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect_map()
}

/// `broker.id` is the former name of `node.id`. If they differ, `node.id` wins; Kafka rejects that.
fn name_node(values: &mut BTreeMap<String, String>, notes: &mut Vec<String>) {
    let Some(broker_id) = values.get("broker.id").cloned() else { return };
    notes.push("broker.id is deprecated; use node.id".to_owned());
    let node_id = values.entry("node.id".to_owned()).or_insert_with(|| broker_id.clone());
    if *node_id != broker_id {
        notes.push(format!("broker.id={broker_id} is ignored: node.id={node_id} takes precedence"));
    }
}

/// Adds notes about ignored settings. Those that would weaken security have already caused an error.
fn name_ignored(settings: &Settings, configs: &Configs, notes: &mut Vec<String>) {
    // Per-mechanism settings for all listeners, such as plain.sasl.jaas.config.
    let is_of_mechanism = |name: &str| {
        let setting = name.split_once('.').map(|(_, setting)| setting);
        setting.is_some_and(|it| it.starts_with("sasl.") && config::server().get(it).is_some())
    };
    let unknown = configs.unknown().iter().filter(|name| *name != CLUSTER_ID && !is_of_mechanism(name));
    for name in unknown {
        let unknown = format!("{name} is not a setting that Kafka 4.4 or Weir knows; it is ignored");
        notes.push(settings.with_place(&unknown));
    }
    let set = configs.set_values().map(|(name, _)| name);
    let idle: Vec<&str> = set.filter(|name| config::is_without_effect(name)).collect();
    if !idle.is_empty() {
        notes.push(format!("these settings have no effect yet: {}", idle.join(", ")));
    }
}

/// `listener.security.protocol.map`; where it is not set, the controller's listeners are plaintext, as in Kafka.
pub(crate) fn protocol_map(
    configs: &Configs,
    controller_names: &[String],
) -> Result<SecurityProtocols, EndpointError> {
    let mut map = SecurityProtocols::parse(&configs.string("listener.security.protocol.map"))?;
    if !configs.is_set("listener.security.protocol.map") {
        controller_names.iter().for_each(|name| map.or_insert(name, SecurityProtocol::Plaintext));
    }
    Ok(map)
}

/// The items of a list setting. Empty if it is null or missing.
pub(crate) fn items(configs: &Configs, name: &str) -> Vec<String> {
    match configs.find(name) {
        Some(config::Value::List(items)) => items,
        _ => Vec::new(),
    }
}

/// `log.dirs`, or `log.dir` where it is not set.
fn log_dirs(configs: &Configs) -> Vec<String> {
    let name = if configs.is_set("log.dirs") { "log.dirs" } else { "log.dir" };
    items(configs, name).into_iter().filter(|d| !d.trim().is_empty()).collect()
}

#[cfg(test)]
mod tests;
