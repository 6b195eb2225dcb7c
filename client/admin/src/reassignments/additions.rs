//! The replicas that reassignments are adding. Metadata responses list them like replicas that have fallen behind.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use wire::client::NamedPartition;

use crate::client::Client;
use crate::cluster_state::reassignments;

/// Topics must also be described promptly while the cluster has no controller.
const WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct Additions(BTreeMap<NamedPartition, Vec<i32>>);

impl Additions {
    /// Empty without a controller, or without the permission to describe the cluster.
    pub async fn read(client: &Client) -> Additions {
        // Cancellation is safe: the request only reads.
        let listed = client.host.clock().timeout(WAIT, Box::pin(reassignments(client))).await;
        let running = listed.ok().and_then(Result::ok).unwrap_or_default();
        Additions(running.into_iter().map(|(key, moving)| (key, moving.adding_replicas)).collect())
    }

    /// Sends no request if all replicas are in sync.
    pub async fn of(client: &Client, topics: &[MetadataResponseTopic]) -> Additions {
        let is_any_behind = topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|p| p.isr_nodes.len() < p.replica_nodes.len());
        if is_any_behind { Additions::read(client).await } else { Additions::default() }
    }

    pub fn contains(&self, key: &NamedPartition, broker: i32) -> bool {
        self.0.get(key).is_some_and(|adding| adding.contains(&broker))
    }

    pub fn replication_factor(
        &self,
        topic: &MetadataResponseTopic,
        partition: &MetadataResponsePartition,
    ) -> usize {
        let key = (topic.name.clone().unwrap_or_default(), partition.partition_index);
        partition.replica_nodes.iter().filter(|id| !self.contains(&key, **id)).count()
    }
}
