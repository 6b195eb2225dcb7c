//! Finds the groups of this cluster that have passed an offset of a copy.

use std::collections::BTreeMap;

use coordinator::TopicPartition;
use host::Instant;
use protocol::ids::Offset;
use protocol::{InternalTopic, Str};
use replica::replication::peers::broker_options;
use wire::client::{Cluster, ClusterOptions};

use super::listing::{self, Listing};
use crate::MirrorContext;
use crate::error::SyncError;

/// The groups of each partition, with their offsets.
type GroupsByPartition = BTreeMap<TopicPartition, Vec<(Str, i64)>>;

/// The last reading and its time. It serves all partitions of a fetch, which often diverge together.
#[derive(Default)]
pub(crate) struct LocalReaders(tokio::sync::Mutex<Option<(Instant, Option<GroupsByPartition>)>>);

impl LocalReaders {
    /// The groups whose offset was above `offset` at some time after `since`. None if some groups cannot be read.
    pub(crate) async fn beyond(
        &self,
        context: &MirrorContext,
        partition: &TopicPartition,
        offset: Offset,
        since: Instant,
    ) -> Option<Vec<Str>> {
        let mut last = self.0.lock().await;
        if last.as_ref().is_none_or(|(read_at, _)| *read_at < since) {
            let now = context.host.clock().now();
            let groups = Box::pin(read(context)).await.inspect_err(|why| {
                logging::info!(why = why.to_string(), "cannot read the groups of this cluster for a mirror");
            });
            *last = Some((now, groups.ok()));
        }
        let groups = last.as_ref()?.1.as_ref()?.get(partition).into_iter().flatten();
        Some(groups.filter(|(_, committed)| *committed > offset.0).map(|(name, _)| name.clone()).collect())
    }
}

async fn read(context: &MirrorContext) -> Result<GroupsByPartition, SyncError> {
    let image = context.metadata.applied();
    let own = image.cluster.broker(context.config.node_id);
    let endpoint = own.and_then(|own| own.listener(&context.config.inter_broker_listener));
    let address = endpoint.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
    let node = broker_options(context.link_security.clone());
    let cluster = Cluster::new(&context.host, address, ClusterOptions { node, ..ClusterOptions::default() });
    let Listing { groups, error } = listing::read(&cluster, |_| true).await;
    error.map_or(Ok(()), Err)?;
    // No broker lists the groups of a partition without a leader.
    let shards = image.topics.by_name(InternalTopic::ConsumerOffsets.name());
    let brokers = &cluster.view().brokers;
    if shards.is_some_and(|topic| topic.partitions.values().any(|it| !brokers.contains_key(&it.leader))) {
        return Err(SyncError::UnknownGroups);
    }
    let mut by_partition = GroupsByPartition::new();
    for (name, (_, offsets)) in groups {
        for (partition, committed) in offsets? {
            by_partition.entry(partition).or_default().push((name.clone(), committed.offset));
        }
    }
    Ok(by_partition)
}
