//! The operations on nodes. Each takes one step between two faults.

use protocol::messages::UnregisterBrokerRequest;

use super::{Chaos, LIMIT};
use crate::sim::connections::Endpoints;
use crate::sim::invariants::in_sync;

const RESTARTED: &str = "a rolling restart stopped or awaited a broker";
const DRAINED: &str = "replicas were drained from a broker";
const REPLACED: &str = "a new node joined in place of a removed one";
pub(super) const EVENTS: [&str; 3] = [RESTARTED, DRAINED, REPLACED];

#[derive(Clone, Copy, Debug)]
pub(super) enum NodeOperation {
    RollingRestart,
    /// Drains a broker, unregisters it, and adds a node with an empty disk.
    Replacement,
}

impl NodeOperation {
    pub(super) const ALL: [NodeOperation; 2] = [NodeOperation::RollingRestart, NodeOperation::Replacement];
}

#[derive(Default)]
pub(super) struct Operator {
    /// An operation is listed more often if it is more likely.
    pub(super) operations: Vec<NodeOperation>,
    restarted: Option<i32>,
    joining: Option<i32>,
}

impl Chaos {
    pub(super) fn operate_nodes(&mut self) {
        if self.operator.operations.is_empty() {
            return;
        }
        match self.operator.operations.get(self.below(8) as usize) {
            Some(NodeOperation::RollingRestart) => self.restart_next(),
            Some(NodeOperation::Replacement)
                if self.cluster.brokers.len() > 3 && self.operator.joining.is_none() =>
            {
                self.client.promises().draining.get_or_insert(self.a_broker());
            }
            _ => {}
        }
        let draining = self.client.promises().draining;
        draining.into_iter().for_each(|id| self.drain(id));
        if let Some(id) = self.operator.joining {
            self.count(REPLACED);
            self.operator.joining = Some(id).filter(|id| !in_sync::is_everywhere(&self.cluster, *id));
        }
    }

    fn restart_next(&mut self) {
        let last = self.operator.restarted;
        if self.is_stopping() || last.is_some_and(|id| !in_sync::is_everywhere(&self.cluster, id)) {
            self.count(RESTARTED);
            return;
        }
        let next = last
            .map(|id| id + 1)
            .filter(|id| self.cluster.is_broker(*id))
            .unwrap_or(self.cluster.brokers[0].0);
        if self.stop_broker(next) {
            self.operator.restarted = Some(next);
            self.count(RESTARTED);
        }
    }

    fn drain(&mut self, id: i32) {
        let image = self.cluster.committed().expect("a topic was created").image;
        let mut is_empty = true;
        for topic in image.topics.iter() {
            for (&index, partition) in topic.partitions.iter().filter(|(_, it)| it.replicas.contains(&id)) {
                is_empty = false;
                if !partition.removing.contains(&id) {
                    let client = Endpoints::of(&self.cluster).connect().client;
                    let (name, replicas) = (topic.name.clone(), self.client.some_replicas());
                    drop(
                        self.cluster
                            .world
                            .host()
                            .spawn("drain", async move { client.reassign((&name, index), replicas).await }),
                    );
                }
            }
        }
        if !is_empty {
            self.count(DRAINED);
        } else if self.take_disk(id) {
            tracing::info!("{:?} broker {id} is drained and removed", self.cluster.world.now());
            let node = Endpoints::of(&self.cluster).connect().client.any();
            let unregister = async move { node.call(&UnregisterBrokerRequest { broker_id: id }).await };
            drop(self.cluster.world.block_on(LIMIT, unregister));
            self.client.promises().draining = None;
            self.operator.joining = Some(id);
        }
    }
}
