//! The checks of `weir server --check` that read files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use broker::BrokerConfig;
use controller::StartError;
use host::Host;
use protocol::config::SecurityProtocol;
use replica::cluster::metadata_cache::MetadataCache;

use super::{Plan, properties_of};
use crate::NodeError;
use crate::remote_storage;
use crate::services::http_port;

impl Plan {
    /// Loads the certificates and the settings of the object store as a start would, but changes nothing. Adds notes
    /// for the operator, also if it fails.
    pub async fn check(
        &self,
        host: &Host,
        files_may_be_missing: bool,
        notes: &mut Vec<String>,
    ) -> Result<(), NodeError> {
        match self.missing_file() {
            Some(path) if files_may_be_missing => {
                notes.push(format!("{path} does not exist yet: certificates and keys were not checked"));
            }
            _ => notes.extend(self.check_security(host)?),
        }
        if let Some(config) = &self.controller {
            let (disk, dir, kind) = (host.disk(&config.metadata_dir), config.metadata_dir.clone(), config.kv);
            let check = disk.run_slow(move |fs| controller::format::refuse_kafka_data(fs, &dir, kind));
            check.await.map_err(StartError::from)?.map_err(StartError::from)?;
        }
        if let Some(config) = &self.broker {
            notes.extend(note_about_services(config));
            notes.extend(operations::check_overridden_settings(host, config).await);
            notes.extend(remote_storage::check(host, &config.server, files_may_be_missing)?);
        }
        Ok(())
    }

    /// Checks that other nodes with the same certificate would accept this one as a super user.
    pub fn check_own_certificate(&self) -> Result<(), NodeError> {
        let checks = self.missing_file().is_none();
        Ok(checks.then(|| security::check_own_certificate(&self.properties())).transpose().map(drop)?)
    }

    fn properties(&self) -> BTreeMap<String, String> {
        let of_broker = self.broker.as_ref().map(BrokerConfig::properties);
        of_broker.or(self.controller.as_ref().map(properties_of)).unwrap_or_default()
    }

    /// Loads the security configuration as start-up would. Returns notices about certificates that expire soon.
    fn check_security(&self, host: &Host) -> Result<BTreeSet<String>, NodeError> {
        let of_controller = self.controller.as_ref().map(|config| controller::check_security(host, config));
        let of_controller = of_controller.transpose()?.unwrap_or_default();
        let checked = match (&self.broker, &self.controller, &self.http) {
            (Some(broker), ..) => operations::check_security(host, broker),
            (None, Some(controller), Some(http)) => {
                operations::check_http_security(host, http, controller.node_id, properties_of(controller))
            }
            _ => Ok(Default::default()),
        };
        if let Some(broker) = &self.broker {
            for port in http_port::ALL {
                port.load_tls(host, broker, Arc::<MetadataCache>::default())?;
            }
        }
        let certificates = [of_controller.now(), checked?.now()].concat();
        Ok(certificates.iter().filter_map(|it| it.notice(host.clock().wall_ms())).collect())
    }

    /// The path of a configured keystore or truststore that does not exist.
    fn missing_file(&self) -> Option<String> {
        const STORES: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];
        let stores =
            self.properties().into_iter().filter(|(name, _)| STORES.iter().any(|end| name.ends_with(end)));
        stores.map(|(_, path)| path).find(|path| !path.is_empty() && !Path::new(path).exists())
    }
}

/// A service requires credentials as soon as one listener does, which surprises those who add such a listener.
fn note_about_services(config: &BrokerConfig) -> Option<String> {
    const SETTING: &str = "weir.services.anonymous.enable";
    http_port::ALL.iter().find(|port| !config.server.string(port.address).is_empty())?;
    if config.server.bool(SETTING) {
        return Some(format!(
            "{SETTING}=true: the schema registry and the AWS listener also serve clients without credentials; remove \
             it when all clients authenticate"
        ));
    }
    config.listeners.iter().find(|it| it.protocol == SecurityProtocol::Plaintext)?;
    let secured = config.listeners.iter().find(|it| it.protocol != SecurityProtocol::Plaintext)?;
    Some(format!(
        "the schema registry and the AWS listener require credentials if listener {} authenticates its clients, \
         although another listener is open; set {SETTING}=true to keep serving their present clients",
        secured.name
    ))
}
