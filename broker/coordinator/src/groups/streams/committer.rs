//! Checks the member id and epoch of OffsetCommit, TxnOffsetCommit and OffsetFetch requests.

use protocol::{ErrorCode, Str};

use super::member::Assignment;
use super::{StreamsGroup, TaskId};
use crate::groups::offsets::TopicPartition;
use crate::groups::request::Commit;

/// The first version of OffsetCommit with member epochs.
const EPOCH_VERSION: i16 = 9;

impl StreamsGroup {
    /// A member commits with its current epoch, or with an older one for tasks that it has run since then. Other
    /// clients may commit while the group is empty, and transactional producers at any time.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `UNSUPPORTED_VERSION`, `STALE_MEMBER_EPOCH`
    pub(crate) fn check_commit(&self, commit: &Commit, is_transactional: bool) -> Result<(), ErrorCode> {
        let epoch = commit.generation;
        if (epoch < 0 && self.is_empty()) || (is_transactional && epoch == -1 && !commit.names_member()) {
            return Ok(());
        }
        let assignment = &self.members.get(&commit.member_id).ok_or(ErrorCode::UnknownMemberId)?.assignment;
        if !is_transactional && commit.version < EPOCH_VERSION {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let mut partitions = commit.offsets.iter().map(|(partition, _)| partition);
        let is_valid = epoch == assignment.epoch
            || (epoch < assignment.epoch
                && partitions.all(|partition| self.reads_since(assignment, partition, epoch)));
        if is_valid { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    fn reads_since(&self, assignment: &Assignment, (topic, partition): &TopicPartition, epoch: i32) -> bool {
        let Some(topology) = &self.topology else { return false };
        // Kafka Streams allows one reader for each topic.
        let Some(reader) = topology.readers(topic).first() else { return false };
        let task = TaskId {
            subtopology: topology.subtopologies[*reader].subtopology_id.clone(),
            partition: *partition,
        };
        assignment.active_since.get(&task).is_some_and(|since| *since <= epoch)
    }

    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `STALE_MEMBER_EPOCH`
    pub(crate) fn check_fetch(&self, member_id: &Str, epoch: i32) -> Result<(), ErrorCode> {
        let member = self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.assignment.epoch == epoch { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }
}
