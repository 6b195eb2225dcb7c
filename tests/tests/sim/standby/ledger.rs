//! What the clients of a pair wrote and read, and its comparison with the final logs.

use std::collections::{BTreeMap, BTreeSet};

use tests::history::Log;
use tests::history::transactions::Record;
use tests::sim::findings::Findings;

pub(super) const ACKNOWLEDGED: &str = "acknowledged records";
pub(super) const COMMITTED: &str = "committed transactions";
pub(super) const OFFSET_COMMITTED: &str = "committed offsets";
pub(super) const SAVED: &str = "saved records";

pub(super) const TWO_WRITERS: &str = "both clusters accept writes";
pub(super) const SKIPPED: &str = "a consumer skipped a record";
pub(super) const LOST_RECORD: &str = "an acknowledged record is lost";
pub(super) const LOST_OFFSET: &str = "a committed offset is lost";
pub(super) const FATAL: &str = "a producer got a fatal error";
pub(super) const STUCK: &str = "no progress";

type Logs = BTreeMap<i32, Log>;

#[derive(Default)]
pub(super) struct Ledger {
    /// The cluster to which the bootstrap name points.
    pub(super) primary: usize,
    /// The primary that was given up, until it is deposed.
    pub(super) lost: Option<usize>,
    pub(super) had_disaster: bool,
    /// Whether the fail-over cuts to whole transactions.
    pub(super) cuts: bool,
    pub(super) is_stopped: bool,
    /// The clients that have completed an operation at the primary.
    pub(super) working: BTreeSet<String>,
    pub(super) acknowledged: Vec<Record>,
    pub(super) committed: Vec<Record>,
    /// The values of transactions for which a commit was requested.
    pub(super) committing: BTreeSet<String>,
    /// The values that each consumer has read, by its name and partition.
    pub(super) read: BTreeMap<(&'static str, i32), BTreeSet<String>>,
    pub(super) findings: Findings,
}

impl Ledger {
    pub(super) fn lose_primary(&mut self) {
        self.lost = Some(self.primary);
        self.had_disaster = true;
    }

    pub(super) fn note_success(&mut self, client: &str, site: usize, event: &'static str) {
        self.findings.count(event);
        if site == self.primary {
            self.working.insert(client.to_owned());
        }
    }

    /// Each record is at its offset, or was saved after a disaster. No log has a value twice.
    fn check_logs(&mut self, written: &[Record], logs: &Logs, saved: &BTreeSet<String>) {
        for record in written {
            if logs[&record.partition].binary_search(&(record.offset, record.value.clone())).is_ok() {
                continue;
            }
            if self.had_disaster && saved.contains(&record.value) {
                self.findings.count(SAVED);
            } else {
                self.findings.report(LOST_RECORD, format_args!("{record:?}"));
            }
        }
        let mut seen = BTreeSet::new();
        for (offset, value) in logs.values().flatten().filter(|(_, value)| !seen.insert(value.clone())) {
            self.findings.report("a record is repeated", format_args!("{value} at {offset}"));
        }
    }

    pub(super) fn check_records(&mut self, logs: &Logs, saved: &BTreeSet<String>) {
        let acknowledged = std::mem::take(&mut self.acknowledged);
        self.check_logs(&acknowledged, logs, saved);
        self.check_consumers(logs);
    }

    /// Whether every consumer has read the last record of its partition.
    pub(super) fn has_read_ends(&self, logs: &Logs) -> bool {
        self.read
            .iter()
            .all(|((_, index), read)| logs[index].last().is_none_or(|(_, value)| read.contains(value)))
    }

    pub(super) fn check_consumers(&mut self, logs: &Logs) {
        for ((consumer, partition), read) in &self.read {
            for (offset, value) in logs[partition].iter().filter(|(_, value)| !read.contains(value)) {
                self.findings.report(SKIPPED, format_args!("{consumer}: {value} at {offset}"));
            }
        }
    }

    /// The values are `COUNT ATTEMPT/PARTITION`.
    pub(super) fn check_transactions(&mut self, logs: &Logs, saved: &BTreeSet<String>) {
        let committed = std::mem::take(&mut self.committed);
        self.check_logs(&committed, logs, saved);
        let mut parts = BTreeMap::<&str, usize>::new();
        for (_, value) in logs.values().flatten() {
            *parts.entry(value.split_once('/').unwrap().0).or_default() += 1;
        }
        for (transaction, count) in parts {
            if !self.committing.contains(transaction) {
                self.findings.report("an aborted transaction is visible", format_args!("{transaction}"));
            }
            if count != logs.len() && (self.cuts || !self.had_disaster) {
                self.findings.report("a transaction is incomplete", format_args!("{transaction}"));
            }
        }
        let wrong =
            logs[&0].iter().enumerate().find(|(at, (_, value))| !value.starts_with(&format!("{at} ")));
        if let Some((at, (_, value))) = wrong.filter(|_| !self.had_disaster) {
            self.findings.report("a count is not exact", format_args!("{value} instead of {at}"));
        }
    }
}
