//! Gets end offsets and backlogs from in-sync replicas, local or remote.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::TopicPartition;
use futures_util::future::join_all;
use metadata::Image;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic, UnreadReader};
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, UnreadBacklog};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use protocol::{CollectMap, ErrorCode, Str, bounds};
use replica::partition::{Offsets, Partition, Rest, Role, Unread};
use security::broker_options;
use wire::client::{Node, Target};

use super::backlog::{Backlog, GroupPosition, Lookups};
use super::{GroupLag, GroupLags};

/// By partition, the positions of all groups.
type LagQuery = BTreeMap<TopicPartition, Vec<GroupPosition>>;
type LagResults = BTreeMap<TopicPartition, (LeaderOffsets, BTreeMap<GroupPosition, Backlog>)>;

/// What the leader of a partition reports.
pub struct LeaderOffsets {
    pub log: Offsets,
    /// See [`Partition::diverged_at`].
    pub diverged_at: Option<Offset>,
}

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

/// Fills in the offsets and backlogs that local replicas and remote leaders can provide.
pub(super) async fn fill_in(group_lag: &GroupLag, groups: &mut [GroupLags]) {
    let image = group_lag.logs.metadata.applied();
    let mut elsewhere: BTreeMap<i32, LagQuery> = BTreeMap::new();
    let mut lookups = Lookups::new(group_lag, bounds::METRICS_LOOK_UP_TIMEOUT);
    let mut visited = 0;
    for group in &mut *groups {
        for lag in &mut group.partitions {
            visited += 1;
            if visited % 64 == 0 {
                tokio::task::yield_now().await;
            }
            let Some(reader) = lag.reader.clone() else { continue };
            // Only the leader knows the records in flight.
            let knows =
                |replica: &Arc<Partition>| reader.share_group.is_none() || replica.role() == Role::Leader;
            let Some(replica) = local(group_lag, &image, &lag.partition).filter(knows) else {
                let topic = image.topics.by_name(&lag.partition.0);
                if let Some(registered) = topic.and_then(|topic| topic.partition(lag.partition.1)) {
                    let of_leader = elsewhere.entry(registered.leader).or_default();
                    of_leader.entry(lag.partition.clone()).or_default().push(reader);
                }
                continue;
            };
            let offsets = replica.settled_offsets();
            lag.offsets = Some(offsets);
            lag.backlog = match group_lag.known_backlog(&group.id, lag, lookups.now_ms) {
                None => lookups.backlog(&replica, &offsets, &reader).await,
                known => known,
            };
        }
    }
    let response = query_leaders(group_lag, &image, elsewhere).await;
    for lag in groups.iter_mut().flat_map(|group| &mut group.partitions) {
        if let (None, Some(reader), Some((offsets, backlogs))) =
            (lag.offsets, &lag.reader, response.get(&lag.partition))
        {
            lag.offsets = Some(offsets.log);
            lag.backlog = backlogs.get(reader).cloned();
        }
    }
}

impl GroupLag {
    /// Adds the backlogs that another broker has requested with Weir's fields of ListOffsets.
    pub async fn add_backlogs(&self, request: &ListOffsetsRequest, response: &mut ListOffsetsResponse) {
        let mut requested = BTreeMap::new();
        for topic in &request.topics {
            for partition in topic.partitions.iter().filter(|partition| !partition.unread_offsets.is_empty())
            {
                requested.insert((&topic.name, partition.partition_index), partition);
            }
        }
        if requested.is_empty() {
            return;
        }
        // A slow disk must not make the whole response late.
        let image = self.logs.metadata.current();
        let mut lookups = Lookups::new(self, bounds::METRICS_LOOK_UP_TIMEOUT / 2);
        for topic in &mut response.topics {
            let Some(topic_id) = image.topics.id(&topic.name) else { continue };
            for reported in &mut topic.partitions {
                let partition = reported.partition_index;
                if let Some(requested) = requested.get(&(&topic.name, partition))
                    && let Some(replica) = self.logs.replicas.find(PartitionId { topic_id, partition })
                    && reported.error_code == ErrorCode::None.code()
                {
                    lookups.respond(&replica, requested, reported).await;
                }
            }
        }
    }
}

impl Lookups<'_> {
    /// Times are durations, because the clocks of the brokers may differ.
    async fn respond(
        &mut self,
        replica: &Arc<Partition>,
        requested: &ListOffsetsPartition,
        response: &mut ListOffsetsPartitionResponse,
    ) {
        let offsets = Offsets { high_watermark: Offset(response.offset.max(0)), ..replica.offsets() };
        let now_ms = self.now_ms;
        response.log_start_offset = offsets.log_start.0;
        response.last_stable_offset = offsets.last_stable.0;
        response.diverged_offset = replica.diverged_at().unwrap_or(Offset::NONE).0;
        for (index, offset) in
            requested.unread_offsets.iter().take(bounds::GROUP_LAG_LOOK_UPS_MAX).enumerate()
        {
            let described =
                requested.unread_readers.get(index).filter(|reader| !reader.share_group_id.is_empty());
            let reader = GroupPosition {
                offset: *offset,
                share_group: described.map(|reader| reader.share_group_id.clone()),
                finished: described.map_or(0, |reader| reader.finished.max(0)),
            };
            let backlog = self.backlog(replica, &offsets, &reader).await;
            let (times, first_offset) = match backlog.as_ref().and_then(|backlog| backlog.rest) {
                Some(Rest::Records(first)) => {
                    let expires_in_ms =
                        first.expires_ms.map_or(-1, |at_ms| at_ms.saturating_sub(now_ms).max(0));
                    ([now_ms.saturating_sub(first.since_ms).max(0), expires_in_ms], first.offset)
                }
                Some(Rest::Nothing) => ([Rest::NOTHING_FOR_MS, -1], -1),
                None => ([-1, -1], -1),
            };
            response.unread_for_and_expires_in_ms.extend(times);
            let (record_count, has_lost, obstacle) = backlog
                .map_or((-1, false, Str::default()), |found| (found.records, found.has_lost, found.obstacle));
            let reported =
                UnreadBacklog { record_count, first_offset, has_lost, obstacle, ..Default::default() };
            response.unread_backlogs.push(reported);
        }
    }
}

/// The offsets that the leaders report, without those that do not respond. A local follower's would be too low for a moment.
pub async fn leader_offsets(
    group_lag: &GroupLag,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> BTreeMap<TopicPartition, LeaderOffsets> {
    let image = group_lag.logs.metadata.applied();
    let mut known = BTreeMap::new();
    let mut elsewhere = BTreeMap::<i32, LagQuery>::new();
    for partition in partitions {
        if let Some(replica) = local(group_lag, &image, &partition).filter(|it| it.role() == Role::Leader) {
            known.insert(
                partition,
                LeaderOffsets { log: replica.offsets(), diverged_at: replica.diverged_at() },
            );
        } else if let Some(topic) = image.topics.by_name(&partition.0)
            && let Some(registered) = topic.partition(partition.1)
        {
            // A leader reports its log start only with the backlog of a reader.
            let at_end = GroupPosition { offset: i64::MAX, ..GroupPosition::default() };
            elsewhere.entry(registered.leader).or_default().insert(partition, vec![at_end]);
        }
    }
    let response = query_leaders(group_lag, &image, elsewhere).await;
    known.extend(response.into_iter().map(|(partition, (offsets, _))| (partition, offsets)));
    known
}

/// Queries the leaders concurrently, so that unreachable brokers cost one time-out together.
async fn query_leaders(group_lag: &GroupLag, image: &Image, queries: BTreeMap<i32, LagQuery>) -> LagResults {
    let calls = queries
        .into_iter()
        .map(|(leader, query)| async move { query_leader(group_lag, image, leader, &query).await });
    join_all(calls).await.into_iter().flatten().collect_map()
}

/// Queries another broker about the partitions that it leads. After a time-out, their values are unknown.
async fn query_leader(group_lag: &GroupLag, image: &Image, leader: i32, query: &LagQuery) -> LagResults {
    let listener = &group_lag.logs.config.inter_broker_listener;
    let Some(endpoint) = image.cluster.broker(leader).and_then(|leader| leader.listener(listener)) else {
        return LagResults::new();
    };
    let target = Target::address(&format!("{}:{}", endpoint.host, endpoint.port));
    let node = Node::new(&group_lag.logs.host, target, broker_options(group_lag.security.clone()));
    let clock = group_lag.logs.host.clock();
    // The handshakes with a distant leader must not use up the time of the request.
    let limit = group_lag.connect_growth.apply(bounds::METRICS_LOOK_UP_TIMEOUT, clock.now());
    let Ok(connected) = clock.timeout(limit, node.session()).await else {
        group_lag.connect_growth.timed_out(1, clock.now());
        return LagResults::new();
    };
    let Ok(session) = connected else { return LagResults::new() };
    let response = session.call_within(bounds::METRICS_LOOK_UP_TIMEOUT, &request(query)).await;
    node.disconnect().await;
    let Ok(response) = response else { return LagResults::new() };
    let now_ms = clock.wall_ms();
    let partitions = response.topics.into_iter().flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |reported| ((name.clone(), reported.partition_index), reported))
    });
    let reported = partitions.filter(|(_, reported)| reported.error_code == ErrorCode::None.code());
    reported
        .filter_map(|(key, reported)| {
            let backlogs = backlogs_of(query.get(&key)?, &reported, now_ms);
            let diverged_at = (reported.diverged_offset >= 0).then_some(Offset(reported.diverged_offset));
            Some((key, (LeaderOffsets { log: offsets_of(&reported), diverged_at }, backlogs)))
        })
        .collect_map()
}

fn request(query: &LagQuery) -> ListOffsetsRequest {
    const LATEST: i64 = -1;
    let mut topics: BTreeMap<Str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    let described = |reader: &GroupPosition| UnreadReader {
        share_group_id: reader.share_group.clone().unwrap_or_default(),
        finished: reader.finished,
        ..Default::default()
    };
    for ((topic, partition_index), readers) in query {
        let has_share_groups = readers.iter().any(|reader| reader.share_group.is_some());
        topics.entry(topic.clone()).or_default().push(ListOffsetsPartition {
            partition_index: *partition_index,
            current_leader_epoch: -1,
            timestamp: LATEST,
            unread_offsets: readers.iter().map(|reader| reader.offset).collect(),
            unread_readers: readers.iter().filter(|_| has_share_groups).map(described).collect(),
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
fn offsets_of(response: &ListOffsetsPartitionResponse) -> Offsets {
    let end = Offset(response.offset);
    let last_stable = if response.last_stable_offset < 0 { end } else { Offset(response.last_stable_offset) };
    Offsets {
        log_start: Offset(response.log_start_offset.max(0)),
        last_stable,
        high_watermark: end,
        log_end: end,
    }
}

fn backlogs_of(
    readers: &[GroupPosition],
    response: &ListOffsetsPartitionResponse,
    now_ms: i64,
) -> BTreeMap<GroupPosition, Backlog> {
    let offsets = offsets_of(response);
    let known = |ms: i64| (ms >= 0).then_some(ms);
    let backlog = |(index, (reader, times)): (usize, (&GroupPosition, &[i64; 2]))| {
        // An earlier release reports only the times.
        let counted = response.unread_backlogs.get(index).cloned().unwrap_or_else(|| UnreadBacklog {
            record_count: if times[0] == Rest::NOTHING_FOR_MS { 0 } else { reader.offsets_left(&offsets) },
            first_offset: reader.offset,
            has_lost: reader.offset < offsets.log_start.0,
            ..Default::default()
        });
        let UnreadBacklog { record_count, first_offset: offset, has_lost, obstacle, .. } = counted;
        let expires_ms = known(times[1]).map(|in_ms| now_ms.saturating_add(in_ms));
        let rest = match times[0] {
            Rest::NOTHING_FOR_MS => Some(Rest::Nothing),
            for_ms => known(for_ms).map(|for_ms| {
                Rest::Records(Unread { offset, since_ms: now_ms.saturating_sub(for_ms), expires_ms })
            }),
        };
        Some((
            reader.clone(),
            Backlog { records: known(record_count)?, rest, has_lost, obstacle, is_final: false },
        ))
    };
    readers
        .iter()
        .zip(response.unread_for_and_expires_in_ms.as_chunks::<2>().0)
        .enumerate()
        .filter_map(backlog)
        .collect_map()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_never_expire_stay_so_by_a_clock_that_is_ahead() {
        let response = ListOffsetsPartitionResponse {
            offset: 10,
            // As an earlier release says it whose clock shows 0.
            unread_for_and_expires_in_ms: vec![5, i64::MAX],
            ..Default::default()
        };
        let reader = GroupPosition { offset: 7, ..GroupPosition::default() };
        let backlog =
            backlogs_of(std::slice::from_ref(&reader), &response, 1000).remove(&reader).expect("it is told");
        let unread = Unread { offset: 7, since_ms: 995, expires_ms: Some(i64::MAX) };
        assert_eq!((backlog.records, backlog.rest), (3, Some(Rest::Records(unread))));
    }
}
