//! The services of a node: Kafka clients that act for users, such as the web console.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::{Broker, HttpPort};
use console::ConsoleConfig;
use controller::Controller;
use host::Host;
use protocol::config::Configs;

use crate::Failure;

mod access;
mod web_console;

/// The configuration of each service. None if it is disabled.
#[derive(Default)]
pub(crate) struct Services {
    console: Option<ConsoleConfig>,
}

impl Services {
    pub(crate) fn of(server: &Configs, properties: &BTreeMap<String, String>) -> Result<Services, Failure> {
        Ok(Services { console: ConsoleConfig::of(server, properties)? })
    }

    /// The broker has started, but may not serve requests yet.
    pub(crate) fn start_on_broker(self, host: &Host, broker: &Arc<Broker>) {
        if let Some(config) = self.console {
            web_console::serve_on_broker(host, config, broker);
        }
    }

    /// For a controller without a broker. `port` is that of `weir.http.address`.
    pub(crate) fn start_on_controller(self, host: &Host, controller: &Controller, port: Option<&HttpPort>) {
        if let (Some(config), Some(port)) = (self.console, port) {
            web_console::serve_on_controller(host, config, controller, port);
        }
    }
}
