//! Lets a caller write the log of a leader with the batches of another log. Such a partition is a copy.
//!
//! The caller decides what to append and where to cut. This file keeps followers, consumers and the bucket consistent
//! with that. An ordinary partition uses none of it.
//!
//! **Invariant:** the caller changes the log only through a [`LockedCopy`], which holds the same lock as role changes.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use host::Fs;
use protocol::batch::batches;
use protocol::ids::Offset;
use settings::topic_settings::TopicSettings;
use settings::write_policy::WritePolicy;
use storage::{Appended, Authority, Log, PurgeRule, Retention};

use super::follower::begin_within_batch;
use super::{Partition, Role, State};

/// Three times the default interval at which retention is applied.
const FIRST_DELETIONS_WITHIN: Duration = Duration::from_secs(15 * 60);

/// The part of [`State`] that a copy uses.
#[derive(Debug, Default)]
pub(super) struct CopyFlow {
    /// The copy is frozen or has ended. It gets no more records.
    pub(super) is_complete: bool,
    /// The number of batches that were forwarded to the source and have not come back yet.
    forwarded: usize,
    /// The log was emptied, and gets the same records again up to this offset. Consumers up to it must retry.
    copied_again_to: Option<Offset>,
    /// The leader epoch in which the copy was found to differ from its source, and the first offset that may differ.
    divergence: Option<Box<(i32, Offset)>>,
    /// The log was cut or emptied, and these followers may still have the old records.
    awaited: Option<Awaited>,
    /// The longest retention before the last change, and the time of that change in milliseconds.
    former_retention: Option<Box<(Retention, i64)>>,
}

#[derive(Clone, Copy, Debug)]
enum Awaited {
    /// The others find the cut by the leader epochs when they return.
    InSync,
    /// Nothing would show a follower later that its records lack tombstones.
    All,
}

/// A copy that this broker leads, at one moment.
#[derive(Clone, Debug)]
pub struct CopyStatus {
    pub settings: Arc<TopicSettings>,
    pub leader_epoch: i32,
    pub log_end: Offset,
    /// The epoch of the last record, or -1.
    pub last_epoch: i32,
    /// It gets no more records, unless its write policy lets it resume.
    pub is_complete: bool,
    awaits_manifest: bool,
}

impl CopyStatus {
    pub fn serves_in(&self, leader_epoch: i32) -> bool {
        self.leader_epoch == leader_epoch && !self.awaits_manifest
    }
}

/// A producer's batch that is forwarded to the source. The copy does not end until this is dropped.
#[derive(Debug)]
pub struct ForwardedProduce {
    partition: Arc<Partition>,
    /// The leader epoch of the local partition.
    pub leader_epoch: i32,
}

impl Drop for ForwardedProduce {
    fn drop(&mut self) {
        self.partition.state().copy.forwarded -= 1;
    }
}

/// A copy within a disk job.
pub struct LockedCopy<'a> {
    partition: &'a Partition,
    log: MutexGuard<'a, Log>,
    /// At the time of locking.
    pub status: CopyStatus,
}

impl LockedCopy<'_> {
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Appends batches with their offsets, epochs and checksums.
    pub fn append(
        &mut self,
        fs: &Fs,
        records: Bytes,
        now_ms: i64,
    ) -> Result<Option<Appended>, storage::AppendError> {
        assert!(!self.status.is_complete, "a complete copy gets no records");
        let log = &mut *self.log;
        let bytes = records.len() as u64;
        let whole = batches(records.clone()).map_while(Result::ok);
        let count = whole.map(|batch| batch.header.record_count.max(0) as u64).sum();
        // The topic may have had local records before it became a copy. A local epoch must not precede older epochs.
        log.forget_empty_epochs();
        let log_start = log.log_start_offset();
        begin_within_batch(fs, log, log_start, &records)?;
        let appended = log.append_copied(fs, records, now_ms, &self.status.settings.log)?;
        // The source has deleted the records of the first batch that precede its log start offset.
        if log_start <= log.log_end_offset() {
            log.advance_log_start(fs, log_start, Authority::LogStart)?;
        }
        let mut state = self.partition.state();
        if let Some(appended) = &appended {
            self.partition.count_append(&mut state, appended, count, bytes);
        }
        state.observe(log);
        Ok(appended)
    }

    /// Makes any other change, such as a truncation.
    pub fn change<E>(&mut self, change: impl FnOnce(&mut Log) -> Result<(), E>) -> Result<(), E> {
        let end_before = self.log.log_end_offset();
        self.log.set_purge_rule(self.partition.state().purge_rule());
        let changed = change(&mut self.log);
        let mut state = self.partition.state();
        assert_eq!(
            state.membership.leader_epoch, self.status.leader_epoch,
            "the lock of the log holds the leader epoch"
        );
        if self.log.log_end_offset() < end_before {
            state.replication.epoch_start = state.replication.epoch_start.min(self.log.log_end_offset());
            state.tiers.was_truncated(self.log.log_end_offset());
            self.partition.request_tiering();
        }
        state.observe(&mut self.log);
        changed
    }

    /// Call this after a cut of committed records, to which the reported positions of the followers refer.
    pub fn forget_follower_positions(&mut self) {
        let state = &mut *self.partition.state();
        let membership = &state.membership;
        let others = membership.replicas.iter().copied().filter(|id| *id != membership.node_id);
        state.replication.followers.begin(others, &membership.isr, state.context.clock.now());
        state.copy.awaited = Some(Awaited::InSync);
    }

    /// Call this before the log is emptied to get the same records again. Consumers retry until their offset is back.
    pub fn expect_same_records(&mut self) {
        let end = self.partition.diverged_at().unwrap_or(self.status.log_end);
        self.partition.state().copy.copied_again_to = Some(end);
    }

    /// Ends the copying, until the write policy lets it resume.
    pub fn complete(&mut self) {
        self.partition.state().copy.is_complete = true;
    }

    /// Like `complete`, but returns false instead if the write policy does not end the copy.
    pub fn complete_if_ending(&mut self) -> bool {
        let mut state = self.partition.state();
        let is_ending = state.policy().is_some_and(WritePolicy::is_copy_ending);
        state.copy.is_complete |= is_ending;
        is_ending
    }

    /// Makes `awaits_followers` true until no follower has more records than this log.
    pub fn await_followers(&mut self) {
        self.partition.state().copy.awaited = Some(Awaited::All);
    }
}

impl State {
    pub(super) fn purge_rule(&self) -> PurgeRule {
        let Some(settings) = self.settings().filter(|it| !it.purge_grace.is_zero()) else {
            return PurgeRule::default();
        };
        let (grace, now_ms) = (settings.purge_grace, self.context.clock.latest_ms());
        let mut retention = settings.retention.unwrap_or_default();
        if let Some((former, changed_ms)) = self.copy.former_retention.as_deref()
            && u128::from(now_ms.abs_diff(*changed_ms)) < grace.as_millis()
        {
            retention = retention.longest(*former);
        }
        PurgeRule { grace, retention, now_ms }
    }

    /// Call this before `new` takes effect. A primary also remembers its retention, because a switchover may follow.
    pub(super) fn remember_retention(&mut self, new: &TopicSettings) {
        let former = match self.settings() {
            Some(old) if old.retention != new.retention => {
                let rule = self.purge_rule();
                let old = old.retention.unwrap_or_default();
                (if rule.grace.is_zero() { old } else { rule.retention }, self.context.clock.latest_ms())
            }
            // The retention before the start is unknown, so the first deletions count as purges.
            None if !new.purge_grace.is_zero() && self.offsets.log_end > Offset::ZERO => {
                let elapsed = new.purge_grace.saturating_sub(FIRST_DELETIONS_WITHIN);
                let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
                (Retention::default(), self.context.clock.latest_ms().saturating_sub(elapsed_ms))
            }
            _ => return,
        };
        self.copy.former_retention = Some(Box::new(former));
    }

    pub(super) fn is_copy(&self) -> bool {
        self.policy().is_some_and(WritePolicy::is_copy)
    }

    /// Whether committed records that the leader lacks were saved. After an unclean election, the ISR has no follower.
    pub(super) fn follows_saved_cuts(&self) -> bool {
        self.policy().is_some_and(WritePolicy::allows_cuts)
            && self.membership.isr.contains(&self.membership.node_id)
    }

    /// Whether an offset beyond the log end is about to be copied again, or a consumer has read it at the source.
    pub(super) fn is_copied_again(&self, offset: Offset) -> bool {
        let is_expected = self.copy.copied_again_to.is_some_and(|end| offset <= end)
            || self.policy().is_some_and(WritePolicy::has_consumers_ahead);
        self.is_copy() && offset > self.offsets.log_end && is_expected
    }
}

impl Partition {
    /// None unless this broker leads a copy.
    pub fn copy_status(&self) -> Option<CopyStatus> {
        let state = self.state();
        let settings =
            state.settings().filter(|_| state.membership.role == Role::Leader && state.is_copy())?;
        Some(CopyStatus {
            settings: Arc::clone(settings),
            leader_epoch: state.membership.leader_epoch,
            log_end: state.offsets.log_end,
            last_epoch: state.last_record_epoch,
            is_complete: state.copy.is_complete,
            awaits_manifest: state.tiers.awaits_manifest,
        })
    }

    /// None unless this broker serves a copy in that epoch. Call this only inside a disk job.
    pub fn lock_copy(&self, leader_epoch: i32) -> Option<LockedCopy<'_>> {
        let log = self.log();
        let status = self.copy_status().filter(|status| status.serves_in(leader_epoch))?;
        Some(LockedCopy { partition: self, log, status })
    }

    /// The offset from which the records of this copy may differ from those that its source has now. The offsets of a
    /// group mean the same in both clusters only up to there. None if no difference is known.
    pub fn diverged_at(&self) -> Option<Offset> {
        let state = self.state();
        let (leader_epoch, offset) = state.copy.divergence.as_deref()?;
        (*leader_epoch == state.membership.leader_epoch).then_some(*offset)
    }

    /// It applies until the leader epoch changes.
    pub fn set_diverged_at(&self, leader_epoch: i32, offset: Option<Offset>) {
        self.state().copy.divergence = offset.map(|offset| Box::new((leader_epoch, offset)));
    }

    /// Whether followers must still empty their logs. The records are copied again with the same epochs, so a follower
    /// could not detect later that its records are outdated.
    pub fn awaits_followers(&self) -> bool {
        let mut state = self.state();
        let awaited = match state.copy.awaited {
            Some(Awaited::InSync) => &state.membership.isr,
            Some(Awaited::All) => &state.membership.replicas,
            None => return false,
        };
        let has_old = |id: &i32| {
            let end = state.replication.followers.get(*id).and_then(|follower| follower.log_end);
            *id != state.membership.node_id && end.is_none_or(|end| end > state.offsets.log_end)
        };
        let awaits = state.membership.role == Role::Leader && awaited.iter().any(has_old);
        state.copy.awaited.take_if(|_| !awaits);
        awaits
    }

    /// Whether each replica would notice now that this log is emptied.
    pub fn has_all_followers(&self) -> bool {
        let membership = &self.state().membership;
        membership.replicas.iter().all(|id| membership.isr.contains(id))
    }

    /// Registers a batch that is forwarded to the source. Returns None if this broker does not lead a copy or the copy
    /// is about to end. The producer then retries, and writes locally after the cut-over.
    pub fn forward_produce(self: &Arc<Self>) -> Option<ForwardedProduce> {
        let mut state = self.state();
        if state.membership.role != Role::Leader
            || !state.is_copy()
            || state.policy().is_some_and(WritePolicy::is_copy_ending)
        {
            return None;
        }
        state.copy.forwarded += 1;
        Some(ForwardedProduce { partition: Arc::clone(self), leader_epoch: state.membership.leader_epoch })
    }

    /// Whether any forwarded batch is still pending.
    pub fn is_forwarding(&self) -> bool {
        self.state().copy.forwarded > 0
    }
}
