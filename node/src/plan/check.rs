//! The checks of `weir server --check` that read files.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use broker::BrokerConfig;
use host::Host;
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
        if let Some(config) = &self.broker {
            notes.extend(operations::check_overridden_settings(host, config).await);
            notes.extend(remote_storage::check(host, &config.server, files_may_be_missing)?);
        }
        Ok(())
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
        let of_broker = self.broker.as_ref().map(BrokerConfig::properties);
        let properties = of_broker.or(self.controller.as_ref().map(properties_of)).unwrap_or_default();
        let stores = properties.into_iter().filter(|(name, _)| STORES.iter().any(|end| name.ends_with(end)));
        stores.map(|(_, path)| path).find(|path| !path.is_empty() && !Path::new(path).exists())
    }
}
