//! Gets the start offsets of share groups, which take the place of committed offsets, from the share coordinator.

use std::collections::BTreeMap;

use coordinator::TopicPartition;
use coordinator::share_state::{ShareKey, ShareState};
use protocol::{CollectMap, ErrorCode, Str, bounds};

use super::backlog::GroupPosition;
use super::{GroupLag, GroupLags, Lags, PartitionLag, replicas};

const STATE_IS_MISSING: &str = "its state in __share_group_state is lost; stop the members and set the start offsets \
                                with `weir group reset-offsets`";
const STATE_IS_UNAVAILABLE: &str =
    "its state in __share_group_state cannot be read; check that the topic is online";

/// The share-partitions of one measurement.
#[derive(Debug, Default)]
pub(super) struct ShareKeys {
    pub(super) keys: Vec<ShareKey>,
    /// For each key, the index of its group in `Lags::groups`.
    pub(super) groups: Vec<usize>,
}

fn reader(group: &Str, state: &ShareState) -> GroupPosition {
    let finished = state.delivery_complete_count.max(0);
    GroupPosition { offset: state.start_offset, share_group: Some(group.clone()), finished }
}

/// Adds the partitions, except those whose start offset the first fetch has yet to set.
pub(super) async fn add(group_lag: &GroupLag, lags: &mut Lags) {
    let ShareKeys { keys, mut groups } = std::mem::take(&mut lags.shares);
    let states =
        group_lag.groups.share_calls().summaries_within(&keys, bounds::METRICS_LOOK_UP_TIMEOUT).await;
    let image = group_lag.logs.metadata.applied();
    for ((key, group), state) in keys.iter().zip(&groups).zip(states) {
        let Some(topic) = image.topics.by_id(key.topic_id) else { continue };
        let unknown =
            PartitionLag { partition: (topic.name.clone(), key.partition), ..PartitionLag::default() };
        lags.groups[*group].partitions.push(match state {
            Ok(state) if state.is_missing() => PartitionLag { why_unknown: STATE_IS_MISSING, ..unknown },
            Ok(state) if state.start_offset >= 0 => {
                let delay_ms = group_lag.shares.settings(&key.group_id).delay_ms;
                PartitionLag { reader: Some(reader(&key.group_id, &state)), delay_ms, ..unknown }
            }
            Ok(_) | Err(ErrorCode::UnknownTopicOrPartition) => continue,
            Err(_) => PartitionLag { why_unknown: STATE_IS_UNAVAILABLE, ..unknown },
        });
    }
    groups.dedup();
    for group in groups {
        lags.groups[group].partitions.sort_by(|one, other| one.partition.cmp(&other.partition));
    }
}

impl GroupLag {
    /// The lag of a share group with these states. Omits the partitions whose leaders do not respond.
    pub async fn of_share_group(
        &self,
        group: &Str,
        states: Vec<(TopicPartition, &ShareState)>,
    ) -> BTreeMap<TopicPartition, i64> {
        let mut partitions = Vec::new();
        for (partition, state) in states {
            partitions.push(PartitionLag {
                partition,
                reader: Some(reader(group, state)),
                ..PartitionLag::default()
            });
        }
        let mut groups = [GroupLags { id: group.clone(), partitions, ..GroupLags::default() }];
        replicas::fill_in(self, &mut groups).await;
        groups[0].partitions.iter().filter_map(|lag| Some((lag.partition.clone(), lag.lag()?))).collect_map()
    }
}
