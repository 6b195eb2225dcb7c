//! Keeps this controller in the quorum: requests the log if none arrives, reports a new address, and asks to become a
//! voter.
//!
//! ```text
//!   no message from a leader for 2 s --> ask all controllers in the log and settings --> the active one sends the log
//!   the log has an outdated address  --> send the current address to the active controller
//! ```
//!
//! Each controller that receives the request learns this controller's address. This lets the controllers find each
//! other after all their addresses have changed.

use std::collections::BTreeSet;
use std::time::Duration;

use host::Instant;
use metadata::features::KRAFT_VERSION;

use crate::joining;
use crate::node::Node;
use crate::raft::network::{CallError, ObserverResponse, observe};
use crate::raft::types::{Metrics, RaftId};

/// How long requests must fail before the failure is logged.
const WARNING_DELAY: Duration = Duration::from_secs(5);

/// Why this controller is not receiving the log, and since when.
pub(crate) struct Refused {
    since: Instant,
    why: CallError,
    is_logged: bool,
}

impl Refused {
    pub(crate) fn again(former: Option<Refused>, why: CallError, now: Instant) -> Refused {
        // Only an id that stays taken is fatal.
        let is_taken = |why: &CallError| matches!(why, CallError::IdTaken(_));
        let former = former.filter(|former| is_taken(&former.why) || !is_taken(&why));
        let (since, is_logged) = former.map_or((now, false), |former| (former.since, former.is_logged));
        Refused { since, why, is_logged }
    }

    /// Logs one warning if the failure persists. Returns a fatal error message if retrying cannot help.
    pub(crate) fn warn_once(&mut self, node: &Node, metrics: &Metrics, now: Instant) -> Option<String> {
        if now - self.since < WARNING_DELAY {
            return None;
        }
        if let CallError::IdTaken(address) = &self.why {
            return Some(format!(
                "duplicate node.id: the controller at {address} is running with the same node.id"
            ));
        }
        if !std::mem::replace(&mut self.is_logged, true) {
            let setting = if node.voters.is_empty() {
                "controller.quorum.bootstrap.servers"
            } else {
                "controller.quorum.voters"
            };
            tracing::warn!(
                why = %self.why, voters = format_voters(metrics),
                "this controller is not receiving the metadata log; a majority of the voters must be running, \
                 and if their addresses have changed, {setting} must list the new ones on every node"
            );
        }
        None
    }
}

/// Formats the voters in the metadata log for a log message.
fn format_voters(metrics: &Metrics) -> String {
    let membership = metrics.membership_config.membership();
    let voters = membership.voter_ids().filter_map(|id| Some((id.node, membership.get_node(&id)?)));
    voters.map(|(id, voter)| format!("{id}@{}", voter.address)).collect::<Vec<_>>().join(",")
}

/// Requests the log from all known controllers. Only the active controller accepts, so all decline while the quorum is
/// being initialized. A request from an existing voter is accepted and changes nothing.
///
/// # Errors
/// The active controller's reason for rejecting the request, or else the connection error.
pub(crate) async fn request_to_observe(node: &Node, metrics: &Metrics) -> Result<(), CallError> {
    let membership = metrics.membership_config.membership();
    let known = membership.nodes().map(|(_, voter)| voter.address.clone());
    let given = node.voters.values().chain(&node.bootstrap_servers).cloned();
    let mut candidates: BTreeSet<String> = known.chain(given).collect();
    let mut requested = BTreeSet::from([node.advertised_address.clone()]);
    let mut refusal = None;
    while let Some(address) = candidates.pop_first() {
        if !requested.insert(address.clone()) {
            continue;
        }
        match observe(&node.access, &address, &node.cluster_id, node.id, &node.advertised_address).await {
            Ok(ObserverResponse::Accepted) => return Ok(()),
            Ok(ObserverResponse::Elsewhere(leader)) => candidates.extend(leader),
            Err(error) => {
                tracing::debug!(%address, %error, "request to observe the quorum failed");
                let has_responded = !matches!(error, CallError::Io(_));
                if has_responded || refusal.is_none() {
                    refusal = Some(error);
                }
            }
        }
    }
    refusal.map_or(Ok(()), Err)
}

/// Reports a voter's new address, or asks to become a voter if it should be one. Returns whether it sent a request.
pub(crate) async fn announce_self(node: &Node, metrics: &Metrics) -> bool {
    let membership = metrics.membership_config.membership();
    let Some(leader) = metrics.current_leader.and_then(|id| membership.get_node(&id).cloned()) else {
        return false;
    };
    let is_dynamic = node.publisher.committed().image.features.level(KRAFT_VERSION) > 0;
    if !is_dynamic || metrics.current_leader == Some(node.id) {
        return false;
    }
    let voters: BTreeSet<RaftId> = membership.voter_ids().collect();
    let requested = if voters.contains(&node.id) {
        let has_moved =
            membership.get_node(&node.id).is_some_and(|own| own.address != node.advertised_address);
        if !has_moved {
            return false;
        }
        joining::update_voter(node, &leader.address).await
    } else if node.auto_join && !voters.iter().any(|voter| voter.node == node.id.node) {
        joining::add_voter(node, &leader.address).await
    } else {
        return false;
    };
    if let Err(error) = requested {
        tracing::info!(%error, "cannot update this controller's quorum membership; will retry");
    }
    true
}
