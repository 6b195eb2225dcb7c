//! How a service reads the metadata and reaches the brokers, on a broker and on a controller without a broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::Broker;
use controller::Controller;
use gateway::{Bootstrap, NodeAccess};
use host::Host;
use protocol::config::Configs;
use replica::cluster::metadata_cache::MetadataCache;
use security::NodeSecurity;
use wire::client::Connect;

use crate::NodeError;
use crate::plan::{items, protocol_map};

/// None if the broker does not advertise its inter-broker listener.
pub(super) fn on_broker(broker: &Arc<Broker>) -> Option<NodeAccess> {
    let own = broker.advertised().iter().find(|it| it.name == broker.config.inter_broker_listener)?;
    let (weak, metadata) = (Arc::downgrade(broker), Arc::clone(&broker.metadata));
    let connect: Connect = Arc::new(move || {
        let stream = weak.upgrade().and_then(|broker| broker.connect());
        Box::pin(std::future::ready(stream.ok_or_else(|| std::io::Error::other("the broker is starting"))))
    });
    Some(NodeAccess {
        cluster_id: broker.cluster_id.to_string(),
        image: Arc::new(move || metadata.current()),
        bootstrap: Bootstrap::Local(format!("{}:{}", own.host, own.port), connect),
        security: broker.link_security.clone(),
    })
}

/// A controller connects like a broker if it has a broker's settings. Otherwise it uses its credentials for the
/// controller listener.
pub(super) fn on_controller(
    host: &Host,
    controller: &Controller,
    server: &Configs,
    properties: &BTreeMap<String, String>,
) -> Result<NodeAccess, NodeError> {
    let own: Vec<String> =
        items(server, "controller.listener.names").iter().map(|it| it.to_uppercase()).collect();
    let named =
        ["inter.broker.listener.name", "security.inter.broker.protocol"].into_iter().find_map(|setting| {
            server.opt_string(setting).filter(|name| server.is_set(setting) && !name.is_empty())
        });
    let (listener, mechanism) = match &named {
        Some(name) => (name.to_uppercase(), "sasl.mechanism.inter.broker.protocol"),
        None => (own.first().cloned().unwrap_or_default(), "sasl.mechanism.controller.protocol"),
    };
    let protocol = protocol_map(server, &own).and_then(|map| map.of(&listener))?;
    // Dynamic settings apply only to brokers. Renewed certificates are reloaded from their files.
    let nothing = Arc::<MetadataCache>::default();
    let mut security = NodeSecurity::new(host, server.int("node.id"), properties.clone(), nothing, None);
    let link = security.link(&listener, protocol, mechanism)?;
    host.spawn("console security", security.keep());
    let committed = controller.committed();
    Ok(NodeAccess {
        cluster_id: controller.cluster_id().to_string(),
        image: Arc::new(move || Arc::new(committed.borrow().image.clone())),
        bootstrap: named.map_or(Bootstrap::Protocol(protocol), Bootstrap::Listener),
        security: link,
    })
}
