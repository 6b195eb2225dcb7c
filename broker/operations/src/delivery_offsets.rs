//! Fetches the committed offsets of deliveries from their coordinators, so that retention knows which records they still
//! need (`replication/holds.rs`). Without deliveries, it only waits for one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordination::coordinators::{locate, response_of};
use coordination::group_coordinator::GroupCoordinator;
use coordinator::{Fetch, GroupOperation};
use futures_util::future::join_all;
use metadata::deliveries::{Delivery, group_of};
use metadata::{Image, Topic};
use protocol::ids::PartitionId;
use protocol::messages::OffsetFetchRequest;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::{InternalTopic, Str, bounds};
use replica::replication::holds::{DeliveryOffsets, SelectingDelivery};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use wire::client::ClientSecurity;

const INTERVAL_MIN: Duration = Duration::from_millis(200);
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// A delivery whose topics have replicas on this broker.
struct Query<'a> {
    delivery: Delivery,
    group: Str,
    /// By name, with the partitions of those replicas.
    topics: BTreeMap<Str, (&'a Topic, Vec<i32>)>,
}

impl Query<'_> {
    fn partition_id(&self, topic: &str, partition: i32) -> Option<PartitionId> {
        Some(PartitionId { topic_id: self.topics.get(topic)?.0.id, partition })
    }

    fn result(&self, offsets: impl Iterator<Item = (PartitionId, i64)>) -> (Str, DeliveryOffsets) {
        let offsets = offsets.filter(|(_, offset)| *offset >= 0).collect();
        (self.delivery.name.clone(), DeliveryOffsets { version: self.delivery.version(), offsets })
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs, groups: &GroupCoordinator, security: Option<ClientSecurity>) {
    let (clock, peers) = (logs.host.clock(), Peers::new(logs, security));
    let check_ms = logs.config.server.long("log.retention.check.interval.ms").unsigned_abs();
    let interval = Duration::from_millis(check_ms / 2).clamp(INTERVAL_MIN, INTERVAL_MAX);
    let has_deliveries = |image: &Arc<Image>| Delivery::all(image).next().is_some();
    loop {
        if !logs.metadata.wait_for(clock, clock.now() + bounds::CLIENT_WAIT_MAX, has_deliveries).await {
            continue;
        }
        let (image, node_id) = (logs.metadata.applied(), logs.config.node_id);
        let mut queries = by_coordinator(&image, &logs.replicas.holds.readers(&image), node_id);
        let (own, mut fetched) = (queries.remove(&node_id).unwrap_or_default(), Vec::new());
        for query in &own {
            fetched.extend(fetch_local(groups, query).await);
        }
        let remote = join_all(queries.iter().map(|(id, queries)| fetch_remote(&peers, *id, queries))).await;
        fetched.extend(remote.into_iter().flatten());
        logs.replicas.holds.update(&logs.metadata.current(), fetched);
        drop((own, queries));
        drop(image);
        clock.sleep(interval).await;
    }
}

fn by_coordinator<'a>(
    image: &'a Image,
    readers: &[Arc<SelectingDelivery>],
    node_id: i32,
) -> BTreeMap<i32, Vec<Query<'a>>> {
    let with_partitions = |topic: &'a Arc<Topic>| {
        let local = topic.partitions.iter().filter(|(_, partition)| partition.replicas.contains(&node_id));
        let partitions: Vec<i32> = local.map(|(index, _)| *index).collect();
        (!partitions.is_empty()).then(|| (topic.name.clone(), (&**topic, partitions)))
    };
    let mut queries = BTreeMap::<i32, Vec<Query<'a>>>::new();
    for reader in readers {
        let group = Str::from(group_of(&reader.delivery.name));
        let topics: BTreeMap<_, _> = match reader.selection.topic() {
            Some(name) => image.topics.by_name(name).and_then(with_partitions).into_iter().collect(),
            None => image
                .topics
                .iter()
                .filter(|it| reader.selection.matches(&it.name))
                .filter_map(with_partitions)
                .collect(),
        };
        if !topics.is_empty()
            && let Some(location) = locate(image, InternalTopic::ConsumerOffsets, &group)
        {
            queries.entry(location.leader).or_default().push(Query {
                delivery: reader.delivery.clone(),
                group,
                topics,
            });
        }
    }
    queries
}

async fn fetch_local(groups: &GroupCoordinator, query: &Query<'_>) -> Option<(Str, DeliveryOffsets)> {
    let mut partitions = Vec::new();
    for (name, (_, indexes)) in &query.topics {
        partitions.extend(indexes.iter().map(|index| (name.clone(), *index)));
    }
    let fetch = Fetch {
        group: query.group.clone(),
        member: None,
        partitions: Some(partitions),
        require_stable: false,
    };
    let pending = groups.submit(&query.group, |ticket| GroupOperation::Fetch(fetch, ticket));
    let fetched = response_of(pending).await.ok()?.ok()?.into_iter();
    Some(query.result(fetched.filter_map(|one| {
        Some((query.partition_id(&one.partition.0, one.partition.1)?, one.committed.ok()??.offset))
    })))
}

fn requested_group(query: &Query<'_>) -> OffsetFetchRequestGroup {
    let topics = query.topics.values().map(|(topic, partitions)| OffsetFetchRequestTopics {
        name: topic.name.clone(),
        topic_id: topic.id,
        partition_indexes: partitions.clone(),
        ..Default::default()
    });
    OffsetFetchRequestGroup {
        group_id: query.group.clone(),
        topics: Some(topics.collect()),
        ..Default::default()
    }
}

async fn fetch_remote(peers: &Peers, coordinator: i32, queries: &[Query<'_>]) -> Vec<(Str, DeliveryOffsets)> {
    let request =
        OffsetFetchRequest { groups: queries.iter().map(requested_group).collect(), ..Default::default() };
    let response = match peers.call(coordinator, &request).await {
        Ok(response) => response,
        Err(error) => {
            logging::debug!( coordinator, %error, "cannot fetch the offsets of deliveries");
            return Vec::new();
        }
    };
    let mut fetched = Vec::new();
    for (query, group) in queries.iter().zip(&response.groups) {
        if group.group_id == query.group && group.error_code == 0 {
            let mut offsets = Vec::new();
            for topic in &group.topics {
                // The response has either the name or the id, depending on its version.
                let topic_id = query.topics.get(&topic.name).map_or(topic.topic_id, |(known, _)| known.id);
                for one in &topic.partitions {
                    offsets.push((
                        PartitionId { topic_id, partition: one.partition_index },
                        one.committed_offset,
                    ));
                }
            }
            fetched.push(query.result(offsets.into_iter()));
        }
    }
    fetched
}
