//! openraft's network layer: sends private requests to the other voters' controller listeners.
//!
//! **Invariant:** a connection carries one request at a time and is closed after any failure, so a response is never
//! matched to the wrong request. openraft uses separate clients for log entries, heartbeats and snapshots, so a slow
//! fsync or a large snapshot does not delay heartbeats.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::Mutex;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use protocol::{ClusterId, Uuid, bounds};

use super::rpc::{self, AppendResponse, Header, Request, Response, SnapshotPart};
use super::state_machine::Checkpoint;
use super::types::{LogId, Membership, RaftId, Snapshot, TypeConfig, Vote, Voter};
use crate::peer::{Peer, PeerAccess};

/// The last part is installed before its response.
const SNAPSHOT_PART_LIMIT: Duration = Duration::from_secs(10);

/// The addresses of the quorum members.
pub struct Addresses {
    /// From `controller.quorum.voters`. These override the addresses in the log, so that a voter can move.
    given: BTreeMap<i32, String>,
    learned: Mutex<Learned>,
}

/// Addresses discovered since start-up.
#[derive(Default)]
struct Learned {
    in_log: BTreeMap<RaftId, String>,
    /// The addresses where controllers were seen, regardless of the log. If a majority has moved, the voters must reach
    /// each other before they can write the new addresses to the log.
    seen: BTreeMap<RaftId, String>,
    /// The address at which a member last failed to respond.
    silent: BTreeMap<RaftId, String>,
    /// The outcome of the last request for a node's vote.
    votes: BTreeMap<i32, String>,
}

impl Addresses {
    pub fn new(given: BTreeMap<i32, String>) -> Addresses {
        Addresses { given, learned: Mutex::default() }
    }

    /// Updates the addresses from the membership in the log.
    pub fn follow(&self, membership: &Membership) {
        let now = membership.nodes().map(|(id, voter)| (*id, voter.address.clone())).collect();
        self.learned.lock().in_log = now;
    }

    /// Records that a controller listens at `address`.
    pub fn see(&self, id: RaftId, address: &str) {
        let mut learned = self.learned.lock();
        if learned.seen.len() < SEEN_MAX || learned.seen.contains_key(&id) {
            learned.seen.insert(id, address.to_owned());
        }
    }

    /// Describes the outcome of the last request for a member's vote.
    pub(super) fn last_vote(&self, id: &RaftId) -> String {
        self.learned.lock().votes.get(&id.node).cloned().unwrap_or_else(|| "no response yet".to_owned())
    }

    /// A member's registered address, or the address where it was last seen if the registered one does not respond.
    pub(crate) fn of(&self, id: &RaftId) -> Option<String> {
        let learned = self.learned.lock();
        let registered = self.given.get(&id.node).or_else(|| learned.in_log.get(id));
        let known = [registered, learned.seen.get(id)];
        let silent = learned.silent.get(id);
        let responsive = known.into_iter().flatten().find(|address| Some(*address) != silent);
        responsive.or(registered).cloned()
    }
}

/// The maximum number of addresses tracked in addition to those in the log.
const SEEN_MAX: usize = 2 * bounds::CONTROLLER_OBSERVERS_MAX;

/// A request in flight. Dropping it before a response, as openraft does on a time-out, marks the address as
/// unresponsive.
struct InFlight<'a> {
    addresses: &'a Addresses,
    target: RaftId,
    address: String,
    has_response: bool,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let silent = &mut self.addresses.learned.lock().silent;
        if !self.has_response {
            silent.insert(self.target, std::mem::take(&mut self.address));
        } else if silent.get(&self.target) == Some(&self.address) {
            silent.remove(&self.target);
        }
    }
}

/// Creates clients for other voters.
#[derive(Clone)]
pub struct Network {
    pub access: PeerAccess,
    pub cluster_id: ClusterId,
    pub id: RaftId,
    pub addresses: Arc<Addresses>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: RaftId, node: &Voter) -> Client {
        let address = self.addresses.of(&target).unwrap_or_else(|| node.address.clone());
        let header = Header { cluster_id: self.cluster_id.clone(), from: self.id, to: Some(target) };
        let peer = Peer::new(&self.access, address);
        Client { header, target, addresses: self.addresses.clone(), access: self.access.clone(), peer }
    }
}

/// A client of one voter.
pub struct Client {
    header: Header,
    target: RaftId,
    addresses: Arc<Addresses>,
    access: PeerAccess,
    peer: Peer,
}

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("request rejected: {0}")]
    Refused(String),
    #[error("the other controller belongs to cluster {0}")]
    AnotherCluster(ClusterId),
    #[error("the controller at {0} is running with the same node.id")]
    IdTaken(String),
    #[error("the response does not match the request")]
    Unexpected,
}

impl From<CallError> for RPCError<TypeConfig> {
    fn from(error: CallError) -> Self {
        match error {
            // The expected voter is not at this address: openraft backs off before it retries.
            CallError::Io(e) => RPCError::Unreachable(Unreachable::new(&e)),
            CallError::Refused(why) => RPCError::Unreachable(Unreachable::from_string(why)),
            CallError::AnotherCluster(_) | CallError::IdTaken(_) => {
                RPCError::Unreachable(Unreachable::new(&error))
            }
            CallError::Unexpected => RPCError::Network(NetworkError::new(&error)),
        }
    }
}

impl Client {
    async fn call(&mut self, request: &Request, limit_min: Duration) -> Result<Response, CallError> {
        // openraft reuses a client while its target is a member, even if the address changes.
        if let Some(moved) = self.addresses.of(&self.target).filter(|address| address != self.peer.address())
        {
            self.peer = Peer::new(&self.access, moved);
        }
        let address = self.peer.address().to_owned();
        let mut in_flight =
            InFlight { addresses: &self.addresses, target: self.target, address, has_response: false };
        let result = call(&mut self.peer, &self.header, request, limit_min).await;
        in_flight.has_response = result.is_ok();
        result
    }

    async fn request_vote(
        &mut self,
        request: Request,
        own_log: Option<LogId>,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let result = self.call(&request, Duration::ZERO).await.and_then(|response| match response {
            Response::Vote(response) => Ok(response),
            _ => Err(CallError::Unexpected),
        });
        let outcome = match &result {
            Ok(response) if response.vote_granted => "granted".to_owned(),
            Ok(response) if response.last_log_id > own_log => "refused, because its log is newer".to_owned(),
            Ok(_) => "refused, because it follows another leader or candidate".to_owned(),
            Err(error) => format!("{error} (at {})", self.peer.address()),
        };
        self.addresses.learned.lock().votes.insert(self.target.node, outcome);
        if result.is_ok() {
            self.access.timing.record_response(self.peer.response_time());
        }
        // openraft creates a client for each vote.
        self.peer.release();
        Ok(result?)
    }

    async fn send_snapshot(&mut self, vote: Vote, snapshot: Snapshot) -> Result<Vote, CallError> {
        let Checkpoint { end_offset, epoch, bytes } = snapshot.snapshot;
        let mut position = 0;
        loop {
            let part = bytes
                .slice(position..bytes.len().min(position + bounds::CONTROLLER_SNAPSHOT_CHUNK_BYTES_MAX));
            let next = position + part.len();
            let last = next == bytes.len();
            let meta = snapshot.meta.clone();
            let bytes = part;
            let part = SnapshotPart { vote, meta, end_offset, epoch, position: position as u64, bytes, last };
            match self.call(&Request::Snapshot(part), SNAPSHOT_PART_LIMIT).await? {
                Response::Snapshot(vote) => return Ok(vote),
                Response::SnapshotPart if !last => position = next,
                _ => return Err(CallError::Unexpected),
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = Checkpoint;

    async fn append_entries(
        &mut self,
        append: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (previous, last) = (append.prev_log_id, append.last_log_id());
        let result = match (self.call(&Request::Append(append), Duration::ZERO).await?, previous) {
            (Response::Append(AppendResponse::Success), _) => Ok(last),
            (Response::Append(AppendResponse::Conflict), Some(log_id)) => {
                Err(AppendError::Conflict { log_id, hint: None })
            }
            (Response::Append(AppendResponse::HigherVote(vote)), _) => Err(AppendError::HigherVote(vote)),
            _ => return Err(CallError::Unexpected.into()),
        };
        self.access.timing.record_response(self.peer.response_time());
        Ok(result)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let own_log = request.last_log_id;
        self.request_vote(Request::Vote(request), own_log).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let own_log = request.last_log_id;
        self.request_vote(Request::PreVote(request), own_log).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => Err(StreamingError::Unreachable(Unreachable::new(&error))),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        transfer: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.call(&Request::TransferLeader(transfer), Duration::ZERO).await? {
            Response::TransferLeader(_) => Ok(Ok(())),
            _ => Err(CallError::Unexpected.into()),
        }
    }

    /// The first retries are quick, because a voter restarts within a second.
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(
            [50, 100, 200].into_iter().chain(std::iter::repeat(250)).map(Duration::from_millis),
        ))
    }
}

/// The identity of the controller at an address.
#[derive(Clone, Copy, Debug)]
pub struct There {
    pub id: RaftId,
    /// The incarnation id of the process.
    pub life: Uuid,
    /// Whether the controller has a log.
    pub initialized: bool,
}

/// Requests the identity of the controller at an address. `from` is the sender.
pub async fn hello(
    access: &PeerAccess,
    address: &str,
    cluster_id: &ClusterId,
    from: RaftId,
) -> Result<There, CallError> {
    let header = Header { cluster_id: cluster_id.clone(), from, to: None };
    match call_once(access, address, header, &Request::Hello).await? {
        Response::Hello { id, life, initialized } => Ok(There { id, life, initialized }),
        _ => Err(CallError::Unexpected),
    }
}

/// The response to a request to become an observer.
pub enum ObserverResponse {
    Accepted,
    /// The controller is not active. Contains the active controller's address, if known.
    Elsewhere(Option<String>),
}

/// Requests that the controller at `address` replicate its log to `from`, which listens at `own`.
pub async fn observe(
    access: &PeerAccess,
    address: &str,
    cluster_id: &ClusterId,
    from: RaftId,
    own: &str,
) -> Result<ObserverResponse, CallError> {
    let request = Request::Observe { address: own.to_owned() };
    let header = Header { cluster_id: cluster_id.clone(), from, to: None };
    match call_once(access, address, header, &request).await? {
        Response::Observing => Ok(ObserverResponse::Accepted),
        Response::NotObserving { leader } => Ok(ObserverResponse::Elsewhere(leader)),
        _ => Err(CallError::Unexpected),
    }
}

async fn call_once(
    access: &PeerAccess,
    address: &str,
    header: Header,
    request: &Request,
) -> Result<Response, CallError> {
    call(&mut Peer::new(access, address.to_owned()), &header, request, Duration::ZERO).await
}

/// Sends one request and returns the response. A rejection is returned as an error.
async fn call(
    peer: &mut Peer,
    header: &Header,
    request: &Request,
    limit_min: Duration,
) -> Result<Response, CallError> {
    let bytes = peer.call(rpc::encode_request(header, request), limit_min).await?;
    match rpc::decode_response(bytes).map_err(io::Error::other)? {
        Response::Refused(why) => Err(CallError::Refused(why)),
        Response::AnotherCluster(cluster_id) => Err(CallError::AnotherCluster(cluster_id)),
        Response::IdTaken { address } => Err(CallError::IdTaken(address)),
        response => Ok(response),
    }
}
