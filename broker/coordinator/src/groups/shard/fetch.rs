//! OffsetFetch: returns the committed offsets of a group.

use protocol::ErrorCode;

use super::GroupShard;
use crate::groups::group::Group;
use crate::groups::offsets::TopicPartition;
use crate::groups::operation::FetchedOffset;
use crate::groups::request::Fetch;

impl GroupShard {
    /// A missing group has no offsets, which is not an error.
    ///
    /// # Errors
    /// If the sender is no longer a member of the consumer group, or uses a wrong epoch.
    pub(super) fn fetch(&self, fetch: &Fetch) -> Result<Vec<FetchedOffset>, ErrorCode> {
        match (&fetch.member, self.groups.get(&fetch.group)) {
            (Some((member, epoch)), Some(Group::Consumer(group))) => group.check_fetch(member, *epoch)?,
            (Some((member, epoch)), Some(Group::Streams(group))) => group.check_fetch(member, *epoch)?,
            _ => {}
        }
        let one = |partition: &TopicPartition| {
            if self.config.shows_offsets_early
                && let Some(pending) = self.offsets.newest_pending(&fetch.group, partition)
            {
                return FetchedOffset { partition: partition.clone(), committed: Ok(Some(pending.clone())) };
            }
            let is_unstable = fetch.require_stable && self.offsets.is_unstable(&fetch.group, partition);
            let committed = if is_unstable {
                Err(ErrorCode::UnstableOffsetCommit)
            } else {
                Ok(self.offsets.get(&fetch.group, partition).cloned())
            };
            FetchedOffset { partition: partition.clone(), committed }
        };
        Ok(match &fetch.partitions {
            Some(partitions) => partitions.iter().map(one).collect(),
            None => self.offsets.of_group(&fetch.group).map(|(partition, _)| one(partition)).collect(),
        })
    }
}
