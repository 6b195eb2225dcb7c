//! Creates the schema registry of a broker, and opens its port if `weir.registry.address` is set.

use std::io::ErrorKind;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use admin::service::RegistryPort;
use broker::Broker;
use gateway::Links;
use registry::{ListenerConfig, Registry, RegistryContext, Threads};
use schemas::compatibility::Level;
use security::{HttpUsers, REGISTRY_CLIENT_ID, REGISTRY_LISTENER};

use super::access;
use super::http_port::ServicePort;
use crate::NodeError;

const LOG_TARGET: &str = "tools::server::schema_registry";
const ADDRESS: &str = "weir.registry.address";
pub(super) const PORT: ServicePort = ServicePort {
    listener: REGISTRY_LISTENER,
    address: ADDRESS,
    protocol: "weir.registry.security.protocol",
    dev_address: "127.0.0.1:8081",
};
/// How long one attempt waits for a broker that hangs, or for a new leader.
const BROKER_WAIT: Duration = Duration::from_secs(2);

/// The registry does nothing until it is used. None if the broker does not advertise its inter-broker listener.
pub fn registry_of(broker: &Arc<Broker>, threads: Threads) -> Option<Arc<Registry>> {
    let (node, config) = (access::on_broker(broker)?, &broker.config);
    let links = Arc::new(Links::new(&broker.host, REGISTRY_CLIENT_ID, node.bootstrap, node.security));
    let (weak, link, image) = (Arc::downgrade(broker), Arc::clone(&broker.link), (node.image)());
    let context = RegistryContext {
        cluster_id: node.cluster_id,
        image: node.image,
        is_ready: Box::new(move || {
            weak.upgrade().is_some_and(|broker| broker.is_ready() && !broker.awaits_restore())
        }),
        create_topics: Box::new(move |request| {
            let link = Arc::clone(&link);
            Box::pin(async move { link.call_once(&request).await.map_err(|error| error.to_string()) })
        }),
        replication_factor: config.server.int("offsets.topic.replication.factor") as i16,
        authorizer: security::rules(&config.properties())
            .expect("the broker has started with these settings"),
        audit_log: config.audit_log.clone(),
        is_served: !config.server.string(ADDRESS).is_empty(),
        default_level: Level::from_name(&config.server.string("weir.registry.compatibility.level"))
            .unwrap_or_default(),
        threads,
    };
    Some(Registry::new(&broker.host, context, || links.own_client(&image, BROKER_WAIT)))
}

/// With `is_optional`, a busy port is only a warning. Commands find the registry through `opened`.
pub(super) async fn serve(
    broker: &Broker,
    registry: &Arc<Registry>,
    is_optional: bool,
    opened: &OnceLock<RegistryPort>,
) -> Result<(), NodeError> {
    let (host, config) = (&broker.host, &broker.config);
    let address = config.server.string(ADDRESS);
    if address.is_empty() {
        return Ok(());
    }
    let tls = PORT.start_tls(broker)?;
    let (scheme, authenticator) = (if tls.is_some() { "https" } else { "http" }, broker.authenticator());
    let methods = authenticator.identify(None, &[]);
    let listener = ListenerConfig {
        address: address.clone(),
        tls,
        hosts: config.server.list("weir.registry.hosts"),
        users: HttpUsers::new(host, REGISTRY_LISTENER, authenticator, config.audit_log.clone()),
        metrics: broker.metrics.registry.clone(),
    };
    match registry::serve(registry, listener).await {
        Ok(bound) => {
            opened.get_or_init(|| RegistryPort { address: bound, is_tls: scheme == "https" });
            tracing::info!(target: LOG_TARGET, "schema registry at {scheme}://{bound}");
            if scheme == "http" && methods.user.is_none() && !bound.ip().is_loopback() {
                tracing::warn!(
                    target: LOG_TARGET, "the schema registry receives credentials without TLS; set weir.registry.security.protocol=SSL"
                );
            }
        }
        Err(error) if is_optional && error.kind() == ErrorKind::AddrInUse => {
            tracing::warn!(
                target: LOG_TARGET, %address, "the schema registry's port is in use; set weir.registry.address to serve it on another"
            );
        }
        Err(error) => return Err(NodeError::Listen { setting: ADDRESS, address, error }),
    }
    Ok(())
}
