//! How this node connects to the inter-broker listeners. It authenticates as itself, and keeps no secret of a user.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use host::{Host, Mutex};
use metadata::{Endpoint, Image};
use protocol::Str;
use protocol::messages::EnvelopeRequest;
use security::console::{self, Call};
use wire::client::{
    ClientSecurity, ClusterOptions, Connect, ConnectionOptions, Node, NodeOptions, Relay, Target,
};
use wire::{BoxFuture, EnvelopeSender, Principal, SecurityProtocol};

use crate::GatewayError;
use crate::probe::Probe;

const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// A new connection with TLS and SASL, and a few requests.
const ROUND_TRIPS_PER_OPERATION: u32 = 20;
const PROBES_MAX: usize = 1000;

/// Where a service finds its first broker, whose metadata then names the others.
#[derive(Clone)]
pub enum Bootstrap {
    /// The broker of this process, with its advertised address.
    Local(String, Connect),
    /// For a process without metadata.
    Addresses(Vec<String>),
    /// The registered endpoints with this listener name.
    Listener(String),
    /// The registered endpoints with this protocol. Only the inter-broker listener will accept envelopes.
    Protocol(SecurityProtocol),
}

pub struct Links {
    pub(crate) host: Host,
    client_id: &'static str,
    bootstrap: Bootstrap,
    security: Option<ClientSecurity>,
    probes: Mutex<BTreeMap<String, Arc<Probe>>>,
}

impl Links {
    /// Quotas and the audit log see `client_id`.
    pub fn new(
        host: &Host,
        client_id: &'static str,
        bootstrap: Bootstrap,
        security: Option<ClientSecurity>,
    ) -> Links {
        Links { host: host.clone(), client_id, bootstrap, security, probes: Mutex::default() }
    }

    /// What the distance of the brokers adds to an operation. It is in whole seconds, because clients are pooled by
    /// their wait.
    pub fn network_time(&self) -> Duration {
        let probes = self.probes.lock();
        let longest = probes.values().filter_map(|probe| probe.round_trip()).max().unwrap_or_default();
        Duration::from_secs((longest * ROUND_TRIPS_PER_OPERATION).as_secs())
    }

    pub(crate) fn bootstrap_addresses(&self, image: &Image) -> Vec<String> {
        let live =
            image.cluster.brokers().filter(|broker| !broker.fenced).flat_map(|broker| &broker.listeners);
        let address = |endpoint: &Endpoint| format!("{}:{}", endpoint.host, endpoint.port);
        match &self.bootstrap {
            Bootstrap::Local(address, _) => vec![address.clone()],
            Bootstrap::Addresses(addresses) => addresses.clone(),
            Bootstrap::Listener(name) => {
                live.filter(|it| it.name.eq_ignore_ascii_case(name)).map(address).collect()
            }
            Bootstrap::Protocol(protocol) => {
                live.filter(|it| it.security_protocol == protocol.id()).map(address).collect()
            }
        }
    }

    /// A client with the rights of this node, for the state of a service. It retries an operation for `wait`.
    pub fn own_client(self: &Arc<Self>, image: &Image, wait: Duration) -> admin::Client {
        self.client(None, image, wait)
    }

    /// A client with the rights of a user, for work that outlasts a request.
    pub fn user_client(
        self: &Arc<Self>,
        (user, address): (Principal, IpAddr),
        image: &Image,
        wait: Duration,
    ) -> Result<admin::Client, GatewayError> {
        Ok(self.client(Some(envelope(user, address, &Call::ActForUser)?), image, wait))
    }

    /// One connection with the rights of a user, for a caller that finds the leaders itself.
    pub fn user_node(
        self: &Arc<Self>,
        (user, address): (Principal, IpAddr),
        broker: &str,
        wait: Duration,
    ) -> Result<Node, GatewayError> {
        let options = self.options(Some(envelope(user, address, &Call::ActForUser)?), wait);
        Ok(Node::new(&self.host, Target::address(broker), options))
    }

    fn client(
        self: &Arc<Self>,
        envelope: Option<EnvelopeRequest>,
        image: &Image,
        wait: Duration,
    ) -> admin::Client {
        let options = ClusterOptions {
            node: self.options(envelope, wait),
            retry_max: wait,
            prefers_bootstrap: true,
            ..Default::default()
        };
        admin::Client::with_options(self.host.clone(), self.bootstrap_addresses(image), options)
    }

    /// Whether a password is safe on its way to this broker.
    pub(crate) fn is_confidential(&self, address: &str) -> bool {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        is_loopback
            || self.local(address).is_some()
            || self.security.as_ref().is_some_and(|it| it.tls().is_some())
    }

    /// The options of connections that start with `envelope`, and whose calls fail within `wait` if a broker hangs.
    pub(crate) fn options(
        self: &Arc<Self>,
        envelope: Option<EnvelopeRequest>,
        wait: Duration,
    ) -> NodeOptions {
        let relay = LinkRelay { links: Arc::clone(self), envelope, wait };
        NodeOptions { relay: Some(Arc::new(relay)), ..self.direct_options(wait) }
    }

    fn direct_options(&self, wait: Duration) -> NodeOptions {
        NodeOptions {
            connection: ConnectionOptions {
                client_id: Some(Str::from_static(self.client_id)),
                ..Default::default()
            },
            request_timeout: wait.max(REQUEST_TIMEOUT_MIN),
            connect_timeout: wait.max(REQUEST_TIMEOUT_MIN),
            timeout_doublings_max: 0,
            overlaps_connections: false,
            // A request must not wait because an earlier one could not connect.
            reconnect_wait_min: Duration::ZERO,
            reconnect_wait_max: Duration::ZERO,
            security: self.security.clone(),
            relay: None,
        }
    }

    fn local(&self, address: &str) -> Option<Connect> {
        match &self.bootstrap {
            Bootstrap::Local(own, connect) if own == address => Some(Arc::clone(connect)),
            _ => None,
        }
    }

    fn probe(&self, address: &str, wait: Duration) -> Arc<Probe> {
        let mut probes = self.probes.lock();
        if probes.len() >= PROBES_MAX {
            probes.clear();
        }
        Arc::clone(probes.entry(address.to_owned()).or_insert_with(|| {
            let node = Node::new(&self.host, Target::address(address), self.direct_options(wait));
            Arc::new(Probe::new(&self.host, node))
        }))
    }
}

/// Wraps a call on behalf of a visitor.
pub(crate) fn envelope(
    principal: Principal,
    address: IpAddr,
    call: &Call,
) -> Result<EnvelopeRequest, GatewayError> {
    let sender = EnvelopeSender { principal, is_by_token: false, address: Some(address) };
    sender.wrap(console::encode(call)).map_err(|error| GatewayError::InvalidName(error.to_string()))
}

struct LinkRelay {
    links: Arc<Links>,
    envelope: Option<EnvelopeRequest>,
    wait: Duration,
}

impl Relay for LinkRelay {
    fn envelope(&self) -> Option<&EnvelopeRequest> {
        self.envelope.as_ref()
    }

    fn local(&self, address: &str) -> Option<Connect> {
        self.links.local(address)
    }

    fn until_hung(&self, address: &str) -> BoxFuture<'static, ()> {
        match self.links.local(address) {
            Some(_) => Box::pin(std::future::pending()),
            None => Box::pin(self.links.probe(address, self.wait).until_hung(self.wait)),
        }
    }
}

impl std::fmt::Debug for LinkRelay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LinkRelay")
    }
}
