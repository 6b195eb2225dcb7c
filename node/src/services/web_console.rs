//! Attaches the web console to the HTTP port of a broker or of a controller without a broker.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use broker::{Broker, HttpConfig, HttpPort};
use console::{Console, ConsoleConfig};
use controller::Controller;
use gateway::NodeAccess;
use host::Host;
use protocol::config::SecurityProtocol;

use super::access;
use crate::external;

const LOG_TARGET: &str = "tools::server::web_console";

pub(super) fn serve_on_broker(host: &Host, config: ConsoleConfig, broker: &Arc<Broker>) {
    if let (Some(port), Some(node)) = (&broker.http, access::on_broker(broker)) {
        serve(host, config, node, port);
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
        Ok(node) => serve(host, config, node, port),
        Err(why) => {
            tracing::warn!(
                target: LOG_TARGET, why, "the console is disabled because this controller cannot connect to brokers"
            );
        }
    }
}

fn serve(host: &Host, config: ConsoleConfig, node: NodeAccess, port: &HttpPort) {
    let has_tls = HttpConfig::of(&config.server).is_some_and(|http| http.protocol == SecurityProtocol::Ssl);
    let address = match port.address.ip().is_unspecified() {
        true => SocketAddr::from((Ipv4Addr::LOCALHOST, port.address.port())),
        false => port.address,
    };
    let url = format!("{}://{address}{}/", if has_tls { "https" } else { "http" }, config.base_path);
    let console = Console::start(host, config, node, external::console_client(host));
    port.serve_console(Box::new(move |peer, request| Arc::clone(&console).respond(peer, request)));
    tracing::info!(target: LOG_TARGET, "web console at {url}");
}
