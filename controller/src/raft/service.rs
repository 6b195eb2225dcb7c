//! Receives private requests, passes them to openraft and returns its responses.
//!
//! **Invariant:** a request for another cluster or directory id is rejected before it reaches openraft.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use host::{Clock, Host, Instant, Mutex};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Infallible;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse};
use protocol::{ClusterId, Uuid, bounds};
use tokio::sync::watch;

use super::rpc::{self, AppendResponse, Header, Request, Response, SnapshotPart};
use super::state_machine::Checkpoint;
use super::timing::Timing;
use super::types::{Raft, RaftId, Snapshot, TypeConfig, Vote, Voter};
use crate::writer::is_cut_off;

const DIVERGED: &str = "the active controller lacks metadata that this controller has committed; probably a voter was restored \
    from an older copy. See \"A controller from an older copy\" in docs/operating/disasters.md";

/// Handles requests from other voters.
#[derive(Clone)]
pub struct Service {
    raft: Raft,
    id: RaftId,
    /// The incarnation id, generated at process start.
    life: Uuid,
    cluster_id: ClusterId,
    clock: Clock,
    timing: Arc<Timing>,
    /// The time of the last message from a leader.
    heard_at: Arc<Mutex<Option<Instant>>>,
    incoming: Arc<Mutex<Incoming>>,
    /// Stops the controller, because its configuration or its log does not match the quorum.
    pub(crate) fatal_error: watch::Sender<Option<String>>,
}

/// A partly received snapshot and its sender. Parts from different leaders must not be mixed.
#[derive(Default)]
struct Incoming {
    sender: Option<(Vote, i64)>,
    bytes: BytesMut,
}

type Error = openraft::errors::RaftError<TypeConfig, Infallible>;

impl Service {
    pub fn new(host: &Host, raft: Raft, id: RaftId, cluster_id: ClusterId, timing: Arc<Timing>) -> Service {
        let clock = host.clock().clone();
        let life = Uuid::from_random(|| host.entropy().u128());
        Service {
            raft,
            id,
            life,
            cluster_id,
            clock,
            timing,
            heard_at: Arc::default(),
            incoming: Arc::default(),
            fatal_error: watch::Sender::new(None),
        }
    }

    pub fn life(&self) -> Uuid {
        self.life
    }

    /// The time since the last message from a leader.
    pub fn silence(&self) -> Duration {
        let heard_at = *self.heard_at.lock();
        heard_at.map_or(Duration::MAX, |heard_at| self.clock.now() - heard_at)
    }

    fn heard(&self) {
        *self.heard_at.lock() = Some(self.clock.now());
    }

    /// Handles an encoded private request. `observe` admits an observer.
    pub async fn serve<Fut: Future<Output = Response>>(
        &self,
        request: Bytes,
        observe: impl FnOnce(RaftId, Voter) -> Fut,
    ) -> Bytes {
        let response = match rpc::decode_request(request) {
            Ok((header, request)) => self.handle(header, request, observe).await,
            Err(error) => Response::Refused(error.to_string()),
        };
        rpc::encode_response(&response)
    }

    async fn handle<Fut: Future<Output = Response>>(
        &self,
        header: Header,
        request: Request,
        observe: impl FnOnce(RaftId, Voter) -> Fut,
    ) -> Response {
        if header.cluster_id != self.cluster_id {
            return Response::AnotherCluster(self.cluster_id.clone());
        }
        if header.to.is_some_and(|to| to != self.id) {
            return Response::Refused(format!("the receiver is a different voter: {}", self.id));
        }
        if let Request::Observe { address } = request {
            return observe(header.from, Voter { address }).await;
        }
        match self.dispatch(header.from, request).await {
            Ok(response) => response,
            Err(error) => Response::Refused(error.to_string()),
        }
    }

    async fn dispatch(&self, from: RaftId, request: Request) -> Result<Response, Error> {
        Ok(match request {
            Request::Hello => {
                let initialized = self.raft.is_initialized().await.map_err(Error::Fatal)?;
                tracing::debug!(%from, initialized, "received an identity request from another controller");
                Response::Hello { id: self.id, life: self.life, initialized }
            }
            Request::Append(append) if self.contradicts_applied(&append) => {
                self.fatal_error.send_replace(Some(DIVERGED.to_owned()));
                Response::Refused(DIVERGED.to_owned())
            }
            Request::Append(append) => {
                let handling = self.timing.handle(append.vote);
                let response = match self.raft.append_entries(append).await? {
                    Ok(_) => AppendResponse::Success,
                    Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
                    Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
                };
                // A sender with an outdated vote is no longer the leader.
                if !matches!(response, AppendResponse::HigherVote(_)) {
                    self.heard();
                    handling.accept();
                }
                Response::Append(response)
            }
            Request::Vote(vote) => Response::Vote(self.vote(vote).await?),
            Request::PreVote(vote) => Response::Vote(self.pre_vote(vote).await?),
            Request::TransferLeader(transfer) => self.transfer(transfer).await?,
            Request::Snapshot(part) => {
                self.heard();
                self.snapshot(part).await?
            }
            Request::Observe { .. } => unreachable!("it is handled above"),
        })
    }

    /// Whether the current leader has other entries in place of applied ones. openraft would continue after them.
    fn contradicts_applied(&self, append: &AppendEntriesRequest<TypeConfig>) -> bool {
        let metrics = self.raft.metrics();
        let own = metrics.borrow_watched();
        let mut sent = append.prev_log_id.into_iter().chain(append.entries.iter().map(|entry| entry.log_id));
        append.vote.leader_id.term >= own.current_term
            && own
                .last_applied
                .is_some_and(|applied| sent.any(|id| id.index <= applied.index && id > applied))
    }

    /// Whether a candidate would replace a leader that works. That leader may be this node.
    async fn has_leader(&self) -> Result<bool, Error> {
        let state = self.raft.with_raft_state(|state| state.server_state).await.map_err(Error::Fatal)?;
        Ok(match state {
            ServerState::Leader => !is_cut_off(&self.raft.metrics().borrow_watched(), &self.timing),
            _ => self.timing.has_recent_contact(),
        })
    }

    /// Applies openraft's rules, but with `has_leader` in place of its lease.
    async fn pre_vote(&self, request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, Error> {
        let (term, last_log_id) = (request.vote.leader_id.term, request.last_log_id);
        let mut own = self.raft.pre_vote(request).await?;
        let is_eligible =
            own.vote_granted || term > own.vote.leader_id.term && last_log_id >= own.last_log_id;
        own.vote_granted = is_eligible && !self.has_leader().await?;
        Ok(own)
    }

    async fn vote(&self, mut request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, Error> {
        if request.leadership_transfer_from.is_none() && self.has_leader().await? {
            let mut own = self.raft.pre_vote(request).await?;
            own.vote_granted = false;
            return Ok(own);
        }
        // This only makes openraft ignore its lease. It still compares the votes and the logs.
        let own_vote = self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(Error::Fatal)?;
        request.leadership_transfer_from = Some(own_vote);
        let handling = self.timing.handle(request.vote);
        let response = self.raft.vote(request).await?;
        if response.vote_granted {
            handling.accept();
        }
        Ok(response)
    }

    async fn transfer(&self, transfer: TransferLeaderRequest<TypeConfig>) -> Result<Response, Error> {
        let accepted = self.raft.handle_transfer_leader(transfer).await.map_err(Error::Fatal)?;
        Ok(Response::TransferLeader(accepted.is_ok()))
    }

    async fn snapshot(&self, part: SnapshotPart) -> Result<Response, Error> {
        let whole = match self.gather(&part) {
            Ok(None) => return Ok(Response::SnapshotPart),
            Ok(Some(whole)) => whole,
            Err(why) => return Ok(Response::Refused(why)),
        };
        let checkpoint = Checkpoint { end_offset: part.end_offset, epoch: part.epoch, bytes: whole };
        let snapshot = Snapshot { meta: part.meta, snapshot: checkpoint };
        let installed = self.raft.install_full_snapshot(part.vote, snapshot).await.map_err(Error::Fatal)?;
        Ok(Response::Snapshot(installed.vote))
    }

    /// Collects a part and returns the snapshot once it is complete. After an out-of-order part, the transfer must
    /// restart.
    fn gather(&self, part: &SnapshotPart) -> Result<Option<Bytes>, String> {
        let mut incoming = self.incoming.lock();
        let sender = Some((part.vote, part.end_offset));
        if part.position == 0 {
            *incoming = Incoming { sender, bytes: BytesMut::new() };
        }
        if incoming.sender != sender || part.position != incoming.bytes.len() as u64 {
            *incoming = Incoming::default();
            return Err("a part of a snapshot is missing".to_owned());
        }
        if incoming.bytes.len() + part.bytes.len() > bounds::CONTROLLER_SNAPSHOT_BYTES_MAX {
            *incoming = Incoming::default();
            return Err("the snapshot is too large".to_owned());
        }
        incoming.bytes.extend_from_slice(&part.bytes);
        Ok(part.last.then(|| std::mem::take(&mut *incoming).bytes.freeze()))
    }
}
