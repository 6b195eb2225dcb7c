//! Gets end offsets and the append times of unread records from in-sync replicas, local or remote.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::TopicPartition;
use futures_util::future::join_all;
use metadata::Image;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use protocol::{ErrorCode, Str, bounds};
use wire::client::{Node, NodeOptions, Target};

use super::{GroupLag, Lags};
use crate::partition::{Offsets, Partition, Rest, Role, Unread};

/// By partition, the offsets of all groups.
type LagQuery = BTreeMap<TopicPartition, Vec<i64>>;
type LagResults = BTreeMap<TopicPartition, (Offsets, BTreeMap<i64, Rest>)>;

fn local(group_lag: &GroupLag, image: &Image, partition: &TopicPartition) -> Option<Arc<Partition>> {
    let topic_id = image.topics.by_name(&partition.0)?.id;
    let replica = group_lag.logs.replicas.find(PartitionId { topic_id, partition: partition.1 })?;
    let knows = match replica.role() {
        Role::Leader => true,
        Role::Follower => !replica.lags(),
        Role::None => false,
    };
    knows.then_some(replica)
}

/// Fills in the offsets and unread records that local replicas and remote leaders can provide.
pub(super) async fn ask(group_lag: &GroupLag, lags: &mut Lags) {
    let image = group_lag.logs.metadata.applied();
    let mut elsewhere: BTreeMap<i32, LagQuery> = BTreeMap::new();
    let (now_ms, mut looked, mut is_disk_slow) = (lags.now_ms, 0, false);
    for group in &mut lags.groups {
        for lag in &mut group.partitions {
            looked += 1;
            if looked % 64 == 0 {
                tokio::task::yield_now().await;
            }
            let Some(replica) = local(group_lag, &image, &lag.partition) else {
                let topic = image.topics.by_name(&lag.partition.0);
                if let Some(registered) = topic.and_then(|topic| topic.partition(lag.partition.1)) {
                    let of_leader = elsewhere.entry(registered.leader).or_default();
                    of_leader.entry(lag.partition.clone()).or_default().push(lag.committed);
                }
                continue;
            };
            let offsets = replica.settled_offsets();
            lag.offsets = Some(offsets);
            if lag.committed < offsets.high_watermark.0 {
                lag.unread = group_lag.known_unread(&group.id, lag, now_ms);
                if lag.unread.is_none() && !is_disk_slow && looked <= bounds::GROUP_LAG_LOOK_UPS_MAX {
                    let found = replica.rest(Offset(lag.committed), now_ms);
                    let found =
                        group_lag.logs.host.clock().timeout(bounds::METRICS_LOOK_UP_TIMEOUT, found).await;
                    // After a time-out, skip the remaining disk lookups.
                    is_disk_slow = found.is_err();
                    lag.take_rest(found.ok().flatten());
                }
            }
        }
    }
    let told = ask_leaders(group_lag, &image, elsewhere).await;
    for lag in lags.groups.iter_mut().flat_map(|group| &mut group.partitions) {
        if let (None, Some((offsets, unread))) = (lag.offsets, told.get(&lag.partition)) {
            lag.offsets = Some(*offsets);
            lag.take_rest(unread.get(&lag.committed).copied());
        }
    }
}

/// The replica that reports a high watermark.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reporter {
    Leader,
    /// A local follower saves a request, but its value may be slightly lower.
    Nearest,
}

/// Omits the partitions whose leaders do not respond.
pub(crate) async fn high_watermarks(
    group_lag: &GroupLag,
    partitions: impl IntoIterator<Item = TopicPartition>,
    reporter: Reporter,
) -> BTreeMap<TopicPartition, Offset> {
    let image = group_lag.logs.metadata.applied();
    let (mut known, mut elsewhere) = (BTreeMap::new(), BTreeMap::<i32, LagQuery>::new());
    for partition in partitions {
        if let Some(replica) = local(group_lag, &image, &partition)
            && (reporter == Reporter::Nearest || matches!(replica.role(), Role::Leader))
        {
            known.insert(partition, replica.offsets().high_watermark);
        } else if let Some(topic) = image.topics.by_name(&partition.0)
            && let Some(registered) = topic.partition(partition.1)
        {
            elsewhere.entry(registered.leader).or_default().entry(partition).or_default();
        }
    }
    let told = ask_leaders(group_lag, &image, elsewhere).await;
    known.extend(told.into_iter().map(|(partition, (offsets, _))| (partition, offsets.high_watermark)));
    known
}

/// Queries the leaders concurrently, so that unreachable brokers cost one time-out together.
async fn ask_leaders(group_lag: &GroupLag, image: &Image, queries: BTreeMap<i32, LagQuery>) -> LagResults {
    let calls = queries
        .into_iter()
        .map(|(leader, asked)| async move { ask_leader(group_lag, image, leader, &asked).await });
    join_all(calls).await.into_iter().flatten().collect()
}

/// Queries another broker about the partitions that it leads. After a time-out, their values are unknown.
async fn ask_leader(group_lag: &GroupLag, image: &Image, leader: i32, asked: &LagQuery) -> LagResults {
    let listener = &group_lag.logs.config.inter_broker_listener;
    let Some(endpoint) = image.cluster.broker(leader).and_then(|leader| leader.listener(listener)) else {
        return LagResults::new();
    };
    let target = Target::address(&format!("{}:{}", endpoint.host, endpoint.port));
    let options = NodeOptions { security: group_lag.security.clone(), ..NodeOptions::default() };
    let node = Node::new(&group_lag.logs.host, target, options);
    let clock = group_lag.logs.host.clock();
    let answer = clock.timeout(bounds::METRICS_LOOK_UP_TIMEOUT, node.call(&request(asked))).await;
    node.disconnect().await;
    let Ok(Ok(answer)) = answer else { return LagResults::new() };
    let now_ms = clock.wall_ms();
    let partitions = answer.topics.into_iter().flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |told| ((name.clone(), told.partition_index), told))
    });
    let told = partitions.filter(|(_, told)| told.error_code == ErrorCode::None.code());
    told.filter_map(|(key, told)| {
        let unread = unread_of(asked.get(&key)?, &told, now_ms);
        Some((key, (offsets_of(&told), unread)))
    })
    .collect()
}

fn request(asked: &LagQuery) -> ListOffsetsRequest {
    const LATEST: i64 = -1;
    let mut topics: BTreeMap<Str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for ((topic, partition_index), offsets) in asked {
        topics.entry(topic.clone()).or_default().push(ListOffsetsPartition {
            partition_index: *partition_index,
            current_leader_epoch: -1,
            timestamp: LATEST,
            unread_offsets: offsets.clone(),
            ..Default::default()
        });
    }
    let topic = |(name, partitions)| ListOffsetsTopic { name, partitions, ..Default::default() };
    ListOffsetsRequest {
        replica_id: -1,
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

/// A release that does not support the query returns only the end of the log.
fn offsets_of(told: &ListOffsetsPartitionResponse) -> Offsets {
    let end = Offset(told.offset);
    let last_stable = if told.last_stable_offset < 0 { end } else { Offset(told.last_stable_offset) };
    Offsets {
        log_start: Offset(told.log_start_offset.max(0)),
        last_stable,
        high_watermark: end,
        log_end: end,
    }
}

fn unread_of(asked: &[i64], told: &ListOffsetsPartitionResponse, now_ms: i64) -> BTreeMap<i64, Rest> {
    let known = |ms: i64| (ms >= 0).then_some(ms);
    let times = told.unread_for_and_expires_in_ms.chunks_exact(2).map(|times| {
        let expires_ms = known(times[1]).map(|in_ms| now_ms.saturating_add(in_ms));
        match times[0] {
            Rest::NOTHING_FOR_MS => Some(Rest::Nothing),
            for_ms => Some(Rest::Records(Unread { since_ms: now_ms - known(for_ms)?, expires_ms })),
        }
    });
    asked.iter().zip(times).filter_map(|(offset, unread)| Some((*offset, unread?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_never_expire_stay_so_by_a_clock_that_is_ahead() {
        let told = ListOffsetsPartitionResponse {
            // As another broker says it whose clock shows 0.
            unread_for_and_expires_in_ms: vec![5, i64::MAX],
            ..Default::default()
        };
        let Some(Rest::Records(unread)) = unread_of(&[7], &told, 1000).remove(&7) else {
            panic!("it is told")
        };
        assert_eq!((unread.since_ms, unread.expires_ms), (995, Some(i64::MAX)));
    }
}
