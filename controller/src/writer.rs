//! The single metadata writer. It combines queued operations into one Raft entry and responds after the entry is
//! applied.
//!
//! ```text
//!   operations (bounded) --> decide(committed + proposed) --> one Proposal --> Raft --> apply --> responses
//!                                  ^                              |
//!                                  '---- resulting image <--------'          at most 2 proposals in flight
//!   quorum changes (one at a time) --> a separate entry, in the same order
//! ```
//!
//! **Invariant:** every decision sees the committed image plus all earlier proposals. Its records enter the log at
//! exactly the offset they were decided for, or not at all. When the controller loses leadership, the state reverts to
//! the committed image. NOT_CONTROLLER means that an operation has no effect, so one with proposed records waits for
//! Raft's verdict.

mod draft;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use host::Host;
use metadata::{Delta, Image, Record};
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::ClientWriteError;
use openraft::rt::Instant as _;
use openraft::{ChangeMembers, EntryPayload, Precondition, ServerState};
use protocol::{ErrorCode, bounds};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use self::draft::{ActiveTerm, Draft};
use crate::cold_start::ColdStart;
use crate::decide::{Context, Decision, Random, Refusal, Settings, await_partner, bootstrap_records};
use crate::peer::PeerAccess;
use crate::publisher::Publisher;
use crate::raft::batches::{self, Stamp};
use crate::raft::runtime::HostInstant;
use crate::raft::timing::Timing;
use crate::raft::types::{Applied, Membership, Metrics, Raft, RaftId, TypeConfig, Voter};

/// The reason why an operation failed or has an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("this is not the active controller")]
    NotController,
    #[error("the controller's operation queue is full")]
    Busy,
    #[error("the operation timed out; it may still be committed")]
    TimedOut,
    #[error("the active controller changed; the operation may still be committed")]
    OutcomeUnknown,
    #[error("internal controller error while handling this request; see the controller's log")]
    Panicked,
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl Error {
    /// The error for a missing cluster permission.
    pub fn not_authorized() -> Error {
        Refusal::new(ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed.").into()
    }

    /// The error for an ACL request when no authorizer is configured.
    pub fn no_authorizer() -> Error {
        Refusal::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.").into()
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Error::NotController => ErrorCode::NotController,
            Error::Busy | Error::TimedOut | Error::OutcomeUnknown => ErrorCode::RequestTimedOut,
            Error::Panicked => ErrorCode::UnknownServerError,
            Error::Refused(refusal) => refusal.code,
        }
    }
}

/// The active controller, as far as this node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Active {
    /// None if there is no active controller.
    pub node_id: Option<i32>,
    pub epoch: i32,
    /// Whether this node is active and has applied everything committed before its epoch.
    pub here: bool,
}

type Written = openraft::raft::ClientWriteResponse<TypeConfig>;
type WriteError = openraft::errors::RaftError<TypeConfig, ClientWriteError<TypeConfig>>;
type Decide = Box<dyn FnOnce(&Context<'_>, &mut Random<'_>) -> Decided + Send>;
type Responder = Box<dyn FnOnce(Result<i64, Error>) + Send>;

struct Decided {
    records: Vec<Record>,
    response: Responder,
}

/// A response that waits for a proposal.
struct Waiter {
    respond: Responder,
    /// Whether the proposal contains a change that this operation has decided.
    has_effect: bool,
}

impl Waiter {
    fn finish(self, outcome: Result<i64, Error>) {
        (self.respond)(outcome.map_err(|error| if self.has_effect { error } else { Error::NotController }));
    }
}

/// An operation in the queue.
struct Operation {
    decide: Decide,
    /// Runs instead of `decide` when this is not the active controller.
    refuse: oneshot::Sender<Error>,
}

/// A change of the quorum itself.
#[derive(Clone, Debug, PartialEq)]
pub enum QuorumChange {
    /// The new voters and observers. At most one voter is added or removed.
    Members(Membership),
    /// A member has a new address.
    Address(RaftId, Voter),
    /// `kraft.version`.
    Level(i16),
}

type DecideChange = Box<dyn FnOnce(&Membership, &Image) -> Result<Option<QuorumChange>, Refusal> + Send>;

/// A queued quorum change.
struct Change {
    decide: DecideChange,
    response: Responder,
}

/// Hands operations to the writer. Cheap to clone.
#[derive(Clone)]
pub struct Writer {
    host: Host,
    operations: mpsc::Sender<Operation>,
    changes: mpsc::Sender<Change>,
    wake: Arc<Notify>,
}

/// The age of the leader's newest request that a majority has acknowledged.
pub(crate) fn quorum_silence(metrics: &Metrics) -> Option<Duration> {
    metrics.last_quorum_acked.as_ref().map(|at| HostInstant::now() - at.into_inner())
}

/// Whether a leader has been without a majority long enough for the others to elect a new one. Raft considers it the
/// leader until it learns of the election, so its brokers would follow stale metadata.
pub(crate) fn is_cut_off(metrics: &Metrics, timing: &Timing) -> bool {
    metrics.state == ServerState::Leader
        && metrics.membership_config.voter_ids().nth(1).is_some()
        && quorum_silence(metrics).is_some_and(|silence| silence > timing.member_timeout())
}

impl Writer {
    /// Wakes the writer to check whether it has lost contact with the majority.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Starts the writer's task.
    pub(crate) fn start(
        PeerAccess { host, timing, .. }: &PeerAccess,
        raft: Raft,
        id: RaftId,
        cold_start: ColdStart,
        publisher: Arc<Publisher>,
        settings: Settings,
        active: watch::Sender<Active>,
    ) -> Writer {
        let (operations, queue) = mpsc::channel(bounds::CONTROLLER_OPERATIONS_MAX);
        let (changes, requested) = mpsc::channel(bounds::CONTROLLER_QUORUM_CHANGES_MAX);
        let (completions, completed) = mpsc::channel(bounds::CONTROLLER_PROPOSALS_IN_FLIGHT_MAX);
        let wake = Arc::<Notify>::default();
        let state = State {
            wake: Arc::clone(&wake),
            host: host.clone(),
            timing: Arc::clone(timing),
            raft,
            id,
            cold_start,
            publisher,
            settings,
            active,
            active_term: None,
            led: None,
            in_flight: BTreeMap::new(),
            changing: None,
            next_proposal: 0,
            turn: oneshot::channel().1,
            completions,
        };
        host.spawn("controller writer", state.run(queue, requested, completed));
        Writer { host: host.clone(), operations, changes, wake }
    }

    /// Changes the quorum. Returns once the change is committed and applied, or if there is nothing to change.
    ///
    /// Dropping the future does not cancel the change.
    pub async fn change_quorum(
        &self,
        decide: impl FnOnce(&Membership, &Image) -> Result<Option<QuorumChange>, Refusal> + Send + 'static,
    ) -> Result<(), Error> {
        let (sender, receiver) = oneshot::channel();
        let response: Responder = Box::new(move |outcome| {
            // The caller may have stopped waiting.
            let _ = sender.send(outcome.map(drop));
        });
        self.changes.try_send(Change { decide: Box::new(decide), response }).map_err(|e| match e {
            mpsc::error::TrySendError::Full(_) => Error::Busy,
            mpsc::error::TrySendError::Closed(_) => Error::NotController,
        })?;
        let outcome = async move { receiver.await.unwrap_or(Err(Error::NotController)) };
        let limit = bounds::CONTROLLER_OPERATION_TIMEOUT;
        self.host.clock().timeout(limit, outcome).await.unwrap_or(Err(Error::TimedOut))
    }

    /// Decides, commits and applies an operation. Returns its result and the metadata end offset that includes it.
    ///
    /// Dropping the future does not cancel the operation.
    pub async fn perform<A: Send + 'static>(
        &self,
        decide: impl FnOnce(&Context<'_>, &mut Random<'_>) -> Result<Decision<A>, Refusal> + Send + 'static,
    ) -> Result<(A, i64), Error> {
        let (sender, receiver) = oneshot::channel();
        let (refuse, refused) = oneshot::channel();
        let decide: Decide = Box::new(move |context, random| match decide(context, random) {
            Ok(Decision { mut records, response }) => {
                records.extend(crate::decide::epochs_for_entries(context, &records));
                let response: Responder = Box::new(move |outcome| {
                    // The caller may have stopped waiting.
                    let _ = sender.send(outcome.map(|end_offset| (response, end_offset)));
                });
                Decided { records, response }
            }
            // A rejection may depend on uncommitted records, so it also waits for their commit.
            Err(refusal) => {
                let response: Responder = Box::new(move |outcome| {
                    let _ = sender.send(Err(outcome.err().unwrap_or(Error::Refused(refusal))));
                });
                Decided { records: Vec::new(), response }
            }
        });
        let operation = Operation { decide, refuse };
        self.operations.try_send(operation).map_err(|e| match e {
            mpsc::error::TrySendError::Full(_) => Error::Busy,
            mpsc::error::TrySendError::Closed(_) => Error::NotController,
        })?;
        let outcome = async move {
            match receiver.await {
                Ok(outcome) => outcome,
                // The operation did not run: the writer sent an error or has stopped.
                Err(_) => Err(refused.await.unwrap_or(Error::NotController)),
            }
        };
        let limit = bounds::CONTROLLER_OPERATION_TIMEOUT;
        self.host.clock().timeout(limit, outcome).await.unwrap_or(Err(Error::TimedOut))
    }
}

struct State {
    wake: Arc<Notify>,
    host: Host,
    timing: Arc<Timing>,
    raft: Raft,
    id: RaftId,
    cold_start: ColdStart,
    publisher: Arc<Publisher>,
    settings: Settings,
    active: watch::Sender<Active>,
    active_term: Option<ActiveTerm>,
    /// The term whose leader change was proposed already.
    led: Option<u64>,
    in_flight: BTreeMap<u64, Vec<Waiter>>,
    /// The proposal that changes the quorum: one at a time.
    changing: Option<u64>,
    next_proposal: u64,
    /// Signals that Raft has received the last proposal, or never will.
    turn: oneshot::Receiver<()>,
    completions: mpsc::Sender<(u64, Result<i64, Error>)>,
}

/// An event that wakes the writer.
enum Event {
    Leadership,
    Completed(u64, Result<i64, Error>),
    Change(Option<Change>),
    Operation(Option<Operation>),
}

impl State {
    async fn run(
        mut self,
        mut queue: mpsc::Receiver<Operation>,
        mut changes: mpsc::Receiver<Change>,
        mut completed: mpsc::Receiver<(u64, Result<i64, Error>)>,
    ) {
        let mut metrics = self.raft.metrics();
        loop {
            self.observe().await;
            let room = self.in_flight.len() < bounds::CONTROLLER_PROPOSALS_IN_FLIGHT_MAX;
            let event = tokio::select! {
                biased;
                changed = metrics.changed() => match changed {
                    Ok(()) => Event::Leadership,
                    // Raft has stopped: nothing can be proposed any more.
                    Err(_) => break,
                },
                () = self.wake.notified() => Event::Leadership,
                Some((proposal, outcome)) = completed.recv() => Event::Completed(proposal, outcome),
                change = changes.recv(), if room && self.changing.is_none() => Event::Change(change),
                operation = queue.recv(), if room => Event::Operation(operation),
            };
            match event {
                Event::Leadership => {}
                Event::Completed(proposal, outcome) => self.complete(proposal, &outcome),
                Event::Change(Some(change)) => self.take_change(change),
                Event::Operation(Some(first)) => self.take(first, &mut queue),
                Event::Change(None) | Event::Operation(None) => break,
            }
        }
        self.stand_down();
        let unfinished = std::mem::take(&mut self.in_flight).into_values().flatten();
        unfinished.for_each(|waiter| waiter.finish(Err(Error::OutcomeUnknown)));
        self.publish_active(Active::default());
    }

    /// Activates or deactivates this controller according to Raft's state.
    async fn observe(&mut self) {
        let metrics = self.raft.metrics();
        let (leader, term, state, applied_term) = {
            let now = metrics.borrow_watched();
            let applied_term = now.last_applied.map(|id| id.leader_id.term);
            let leader = now.current_leader.filter(|_| !is_cut_off(&now, &self.timing));
            (leader, now.current_term, now.state, applied_term)
        };
        let leads = state == ServerState::Leader && leader == Some(self.id);
        if self.active_term.as_ref().is_some_and(|s| !leads || s.term != term) {
            self.stand_down();
        }
        // The first entry of this term is applied, and so is everything before it: decisions see all that was committed.
        if leads && self.active_term.is_none() && applied_term == Some(term) && self.in_flight.is_empty() {
            self.stand_up(term).await;
        }
        let epoch = i32::try_from(term).expect("a term counts elections");
        self.publish_active(Active {
            node_id: leader.map(|id| id.node),
            epoch,
            here: self.active_term.is_some(),
        });
    }

    fn publish_active(&self, now: Active) {
        self.active.send_if_modified(|active| std::mem::replace(active, now) != now);
    }

    async fn stand_up(&mut self, term: u64) {
        let image = self.publisher.committed().image;
        self.active_term = Some(ActiveTerm { term, image: image.clone() });
        if self.led == Some(term) {
            return;
        }
        self.led = Some(term);
        tracing::info!(epoch = term, "this node is the active controller");
        let voters: Vec<RaftId> = self.raft.voter_ids().collect();
        // If the term ends meanwhile, the proposal is rejected.
        let must_wait = self.cold_start.must_wait(&image, &voters).await;
        let stamp = self.stamp(term);
        let mut draft = self.active_term.as_ref().expect("it was set above").draft();
        draft.control(batches::leader_change(draft.base_offset, stamp, self.id.node, &voters));
        if draft.delta.image().features.iter().next().is_none() {
            if self.settings.dynamic_quorum {
                draft.raise(batches::DYNAMIC_VOTERS, stamp);
            }
            let context = Context { image: draft.delta.image(), settings: &self.settings };
            let records = bootstrap_records(&context);
            draft.add(&records);
        }
        if must_wait {
            let record = await_partner(&Context { image: draft.delta.image(), settings: &self.settings });
            draft.add(record.as_slice());
        }
        self.propose(draft, Vec::new());
    }

    fn stamp(&self, term: u64) -> Stamp {
        let epoch = i32::try_from(term).expect("a term counts elections");
        Stamp { epoch, timestamp_ms: self.host.clock().wall_ms() }
    }

    fn stand_down(&mut self) {
        if let Some(active_term) = self.active_term.take() {
            tracing::info!(epoch = active_term.term, "this node is no longer the active controller");
        }
        for waiters in self.in_flight.values_mut() {
            let unaffected = waiters.extract_if(.., |waiter| !waiter.has_effect);
            unaffected.for_each(|waiter| waiter.finish(Err(Error::NotController)));
        }
    }

    /// Decides everything that is queued, and proposes it as one entry.
    fn take(&mut self, first: Operation, queue: &mut mpsc::Receiver<Operation>) {
        let Some(active_term) = &mut self.active_term else {
            // The caller may have stopped waiting.
            let _ = first.refuse.send(Error::NotController);
            return;
        };
        let mut draft = active_term.draft();
        let mut responders = Vec::new();
        let entropy = self.host.entropy();
        let mut next = Some(first);
        while let Some(operation) = next {
            let mut number = || entropy.u64();
            let context = Context { image: draft.delta.image(), settings: &self.settings };
            // A decision has no side effects, so a panic fails only its request. Failover would repeat the panic.
            let decided =
                self.host.attempt("decision", || (operation.decide)(&context, &mut Random(&mut number)));
            match decided {
                Some(decided) => {
                    self.publisher.activity.count_elections(&decided.records);
                    draft.add(&decided.records);
                    responders
                        .push(Waiter { respond: decided.response, has_effect: !decided.records.is_empty() });
                }
                // The caller may have stopped waiting.
                None => drop(operation.refuse.send(Error::Panicked)),
            }
            next = if draft.is_full() { None } else { queue.try_recv().ok() };
        }
        self.propose(draft, responders);
    }

    /// Proposes one entry. If it has no records, its responses wait for the earlier proposals that they depend on.
    fn propose(&mut self, draft: Draft, responders: Vec<Waiter>) {
        if draft.is_empty() {
            match self.in_flight.last_entry() {
                Some(mut last) => last.get_mut().extend(responders),
                None => responders.into_iter().for_each(|waiter| waiter.finish(Ok(draft.base_offset))),
            }
            return;
        }
        let term = self.active_term.as_ref().expect("only the active controller proposes").term;
        let (proposal, image) = draft.finish(term, self.stamp(term));
        self.active_term = Some(ActiveTerm { term, image });
        let raft = self.raft.clone();
        self.submit(responders, async move { raft.client_write(proposal).await });
    }

    /// Decides a quorum change against the current membership, and proposes it as a separate entry.
    fn take_change(&mut self, Change { decide, response }: Change) {
        let Some(active_term) = &self.active_term else {
            return response(Err(Error::NotController));
        };
        let term = active_term.term;
        let mut delta = Delta::new(&active_term.image);
        let members = self.raft.metrics().borrow_watched().membership_config.clone();
        let change = match decide(members.membership(), &active_term.image) {
            Ok(Some(change)) => change,
            Ok(None) => return response(Ok(active_term.image.end_offset)),
            Err(refusal) => return response(Err(refusal.into())),
        };
        self.changing = Some(self.next_proposal);
        let response = Waiter { respond: response, has_effect: true };
        let raft = self.raft.clone();
        // Reject the change if the membership has changed since the decision.
        let only_after = [Precondition::LastMembershipLogId { last_membership_log_id: *members.log_id() }];
        match change {
            QuorumChange::Level(level) => {
                let mut draft = active_term.draft();
                draft.raise(level, self.stamp(term));
                return self.propose(draft, vec![response]);
            }
            QuorumChange::Members(members) => self.submit(vec![response], async move {
                raft.append_membership(members, EntryPayload::Blank, only_after).await
            }),
            QuorumChange::Address(id, voter) => self.submit(vec![response], async move {
                let moved = ChangeMembers::SetNodes(BTreeMap::from([(id, voter)]));
                raft.change_membership(moved, true).await
            }),
        }
        // Every voter derives the records of a membership entry itself.
        delta.skip_offsets(batches::RECORDS_OF_MEMBERSHIP);
        self.active_term = Some(ActiveTerm { term, image: delta.finish() });
    }

    /// Submits an entry to Raft, in order. Its responses are sent once it is applied.
    fn submit(
        &mut self,
        responders: Vec<Waiter>,
        write: impl Future<Output = Result<Written, WriteError>> + Send + 'static,
    ) {
        let number = self.next_proposal;
        self.next_proposal += 1;
        self.in_flight.insert(number, responders);
        let completions = self.completions.clone();
        let (handed_over, next_turn) = oneshot::channel();
        let turn = std::mem::replace(&mut self.turn, next_turn);
        let activity = Arc::clone(&self.publisher.activity);
        let clock = self.host.clock().clone();
        let began = clock.now();
        self.host.spawn("controller proposal", async move {
            // Tasks run in any order, and a proposal that overtakes another is rejected for its base offset.
            let _ = turn.await;
            let mut writing = std::pin::pin!(write);
            let first = std::future::poll_fn(|cx| Poll::Ready(writing.as_mut().poll(cx))).await;
            let _ = handed_over.send(());
            let written = match first {
                Poll::Ready(written) => written,
                Poll::Pending => writing.await,
            };
            let outcome = match written.map(|written| written.data) {
                Ok(Applied { accepted: true, end_offset }) => Ok(end_offset),
                Ok(_) => Err(Error::NotController),
                Err(error) => {
                    tracing::info!(%error, "a proposal was not committed");
                    // Another voter may still commit an entry that this one has discarded.
                    let is_rejected = error
                        .api_error()
                        .is_some_and(|error| !matches!(error, ClientWriteError::LogEntryDiscarded(_)));
                    Err(if is_rejected { Error::NotController } else { Error::OutcomeUnknown })
                }
            };
            outcome.iter().for_each(|_| activity.count_commit(clock.now() - began));
            // The writer is gone when the controller stops.
            let _ = completions.send((number, outcome)).await;
        });
    }

    fn complete(&mut self, proposal: u64, outcome: &Result<i64, Error>) {
        let responders = self.in_flight.remove(&proposal).unwrap_or_default();
        self.changing = self.changing.filter(|changing| *changing != proposal);
        responders.into_iter().for_each(|waiter| waiter.finish(outcome.clone()));
        if outcome.is_err() {
            // Later decisions depend on the failed proposal.
            self.stand_down();
        }
    }
}
