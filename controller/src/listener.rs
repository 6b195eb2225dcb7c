//! The controller's listeners.

use std::net::SocketAddr;
use std::sync::Arc;

use host::Stream;
use protocol::bounds;
use security::{NodeCertificates, NodeSecurity};
use wire::{ConnectionQuotas, FrameBudget, Server, ServerConfig, ServerHandle};

use crate::controller::{ControllerConfig, StartError};
use crate::node::Node;

/// Running listeners: at least one.
pub(crate) struct Listening {
    servers: Vec<ServerHandle>,
    certificates: NodeCertificates,
}

/// Starts all listeners with a shared memory budget.
pub(crate) async fn listen(
    node: &Arc<Node>,
    config: &ControllerConfig,
    security: &mut NodeSecurity,
) -> Result<Listening, StartError> {
    let authorizer = security.controller_authorizer()?;
    let quotas = ConnectionQuotas::unlimited();
    let budget = FrameBudget::new(bounds::REQUEST_BYTES_IN_FLIGHT_MAX);
    let mut servers = Vec::new();
    for listen in &config.listeners {
        let of_listener = ServerConfig {
            protocol: listen.protocol,
            security: security.listener(&listen.name, listen.protocol)?,
            authorizer: authorizer.clone(),
            auditor: config.auditor.clone(),
            quotas: quotas.clone(),
            budget: budget.clone(),
            ..ServerConfig::new(listen.name.clone(), listen.address.clone())
        };
        let service = node.table.clone().with(node.clone());
        let started = Server::start(&node.host, of_listener, service).await;
        servers
            .push(started.map_err(|source| StartError::Listen { address: listen.address.clone(), source })?);
    }
    if servers.is_empty() {
        return Err(StartError::NoListener);
    }
    Ok(Listening { servers, certificates: security.certificates() })
}

impl Listening {
    /// A connection within the process.
    pub(crate) fn connect(&self) -> Stream {
        self.servers[0].connect_in_memory()
    }

    pub(crate) fn certificates(&self) -> NodeCertificates {
        self.certificates.clone()
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.servers[0].local_addr()
    }

    /// Stops accepting connections and reading requests, and waits for outstanding responses.
    pub(crate) async fn stop(&self) {
        for server in &self.servers {
            server.stop(bounds::CONTROLLER_HAND_OVER_WAIT).await;
        }
    }
}
