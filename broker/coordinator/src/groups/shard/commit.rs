//! OffsetCommit and TxnOffsetCommit: checks the sender and stores the offsets of a group.

use protocol::messages::{OffsetCommitKey, OffsetCommitValue};
use protocol::{ErrorCode, Str};

use super::GroupShard;
use crate::groups::classic::{ClassicGroup, State};
use crate::groups::group::Group;
use crate::groups::offsets::TopicPartition;
use crate::groups::records;
use crate::groups::request::Commit;
use crate::groups::turn::{Deadline, Effects};
use crate::machine::{Entry, Moment};

impl GroupShard {
    /// Returns one error code for each offset, in order. `transaction` is the producer id of a TxnOffsetCommit.
    ///
    /// # Errors
    /// If the whole request is rejected.
    pub(super) fn commit(
        &mut self,
        now: Moment,
        commit: &Commit,
        transaction: Option<i64>,
        effects: &mut Effects,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        self.check_committer(commit, transaction.is_some())?;
        if commit.offsets.is_empty() {
            return Ok(Vec::new());
        }
        // The setting is named after bytes, but Kafka counts the characters of a Java string.
        let metadata_chars_max = self.config.metadata_chars_max;
        let fits = |value: &OffsetCommitValue| value.metadata.encode_utf16().count() <= metadata_chars_max;
        let accepted: Vec<_> = commit.offsets.iter().filter(|(_, value)| fits(value)).collect();
        let entry = |(partition, value): &&(TopicPartition, OffsetCommitValue)| {
            records::offset(key(&commit.group, partition), Some(value.clone()))
        };
        let entries: Vec<Entry> = accepted.iter().map(entry).collect();
        if entries.iter().map(Entry::size_bytes).sum::<usize>() > self.config.batch_bytes_max {
            return Err(ErrorCode::InvalidCommitOffsetSize);
        }
        let id = commit.group.detached();
        let group =
            self.groups.entry(id.clone()).or_insert_with(|| Group::Classic(ClassicGroup::new(id.clone())));
        // A commit renews the session of a classic member, unless a producer sends it.
        if let Group::Classic(group) = group
            && transaction.is_none()
            && matches!(group.state, State::Stable | State::PreparingRebalance)
            && let Some(member) = group.members.get(&commit.member_id)
        {
            let deadline = now.timer_ms + i64::from(member.session_timeout_ms);
            self.timers.set(Deadline::Member(id, member.id.clone()), deadline);
        }
        effects.entries.extend(entries);
        for (partition, value) in accepted {
            self.offsets.apply(&key(&commit.group, partition), Some(value), transaction);
        }
        let code = |value: &OffsetCommitValue| {
            if fits(value) { ErrorCode::None } else { ErrorCode::OffsetMetadataTooLarge }
        };
        Ok(commit.offsets.iter().map(|(_, value)| code(value)).collect())
    }

    /// Members commit in their generation; others only while the group has no members. A transactional producer may
    /// omit the member, because old versions of its request have no fields for it.
    fn check_committer(&self, commit: &Commit, is_transactional: bool) -> Result<(), ErrorCode> {
        self.check_not_moved(&commit.group, commit.generation).map_err(|refusal| refusal.code)?;
        let Some(group) = self.groups.get(&commit.group) else {
            // A consumer with manually assigned partitions creates the group with its first commit.
            return match commit.version {
                _ if commit.generation < 0 => Ok(()),
                // Older clients do not expect GROUP_ID_NOT_FOUND. The handler of TxnOffsetCommit maps it itself.
                ..9 if !is_transactional => Err(ErrorCode::IllegalGeneration),
                _ => Err(ErrorCode::GroupIdNotFound),
            };
        };
        let group = match group {
            Group::Classic(group) => group,
            Group::Consumer(group) => return group.check_commit(commit, is_transactional),
            Group::Streams(group) => return group.check_commit(commit, is_transactional),
            Group::Share(_) => return Err(ErrorCode::GroupIdNotFound),
        };
        if commit.generation < 0 && group.is_empty() {
            return Ok(());
        }
        if !commit.names_member() {
            return if is_transactional { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
        }
        group.check_member(&commit.member_id, commit.instance_id.as_ref())?;
        group.check_generation(commit.generation)?;
        if group.state == State::CompletingRebalance && !is_transactional {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }
}

pub(super) fn key(group: &Str, (topic, partition): &TopicPartition) -> OffsetCommitKey {
    OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition: *partition }
}
