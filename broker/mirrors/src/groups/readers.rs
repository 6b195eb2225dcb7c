//! Finds the groups of this cluster that may have passed an offset of a copy.

use coordinator::TopicPartition;
use host::Instant;
use protocol::ids::Offset;
use protocol::{InternalTopic, Str};
use security::broker_options;
use wire::client::{Cluster, ClusterOptions};

use super::listing::{self, Listing};
use crate::MirrorContext;
use crate::copying::Copying;
use crate::error::SyncError;
use crate::group_progress::Readers;

/// The groups that were running or above `offset` at some time after `since`. None if some groups cannot be read.
pub(crate) async fn beyond(
    copying: &Copying,
    partition: &TopicPartition,
    offset: Offset,
    since: Instant,
) -> Option<Vec<Str>> {
    let context = &copying.context;
    let mut last = copying.readers.0.lock().await;
    if last.as_ref().is_none_or(|(read_at, _)| *read_at < since) {
        let now = context.host.clock().now();
        let groups = Box::pin(read(context)).await.inspect_err(|why| {
            logging::info!(why = why.to_string(), "cannot read the groups of this cluster for a mirror");
        });
        *last = Some((now, groups.ok()));
    }
    let Readers { running, stopped } = last.as_ref()?.1.as_ref()?;
    let beyond = stopped.get(partition).into_iter().flatten().filter(|(_, committed)| *committed > offset.0);
    let running = running.get(&partition.0).into_iter().flatten();
    Some(running.chain(beyond.map(|(name, _)| name)).cloned().collect())
}

async fn read(context: &MirrorContext) -> Result<Readers, SyncError> {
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
    let mut readers = Readers::default();
    for (name, (listed, offsets)) in groups {
        for (partition, committed) in offsets? {
            if listed.has_members {
                readers.running.entry(partition.0).or_default().insert(name.clone());
            } else {
                readers.stopped.entry(partition).or_default().push((name.clone(), committed.offset));
            }
        }
    }
    Ok(readers)
}
