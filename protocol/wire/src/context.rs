//! The context of a request that a handler receives: client, listener and API version.

use std::any::Any;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use host::Mutex;
use protocol::access::{Operation, Principal, Resource, ResourceType};
use protocol::config::SecurityProtocol;
use protocol::header::RequestHeader;
use protocol::{ApiKey, ErrorCode, Str};

use crate::api_versions::ClientSoftware;
use crate::server::Shared;

/// The listener that a connection came in on.
#[derive(Clone, Debug)]
pub struct ListenerInfo {
    /// As in `listeners`: `PLAINTEXT`, `CONTROLLER`, ...
    pub name: Str,
    pub protocol: SecurityProtocol,
    /// The bound address. It has the actual port, even if port 0 was configured.
    pub address: SocketAddr,
}

/// Authorizes operations for a server. A higher layer implements the rules.
pub trait Authorizer: Send + Sync {
    fn allowed(&self, context: &Context, operation: Operation, resource: Resource<'_>) -> bool;

    /// Whether the client may be allowed the operation on at least one resource of this type.
    fn allowed_any(&self, context: &Context, operation: Operation, resource_type: ResourceType) -> bool;
}

/// Allows every operation, like Kafka without `authorizer.class.name`.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn allowed(&self, _: &Context, _: Operation, _: Resource<'_>) -> bool {
        true
    }

    fn allowed_any(&self, _: &Context, _: Operation, _: ResourceType) -> bool {
        true
    }
}

/// The properties of a connection that all its requests share.
#[derive(Debug)]
pub struct Peer {
    /// Unique within the process's server. Identifies the connection in logs and liveness checks.
    pub connection_id: u64,
    pub listener: Arc<ListenerInfo>,
    /// For an in-memory stream, this is the loopback address with port 0.
    pub address: SocketAddr,
    /// Reported in ApiVersions 3 and later.
    pub(crate) software: OnceLock<ClientSoftware>,
    pub(crate) is_follower: AtomicBool,
    pub(crate) is_broker: AtomicBool,
    pub(crate) represented: OnceLock<Box<Represented>>,
    /// The correlation id of the first request that a cluster of a pair has rejected because of its role.
    pub first_rejected: OnceLock<i32>,
    /// The batches that would overtake a rejected one, with the error of that one. The broker defines the key.
    pub rejected_successors: Mutex<BTreeMap<u64, (ErrorCode, Option<Str>)>>,
    /// The quota accounts that earlier requests used. The crate that implements quotas defines the type.
    pub quota_accounts: OnceLock<Box<dyn Any + Send + Sync>>,
    /// Whether the peer is in another zone. The broker defines the encoding.
    pub zone: AtomicU64,
    /// The produced batches that wait in a queue with its own memory limit. Each allows one more pending response, because
    /// some producers send a request for each batch.
    pub queued_batches: AtomicUsize,
}

/// The user to whom a node has dedicated its connection.
#[derive(Debug)]
pub(crate) struct Represented {
    pub(crate) user: Arc<Principal>,
    address: IpAddr,
    node: Arc<Principal>,
}

impl Peer {
    /// Whether the peer says that it is a command, a service or a node of Weir. That proves nothing.
    pub fn is_weir(&self) -> bool {
        self.software.get().is_some_and(|software| *software.name == *"weir")
    }

    /// Whether the peer is a follower. Such a connection is used only for replication.
    pub fn is_follower(&self) -> bool {
        self.is_follower.load(Ordering::Relaxed)
    }

    /// Whether the peer has proved that it is a registered broker.
    pub fn is_broker(&self) -> bool {
        self.is_broker.load(Ordering::Relaxed)
    }
}

/// Everything about a request but its body. Cloning is cheap.
#[derive(Clone)]
pub struct Context {
    pub key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<Str>,
    /// The size of the header and the body that the client has sent. For a forwarded request, that of its envelope.
    pub request_bytes: u32,
    pub principal: Arc<Principal>,
    /// Whether the client authenticated with a delegation token. Such a client cannot obtain further tokens.
    pub is_by_token: bool,
    /// Whether the broker of this process sent the request on its own behalf, over an in-memory stream. This depends
    /// only on the connection; a principal with the same name gets no permission from it.
    pub(crate) is_this_process: bool,
    /// The client's address if the request was forwarded. The peer is then the forwarding broker.
    pub(crate) forwarded_for: Option<IpAddr>,
    pub(crate) shared: Arc<Shared>,
}

impl Context {
    /// Authorizes an operation. Handlers call this for each resource, because a request may be partly allowed.
    pub fn allowed(&self, operation: Operation, resource: Resource<'_>) -> bool {
        // A broker needs no permission from the controller in its own process.
        let is_allowed = self.is_this_process || self.shared.authorizer.allowed(self, operation, resource);
        // The forwarding broker audits forwarded requests, with their outcome.
        if !is_allowed
            && self.forwarded_for.is_none()
            && let Some(auditor) = self.shared.auditor()
        {
            auditor.refused(self, operation, resource);
        }
        if is_allowed
            && self.relayed_by().is_some()
            && let Some(auditor) = self.shared.auditor()
        {
            auditor.allowed_through_node(self, operation, resource);
        }
        is_allowed
    }

    /// Makes all later requests of this connection run as `user` from `address`. Only the first call has an effect, so
    /// the connection can never regain the rights of the node.
    pub fn act_for(&self, user: Principal, address: IpAddr) {
        let represented = Represented { user: Arc::new(user), address, node: Arc::clone(&self.principal) };
        self.shared.peer.represented.get_or_init(|| Box::new(represented));
    }

    /// The principal of the node that has dedicated this connection to a user; see [`Context::act_for`].
    pub fn relayed_by(&self) -> Option<&Principal> {
        self.shared.peer.represented.get().map(|represented| &*represented.node)
    }

    /// Whether the operation is allowed on at least one resource of this type.
    pub fn allowed_any(&self, operation: Operation, resource_type: ResourceType) -> bool {
        self.is_this_process || self.shared.authorizer.allowed_any(self, operation, resource_type)
    }

    /// The context of a forwarded request. It identifies the original client, not the forwarding broker.
    pub fn forwarded(
        &self,
        header: &RequestHeader,
        principal: Principal,
        is_by_token: bool,
        client: Option<IpAddr>,
    ) -> Context {
        Context {
            key: header.key,
            version: header.version,
            correlation_id: header.correlation_id,
            client_id: header.client_id.clone(),
            request_bytes: self.request_bytes,
            principal: Arc::new(principal),
            is_by_token,
            is_this_process: false,
            forwarded_for: client,
            shared: Arc::clone(&self.shared),
        }
    }

    /// Delegation token requests require a client that authenticated without such a token. For a forwarded request, the
    /// broker has already checked the client's connection.
    pub fn may_have_tokens(&self) -> bool {
        let is_anybody = self.listener().protocol == SecurityProtocol::Plaintext
            || *self.principal == Principal::ANONYMOUS;
        !self.is_by_token && (self.forwarded_for.is_some() || !is_anybody)
    }

    /// Whether a broker has forwarded the request for its client.
    pub fn is_forwarded(&self) -> bool {
        self.forwarded_for.is_some()
    }

    /// The client's IP address, for matching ACLs.
    pub fn client_ip(&self) -> IpAddr {
        let represented = self.shared.peer.represented.get().map(|represented| represented.address);
        self.forwarded_for.or(represented).unwrap_or_else(|| self.address().ip())
    }

    pub fn peer(&self) -> &Peer {
        &self.shared.peer
    }

    pub fn connection_id(&self) -> u64 {
        self.shared.peer.connection_id
    }

    pub fn listener(&self) -> &Arc<ListenerInfo> {
        &self.shared.peer.listener
    }

    /// The address of the other end: of the client, or of the broker that forwards.
    pub fn address(&self) -> SocketAddr {
        self.shared.peer.address
    }

    /// The client's software, if the client has reported it.
    pub fn software(&self) -> Option<&ClientSoftware> {
        self.shared.peer.software.get()
    }

    /// Marks this as a follower's connection, for observers.
    pub fn mark_as_follower(&self) {
        self.shared.peer.is_follower.store(true, Ordering::Relaxed);
    }

    /// Records that the peer has proved that it is a registered broker.
    pub fn mark_as_broker(&self) {
        self.shared.peer.is_broker.store(true, Ordering::Relaxed);
    }

    /// Stops reading requests from this connection for `duration`, starting now. The response is sent immediately and
    /// carries the same time in `throttle_time_ms` (KIP-219).
    ///
    /// Does nothing for a forwarded request, because other clients share that connection. The forwarding broker
    /// throttles the client instead.
    pub fn throttle(&self, duration: Duration) {
        if self.forwarded_for.is_some() {
            return;
        }
        self.shared.mute_until(self.shared.now_ms().saturating_add(duration.as_millis() as u64));
    }

    /// Closes the connection after its pending responses. Does nothing for a forwarded request.
    pub fn disconnect(&self) {
        if self.forwarded_for.is_none() {
            self.shared.drain();
        }
    }

    /// Completes when the connection has ended.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + 'static {
        let shared = Arc::clone(&self.shared);
        async move { shared.until_ended().await }
    }
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let client = self.client_id.as_deref().unwrap_or("");
        write!(
            f,
            "{}v{} #{} of {client:?} at {}",
            self.key,
            self.version,
            self.correlation_id,
            self.address()
        )
    }
}
