//! Gets the start offsets of share groups, which take the place of committed offsets, from the share coordinator.

use coordinator::share_state::ShareKey;
use protocol::bounds;

use super::{GroupLag, Lags, PartitionLag};

/// The share-partitions of one measurement.
#[derive(Debug, Default)]
pub(super) struct SharePartitions {
    pub(super) keys: Vec<ShareKey>,
    /// For each key, the index of its group in `Lags::groups`.
    pub(super) groups: Vec<usize>,
}

/// Adds the partitions that have a start offset. The first fetch sets it.
pub(super) async fn add(group_lag: &GroupLag, lags: &mut Lags) {
    let SharePartitions { keys, mut groups } = std::mem::take(&mut lags.shares);
    let states =
        group_lag.groups.share_calls().summaries_within(&keys, bounds::METRICS_LOOK_UP_TIMEOUT).await;
    let image = group_lag.logs.metadata.applied();
    for ((key, group), state) in keys.iter().zip(&groups).zip(states) {
        if let (Some(topic), Ok(state)) = (image.topics.by_id(key.topic_id), state)
            && state.start_offset >= 0
        {
            let lag = PartitionLag::new((topic.name.clone(), key.partition), state.start_offset);
            let finished = state.delivery_complete_count.max(0).into();
            lags.groups[*group].partitions.push(PartitionLag { finished, ..lag });
        }
    }
    groups.dedup();
    for group in groups {
        lags.groups[group].partitions.sort_by(|one, other| one.partition.cmp(&other.partition));
    }
}
