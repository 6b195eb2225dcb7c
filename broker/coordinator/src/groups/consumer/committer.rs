//! Checks the member id and epoch of OffsetCommit, TxnOffsetCommit and OffsetFetch requests.

use std::cmp::Ordering;

use protocol::{ErrorCode, Str};

use super::{ConsumerGroup, Member};
use crate::groups::request::Commit;

/// The first version of OffsetCommit with member epochs.
const EPOCH_VERSION: i16 = 9;

impl ConsumerGroup {
    /// A member commits with its current epoch, or with an older one for partitions that it has owned since then
    /// (KIP-1251). A heartbeat response in flight must not make a commit fail. Other clients may commit while the group
    /// is empty, and transactional producers at any time.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `UNSUPPORTED_VERSION`. A wrong epoch gets `STALE_MEMBER_EPOCH`, or `ILLEGAL_GENERATION` for
    /// a classic member.
    pub(crate) fn check_commit(&self, commit: &Commit, is_transactional: bool) -> Result<(), ErrorCode> {
        if commit.generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        if is_transactional && commit.generation == -1 && !commit.names_member() {
            return Ok(());
        }
        let member = self.members.get(&commit.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if !is_transactional && member.classic.is_none() && commit.version < EPOCH_VERSION {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let is_covered = match commit.generation.cmp(&member.epoch) {
            Ordering::Equal => true,
            Ordering::Greater => false,
            Ordering::Less => commit.offsets.iter().all(|((_, partition), value)| {
                held_since(member, value.topic_id, *partition).is_some_and(|epoch| epoch <= commit.generation)
            }),
        };
        if is_covered { Ok(()) } else { Err(member.stale()) }
    }

    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `STALE_MEMBER_EPOCH`, `ILLEGAL_GENERATION`
    pub(crate) fn check_fetch(&self, member_id: &Str, epoch: i32) -> Result<(), ErrorCode> {
        let member = self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.epoch == epoch { Ok(()) } else { Err(member.stale()) }
    }
}

/// The epoch at which a member got a partition that is assigned to it or pending revocation.
fn held_since(member: &Member, topic: protocol::Uuid, partition: i32) -> Option<i32> {
    let of = |held: &super::member::PartitionEpochs| {
        held.get(&topic).and_then(|topic| topic.get(&partition)).copied()
    };
    of(&member.assigned).or_else(|| of(&member.pending_revocation))
}
