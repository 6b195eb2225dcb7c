//! The state of one partition whose records go to a function. It performs no I/O.
//!
//! **Invariant:** every record before `Track::mark` is finished. With transactions, `output` has exactly the results of
//! the records between the last commit and that mark.

use std::collections::VecDeque;

use host::{Backoff, Instant};

use super::transactions::Transactions;
use crate::batch::Record;
use crate::function::Mapping;
use crate::function::pass::{Outcome, Pass, Stopped, take_batches};
use crate::function::writer::Outgoing;
use crate::task::source::size_bytes;
use crate::task::{TaskError, ledger};

/// Enough records for the time of a fetch.
const READ_AHEAD_BYTES: usize = 1 << 20;
/// No pass starts while this much output waits for its transaction.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// What a commit stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) offset: i64,
    pub(super) error: Option<String>,
    /// Each failure of the running pass needs a commit, which updates the counts.
    failures: u64,
    /// So does the end of a pass, whose offset may be committed already.
    finished_passes: u64,
}

/// How a track commits.
pub(super) enum Committer {
    /// The runner commits for all tracks together.
    Runner,
    /// The offset is unknown until the former owner is fenced.
    Closed,
    Opening,
    Ready(Box<Transactions>),
    Committing,
}

struct Running {
    pass: Pass,
    first_offset: i64,
    bytes: usize,
}

pub(super) struct Track {
    /// Differs for each assignment of the partition.
    pub(super) serial: u64,
    queue: VecDeque<Record>,
    queued_bytes: usize,
    /// The offset after the queue, and after the filtered records that follow it.
    pub(super) read_end: i64,
    window_start: Instant,
    running: Option<Running>,
    finished_passes: u64,
    output: Vec<Outgoing>,
    output_bytes: usize,
    pub(super) committer: Committer,
    /// None before the first commit, which also removes the error of a former owner.
    pub(super) committed: Option<Mark>,
    pub(super) is_stopping: bool,
    /// It reads nothing until the next check.
    pub(super) is_parked: bool,
    pub(super) read_error: Option<TaskError>,
    /// Why the transaction from the last committed offset on has failed.
    pub(super) commit_error: Option<TaskError>,
    /// The end of the last transaction that was refused.
    pub(super) refused_end: i64,
    pub(super) backoff: Backoff,
}

impl Track {
    pub(super) fn new(serial: u64, offset: i64, committer: Committer, backoff: Backoff) -> Track {
        Track {
            serial,
            queue: VecDeque::new(),
            queued_bytes: 0,
            read_end: offset,
            window_start: Instant::default(),
            running: None,
            finished_passes: 0,
            output: Vec::new(),
            output_bytes: 0,
            committer,
            committed: None,
            is_stopping: false,
            is_parked: false,
            read_error: None,
            commit_error: None,
            refused_end: 0,
            backoff,
        }
    }

    pub(super) fn push(&mut self, record: Record, now: Instant) {
        if self.queue.is_empty() {
            self.window_start = now;
        }
        self.queued_bytes += size_bytes(&record);
        self.queue.push_back(record);
    }

    /// Forgets the queued records from this offset on.
    pub(super) fn rewind(&mut self, offset: i64) {
        self.queue.retain(|record| record.offset < offset);
        self.queued_bytes = self.queue.iter().map(size_bytes).sum();
        self.read_end = self.read_end.min(offset);
    }

    /// Forgets all work that is not committed.
    pub(super) fn open(&mut self, transactions: Box<Transactions>, offset: i64) {
        self.rewind(0);
        self.take_output();
        let has_moved = self.committed.take().is_none_or(|mark| mark.offset != offset);
        self.commit_error.take_if(|it| has_moved || matches!(it, TaskError::Unavailable(_)));
        (self.read_end, self.committer) = (offset, Committer::Ready(transactions));
    }

    pub(super) fn bytes(&self) -> usize {
        self.queued_bytes + self.running.as_ref().map_or(0, |running| running.bytes)
    }

    pub(super) fn is_open(&self) -> bool {
        !matches!(self.committer, Committer::Closed | Committer::Opening)
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    fn has_full_pass(&self, mapping: &Mapping) -> bool {
        self.queue.len() >= mapping.batch_size * mapping.parallel
    }

    pub(super) fn has_full_output(&self) -> bool {
        self.output_bytes >= OUTPUT_BYTES_MAX
    }

    pub(super) fn takes_records(&self, mapping: &Mapping, bytes_max: usize) -> bool {
        let bytes_max = if self.has_full_pass(mapping) { bytes_max.min(READ_AHEAD_BYTES) } else { bytes_max };
        self.is_open()
            && !self.is_stopping
            && !self.is_parked
            && self.read_error.is_none()
            && self.queued_bytes < bytes_max
    }

    /// When the next pass starts. None if it waits for something other than time.
    pub(super) fn due_at(&self, mapping: &Mapping, bytes_max: usize) -> Option<Instant> {
        let is_blocked = !self.is_open() || self.is_stopping || self.is_running() || self.has_full_output();
        let is_full = self.has_full_pass(mapping) || self.queued_bytes >= bytes_max;
        let due_at = if is_full { self.window_start } else { self.window_start + mapping.window };
        (!is_blocked && !self.queue.is_empty()).then_some(due_at)
    }

    pub(super) fn start_pass(&mut self, mapping: &Mapping, start: impl FnOnce(Vec<Vec<Record>>) -> Pass) {
        let first_offset = self.queue[0].offset;
        let batches = take_batches(&mut self.queue, mapping);
        let bytes = batches.iter().flatten().map(size_bytes).sum();
        self.queued_bytes -= bytes;
        if self.queue.is_empty() {
            self.queue.shrink_to(16);
        }
        self.running = Some(Running { pass: start(batches), first_offset, bytes });
    }

    /// Frees the memory of a shard that waits for its parents, because they may need it.
    pub(super) fn park_if_waiting(&mut self) {
        if self.running.as_ref().is_some_and(|running| running.pass.waits_for_parents()) {
            self.is_parked = true;
            self.stop_pass();
        }
    }

    pub(super) fn stop_pass(&self) {
        self.running.iter().for_each(|running| running.pass.stop());
    }

    pub(super) fn end_pass(&mut self, result: Result<Outcome, Stopped>) {
        match result {
            Ok(Outcome { output, .. }) => {
                self.output_bytes += output.iter().map(Outgoing::size_bytes).sum::<usize>();
                self.output.extend(output);
                self.finished_passes += 1;
            }
            Err(Stopped) => self.rewind(self.mark().offset),
        }
        self.running = None;
    }

    pub(super) fn take_output(&mut self) -> Vec<Outgoing> {
        self.output_bytes = 0;
        std::mem::take(&mut self.output)
    }

    pub(super) fn error(&self) -> Option<TaskError> {
        let of_pass = self.running.as_ref().and_then(|running| running.pass.error());
        of_pass.or_else(|| self.commit_error.clone()).or_else(|| self.read_error.clone())
    }

    pub(super) fn oldest_ms(&self) -> Option<i64> {
        let of_pass = self.running.as_ref().and_then(|running| running.pass.unfinished());
        of_pass.map(|(_, ms)| ms).or(self.queue.front().map(|it| it.timestamp_ms)).filter(|ms| *ms >= 0)
    }

    pub(super) fn mark(&self) -> Mark {
        let of_pass = self.running.as_ref().and_then(|running| match self.committer {
            Committer::Runner => running.pass.unfinished().map(|(offset, _)| offset),
            // The output of a pass is known only at its end.
            _ => Some(running.first_offset),
        });
        let queued = self.queue.front().map_or(self.read_end, |record| record.offset);
        Mark {
            offset: of_pass.map_or(queued, |it| it.min(queued)),
            error: self.error().as_ref().map(ledger::short_error),
            failures: self.running.as_ref().map_or(0, |running| running.pass.failures()),
            finished_passes: self.finished_passes,
        }
    }

    /// The mark, if it needs a commit.
    pub(super) fn uncommitted(&self) -> Option<Mark> {
        let is_new = |mark: &Mark| self.committed.as_ref() != Some(mark) || !self.output.is_empty();
        self.is_open().then(|| self.mark()).filter(is_new)
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_running() || matches!(self.committer, Committer::Committing) || self.uncommitted().is_some()
    }
}
