//! The operations of the share coordinator, and the state that they read and write.

use std::cmp::Ordering;

use protocol::ErrorCode;

use super::{ShareKey, StateBatch, merge_batches};
use crate::machine::Ticket;

/// The durable state of a share-partition, or a change of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// Rises when the group coordinator resets the state.
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// -1 until a leader has chosen it. In a write, -1 leaves it unchanged.
    pub start_offset: i64,
    /// The number of finished records from the start offset on, or -1 if it is unknown.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

impl Default for ShareState {
    fn default() -> ShareState {
        ShareState {
            state_epoch: 0,
            leader_epoch: 0,
            start_offset: -1,
            delivery_complete_count: -1,
            batches: Vec::new(),
        }
    }
}

impl ShareState {
    /// The state after a change. No field moves backwards.
    pub(super) fn updated(&self, change: &ShareState) -> ShareState {
        let start_offset = self.start_offset.max(change.start_offset);
        let delivery_complete_count = match change.start_offset.cmp(&self.start_offset) {
            Ordering::Less => self.delivery_complete_count,
            Ordering::Equal => self.delivery_complete_count.max(change.delivery_complete_count),
            Ordering::Greater => change.delivery_complete_count,
        };
        ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch.max(change.leader_epoch),
            start_offset,
            delivery_complete_count,
            batches: merge_batches(&self.batches, &change.batches, start_offset),
        }
    }

    /// Forgets the offsets from `end` on. Returns None if the state says nothing about them.
    pub fn truncated(&self, end: i64) -> Option<ShareState> {
        if self.start_offset <= end && self.batches.iter().all(|batch| batch.last_offset < end) {
            return None;
        }
        let kept = self.batches.iter().filter(|batch| batch.first_offset < end && self.start_offset < end);
        let batches = kept.map(|batch| StateBatch { last_offset: batch.last_offset.min(end - 1), ..*batch });
        let start_offset = self.start_offset.min(end);
        Some(ShareState { start_offset, delivery_complete_count: 0, batches: batches.collect(), ..*self })
    }

    /// Whether this is the summary of a share-partition without state. Groups initialize state with a positive epoch.
    pub fn is_missing(&self) -> bool {
        self.state_epoch == 0 && self.start_offset < 0
    }

    pub(super) fn without_batches(&self) -> ShareState {
        ShareState { batches: Vec::new(), ..*self }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallKind {
    /// Creates or resets the state, with `state_epoch` and `start_offset`.
    Initialize,
    /// Returns the state, and fences the leaders before `leader_epoch`.
    Read,
    /// Merges a change into the state.
    Write,
    Delete,
    /// Returns the state without its batches.
    Summary,
}

/// One share-partition of a request to the share coordinator.
#[derive(Clone, Debug)]
pub struct StateCall {
    pub kind: CallKind,
    pub key: ShareKey,
    /// The fields that `kind` does not use have their defaults.
    pub arguments: ShareState,
}

/// A call that reads nothing returns the default state.
pub type StateResult = Result<ShareState, ErrorCode>;

#[derive(Debug)]
pub enum StateOperation {
    Call(StateCall, Ticket<StateResult>),
    /// Writes cold snapshots and removes the state of deleted topics. `high_watermark` is any earlier high watermark of
    /// the shard's log. The response is the offset below which a load needs no records.
    CleanUp {
        high_watermark: i64,
        ticket: Ticket<i64>,
    },
}
