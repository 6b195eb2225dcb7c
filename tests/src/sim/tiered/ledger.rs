//! Records the responses to the clients of tiered topics. Every response must agree with all earlier ones.
//!
//! One consumer follows the end of each partition, so the ledger learns most batches from local disks. Other consumers
//! read them again later, from the store.

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::Batch;

use super::requests::{Fetched, Read};
use crate::sim::findings::Findings;

pub const UNREADABLE: &str = "a committed offset is not readable";
pub const DIFFERENT_BYTES: &str = "two reads of an offset differ";
pub const ABORTED_READ: &str = "an aborted record was read";
pub const COMMITTED_SKIPPED: &str = "a committed record was skipped";
pub const LOST: &str = "an acknowledged record is lost";
pub const DUPLICATE: &str = "a record was written twice";
pub const WRONG_OFFSET: &str = "ListOffsets returned a wrong offset";
pub const DELETED_EARLY: &str = "the log start passed what retention allows";
pub const STALLED: &str = "clients stalled during an outage of the store";

/// Values with this prefix belong to transactions that their producer never commits.
pub(super) const TO_ABORT: &str = "a";
/// No batch of the workload is larger.
const BATCH_BYTES_MAX: i64 = 92;
/// A leader may append and lose this many records between two looks at its log end.
const UNSEEN_RECORDS_MAX: i64 = 10;

/// A topic and a partition.
pub type Place = (&'static str, i32);

#[derive(Default)]
pub struct Ledger {
    pub(super) logs: BTreeMap<Place, Log>,
    pub findings: Findings,
}

/// All batches of the workload have one record.
#[derive(Default)]
pub(super) struct Log {
    pub(super) batches: BTreeMap<i64, Batch>,
    /// The values that producers got acknowledgements for.
    pub(super) acknowledged: BTreeMap<i64, String>,
    /// The offsets of records whose transaction was committed.
    pub(super) committed: BTreeSet<i64>,
    /// Whether `read_committed` returned the record.
    visible: BTreeMap<i64, bool>,
    /// `retention.bytes`
    pub(super) retention_bytes: Option<i64>,
    /// The highest offset in a DeleteRecords request.
    pub(super) deleted_to: i64,
    /// The highest log end of any replica.
    pub(super) highest_end: i64,
}

impl Log {
    /// The offset after the last batch that a consumer has read.
    pub(super) fn end(&self) -> i64 {
        self.batches.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// The highest log start that retention and DeleteRecords allow. No run lasts as long as `retention.ms`.
    pub(super) fn start_max(&self) -> i64 {
        let end = self.highest_end.max(self.end()) + UNSEEN_RECORDS_MAX;
        self.retention_bytes.map_or(0, |bytes| end - bytes / BATCH_BYTES_MAX).max(self.deleted_to)
    }

    /// The first offset with at least this timestamp. None if the ledger lacks a batch before it.
    pub(super) fn offset_at(&self, timestamp: i64) -> Option<i64> {
        let known = (0..).zip(&self.batches).take_while(|(expected, (offset, _))| expected == *offset);
        known
            .filter(|(_, (_, batch))| batch.header.max_timestamp >= timestamp)
            .map(|(offset, _)| offset)
            .next()
    }
}

fn value_of(batch: &Batch) -> Option<String> {
    let record = batch.records(1 << 20).ok()?.next()?.ok().filter(|_| !batch.header.is_control())?;
    Some(String::from_utf8_lossy(&record.value?).into_owned())
}

impl Ledger {
    pub(super) fn log(&mut self, place: Place) -> &mut Log {
        self.logs.entry(place).or_default()
    }

    /// Checks the log start of a replica or a manifest. Partitions without a log in the ledger are ignored.
    pub fn saw_offsets(&mut self, (topic, partition): (&str, i32), start: i64, end: i64, whose: &str) {
        let Some((_, log)) = self.logs.iter_mut().find(|(place, _)| **place == (topic, partition)) else {
            return;
        };
        log.highest_end = log.highest_end.max(end);
        if start > log.start_max() {
            let details =
                format_args!("{topic}-{partition} starts at {start} {whose}, above {}", log.start_max());
            self.findings.report(DELETED_EARLY, details);
        }
    }

    /// A leader that must have the offset returned OFFSET_OUT_OF_RANGE.
    pub(super) fn out_of_range(&mut self, place: Place, offset: i64) {
        if offset >= self.log(place).start_max() {
            self.findings.report(UNREADABLE, format_args!("{place:?} at {offset}"));
        }
    }

    pub(super) fn fetched(&mut self, place: Place, read: &Read, fetched: &Fetched) {
        let (log, findings) = (self.logs.entry(place).or_default(), &mut self.findings);
        let values: BTreeMap<i64, &String> = fetched.records.iter().map(|(at, value)| (*at, value)).collect();
        for (offset, batch) in (read.offset..).zip(&fetched.batches) {
            if batch.header.next_offset().0 != offset + 1 {
                return findings
                    .report(UNREADABLE, format_args!("{place:?} at {offset}: {:?}", batch.header));
            }
            let known = log.batches.entry(offset).or_insert_with(|| batch.clone());
            if known.to_bytes() != batch.to_bytes() {
                let details = format_args!("{place:?}: {:?} and {:?}", known.header, batch.header);
                return findings.report(DIFFERENT_BYTES, details);
            }
            if !read.is_committed || batch.header.is_control() {
                continue;
            }
            let value = values.get(&offset);
            let was_visible = *log.visible.entry(offset).or_insert(value.is_some());
            match value {
                Some(value) if value.starts_with(TO_ABORT) || !was_visible => {
                    findings.report(ABORTED_READ, format_args!("{place:?} at {offset}: {value}"));
                }
                None if was_visible
                    || log.committed.contains(&offset)
                    || !batch.header.is_transactional() =>
                {
                    findings.report(COMMITTED_SKIPPED, format_args!("{place:?} at {offset}"));
                }
                _ => {}
            }
        }
    }

    /// Compares the acknowledgements with the logs, after consumers have read them to their ends.
    pub(super) fn check_acknowledged(&mut self) {
        for (place, log) in &self.logs {
            for (offset, value) in &log.acknowledged {
                let found = log.batches.get(offset).map(value_of);
                if found.as_ref().map_or(*offset >= log.start_max(), |found| found.as_ref() != Some(value)) {
                    self.findings
                        .report(LOST, format_args!("{place:?} has {found:?} at {offset}, not {value}"));
                }
            }
            let mut values = BTreeSet::new();
            for value in
                log.batches.values().filter_map(value_of).filter(|value| !values.insert(value.clone()))
            {
                self.findings.report(DUPLICATE, format_args!("{place:?}: {value}"));
            }
        }
    }
}
