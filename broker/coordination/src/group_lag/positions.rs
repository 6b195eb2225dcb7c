//! Selects the partitions of a group that count, and the offset from which each of them counts.

use std::collections::BTreeMap;

use coordinator::{GroupMeasure, MeasuredOffset, TopicPartition};
use protocol::{Str, bounds};

use super::{GroupLags, Lags, PartitionLag, SeenGroup};
use crate::group_coordinator::share_key;

/// The position in an uncommitted partition until its end is known. No record follows it.
pub(super) const UNKNOWN_POSITION: i64 = i64::MAX;
/// A topic is left behind if its group has gone on committing other topics for this long.
const LEFT_BEHIND_MS: i64 = 600_000;

/// What a partition is to its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Interest {
    #[default]
    Committed,
    /// A member has it, but has committed nothing. The member may have begun at the end, so only the records count that
    /// have arrived since the coordinator first saw this.
    Uncommitted,
    /// The members no longer subscribe to its topic.
    Abandoned,
    /// The group has no members, but its commits suggest that it has abandoned the topic.
    LeftBehind,
}

impl Lags {
    /// Adds a group. `rows` counts the partitions of all groups.
    pub(super) fn take(&mut self, measure: GroupMeasure, seen: &SeenGroup, rows: &mut usize) {
        let has_no_commit = measure.offsets.is_empty() && !measure.uncommitted.is_empty();
        let mut partitions = positions(&measure, seen);
        let GroupMeasure { id, kind, state, members, share_partitions, .. } = measure;
        let room = bounds::METRICS_GROUP_OFFSETS_MAX - *rows;
        let omitted = (partitions.len() + share_partitions.len()).saturating_sub(room);
        self.omitted += omitted;
        partitions.truncate(room);
        *rows += partitions.len();
        for partition in share_partitions.into_iter().take(room - partitions.len()) {
            self.shares.keys.push(share_key(&id, partition));
            self.shares.groups.push(self.groups.len());
            *rows += 1;
        }
        let is_partial = omitted > 0;
        let group = GroupLags { id, kind, state, members, partitions, ..GroupLags::default() };
        self.groups.push(GroupLags { is_partial, has_no_commit, ..group });
    }
}

/// Ordered by topic and partition.
fn positions(group: &GroupMeasure, seen: &SeenGroup) -> Vec<PartitionLag> {
    let before = |partition: &TopicPartition| seen.partitions.get(partition);
    let mut last_commits_ms: BTreeMap<&Str, i64> = BTreeMap::new();
    for offset in &group.offsets {
        let of_topic = last_commits_ms.entry(&offset.partition.0).or_insert(i64::MIN);
        *of_topic = offset.committed_ms.max(*of_topic);
    }
    let last_commit_ms = last_commits_ms.values().copied().max().unwrap_or_default();
    let interest = |it: &MeasuredOffset| match group.members {
        0 if before(&it.partition).is_some_and(|seen| seen.is_abandoned) => Interest::Abandoned,
        0 if last_commit_ms.saturating_sub(last_commits_ms[&it.partition.0]) > LEFT_BEHIND_MS => {
            Interest::LeftBehind
        }
        _ if it.may_be_read => Interest::Committed,
        _ => Interest::Abandoned,
    };
    let committed = group.offsets.iter().map(|it| PartitionLag {
        interest: interest(it),
        committed_ms: Some(it.committed_ms),
        ..PartitionLag::new(it.partition.clone(), it.offset)
    });
    let uncommitted = group.uncommitted.iter().map(|partition| {
        let first_end = before(partition).and_then(|seen| seen.first_end).unwrap_or(UNKNOWN_POSITION);
        PartitionLag { interest: Interest::Uncommitted, ..PartitionLag::new(partition.clone(), first_end) }
    });
    let mut all: Vec<PartitionLag> = committed.chain(uncommitted).collect();
    all.sort_by(|one, other| one.partition.cmp(&other.partition));
    all
}

impl PartitionLag {
    /// Moves the position in an uncommitted partition to its end, if it was unknown or beyond that. Returns it.
    pub(super) fn settle_first_end(&mut self) -> Option<i64> {
        let reader = self.reader.as_mut().filter(|_| self.interest == Interest::Uncommitted)?;
        reader.offset = reader.offset.min(self.offsets.map_or(UNKNOWN_POSITION, |it| it.high_watermark.0));
        Some(reader.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each offset has its topic, the minute of its commit, and whether it may be read.
    fn interests(
        members: usize,
        offsets: &[(&'static str, i64, bool)],
        seen: &mut SeenGroup,
    ) -> Vec<Interest> {
        let offset = |(topic, minute, may_be_read): &(&'static str, i64, bool)| MeasuredOffset {
            partition: (Str::from_static(topic), 0),
            offset: 1,
            committed_ms: minute * 60_000,
            may_be_read: *may_be_read,
        };
        let measure = GroupMeasure {
            id: Str::from_static("g"),
            kind: "classic",
            state: "",
            members,
            rebalances: 0,
            offsets: offsets.iter().map(offset).collect(),
            replayed_gaps: Default::default(),
            uncommitted: Vec::new(),
            share_partitions: Vec::new(),
        };
        let mut lags = Lags::default();
        lags.take(measure, seen, &mut 0);
        seen.note(&mut lags.groups[0], 1);
        lags.groups[0].partitions.iter().map(|lag| lag.interest).collect()
    }

    #[test]
    fn a_topic_stays_abandoned_while_its_group_restarts() {
        use Interest::{Abandoned, Committed};
        let seen = &mut SeenGroup::default();
        assert_eq!(interests(1, &[("new", 1, true), ("old", 0, false)], seen), [Committed, Abandoned]);
        assert_eq!(interests(0, &[("new", 1, true), ("old", 0, true)], seen), [Committed, Abandoned]);
        assert_eq!(interests(1, &[("new", 1, true), ("old", 0, true)], seen), [Committed, Committed]);
    }

    #[test]
    fn a_group_without_members_leaves_a_topic_behind_by_committing_only_others() {
        let of = |members, minute| {
            interests(members, &[("new", minute, true), ("old", 0, true)], &mut SeenGroup::default())[1]
        };
        assert_eq!(
            [of(0, 10), of(0, 11), of(1, 11)],
            [Interest::Committed, Interest::LeftBehind, Interest::Committed]
        );
    }
}
