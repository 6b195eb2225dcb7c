//! The settings and the certificate of a service's own HTTP port.

use std::sync::Arc;

use broker::{Broker, BrokerConfig};
use host::Host;
use protocol::config::SecurityProtocol;
use security::NodeSecurity;
use wire::LiveSecurity;

use crate::NodeError;

pub(crate) struct ServicePort {
    /// The name in the prefix `listener.name.`.
    pub(super) listener: &'static str,
    /// The names of two settings.
    pub(crate) address: &'static str,
    pub(super) protocol: &'static str,
    /// The address for `weir server --dev`.
    pub(crate) dev_address: &'static str,
}

pub(crate) const ALL: [ServicePort; 2] = [super::schema_registry::PORT, super::aws_apis::PORT];

impl ServicePort {
    /// Loads the certificate, if the port uses TLS.
    pub(crate) fn load_tls(
        &self,
        host: &Host,
        config: &BrokerConfig,
        metadata: Arc<dyn security::Metadata>,
    ) -> Result<Option<(NodeSecurity, LiveSecurity)>, NodeError> {
        let protocol = SecurityProtocol::from_name(&config.server.string(self.protocol));
        let Some(protocol) = protocol.filter(|_| !config.server.string(self.address).is_empty()) else {
            return Ok(None);
        };
        let mut security = NodeSecurity::new(host, config.node_id, config.properties(), metadata, None);
        let tls = security.listener(self.listener, protocol)?;
        Ok(tls.map(|tls| (security, tls)))
    }

    /// Also reloads a renewed certificate.
    pub(super) fn start_tls(&self, broker: &Broker) -> Result<Option<LiveSecurity>, NodeError> {
        Ok(self.load_tls(&broker.host, &broker.config, broker.metadata.clone())?.map(|(security, tls)| {
            broker.host.spawn("service security", security.keep());
            tls
        }))
    }
}
