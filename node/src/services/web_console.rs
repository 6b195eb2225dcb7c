//! Attaches the web console to the HTTP port of a broker or of a controller without a broker.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use broker::HttpConfig;
use console::{BuiltInRegistry, Console, ConsoleConfig};
use controller::Controller;
use gateway::NodeAccess;
use host::Host;
use operations::{BrokerServer, HttpPort};
use protocol::config::SecurityProtocol;
use registry::Registry;

use super::access;
use crate::external;

const LOG_TARGET: &str = "tools::server::web_console";

pub(super) fn serve_on_broker(
    host: &Host,
    config: ConsoleConfig,
    broker: &BrokerServer,
    registry: Option<Arc<Registry>>,
) {
    if let (Some(port), Some(node)) = (&broker.http, access::on_broker(broker)) {
        serve(host, config, node, port, registry.map(built_in));
    }
}

fn built_in(registry: Arc<Registry>) -> BuiltInRegistry {
    let called = Arc::clone(&registry);
    BuiltInRegistry {
        call: Box::new(move |user, address, request| {
            Box::pin(Arc::clone(&called).call(user, address, request))
        }),
        is_in_use: Box::new(move || registry.is_in_use()),
    }
}

/// Unusable settings for the inter-broker listener do not stop the node, because only the console needs them.
pub(super) fn serve_on_controller(
    host: &Host,
    config: ConsoleConfig,
    controller: &Controller,
    port: &HttpPort,
) {
    match access::on_controller(host, controller, &config.server, &config.properties) {
        Ok(node) => serve(host, config, node, port, None),
        Err(why) => {
            tracing::warn!(
                target: LOG_TARGET, why = why.to_string(), "the console is disabled because this controller cannot connect to brokers"
            );
        }
    }
}

fn serve(
    host: &Host,
    config: ConsoleConfig,
    node: NodeAccess,
    port: &HttpPort,
    registry: Option<BuiltInRegistry>,
) {
    let has_tls = HttpConfig::of(&config.server).is_some_and(|http| http.protocol == SecurityProtocol::Ssl);
    let address = match port.address.ip().is_unspecified() {
        true => SocketAddr::from((Ipv4Addr::LOCALHOST, port.address.port())),
        false => port.address,
    };
    let url = format!("{}://{address}{}/", if has_tls { "https" } else { "http" }, config.base_path);
    let forms = delivery::options::forms;
    let console = Console::start(host, config, node, external::console_client(host), registry, forms);
    port.serve_console(Box::new(move |peer, request| Arc::clone(&console).respond(peer, request)));
    tracing::info!(target: LOG_TARGET, "web console at {url}");
}
