//! Builds the registration request for this incarnation of the broker.

use metadata::schema_validation::REGISTRY_FEATURE;
use metadata::{Endpoint, features};
use protocol::messages::BrokerRegistrationRequest;
use protocol::messages::broker_registration_request::{Feature, Listener};
use protocol::{Str, Uuid};

/// The identity of this broker process.
#[derive(Clone, Debug)]
pub struct Identity {
    pub node_id: i32,
    pub cluster_id: Str,
    /// Generated at each start.
    pub incarnation_id: Uuid,
    /// The advertised endpoints, with the bound ports.
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<Str>,
    pub log_dirs: Vec<Uuid>,
    /// The epoch of the previous incarnation if it shut down cleanly, or -1.
    pub previous_broker_epoch: i64,
    /// Whether `weir.registry.address` is set.
    pub serves_registry: bool,
}

impl Identity {
    pub(super) fn request(&self) -> BrokerRegistrationRequest {
        let listener = |endpoint: &Endpoint| Listener {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
            ..Default::default()
        };
        let feature = |feature: features::Feature| Feature {
            name: Str::from_static(feature.name),
            min_supported_version: *feature.supported.start(),
            max_supported_version: *feature.supported.end(),
            ..Default::default()
        };
        let registry = features::Feature { name: REGISTRY_FEATURE, supported: 0..=1, default_level: 0 };
        let features = features::supported().into_iter().chain(self.serves_registry.then_some(registry));
        BrokerRegistrationRequest {
            broker_id: self.node_id,
            cluster_id: self.cluster_id.clone(),
            incarnation_id: self.incarnation_id,
            listeners: self.endpoints.iter().map(listener).collect(),
            features: features.map(feature).collect(),
            rack: self.rack.clone(),
            is_migrating_zk_broker: false,
            log_dirs: self.log_dirs.clone(),
            previous_broker_epoch: self.previous_broker_epoch,
            ..Default::default()
        }
    }
}
