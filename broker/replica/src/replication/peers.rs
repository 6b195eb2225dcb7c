//! Connections to the other brokers, for one kind of request.
//!
//! A connection returns its responses in order, and each of them may wait for a commit. A request therefore takes the
//! least busy of several connections, so that one slow partition does not delay the others.

mod copy;

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Mutex;
use metadata::Image;
use protocol::{ApiKey, Request, Str, Uuid, bounds};
use tokio::sync::Semaphore;
use wire::client::{CallError, ClientSecurity, Node, NodeOptions, Target, TimeoutGrowth};

pub use self::copy::CopyError;
use crate::replication::local_logs::LocalLogs;

/// A connection is opened only when the ones before it are busy.
const CONNECTIONS_PER_BROKER: usize = 8;
/// The client id with which a follower passes the requests of its clients to the leader.
pub const RELAY_CLIENT_ID: &str = "weir-relay";

#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("broker {0} is offline")]
    Offline(i32),
    #[error(transparent)]
    Call(#[from] CallError),
}

struct Peer {
    address: String,
    /// This broker's incarnation id, if the connections carry transaction markers.
    proof: Option<Uuid>,
    /// Requests wait for a permit before their time-out starts.
    connections: Vec<Arc<(Node, Semaphore)>>,
}

pub struct Peers {
    logs: LocalLogs,
    options: NodeOptions,
    by_id: Mutex<BTreeMap<i32, Peer>>,
    copy_growth: TimeoutGrowth,
}

impl Peers {
    pub fn new(logs: &LocalLogs, security: Option<ClientSecurity>) -> Peers {
        let mut options = security::broker_options(security);
        // With transaction version 1, a marker that arrives after its retry would end the next transaction.
        options.connection.resets_on_close = true;
        Peers { logs: logs.clone(), options, by_id: Mutex::default(), copy_growth: TimeoutGrowth::default() }
    }

    pub fn for_relays(logs: &LocalLogs, security: Option<ClientSecurity>) -> Peers {
        let mut peers = Peers::new(logs, security);
        peers.options.connection.client_id = Some(Str::from_static(RELAY_CLIENT_ID));
        peers
    }

    /// Sends a request to a broker. Fails when the controller fences that broker, which is earlier than the time-out.
    pub async fn call<R: Request>(&self, id: i32, request: &R) -> Result<R::Response, PeerError> {
        self.call_up_to(id, i16::MAX, request).await
    }

    /// Like `call`, in at most this version.
    pub async fn call_up_to<R: Request>(
        &self,
        id: i32,
        version: i16,
        request: &R,
    ) -> Result<R::Response, PeerError> {
        let connection = self.connection(id, R::KEY).ok_or(PeerError::Offline(id))?;
        let (node, permits) = &*connection;
        let call = async {
            let _permit = permits.acquire().await;
            let session = node.session().await?;
            // Brokers do not advertise Envelope.
            let version = if R::KEY == ApiKey::Envelope { 0 } else { session.version(R::KEY)?.min(version) };
            session.call_unadvertised(version, request).await
        };
        let metadata = &self.logs.metadata;
        let clock = self.logs.host.clock();
        let is_offline = |image: &Arc<Image>| image.cluster.broker(id).is_none_or(|broker| broker.fenced);
        // Cancellation is safe: the caller must assume after any error that the request may have been handled.
        tokio::select! {
            biased;
            response = Box::pin(call) => Ok(response?),
            _ = metadata.wait_for(clock, clock.now() + bounds::CLIENT_WAIT_MAX, is_offline) => {
                // The connections may be dead without an error. The next request opens a new one.
                self.by_id.lock().remove(&id);
                Err(PeerError::Offline(id))
            }
        }
    }

    fn connection(&self, id: i32, key: ApiKey) -> Option<Arc<(Node, Semaphore)>> {
        let image = self.logs.metadata.applied();
        let broker = image.cluster.broker(id).filter(|broker| !broker.fenced)?;
        let endpoint = broker.listener(&self.logs.config.inter_broker_listener)?;
        let address = format!("{}:{}", endpoint.host, endpoint.port);
        let mut by_id = self.by_id.lock();
        let relays = self.options.connection.client_id.as_deref() == Some(RELAY_CLIENT_ID);
        let own = image
            .cluster
            .broker(self.logs.config.node_id)
            .filter(|_| key == ApiKey::WriteTxnMarkers && !relays);
        let proof = own.map(|own| own.incarnation_id);
        if by_id.get(&id).is_none_or(|peer| peer.address != address || peer.proof != proof) {
            let mut options = self.options.clone();
            if let Some(incarnation_id) = proof {
                options.connection.client_id = Some(security::marker_client_id(incarnation_id));
            }
            let connection = |_| {
                let node = Node::new(&self.logs.host, Target::address(&address), options.clone());
                Arc::new((node, Semaphore::new(self.options.connection.in_flight_max)))
            };
            let connections = (0..CONNECTIONS_PER_BROKER).map(connection).collect();
            by_id.insert(id, Peer { address, proof, connections });
        }
        // Each request in progress holds a reference to its connection.
        by_id[&id].connections.iter().min_by_key(|connection| Arc::strong_count(connection)).cloned()
    }
}
