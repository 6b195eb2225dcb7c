//! The configuration of the controller role.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use controller::{ControllerConfig, Joining, KvKind, Listen};
use protocol::Str;
use protocol::config::{Configs, Endpoint, SecurityProtocols, parse_listeners};

use super::quorum::Quorum;
use super::{items, log_dirs};
use crate::NodeError;

/// The advertised address of this node's first controller listener, to which other controllers connect.
fn advertised_address(
    configs: &Configs,
    own: Option<&Endpoint>,
    quorum: &Quorum,
) -> Result<Option<String>, NodeError> {
    let advertised = items(configs, "advertised.listeners").join(",");
    let advertised = parse_listeners("advertised.listeners", &advertised)?;
    let endpoint = own.map(|own| advertised.iter().find(|endpoint| endpoint.name == own.name).unwrap_or(own));
    match endpoint {
        // With 127.0.0.1, every other controller would connect to itself.
        Some(endpoint) if endpoint.is_everywhere() && !quorum.bootstrap.is_empty() => {
            let name = &endpoint.name;
            Err(NodeError::Setting(format!(
                "advertised.listeners must contain a reachable address for this controller: {name}://host:port"
            )))
        }
        endpoint => Ok(endpoint.map(Endpoint::local_address)),
    }
}

pub(super) fn controller_config(
    configs: &Configs,
    values: &BTreeMap<String, String>,
    listeners: &[Endpoint],
    names: &[String],
    map: &SecurityProtocols,
    quorum: &Quorum,
) -> Result<ControllerConfig, NodeError> {
    // Nodes connect to the first of `controller.listener.names`. The order of `listeners` has no effect.
    let own: Vec<&Endpoint> =
        names.iter().filter_map(|name| listeners.iter().find(|it| it.name == *name)).collect();
    let mut listen = Vec::new();
    for listener in &own {
        let protocol = map.of(&listener.name)?;
        listen.push(Listen {
            name: Str::from(listener.name.as_str()),
            protocol,
            address: listener.bind_address(),
        });
    }
    if listen.is_empty() {
        return Err(NodeError::Setting(
            "controller.listener.names must match an entry of listeners on a controller".to_owned(),
        ));
    }
    let dir = configs.opt_string("metadata.log.dir").filter(|dir| !dir.is_empty());
    let dirs = log_dirs(configs);
    let metadata_dir = PathBuf::from(dir.or(dirs.first().cloned()).unwrap_or_else(|| "weir-data".to_owned()));
    let is_broker = items(configs, "process.roles").iter().any(|role| role == "broker");
    Ok(ControllerConfig {
        node_id: configs.int("node.id"),
        voters: quorum.voters.clone(),
        joining: Joining {
            bootstrap_servers: quorum.bootstrap.clone(),
            advertised_address: advertised_address(configs, own.first().copied(), quorum)?,
            auto_join: configs.bool("controller.quorum.auto.join.enable"),
        },
        listeners: listen,
        locks_metadata_dir: !is_broker || !dirs.iter().any(|dir| metadata_dir == Path::new(dir)),
        metadata_dir,
        cluster_id: None,
        session_timeout: Duration::from_millis(configs.int("broker.session.timeout.ms").max(1) as u64),
        properties: values.iter().map(|(n, v)| (Str::from(n.as_str()), Str::from(v.as_str()))).collect(),
        text_fetcher: None,
        auditor: None,
        kv: KvKind::Rocks,
        broken: controller::decide::Broken::default(),
    })
}
