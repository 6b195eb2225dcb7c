//! The controllers that the settings name, and how the broker reaches them.

use std::sync::Arc;

use broker::ControllerEndpoints;
use controller::Controller;
use protocol::config::{self, Configs, Endpoint, parse_voters};
use wire::BoxFuture;
use wire::client::Target;

use super::items;
use crate::NodeError;

/// The configured controllers.
pub(crate) struct Quorum {
    /// `controller.quorum.voters`
    pub(super) voters: Vec<(i32, String)>,
    /// `controller.quorum.bootstrap.servers`
    pub(super) bootstrap: Vec<String>,
    /// The id and address of this node if it is a controller. It is tried first.
    own: Option<(i32, String)>,
}

impl Quorum {
    /// A controller without configured voters or bootstrap servers forms its own quorum.
    pub(super) fn new(
        configs: &Configs,
        listeners: &[Endpoint],
        controller_names: &[String],
    ) -> Result<Quorum, NodeError> {
        let named = items(configs, "controller.quorum.voters");
        let voters = parse_voters(&named.join(","))?;
        if voters.is_empty() && !named.is_empty() {
            return Err(NodeError::Setting(
                "controller.quorum.voters lists no voter; expected id@host:port".to_owned(),
            ));
        }
        let servers = items(configs, BOOTSTRAP_SERVERS).join(",");
        let bootstrap = config::parse_addresses(BOOTSTRAP_SERVERS, &servers)?;
        let own = listeners.iter().find(|l| controller_names.contains(&l.name));
        let own = own.map(|listener| (configs.int("node.id"), listener.local_address()));
        if voters.is_empty() && bootstrap.is_empty() && own.is_none() {
            return Err(NodeError::Setting(format!(
                "controller.quorum.voters (id@host:port,...) or {BOOTSTRAP_SERVERS} (host:port,...) must \
                 be set"
            )));
        }
        Ok(Quorum { voters, bootstrap, own })
    }

    /// A controller in this process is reached through an in-memory stream, others by address. The requests are the
    /// same.
    pub(crate) fn endpoints(&self, controller: Option<&Arc<Controller>>) -> ControllerEndpoints {
        let own = self.own.as_ref().filter(|_| controller.is_some());
        let is_named = own.is_some_and(|(own, _)| self.voters.iter().any(|(id, _)| id == own));
        let unnamed = own.filter(|_| !is_named);
        let known = self.voters.iter().chain(unnamed).fold(
            ControllerEndpoints::default(),
            |endpoints, (id, address)| match controller {
                Some(controller) if own.is_some_and(|(own, _)| own == id) => {
                    endpoints.through(*id, within(controller, address))
                }
                _ => endpoints.address(*id, address),
            },
        );
        let servers = self.bootstrap.iter().filter(|_| self.voters.is_empty());
        servers.fold(known, |endpoints, address| endpoints.bootstrap(address))
    }
}

const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// An in-memory connection target for the controller in this process.
fn within(controller: &Arc<Controller>, address: &str) -> Target {
    let controller = Arc::clone(controller);
    let connect = move || -> BoxFuture<'static, std::io::Result<host::Stream>> {
        let stream = controller.connect();
        Box::pin(std::future::ready(Ok(stream)))
    };
    Target::Through(Arc::from(address), Arc::new(connect))
}
