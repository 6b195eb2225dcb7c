//! State shared by a controller's handlers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use host::{Host, Mutex};
use openraft::async_runtime::WatchReceiver as _;
use protocol::config::Configs;
use protocol::{ClusterId, ErrorCode, Str};
use security::ClientQuotas;
use tokio::sync::{Notify, watch};
use wire::{Context as RequestContext, Table};

use crate::cluster_quotas::ClusterQuotas;
use crate::cluster_time::ClusterTime;
use crate::decide::{Context, Decision, Random, Refusal};
use crate::delegation_tokens::TokenSettings;
use crate::fencing::{self, Suspicion};
use crate::liveness::Liveness;
use crate::peer::PeerAccess;
use crate::progress::Progress;
use crate::publisher::Publisher;
use crate::raft::network::Addresses;
use crate::raft::service::Service;
use crate::raft::types::{Raft, RaftId};
use crate::recoveries::Reports;
use crate::takeover::StrandedBrokers;
use crate::writer::{Active, Error, Writer};

/// One running controller.
pub struct Node {
    pub host: Host,
    /// The host and security settings for connecting to other controllers.
    pub access: PeerAccess,
    pub id: RaftId,
    pub cluster_id: ClusterId,
    /// Node ids and addresses of `controller.quorum.voters`.
    pub voters: BTreeMap<i32, String>,
    /// `controller.quorum.bootstrap.servers`
    pub bootstrap_servers: Vec<String>,
    /// The name of the first listener, which controllers use to connect to each other.
    pub listener_name: Str,
    /// The address that other controllers connect to.
    pub advertised_address: String,
    /// `controller.quorum.auto.join.enable`
    pub auto_join: bool,
    pub addresses: Arc<Addresses>,
    /// A voter change is in progress.
    pub changing: AtomicBool,
    /// Wakes the quorum maintenance task.
    pub tend_now: Notify,
    /// The replication progress of each quorum member, tracked while this controller is active.
    pub(crate) progress: Mutex<BTreeMap<RaftId, Progress>>,
    pub raft: Raft,
    pub service: Service,
    pub writer: Writer,
    pub publisher: Arc<Publisher>,
    pub active: watch::Receiver<Active>,
    pub liveness: Mutex<Liveness>,
    pub(crate) stranded_brokers: Mutex<StrandedBrokers>,
    /// Wakes the fencing task when a session deadline becomes earlier.
    pub wake_fencing: Notify,
    /// The number of times that this node fenced a broker for missing heartbeats.
    pub timed_out_heartbeats: AtomicU64,
    pub(crate) tokens: TokenSettings,
    pub(crate) client_quotas: ClientQuotas,
    pub(crate) local_configs: security::LocalConfigs,
    pub(crate) cluster_quotas: Mutex<ClusterQuotas>,
    /// `server.properties`
    pub server: Configs,
    pub(crate) cluster_time: Mutex<ClusterTime>,
    pub(crate) log_reports: Mutex<Reports>,
    /// `inter.broker.listener.name`
    pub(crate) broker_listener: Option<Str>,
    /// Whether `authorizer.class.name` is set, so that ACLs are enforced.
    pub has_authorizer: bool,
    /// The served APIs, as listed by ApiVersions.
    pub table: Arc<Table<Node>>,
}

impl Node {
    pub fn active(&self) -> Active {
        *self.active.borrow()
    }

    /// Runs a metadata operation and returns its result once it is committed and applied.
    pub async fn perform<A: Send + 'static>(
        &self,
        decide: impl FnOnce(&Context<'_>, &mut Random<'_>) -> Result<Decision<A>, Refusal> + Send + 'static,
    ) -> Result<A, Error> {
        let checked = self.writer.perform(move |context, random| {
            let decision = decide(context, random)?;
            crate::decide::check_shared_objects(context.image, &decision.records)?;
            Ok(decision)
        });
        checked.await.map(|(response, _)| response)
    }

    /// The error code for a request that is safe to repeat. Any other than NOT_CONTROLLER shows a broker that this
    /// controller is active.
    pub(crate) fn code_for_broker(&self, error: &Error) -> ErrorCode {
        let is_replaced = *error == Error::OutcomeUnknown || *error == Error::TimedOut && !self.active().here;
        if is_replaced { ErrorCode::NotController } else { error.code() }
    }

    /// Host and port of a voter.
    pub fn address(&self, node: i32) -> Option<(Str, u16)> {
        let from_log = || {
            let metrics = self.raft.metrics();
            let membership = metrics.borrow_watched().membership_config.clone();
            // A node that lost its disk may be listed twice: as the old voter and as an observer.
            let is_active = |id: &RaftId| metrics.borrow_watched().current_leader == Some(*id);
            let named = membership.nodes().filter(|(id, _)| id.node == node);
            let likely =
                named.max_by_key(|(id, _)| (is_active(id), membership.voter_ids().any(|v| v == **id)));
            likely.map(|(_, voter)| voter.address.clone())
        };
        if node == self.id.node {
            return host_and_port(&self.advertised_address);
        }
        host_and_port(&self.voters.get(&node).cloned().or_else(from_log)?)
    }

    /// Renews a broker's session and watches the connection. If it closes, the broker is probed.
    pub fn record_contact(
        self: &Arc<Self>,
        broker: i32,
        epoch: i64,
        metadata_offset: i64,
        cx: &RequestContext,
    ) {
        let connection = cx.connection_id();
        let is_new = self.liveness.lock().record_contact(
            broker,
            epoch,
            connection,
            metadata_offset,
            self.host.clock().now(),
        );
        if is_new {
            let node = self.clone();
            let closed = cx.closed();
            self.host.spawn("controller broker connection", async move {
                closed.await;
                let disconnected = node.liveness.lock().closed(connection);
                for broker in disconnected {
                    fencing::start_probe(&node, broker, Suspicion::Disconnected);
                }
            });
        }
    }
}

/// Host and port of `host:port`.
pub fn host_and_port(address: &str) -> Option<(Str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((Str::from(host.trim_start_matches('[').trim_end_matches(']')), port.parse().ok()?))
}

/// The error code and message to return for a failed operation.
pub fn error_fields(error: &Error) -> (i16, Option<Str>) {
    let message = match error {
        Error::Refused(refusal) => refusal.text(),
        other => Some(Str::from(other.to_string())),
    };
    (error.code().code(), message)
}
