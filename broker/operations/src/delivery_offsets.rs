//! Fetches the committed offsets of deliveries from their coordinators, so that retention knows which records they still
//! need (`replication/holds.rs`). Without deliveries, it only waits for one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker::coordinators::{locate, response_of};
use broker::group_coordinator::GroupCoordinator;
use broker::replication::holds::Delivered;
use broker::replication::local_logs::LocalLogs;
use broker::replication::peers::Peers;
use coordinator::{Fetch, GroupOperation};
use futures_util::future::join_all;
use metadata::deliveries::{Delivery, TOPIC, group_of};
use metadata::{Image, Topic};
use protocol::messages::OffsetFetchRequest;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::{InternalTopic, Str, bounds};
use wire::client::ClientSecurity;

const LOG_TARGET: &str = "broker::delivery_offsets";

const INTERVAL_MIN: Duration = Duration::from_millis(200);
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// A delivery whose topic has replicas on this broker.
struct Query<'a> {
    delivery: Delivery,
    group: Str,
    topic: &'a Topic,
    partitions: Vec<i32>,
}

impl Query<'_> {
    fn result(&self, offsets: impl Iterator<Item = (i32, i64)>) -> (Str, Delivered) {
        let offsets = offsets.filter(|(_, offset)| *offset >= 0).collect();
        let delivered = Delivered { version: self.delivery.version(), topic_id: self.topic.id, offsets };
        (self.delivery.name.clone(), delivered)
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
        let mut queries = by_coordinator(&image, node_id);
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

fn by_coordinator(image: &Image, node_id: i32) -> BTreeMap<i32, Vec<Query<'_>>> {
    let mut queries = BTreeMap::<i32, Vec<Query<'_>>>::new();
    for delivery in Delivery::all(image) {
        let group = Str::from(group_of(&delivery.name));
        let Some(topic) = image.topics.by_name(delivery.value(TOPIC).trim()) else { continue };
        let local = topic.partitions.iter().filter(|(_, partition)| partition.replicas.contains(&node_id));
        let partitions: Vec<i32> = local.map(|(index, _)| *index).collect();
        if !partitions.is_empty()
            && let Some(location) = locate(image, InternalTopic::ConsumerOffsets, &group)
        {
            queries.entry(location.leader).or_default().push(Query { delivery, group, topic, partitions });
        }
    }
    queries
}

async fn fetch_local(groups: &GroupCoordinator, query: &Query<'_>) -> Option<(Str, Delivered)> {
    let partitions = Some(query.partitions.iter().map(|index| (query.topic.name.clone(), *index)).collect());
    let fetch = Fetch { group: query.group.clone(), member: None, partitions, require_stable: false };
    let pending = groups.submit(&query.group, |ticket| GroupOperation::Fetch(fetch, ticket));
    let fetched = response_of(pending).await.ok()?.ok()?.into_iter();
    Some(query.result(fetched.filter_map(|one| Some((one.partition.1, one.committed.ok()??.offset)))))
}

async fn fetch_remote(peers: &Peers, coordinator: i32, queries: &[Query<'_>]) -> Vec<(Str, Delivered)> {
    let group = |query: &Query<'_>| OffsetFetchRequestGroup {
        group_id: query.group.clone(),
        topics: Some(vec![OffsetFetchRequestTopics {
            name: query.topic.name.clone(),
            topic_id: query.topic.id,
            partition_indexes: query.partitions.clone(),
            ..Default::default()
        }]),
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: queries.iter().map(group).collect(), ..Default::default() };
    let response = match peers.call(coordinator, &request).await {
        Ok(response) => response,
        Err(error) => {
            tracing::debug!(target: LOG_TARGET, coordinator, %error, "cannot fetch the offsets of deliveries");
            return Vec::new();
        }
    };
    let mut fetched = Vec::new();
    for (query, group) in queries.iter().zip(&response.groups) {
        if group.group_id == query.group && group.error_code == 0 {
            let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
            fetched.push(query.result(partitions.map(|one| (one.partition_index, one.committed_offset))));
        }
    }
    fetched
}
