//! Reports the groups of a shard for metrics, one page at a time.

use std::ops::Bound;

use protocol::Str;

use super::GroupShard;
use crate::groups::group::Group;
use crate::groups::operation::{GroupMeasure, MeasuredOffset, MeasuredPage};

impl GroupShard {
    /// Returns the groups after `after`, until the page has `offsets_max` groups and offsets. It has at least one
    /// group.
    pub(super) fn measure(&mut self, after: Option<&Str>, offsets_max: usize) -> MeasuredPage {
        let behind = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut page = MeasuredPage::default();
        let mut measured = 0;
        for (id, group) in self.groups.range::<Str, _>((behind, Bound::Unbounded)) {
            if measured >= offsets_max {
                page.has_more = true;
                break;
            }
            let offsets = self.measure_offsets(id, group);
            let mut uncommitted = group.assigned_partitions(&self.image.topics);
            offsets.iter().for_each(|it| _ = uncommitted.remove(&it.partition));
            // A new group starts at epoch 1.
            let since = |epoch| epoch - self.measured_epochs.insert(id.clone(), epoch).unwrap_or(1);
            let rebalances = u64::try_from(group.epoch().map_or(0, since)).unwrap_or(0);
            let measure = GroupMeasure {
                id: id.clone(),
                kind: group.kind(),
                state: group.state_name(),
                members: group.member_count(),
                rebalances,
                offsets,
                replayed_gaps: self.replayed_gaps.get(id).copied().unwrap_or_default(),
                uncommitted: uncommitted.into_iter().collect(),
                share_partitions: match group {
                    Group::Share(group) => group.state_partitions(),
                    _ => Vec::new(),
                },
            };
            measured +=
                measure.offsets.len() + measure.uncommitted.len() + measure.share_partitions.len() + 1;
            page.groups.push(measure);
        }
        page
    }

    fn measure_offsets(&self, id: &Str, group: &Group) -> Vec<MeasuredOffset> {
        // In Kafka, a commit of -1 means that there is no position.
        let committed = self.offsets.of_group(id).filter(|(_, committed)| committed.offset != -1);
        let measured = committed.map(|(partition, committed)| MeasuredOffset {
            partition: partition.clone(),
            offset: committed.offset,
            committed_ms: committed.commit_timestamp_ms,
            may_be_read: group.member_count() == 0
                || !group.has_consumers()
                || group.is_subscribed_to(&partition.0),
        });
        measured.collect()
    }
}
