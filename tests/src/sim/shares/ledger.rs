//! Checks the guarantees of a share group against what its members send and receive.
//!
//! Locks exist only in the memory of a leader, as in Kafka. A member therefore holds a record until its lock expires,
//! its session ends or the leader epoch changes.

use std::collections::{BTreeMap, BTreeSet};

use host::Instant;
use protocol::Str;

use super::DELIVERIES_MAX;
use crate::sim::findings::Findings;

pub const HELD_TWICE: &str = "two members hold a record";
pub const DELIVERED_AFTER_END: &str = "a record was delivered after its confirmed accept or reject";
pub const LOST: &str = "a record was neither accepted nor written to the dead-letter topic";
const TOO_MANY_DELIVERIES: &str = "a delivery count exceeds the limit";

pub const ACCEPTED: &str = "a record was accepted";
pub const REDELIVERED: &str = "a record was delivered again";
pub const RENEWED: &str = "a lock was renewed";
pub const DEAD_LETTER: &str = "a record reached the dead-letter topic";

/// Partition and offset.
pub(super) type RecordId = (i32, i64);

/// Kafka's acknowledge types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

#[derive(Clone, Debug)]
pub(super) struct Lock {
    pub(super) member_id: Str,
    pub(super) broker: i32,
    pub(super) leader_epoch: i32,
    /// The earliest time at which the leader may expire it.
    pub(super) until: Instant,
}

#[derive(Default)]
pub(in crate::sim) struct Ledger {
    pub(in crate::sim) findings: Findings,
    locks: BTreeMap<RecordId, Lock>,
    /// An accept may take effect even if it fails.
    accepts_sent: BTreeSet<RecordId>,
    /// When the first accept or reject was confirmed.
    finished: BTreeMap<RecordId, Instant>,
}

impl Ledger {
    pub(super) fn delivered(&mut self, record: RecordId, delivery_count: i16, requested: Instant) {
        if let Some(finished) = self.finished.get(&record).filter(|finished| **finished < requested) {
            let details = format_args!("{record:?} ended at {finished:?} and was fetched at {requested:?}");
            self.findings.report(DELIVERED_AFTER_END, details);
        }
        if delivery_count > DELIVERIES_MAX {
            self.findings.report(TOO_MANY_DELIVERIES, format_args!("{record:?} has {delivery_count}"));
        }
        if delivery_count > 1 {
            self.findings.count(REDELIVERED);
        }
    }

    pub(super) fn locked(&mut self, record: RecordId, lock: &Lock, now: Instant) {
        if now < lock.until
            && let Some(other) = self.locks.insert(record, lock.clone())
            && now < other.until
            && other.leader_epoch == lock.leader_epoch
        {
            self.findings.report(HELD_TWICE, format_args!("{record:?} at {now:?}: {other:?} and {lock:?}"));
        }
    }

    /// A session calls this before any step that may release its records.
    pub(super) fn unlock_all(&mut self, member_id: &Str, broker: i32) {
        self.locks.retain(|_, lock| (&lock.member_id, lock.broker) != (member_id, broker));
    }

    pub(super) fn sending(&mut self, record: RecordId, verdict: Verdict) {
        if verdict == Verdict::Accept {
            self.accepts_sent.insert(record);
        }
    }

    pub(super) fn confirmed(&mut self, record: RecordId, verdict: Verdict, now: Instant) {
        match verdict {
            Verdict::Accept => self.findings.count(ACCEPTED),
            Verdict::Renew => self.findings.count(RENEWED),
            Verdict::Release | Verdict::Reject => {}
        }
        if matches!(verdict, Verdict::Accept | Verdict::Reject) {
            self.finished.entry(record).or_insert(now);
        }
    }

    /// Checks a record below the start offset of a group that has a dead-letter topic.
    pub(super) fn ended(&mut self, record: RecordId, is_dead_letter: bool) {
        if is_dead_letter {
            self.findings.count(DEAD_LETTER);
        } else if !self.accepts_sent.contains(&record) {
            self.findings.report(LOST, format_args!("{record:?}"));
        }
    }
}
