//! A share-partition: the delivery state of one topic partition for one share group, at the partition's leader.
//!
//! ```text
//!                acquire                accept
//!   Available ------------> Acquired ------------> Acknowledged
//!       ^                    |    |     reject, or the last delivery ends
//!       +--------------------+    +--------------> (Archiving -->) Archived
//!        release, lock time-out                    only with a dead-letter topic
//! ```
//! Changes apply immediately and are never rolled back. The caller writes them to the share coordinator, and confirms
//! an acknowledgement only after that. Acquisitions are not written. Times are milliseconds of a monotonic clock.
//!
//! **Invariant:** a record has at most one holder. All records below the start offset are finished.

mod acknowledge;
mod acquire;
mod ranges;
mod settings;
mod stored;
#[cfg(test)]
mod tests;

use std::ops::Range;

use protocol::Str;

pub use acknowledge::{AcknowledgeError, AcknowledgeType, Acknowledgement};
pub use acquire::{Acquired, Demand, OFFSETS_IN_FLIGHT_MAX};
use ranges::Ranges;
pub use settings::{DeliverySettings, OffsetReset};
pub use stored::Version;

/// Why a record goes to the dead-letter topic. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected = 1,
    DeliveryLimit = 2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordState {
    Available,
    /// Released, and available again at this time.
    BackingOff {
        until_ms: i64,
    },
    Acquired {
        member: Str,
        until_ms: i64,
    },
    /// Waits to be written to the dead-letter topic.
    Archiving(Cause),
    Acknowledged,
    Archived,
}

impl RecordState {
    fn is_finished(&self) -> bool {
        matches!(self, RecordState::Acknowledged | RecordState::Archived)
    }

    fn is_held_by(&self, holder: &Str) -> bool {
        matches!(self, RecordState::Acquired { member, .. } if member == holder)
    }

    /// When the state ends unless a request changes it.
    pub fn deadline_ms(&self) -> Option<i64> {
        match self {
            RecordState::BackingOff { until_ms } | RecordState::Acquired { until_ms, .. } => Some(*until_ms),
            _ => None,
        }
    }
}

/// The state that all records of a range have in common.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub state: RecordState,
    /// How often the records were acquired.
    pub count: i16,
    /// The offsets that were first delivered together with these records. Empty if that no longer matters.
    first_delivery: Range<i64>,
    /// The last change that the share coordinator must store.
    changed_in: Version,
}

impl Delivery {
    const NEW: Delivery =
        Delivery { state: RecordState::Available, count: 0, first_delivery: 0..0, changed_in: Version(0) };

    /// The offsets had no record to deliver.
    fn is_skipped(&self) -> bool {
        self.state == RecordState::Archived && self.count == 0
    }
}

/// The work that a share-partition has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remainder {
    /// The finished offsets after the start offset.
    pub finished: i64,
    /// The unfinished offsets before `untouched_from`.
    pub unfinished: i64,
    /// From this offset on, nothing was delivered or skipped.
    pub untouched_from: i64,
    /// The first offset that waits for a member, and not for the end of a back-off.
    pub first_due: i64,
}

/// Records to write to the dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub offsets: Range<i64>,
    pub delivery_count: i16,
    pub cause: Cause,
}

#[derive(Clone, Debug)]
pub struct SharePartition {
    ranges: Ranges,
    /// The end of the last batch from which records were acquired.
    end_offset: i64,
    state_epoch: i32,
    leader_epoch: i32,
    version: Version,
    stored_version: Version,
}

impl SharePartition {
    /// The first record that is not finished.
    pub fn start_offset(&self) -> i64 {
        self.ranges.start()
    }

    /// No record from this offset on is known to have been delivered.
    pub fn end_offset(&self) -> i64 {
        self.end_offset.max(self.start_offset())
    }

    /// The records that were delivered and are not finished.
    pub fn in_flight(&self) -> impl Iterator<Item = (Range<i64>, &Delivery)> {
        self.ranges.iter().filter(|(_, delivery)| delivery.count > 0 && !delivery.state.is_finished())
    }

    pub fn remainder(&self, settings: &DeliverySettings) -> Remainder {
        let mut finished = 0;
        let mut unfinished = 0;
        let mut untouched_from = i64::MAX;
        let mut first_due = None;
        for (offsets, delivery) in self.ranges.iter() {
            if delivery.state.is_finished() {
                finished += offsets.end - offsets.start;
                continue;
            }
            if offsets.end == i64::MAX {
                untouched_from = offsets.start;
            } else {
                unfinished += offsets.end - offsets.start;
            }
            let is_reachable = delivery.count > 0 || offsets.start < self.lock_limit(settings);
            if first_due.is_none()
                && is_reachable
                && !matches!(delivery.state, RecordState::BackingOff { .. })
            {
                first_due = Some(offsets.start);
            }
        }
        Remainder {
            finished,
            unfinished,
            untouched_from,
            first_due: first_due.unwrap_or(self.start_offset()),
        }
    }

    /// When `expire` has work next.
    pub fn deadline_ms(&self) -> Option<i64> {
        self.ranges.iter().filter_map(|(_, delivery)| delivery.state.deadline_ms()).min()
    }

    /// Ends the locks and back-offs that are due. Returns the number of records whose lock timed out.
    pub fn expire(&mut self, settings: &DeliverySettings, now_ms: i64) -> i64 {
        let backed_off = |state: &RecordState| matches!(state, RecordState::BackingOff { until_ms } if *until_ms <= now_ms);
        for offsets in self.ranges.find(Ranges::ALL, backed_off) {
            self.ranges.update(offsets, |delivery| delivery.state = RecordState::Available);
        }
        self.release_all(
            |state| state.deadline_ms().is_some_and(|until_ms| until_ms <= now_ms),
            settings,
            now_ms,
        )
    }

    /// Releases the records of a member whose session has ended. As in Kafka, the delivery counts.
    pub fn release_member(&mut self, member: &Str, settings: &DeliverySettings, now_ms: i64) {
        self.release_all(|state| state.is_held_by(member), settings, now_ms);
    }

    fn release_all(
        &mut self,
        matches: impl Fn(&RecordState) -> bool,
        settings: &DeliverySettings,
        now_ms: i64,
    ) -> i64 {
        let mut released = 0;
        for offsets in self.ranges.find(Ranges::ALL, matches) {
            released += offsets.end - offsets.start;
            self.transition(offsets, |count| settings.released(count, now_ms));
        }
        released
    }

    /// Archives offsets that have no deliverable record because of retention, compaction or a transaction, and returns
    /// them. Records that a member holds finish normally.
    pub fn skip(&mut self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let is_waiting =
            |state: &RecordState| matches!(state, RecordState::Available | RecordState::BackingOff { .. });
        let skipped = self.ranges.find(offsets, is_waiting);
        for offsets in &skipped {
            self.transition(offsets.clone(), |_| RecordState::Archived);
        }
        skipped
    }

    /// The records for the dead-letter topic. A record is listed only when its state is stored, so that no later leader
    /// delivers a record that is in the queue.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        self.ranges.iter().filter_map(|(offsets, delivery)| match delivery.state {
            RecordState::Archiving(cause) if delivery.changed_in <= self.stored_version => {
                Some(DeadLetters { offsets, delivery_count: delivery.count, cause })
            }
            _ => None,
        })
    }

    /// Finishes records from `dead_letters` after they were written.
    pub fn archive(&mut self, offsets: Range<i64>) {
        self.transition(offsets, |_| RecordState::Archived);
    }

    /// Makes a change that must be stored. `next` gives the new state for a delivery count.
    fn transition(&mut self, offsets: Range<i64>, next: impl Fn(i16) -> RecordState) {
        self.version.0 += 1;
        self.ranges.update(offsets, |delivery| {
            (delivery.state, delivery.changed_in) = (next(delivery.count), self.version);
            if delivery.state.is_finished() {
                delivery.first_delivery = 0..0;
            }
        });
    }
}
