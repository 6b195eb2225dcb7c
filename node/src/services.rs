//! The services of a node: Kafka clients that act for users, such as the web console.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::Broker;
use console::ConsoleConfig;
use controller::Controller;
use host::Host;
use operations::{BrokerServer, HttpPort};
use protocol::config::Configs;
use tokio::sync::{Notify, oneshot};

use crate::NodeError;
use crate::settings::Settings;

mod access;
pub mod aws_apis;
pub mod cluster_balancer;
pub(crate) mod deliveries;
pub(crate) mod http_port;
pub(crate) mod schema_registry;
mod threads;
mod validation;
mod web_console;

/// The configuration of each service. None if it is disabled.
#[derive(Default)]
pub(crate) struct Services {
    console: Option<ConsoleConfig>,
    /// `weir server --dev` has chosen the address of the registry.
    has_dev_registry: bool,
    has_dev_aws: bool,
    /// See `Plan::readiness`.
    pub(crate) ready: Option<oneshot::Sender<()>>,
}

impl Services {
    pub(crate) fn of(
        server: &Configs,
        properties: &BTreeMap<String, String>,
        settings: &Settings,
    ) -> Result<Services, NodeError> {
        deliveries::check(server)?;
        aws_apis::check(server)?;
        let [has_dev_registry, has_dev_aws] =
            http_port::ALL.map(|port| settings.is_dev && !settings.values.contains_key(port.address));
        Ok(Services {
            console: ConsoleConfig::of(server, properties).map_err(NodeError::Setting)?,
            has_dev_registry,
            has_dev_aws,
            ready: None,
        })
    }

    /// The broker has started, but may not serve requests yet.
    pub(crate) async fn start_on_broker(
        self,
        host: &Host,
        broker: &BrokerServer,
        reboots: Arc<Notify>,
    ) -> Result<(), NodeError> {
        let balancer = cluster_balancer::attach(broker, balancer::Broken::default());
        let store = aws_apis::attach(broker, balancer, reboots);
        let registry = schema_registry::registry_of(broker, registry::Threads::Separate);
        if let Some(registry) = &registry {
            validation::attach(broker, registry);
            deliveries::attach(broker, registry);
            schema_registry::serve(broker, registry, self.has_dev_registry, &store.registry_port).await?;
        }
        if let Some(config) = self.console {
            web_console::serve_on_broker(host, config, broker, registry);
        }
        aws_apis::serve(broker, store, self.has_dev_aws).await?;
        if let Some(ready) = self.ready {
            let broker = Arc::<Broker>::clone(broker);
            host.spawn("readiness", async move {
                broker.ready().await;
                let _ = ready.send(());
            });
        }
        Ok(())
    }

    /// For a controller without a broker. `port` is that of `weir.http.address`.
    pub(crate) fn start_on_controller(self, host: &Host, controller: &Controller, port: Option<&HttpPort>) {
        if let (Some(config), Some(port)) = (self.console, port) {
            web_console::serve_on_controller(host, config, controller, port);
        }
    }
}
