//! Checks this node's configuration against the actual quorum.
//!
//! ```text
//!   the committed voters differ from controller.quorum.voters    --> this node is misconfigured
//!   a different node responds at a voter's address, twice        --> this node is misconfigured
//!   a different node responds at this node's address, twice      --> duplicate node.id
//!   a node with the same directory id responds, twice            --> one disk is a copy of the other
//!   most other controllers belong to another cluster             --> this node is in the wrong cluster
//! ```
//!
//! A misconfigured node exits with an error instead of requesting votes forever. The quorum continues without it.
//!
//! **Invariant:** a single misconfigured controller stops only itself, never another controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use host::{Backoff, Instant};
use metadata::features::KRAFT_VERSION;
use protocol::CollectMap;

use crate::node::Node;
use crate::raft::batches::DYNAMIC_VOTERS;
use crate::raft::network::{CallError, There, hello};
use crate::raft::types::{Metrics, RaftId};

const ROUND: Duration = Duration::from_secs(1);
/// The longest interval between rounds. Another controller may be down for a long time.
const ROUND_MAX: Duration = Duration::from_secs(30);

fn list(nodes: &BTreeSet<i32>) -> String {
    let nodes: Vec<String> = nodes.iter().map(i32::to_string).collect();
    nodes.join(", ")
}

/// Describes a mismatch between `controller.quorum.voters` and the voters of a static quorum.
///
/// One voter may be missing: it lost its directory, and gets its vote back in two steps.
pub(crate) fn voters_differ(node: &Node, metrics: &Metrics) -> Option<String> {
    let committed = &metrics.committed_membership_config;
    let is_applied =
        metrics.last_applied.map(|id| id.index) >= committed.log_id().as_ref().map(|id| id.index);
    let vacancies = committed.membership().non_write_voter_ids().filter(RaftId::is_vacancy);
    let voters: BTreeSet<i32> = committed.voter_ids().chain(vacancies).map(|id| id.node).collect();
    if node.voters.is_empty() || voters.is_empty() || !is_applied {
        return None;
    }
    let named: BTreeSet<i32> = node.voters.keys().copied().collect();
    let is_true = voters.is_subset(&named) && named.len() - voters.len() <= 1;
    // The image includes everything committed before this voter set, so its level applies.
    let level = node.publisher.committed().image.features.level(KRAFT_VERSION);
    (!is_true && level < DYNAMIC_VOTERS).then(|| {
        let (named, voters) = (list(&named), list(&voters));
        format!(
            "controller.quorum.voters lists the nodes {named}, but the voters of this cluster are {voters}"
        )
    })
}

/// Queries the controller at each configured address, including this node's, until all match the configuration.
pub(crate) async fn check_controllers(node: Arc<Node>) {
    let named = node.voters.iter().map(|(id, address)| (address.clone(), Some(*id)));
    let servers = node.bootstrap_servers.iter().map(|address| (address.clone(), None));
    let mut unproven: BTreeMap<String, Option<i32>> = named.chain(servers).collect_map();
    let others = unproven.keys().filter(|address| **address != node.advertised_address).count();
    let mut seen = Seen { others, ..Seen::default() };
    let mut backoff = Backoff::new(node.host.entropy(), ROUND, ROUND_MAX);
    while !unproven.is_empty() {
        for (address, expected) in unproven.clone() {
            match hello(&node.access, &address, &node.cluster_id, node.id).await {
                Ok(there) => match wrong(&node, there, &address, expected) {
                    Some(what) => {
                        seen.wrong(&address, what, is_in_the_right(&node, there), node.host.clock().now())
                    }
                    None => {
                        if expected.is_none() {
                            node.addresses.see(there.id, &address);
                        }
                        unproven.remove(&address);
                        seen.foreign.remove(&address);
                    }
                },
                Err(CallError::AnotherCluster(theirs)) => {
                    seen.another_cluster(&address, theirs.to_string(), node.cluster_id.to_string());
                }
                // The controller has not started yet, or is busy.
                Err(_) => {}
            }
        }
        if let Some(why) = seen.verdict.take() {
            node.service.fatal_error.send_replace(Some(why));
            return;
        }
        node.host.clock().sleep(backoff.next_wait()).await;
    }
}

/// Describes a mismatch between the expected and the actual controller at an address.
fn wrong(node: &Node, there: There, address: &str, expected: Option<i32>) -> Option<String> {
    if there.life == node.service.life() {
        return None;
    }
    let id = there.id;
    if id == node.id {
        return Some(format!(
            "the controller at {address} has the same node.id and directory.id as this node; one disk is a \
             copy of the other"
        ));
    }
    match expected? {
        expected if expected != id.node => Some(format!(
            "controller.quorum.voters lists node {expected} at {address}, but node {} listens there",
            id.node
        )),
        expected if expected == node.id.node => Some(format!(
            "duplicate node.id: node {id} listens at {address}, which controller.quorum.voters lists for this node"
        )),
        _ => None,
    }
}

/// Whether this node is a voter and the other is not. If so, the other node must stop.
fn is_in_the_right(node: &Node, there: There) -> bool {
    let metrics = node.metrics();
    let votes = |id: RaftId| metrics.committed_membership_config.voter_ids().any(|voter| voter == id);
    votes(node.id) && !votes(there.id)
}

/// The mismatches found so far.
#[derive(Default)]
struct Seen {
    others: usize,
    /// The addresses where an unexpected node responded, and when.
    strangers: BTreeMap<String, Instant>,
    foreign: BTreeSet<String>,
    verdict: Option<String>,
}

impl Seen {
    /// Acts only on a repeated mismatch, because a name may briefly resolve to an address that another node now uses.
    fn wrong(&mut self, address: &str, what: String, is_right: bool, now: Instant) {
        let former = self.strangers.insert(address.to_owned(), now);
        match former.filter(|then| now - *then <= 2 * ROUND_MAX) {
            Some(_) if is_right => {}
            Some(_) => drop(self.verdict.get_or_insert(what)),
            None => tracing::warn!("{what}"),
        }
    }

    fn another_cluster(&mut self, address: &str, theirs: String, ours: String) {
        let what = format!(
            "the controller at {address} belongs to cluster {theirs}, but this node belongs to {ours}"
        );
        if self.foreign.insert(address.to_owned()) {
            tracing::warn!("{what}");
        }
        if self.foreign.len() * 2 > self.others {
            self.verdict.get_or_insert(what);
        }
    }
}
