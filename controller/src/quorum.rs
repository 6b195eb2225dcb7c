//! Initializes or joins the quorum.
//!
//! ```text
//!   log exists -----------------> follow until an election is won; a sole voter elects itself immediately
//!   empty log, sole voter ------> initialize the quorum
//!   empty log, lowest voter id -> query the other voters; initialize once *all* have responded that they have no log
//!   empty log, any other voter -> wait for the leader
//!   not an initial voter -------> join an existing quorum as an observer (`voters`)
//! ```
//!
//! The initial voters come from `controller.quorum.voters` or from formatting the directory. In the second case, they
//! are also identified by directory id.
//!
//! **Invariant:** a quorum is initialized only once. Every voter must first confirm that it has no log, so no directory
//! that has ever voted is overlooked. A voter that returns with an empty directory finds that the others have a log,
//! and waits.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{ClusterId, Uuid};

use crate::peer::PeerAccess;
use crate::raft::network::{There, hello};
use crate::raft::types::{Raft, RaftId, Voter};

/// The interval between rounds of requests.
const ROUND: Duration = Duration::from_millis(50);
/// The delay before the first warning about missing voters. It repeats at ten times this interval.
const WARNING_DELAY: Duration = Duration::from_secs(3);

/// The state needed to initialize the quorum.
pub struct Quorum {
    pub access: PeerAccess,
    pub raft: Raft,
    pub id: RaftId,
    pub cluster_id: ClusterId,
    pub initial_voters: InitialVoters,
}

/// The initial voters by node id, with their addresses and any known directory ids. Empty for an observer.
#[derive(Clone, Debug, Default)]
pub struct InitialVoters(pub BTreeMap<i32, (String, Option<Uuid>)>);

impl InitialVoters {
    /// The voters of `controller.quorum.voters`.
    pub fn given(voters: &BTreeMap<i32, String>) -> InitialVoters {
        InitialVoters(voters.iter().map(|(node, address)| (*node, (address.clone(), None))).collect())
    }

    /// The initial voters that the directory was formatted with.
    pub fn named(voters: &BTreeMap<RaftId, Voter>) -> InitialVoters {
        let named = |(id, voter): (&RaftId, &Voter)| (id.node, (voter.address.clone(), Some(id.directory)));
        InitialVoters(voters.iter().map(named).collect())
    }

    fn is(&self, id: &RaftId) -> bool {
        let directory = self.0.get(&id.node).map(|(_, directory)| *directory);
        directory.is_some_and(|directory| directory.is_none_or(|directory| directory == id.directory))
    }
}

impl Quorum {
    /// Performs this node's part of initializing the quorum, if any.
    pub async fn join(self) {
        let initialized = match self.raft.is_initialized().await {
            Ok(initialized) => initialized,
            // Raft has stopped and reports the error itself.
            Err(_) => return,
        };
        if initialized {
            if self.raft.voter_ids().eq([self.id]) {
                // A sole voter starts the election without waiting for a time-out.
                self.log_failure(self.raft.trigger().elect(false).await.err());
            }
            return;
        }
        if self.initial_voters.0.keys().next() != Some(&self.id.node) || !self.initial_voters.is(&self.id) {
            tracing::info!(
                first = self.initial_voters.0.keys().next(),
                "waiting for another controller to initialize the quorum"
            );
            return;
        }
        if let Some(members) = self.gather().await {
            let initialized = self.raft.initialize(members).await;
            self.log_failure(initialized.err());
        }
    }

    fn log_failure(&self, failure: Option<impl std::fmt::Display>) {
        if let Some(error) = failure {
            tracing::warn!(%error, "this node failed to initialize the quorum");
        }
    }

    /// Waits until all voters report that they have no log, and returns their ids. None if any voter has a log.
    async fn gather(&self) -> Option<BTreeMap<RaftId, Voter>> {
        let mut known = BTreeMap::from([(self.id.node, self.id)]);
        let mut warn_at = self.access.host.clock().now() + WARNING_DELAY;
        while known.len() < self.initial_voters.0.len() {
            let mut missing = Vec::new();
            for (node, (address, _)) in &self.initial_voters.0 {
                if known.contains_key(node) {
                    continue;
                }
                match hello(&self.access, address, &self.cluster_id, self.id).await {
                    Ok(There { id, initialized: true, .. }) => {
                        tracing::info!(
                            %address,
                            "the quorum is already initialized on {id}; waiting for the metadata log"
                        );
                        return None;
                    }
                    Ok(There { id, .. }) if id.node == *node && self.initial_voters.is(&id) => {
                        known.insert(*node, id);
                    }
                    Ok(There { id, .. }) => missing.push(format!("{node} at {address} (found {id} instead)")),
                    Err(error) => missing.push(format!("{node} at {address} ({error})")),
                }
            }
            if self.access.host.clock().now() >= warn_at && !missing.is_empty() {
                let missing = missing.join(", ");
                tracing::warn!(
                    %missing,
                    "waiting for the initial controllers; all must be reachable to initialize the quorum"
                );
                warn_at = self.access.host.clock().now() + 10 * WARNING_DELAY;
            }
            if known.len() < self.initial_voters.0.len() {
                self.access.host.clock().sleep(ROUND).await;
            }
        }
        let voter = |(node, id)| (id, Voter { address: self.initial_voters.0[&node].0.clone() });
        Some(known.into_iter().map(voter).collect())
    }
}
