//! Finds out whether all controllers were down, which makes the primary of a pair wait for its partner.
//!
//! A process that is registered has run beside an earlier active controller. A controller that has just restarted can
//! win an election before it registers, so it looks for such a process among the other voters.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use metadata::Image;
use protocol::Uuid;

use crate::raft::network::{Network, hello};
use crate::raft::types::RaftId;

pub(crate) struct ColdStart {
    pub(crate) network: Network,
    /// The incarnation id with which this process registers.
    pub(crate) life: Uuid,
}

impl ColdStart {
    /// Whether this cluster is the primary of a pair, and no voter that responds has kept running.
    pub(crate) async fn must_wait(&self, image: &Image, voters: &[RaftId]) -> bool {
        let Network { access, cluster_id, id, addresses } = &self.network;
        let is_registered = |node: i32, life: Uuid| {
            image.cluster.controller(node).is_some_and(|it| it.incarnation_id == life)
        };
        let is_primary = image.configs.pair().is_some_and(|pair| pair.phase.is_primary());
        if !is_primary || is_registered(id.node, self.life) {
            return false;
        }
        let others: Vec<String> =
            voters.iter().filter(|it| *it != id).filter_map(|it| addresses.of(it)).collect();
        // Each request has a time-out. Cancellation is safe: they only read.
        let mut responses: FuturesUnordered<_> =
            others.iter().map(|address| hello(access, address, cluster_id, *id)).collect();
        while let Some(response) = responses.next().await {
            if response.is_ok_and(|there| is_registered(there.id.node, there.life)) {
                return false;
            }
        }
        true
    }
}
