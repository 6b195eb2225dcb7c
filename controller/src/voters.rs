//! Quorum membership changes at run time (KIP-853), and the background task that maintains the membership.
//!
//! ```text
//!   a controller receives no log --> it asks to become an observer --> Raft sends it the log
//!   AddRaftVoter    --> verify the id at the address --> observer --> caught up --> voter
//!   RemoveRaftVoter --> observer, if still running; an active controller that removes itself transfers leadership
//!   a voter lost its disk or its store --> observer --> caught up --> its old id becomes a vacancy --> it fills that
//! ```
//!
//! Kafka's observers pull the log with Fetch. openraft pushes the log to its learners, so observers here are non-voting
//! members.
//!
//! **Invariant:** one voter is added or removed at a time, and only after the previous change is committed. A new voter
//! catches up before it votes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use host::Instant;
use metadata::Image;
use metadata::features::KRAFT_VERSION;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use openraft::rt::Instant as _;
use protocol::{CollectMap, ErrorCode, bounds};

use crate::decide::{self, Refusal};
use crate::node::Node;
use crate::observing::{Refused, announce_self, request_to_observe};
use crate::raft::network::{CallError, There, hello};
use crate::raft::rpc::Response;
use crate::raft::runtime::HostInstant;
use crate::raft::types::{Membership, Metrics, RaftId, Voter};
use crate::writer::{Error, QuorumChange};
use crate::{quorum_check, takeover};

/// The interval between quorum checks.
const ROUND: Duration = Duration::from_millis(500);
/// The interval between auto-join attempts.
const JOIN_WAIT: Duration = Duration::from_secs(2);

/// The retriable error for a change that timed out.
fn timed_out(message: impl Into<String>) -> Error {
    Refusal::new(ErrorCode::RequestTimedOut, message).into()
}

/// A guard that allows only one voter change at a time.
struct Changing<'a>(&'a Node);

impl<'a> Changing<'a> {
    fn begin(node: &'a Node) -> Result<Changing<'a>, Error> {
        if node.changing.swap(true, Ordering::SeqCst) {
            let message = "Request timed out waiting for leader to handle previous voter change request";
            return Err(timed_out(message));
        }
        Ok(Changing(node))
    }
}

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        self.0.changing.store(false, Ordering::SeqCst);
    }
}

fn voters_of(membership: &Membership) -> BTreeSet<RaftId> {
    membership.voter_ids().collect()
}

fn nodes_of(membership: &Membership) -> BTreeMap<RaftId, Voter> {
    membership.nodes().map(|(id, node)| (*id, node.clone())).collect_map()
}

fn members(voters: BTreeSet<RaftId>, nodes: BTreeMap<RaftId, Voter>) -> QuorumChange {
    let members = Membership::new(vec![voters], nodes).expect("every voter has a node, and there is one");
    QuorumChange::Members(members)
}

/// The time since a member last responded to the leader.
pub(crate) fn silence(metrics: &Metrics, id: &RaftId) -> Option<Duration> {
    let acknowledged = metrics.heartbeat.as_ref()?.get(id).copied().flatten()?;
    Some(HostInstant::now() - acknowledged.into_inner())
}

/// The ids of the voters that do not respond to this active controller. Brokers report them as problems.
pub(crate) fn absent(node: &Node) -> Vec<i32> {
    const SILENCE_MAX: Duration = Duration::from_secs(10);
    let metrics = node.metrics();
    let voters = metrics.membership_config.membership().voter_ids();
    voters.filter(|id| !is_alive(&metrics, id, SILENCE_MAX)).map(|id| id.node).collect()
}

fn is_alive(metrics: &Metrics, id: &RaftId, timeout: Duration) -> bool {
    *id == metrics.id || silence(metrics, id).is_some_and(|silence| silence < timeout)
}

/// Another live member with the same node id. A node that lost its disk no longer responds under its old directory id.
fn twin(metrics: &Metrics, id: RaftId, timeout: Duration) -> Option<Voter> {
    let mut members = metrics.membership_config.membership().nodes();
    let twin = members
        .find(|(other, _)| other.node == id.node && **other != id && is_alive(metrics, other, timeout));
    twin.map(|(_, node)| node.clone())
}

impl Node {
    pub(crate) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    /// A member that has responded within this time counts as alive.
    fn member_timeout(&self) -> Duration {
        self.access.timing.member_timeout()
    }

    fn check_active(&self) -> Result<(), Error> {
        if self.active().here { Ok(()) } else { Err(Error::NotController) }
    }

    fn check(
        &self,
        decide: impl FnOnce(&Image, &BTreeSet<RaftId>) -> Result<(), Refusal>,
    ) -> Result<(), Error> {
        let voters = voters_of(self.metrics().membership_config.membership());
        Ok(decide(&self.publisher.committed().image, &voters)?)
    }

    /// Finalizes a level of `kraft.version`.
    pub async fn raise_kraft_version(&self, level: i16) -> Result<(), Error> {
        let raise = move |_: &Membership, image: &Image| {
            Ok((image.features.level(KRAFT_VERSION) < level).then_some(QuorumChange::Level(level)))
        };
        self.writer.change_quorum(raise).await
    }

    /// Adds the controller at `address` as a voter. Without `until_committed`, returns once the checks have passed and
    /// the change has started.
    pub async fn add_voter(
        self: &Arc<Self>,
        new: RaftId,
        address: String,
        limit: Duration,
        until_committed: bool,
    ) -> Result<(), Error> {
        self.check_active()?;
        let changing = Changing::begin(self)?;
        self.check(|image, voters| decide::add_voter(image, voters, new).map(drop))?;
        let greeted =
            self.host.clock().timeout(limit, hello(&self.access, &address, &self.cluster_id, self.id));
        match greeted.await.unwrap_or_else(|_| Err(CallError::Io(std::io::ErrorKind::TimedOut.into()))) {
            Ok(there) if there.id == new => {}
            Ok(There { id, .. }) => {
                return Err(timed_out(format!("The controller at {address} is {id}, not {new}")));
            }
            Err(error) => {
                let message =
                    format!("New voter {new} at {address} is not ready to receive requests: {error}");
                return Err(timed_out(message));
            }
        }
        self.let_observe(new, Voter { address }).await?;
        self.catch_up(new, limit.min(bounds::CONTROLLER_VOTER_CATCH_UP_WAIT)).await?;
        if until_committed {
            return self.seat(new).await;
        }
        drop(changing);
        let node = self.clone();
        self.host.spawn("controller add voter", async move {
            if let Err(error) = node.seat(new).await {
                tracing::warn!(%error, "failed to add voter {new}");
            }
        });
        Ok(())
    }

    /// Promotes an observer to a voter.
    async fn seat(&self, new: RaftId) -> Result<(), Error> {
        let change = move |membership: &Membership, image: &Image| {
            let voters = decide::add_voter(image, &voters_of(membership), new)?;
            let mut nodes = nodes_of(membership);
            nodes.remove(&RaftId::vacancy(new.node));
            if !nodes.contains_key(&new) {
                return Err(Refusal::new(
                    ErrorCode::RequestTimedOut,
                    "the new voter is no longer an observer",
                ));
            }
            Ok(Some(members(voters, nodes)))
        };
        self.writer.change_quorum(change).await
    }

    /// Records the members' replication progress.
    fn update_progress(&self, metrics: &Metrics) {
        let now = self.host.clock().now();
        let offset = |index: Option<u64>| index.map_or(0, |index| self.publisher.end_offset_of(index));
        let end = offset(metrics.last_log_index);
        let mut progress = self.progress.lock();
        let matched = metrics.replication.iter().flatten();
        let former = std::mem::take(&mut *progress);
        for (id, matched) in matched {
            let mut of_member = former.get(id).copied().unwrap_or_default();
            of_member.update(offset(matched.map(|log_id| log_id.index)), end, now);
            progress.insert(*id, of_member);
        }
    }

    /// When a member was last caught up. None if this leader has never seen that.
    pub fn caught_up(&self, id: &RaftId) -> Option<Instant> {
        self.progress.lock().get(id)?.caught_up()
    }

    /// Waits until an observer reaches the log end as of this call.
    async fn catch_up(&self, id: RaftId, limit: Duration) -> Result<(), Error> {
        let mut watched = self.raft.metrics();
        let target = watched.borrow_watched().last_log_index;
        let there = async {
            loop {
                let (leads, matched) = {
                    let now = watched.borrow_watched();
                    let replication = now.replication.as_ref();
                    let matched = replication.and_then(|r| r.get(&id).copied().flatten());
                    (now.state == ServerState::Leader, matched.map(|log_id| log_id.index))
                };
                match leads {
                    false => return Err(Error::NotController),
                    true if matched >= target => return Ok(()),
                    true => watched.changed().await.map_err(|_| Error::NotController)?,
                }
            }
        };
        // Cancellation is safe: waiting consumes nothing.
        let outcome = self.host.clock().timeout(limit, there).await;
        let lagging =
            || timed_out(format!("Aborted add voter operation for {id} since it is lagging behind"));
        outcome.unwrap_or_else(|_| Err(lagging()))
    }

    /// Removes a voter. If it is alive, it becomes an observer.
    pub async fn remove_voter(&self, old: RaftId) -> Result<(), Error> {
        self.check_active()?;
        let _changing = Changing::begin(self)?;
        let (metrics, timeout) = (self.metrics(), self.member_timeout());
        let is_there = move |voter: &RaftId| is_alive(&metrics, voter, timeout);
        let is_old_alive = is_there(&old);
        let change = move |membership: &Membership, image: &Image| {
            let voters = decide::remove_voter(image, &voters_of(membership), old, &is_there)?;
            let mut nodes = nodes_of(membership);
            // A node that is back with another directory id has lost the old directory.
            let is_replaced = nodes.keys().any(|other| other.node == old.node && *other != old);
            if !is_old_alive || is_replaced {
                nodes.remove(&old);
            }
            Ok(Some(members(voters, nodes)))
        };
        self.writer.change_quorum(change).await?;
        self.tend_now.notify_one();
        Ok(())
    }

    /// Restores a voter that lost its directory, under its new directory id, once it has caught up.
    async fn give_back_vote(&self, back: RaftId) -> Result<(), Error> {
        let _changing = Changing::begin(self)?;
        self.catch_up(back, ROUND + 2 * self.access.timing.response_time()).await?;
        tracing::info!(%back, "making a controller a voter again after it lost its metadata directory");
        for _out_then_in in 0..2 {
            let change = move |membership: &Membership, _: &Image| {
                let mut nodes = nodes_of(membership);
                // If it was removed as an observer in the meantime, it must join again.
                let Some(address) = nodes.get(&back).cloned() else { return Ok(None) };
                let Some(voters) = decide::give_back_vote(&voters_of(membership), back) else {
                    return Ok(None);
                };
                nodes.retain(|id, _| id.node != back.node || *id == back);
                if !voters.contains(&back) {
                    // After a failover, the vacancy makes the next leader take the second step.
                    nodes.insert(RaftId::vacancy(back.node), address);
                }
                Ok(Some(members(voters, nodes)))
            };
            self.writer.change_quorum(change).await?;
        }
        Ok(())
    }

    /// Updates a voter's address.
    pub async fn update_voter(
        &self,
        voter: RaftId,
        address: String,
        supported: std::ops::RangeInclusive<i16>,
    ) -> Result<(), Error> {
        self.check_active()?;
        let _changing = Changing::begin(self)?;
        let change = move |membership: &Membership, image: &Image| {
            decide::update_voter(image, &voters_of(membership), voter, supported)?;
            let moved = Voter { address };
            let is_same = membership.get_node(&voter) == Some(&moved);
            Ok((!is_same).then_some(QuorumChange::Address(voter, moved)))
        };
        self.writer.change_quorum(change).await
    }

    /// Handles a controller's request for the log. Its address is accepted only after it responds there.
    pub async fn admit_observer(&self, id: RaftId, node: Voter) -> Response {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        if !self.active().here {
            if membership.get_node(&id).is_some() {
                // If the log has an old address, updating it may require reaching the member at the new one.
                self.addresses.see(id, &node.address);
            }
            let leader = metrics.current_leader.filter(|leader| *leader != self.id);
            let leader = leader.and_then(|leader| membership.get_node(&leader));
            return Response::NotObserving { leader: leader.map(|leader| leader.address.clone()) };
        }
        if membership.get_node(&id) == Some(&node) {
            return Response::Observing;
        }
        // A member at the same address may be this controller with its former disk. The response there decides.
        let twin = twin(&metrics, id, self.member_timeout());
        if let Some(twin) = twin.clone().filter(|twin| *twin != node) {
            return Response::IdTaken { address: twin.address };
        }
        let admitted = match hello(&self.access, &node.address, &self.cluster_id, self.id).await {
            Ok(there) if there.id == id => self.let_observe(id, node).await.map_err(|e| e.to_string()),
            Ok(_) if twin.is_some() => return Response::IdTaken { address: node.address },
            Ok(there) => Err(format!("the controller at {} is {}", node.address, there.id)),
            Err(error) => Err(format!("cannot reach a controller at {}: {error}", node.address)),
        };
        match admitted {
            Ok(()) => Response::Observing,
            Err(why) => Response::Refused(why),
        }
    }

    /// Starts sending the log to a controller at its current address. A non-voter becomes an observer.
    async fn let_observe(&self, id: RaftId, node: Voter) -> Result<(), Error> {
        let change = move |membership: &Membership, image: &Image| {
            let (voters, mut nodes) = (voters_of(membership), nodes_of(membership));
            match nodes.get(&id) {
                Some(known) if *known == node => return Ok(None),
                // A static voter's address comes from `controller.quorum.voters`.
                Some(_) if voters.contains(&id) && image.features.level(KRAFT_VERSION) == 0 => {
                    return Ok(None);
                }
                Some(_) => return Ok(Some(QuorumChange::Address(id, node))),
                None => {}
            }
            if nodes.len() - voters.len() >= bounds::CONTROLLER_OBSERVERS_MAX {
                return Err(Refusal::new(ErrorCode::RequestTimedOut, "there are too many observers"));
            }
            nodes.insert(id, node);
            Ok(Some(members(voters, nodes)))
        };
        self.writer.change_quorum(change).await
    }

    /// Removes an observer that is gone or has returned with a different directory id.
    async fn forget(&self, observer: RaftId) -> Result<(), Error> {
        let change = move |membership: &Membership, _: &Image| {
            let (voters, mut nodes) = (voters_of(membership), nodes_of(membership));
            let is_observer = !voters.contains(&observer) && nodes.remove(&observer).is_some();
            Ok(is_observer.then(|| members(voters, nodes)))
        };
        self.writer.change_quorum(change).await
    }

    /// Transfers leadership to the most up-to-date voter, and waits briefly for the transfer to complete.
    pub async fn hand_over(&self) {
        let mut metrics = self.raft.metrics();
        let now = metrics.borrow_watched().clone();
        // If all nodes stop together, those that do not respond have already stopped.
        let others = now
            .membership_config
            .voter_ids()
            .filter(|id| *id != self.id && is_alive(&now, id, self.member_timeout()));
        let matched = |id: &RaftId| {
            let matched = now.replication.as_ref().and_then(|r| r.get(id).copied().flatten());
            matched.map(|log_id| log_id.index)
        };
        let Some(next) = others.max_by_key(matched).filter(|_| now.state == ServerState::Leader) else {
            return;
        };
        if self.raft.trigger().transfer_leader(next).await.is_err() {
            return;
        }
        let taken = async {
            while metrics.borrow_watched().state == ServerState::Leader {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        // If the transfer times out, the others elect a leader after this node stops.
        let _ = self.host.clock().timeout(bounds::CONTROLLER_HAND_OVER_WAIT, taken).await;
    }
}

/// Maintains the quorum until this controller stops.
pub(crate) async fn tend(node: Arc<Node>) {
    let clock = node.host.clock().clone();
    let mut members = Members::default();
    let mut tried_to_join = None;
    let mut refused = None;
    loop {
        // Cancellation is safe: a wake-up that comes meanwhile is kept.
        let _ = clock.timeout(ROUND, node.tend_now.notified()).await;
        let metrics = node.metrics();
        node.addresses.follow(metrics.membership_config.membership());
        if let Some(why) = quorum_check::voters_differ(&node, &metrics) {
            node.service.fatal_error.send_replace(Some(why));
            return;
        }
        takeover::consider(&node, &metrics).await;
        if metrics.state == ServerState::Leader {
            members.follow(&metrics, clock.now(), node.member_timeout());
            node.update_progress(&metrics);
            lead(&node, &metrics, &members).await;
            continue;
        }
        members = Members::default();
        if node.service.silence() > node.member_timeout() {
            let why = request_to_observe(&node, &metrics).await.err();
            refused = why.map(|why| Refused::again(refused.take(), why, clock.now()));
            if let Some(why) =
                refused.as_mut().and_then(|refused| refused.warn_once(&node, &metrics, clock.now()))
            {
                node.service.fatal_error.send_replace(Some(why));
                return;
            }
            continue;
        }
        refused = None;
        let may_try = tried_to_join.is_none_or(|tried| clock.now() >= tried + JOIN_WAIT);
        if may_try && announce_self(&node, &metrics).await {
            tried_to_join = Some(clock.now());
        }
    }
}

/// The leader's view of which members respond.
#[derive(Default)]
struct Members {
    now: Option<Instant>,
    /// When this leader first saw each member. Used for members that have never responded.
    known_since: BTreeMap<RaftId, Instant>,
    /// Voters that were logged as unresponsive.
    silent: BTreeSet<RaftId>,
}

impl Members {
    /// Updates the members, and logs voters that stop or resume responding.
    fn follow(&mut self, metrics: &Metrics, now: Instant, timeout: Duration) {
        let nodes = nodes_of(metrics.membership_config.membership());
        self.now = Some(now);
        self.known_since.retain(|id, _| nodes.contains_key(id));
        for id in nodes.keys() {
            self.known_since.entry(*id).or_insert(now);
        }
        let others = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id);
        let silent: BTreeSet<RaftId> = others.filter(|id| self.silent_for(metrics, id) > timeout).collect();
        for id in silent.difference(&self.silent) {
            let address = nodes.get(id).map(|node| node.address.as_str());
            tracing::warn!(node = id.node, directory = %id.directory, address, "quorum voter is not responding");
        }
        for id in self.silent.difference(&silent) {
            tracing::info!(node = id.node, directory = %id.directory, "quorum voter is responding again or was removed");
        }
        self.silent = silent;
    }

    fn silent_for(&self, metrics: &Metrics, id: &RaftId) -> Duration {
        let known_for = || Some(self.now? - *self.known_since.get(id)?);
        silence(metrics, id).or_else(known_for).unwrap_or_default()
    }
}

/// Leader maintenance: steps down if this node is not a voter, restores voters, and removes departed observers.
async fn lead(node: &Node, metrics: &Metrics, members: &Members) {
    let stored = &metrics.membership_config;
    let is_committed = metrics.committed_membership_config.log_id() == stored.log_id();
    if is_committed && !stored.voter_ids().any(|id| id == node.id) {
        return node.hand_over().await;
    }
    let own = Voter { address: node.advertised_address.clone() };
    if stored.membership().get_node(&node.id) != Some(&own) && node.active().here {
        // The leader's address differs from the one in the log. This has no effect in a static quorum.
        if let Err(error) = node.let_observe(node.id, own).await {
            tracing::debug!(%error, "cannot record this controller's address in the metadata log; will retry");
        }
    }
    let nodes = nodes_of(stored.membership());
    let back = stored.membership().non_write_voter_ids().find(|id| is_back(node, metrics, members, id));
    if let Some(back) = back.filter(|_| node.active().here)
        && let Err(error) = node.give_back_vote(back).await
    {
        tracing::debug!(%back, %error, "cannot make the controller a voter again; will retry");
    }
    let timeout = node.member_timeout();
    let is_expired = |id: &RaftId| {
        let silence = members.silent_for(metrics, id);
        let mut others = nodes.keys().filter(|other| other.node == id.node && *other != id);
        silence > bounds::CONTROLLER_OBSERVER_SESSION
            // The node has returned with a different directory id.
            || !id.is_vacancy() && silence > timeout && others.any(|other| is_alive(metrics, other, timeout))
    };
    let is_static = node.publisher.committed().image.features.level(KRAFT_VERSION) == 0;
    let stays = |id: &RaftId| *id == node.id || is_static && id.is_vacancy();
    let observer = stored.membership().non_write_voter_ids().find(|id| !stays(id) && is_expired(id));
    if let Some(observer) = observer.filter(|_| node.active().here) {
        tracing::info!(gone = %observer, "removing an observer that is not responding");
        if let Err(error) = node.forget(observer).await {
            tracing::debug!(%error, "cannot remove the observer; will retry");
        }
    }
}

/// Whether a controller does not vote, although its node has a place among the voters.
pub(crate) fn lacks_its_vote(node: &Node, membership: &Membership, id: RaftId) -> bool {
    let is_static = node.publisher.committed().image.features.level(KRAFT_VERSION) == 0;
    let has_place = membership.voter_ids().any(|voter| voter.node == id.node)
        || membership.get_node(&RaftId::vacancy(id.node)).is_some()
        // Earlier releases leave no vacancy.
        || is_static && node.voters.contains_key(&id.node);
    has_place && !membership.voter_ids().any(|voter| voter == id)
}

/// Whether an observer is a voter that has returned with a new directory.
fn is_back(node: &Node, metrics: &Metrics, members: &Members, id: &RaftId) -> bool {
    let membership = metrics.membership_config.membership();
    let mut former = membership.voter_ids().filter(|voter| voter.node == id.node);
    lacks_its_vote(node, membership, *id)
        && is_alive(metrics, id, node.member_timeout())
        && former.all(|former| members.silent_for(metrics, &former) > node.member_timeout())
}
