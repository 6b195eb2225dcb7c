//! Kafka clients that act for users. Each lease has one to itself, so a slow request delays no other.
//!
//! **Invariant:** every connection of such a client starts with an envelope that names its user and address. A client
//! is reused only for the same user and address, and without its cached metadata.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use admin::Client;
use host::{Instant, Mutex};
use security::console::Call;
use wire::Principal;
use wire::client::ClusterOptions;

use crate::GatewayError;
use crate::links::{Links, envelope};

const IDLE_CLIENTS_MAX: usize = 32;
/// Longer than the interval at which the console's pages update themselves.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// Everything in which clients differ.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientKey {
    pub principal: Principal,
    pub address: IpAddr,
    pub bootstrap: String,
    pub wait: Duration,
}

struct Idle {
    key: ClientKey,
    client: Client,
    since: Instant,
}

pub struct Clients {
    links: Arc<Links>,
    /// The most recently used comes first.
    idle: Mutex<VecDeque<Idle>>,
}

impl Clients {
    pub fn new(links: Arc<Links>) -> Clients {
        Clients { links, idle: Mutex::default() }
    }

    pub fn lease(self: &Arc<Self>, key: ClientKey) -> Result<Lease, GatewayError> {
        let mut idle = self.idle.lock();
        let found = idle.iter().position(|idle| idle.key == key).and_then(|at| idle.remove(at));
        let client = found.map_or_else(|| self.create(&key), |idle| Ok(idle.client))?;
        Ok(Lease { clients: Arc::clone(self), key, client, is_reusable: AtomicBool::new(false) })
    }

    /// Closes unused connections until the node stops.
    pub async fn close_idle(self: Arc<Self>) {
        let clock = self.links.host.clock();
        loop {
            clock.sleep(IDLE_TIME).await;
            self.idle.lock().retain(|idle| clock.now() - idle.since < IDLE_TIME);
        }
    }

    fn create(&self, key: &ClientKey) -> Result<Client, GatewayError> {
        let envelope = envelope(key.principal.clone(), key.address, &Call::ActForUser)?;
        let options = ClusterOptions {
            node: self.links.options(Some(envelope), key.wait),
            retry_max: key.wait,
            retry_unconnected: false,
            prefers_bootstrap: true,
            ..Default::default()
        };
        Ok(Client::with_options(self.links.host.clone(), vec![key.bootstrap.clone()], options))
    }
}

/// The use of a client. Its connections close with the lease, which ends their requests, unless reuse was allowed.
pub struct Lease {
    clients: Arc<Clients>,
    key: ClientKey,
    client: Client,
    is_reusable: AtomicBool,
}

impl Lease {
    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn principal(&self) -> &Principal {
        &self.key.principal
    }

    pub fn allow_reuse(&self) {
        self.is_reusable.store(true, Ordering::Relaxed);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if *self.is_reusable.get_mut() {
            self.client.cluster.forget_metadata();
            let (mut idle, since) = (self.clients.idle.lock(), self.client.host.clock().now());
            idle.push_front(Idle { key: self.key.clone(), client: self.client.clone(), since });
            idle.truncate(IDLE_CLIENTS_MAX);
        }
    }
}
