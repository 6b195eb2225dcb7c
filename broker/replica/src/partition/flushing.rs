//! Flushes the records of this replica to disk, and tracks when a flush is due.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host::{Clock, Fs, Instant};
use protocol::bounds;
use protocol::ids::Offset;
use storage::{Appended, Log};

use super::Partition;

/// The part of the partition's state that tracks which records are durable.
#[derive(Debug)]
pub(super) struct Durability {
    pub(super) flushed_end: Offset,
    /// Since when the log has had records that are not durable.
    unflushed_since: Option<Instant>,
    unflushed_bytes: u64,
    /// Set when a segment was rolled or the log is idle. An early flush shortens the recovery after a crash.
    pub(super) wants_flush: bool,
    /// Only flushed records count for the high watermark (`weir.flush.on.acknowledge`).
    pub(super) counts_flushed: bool,
}

impl Durability {
    pub(super) fn new(log: &Log, now: Instant) -> Durability {
        // A crash left these records. Flushing them soon shortens the recovery after the next crash.
        let has_unflushed = log.recovery_point() < log.log_end_offset();
        Durability {
            flushed_end: log.recovery_point(),
            unflushed_since: has_unflushed.then_some(now),
            unflushed_bytes: log.unflushed_bytes(),
            wants_flush: has_unflushed,
            counts_flushed: false,
        }
    }

    /// Updates the fields after the log has changed.
    pub(super) fn observe(&mut self, log: &Log, clock: &Clock) {
        self.unflushed_bytes = log.unflushed_bytes();
        let flushed_before = std::mem::replace(&mut self.flushed_end, log.recovery_point());
        if self.flushed_end >= log.log_end_offset() {
            self.unflushed_since = None;
        } else if self.unflushed_since.is_none() || self.flushed_end > flushed_before {
            self.unflushed_since = Some(clock.now());
        }
    }
}

/// A flush that must succeed before an append is acknowledged.
pub struct RequiredFlush {
    partition: Arc<Partition>,
    end: Offset,
    has_rolled: bool,
}

impl RequiredFlush {
    pub(super) fn new(partition: &Arc<Partition>, appended: &Appended) -> RequiredFlush {
        let end = appended.last_offset.next();
        RequiredFlush { partition: Arc::clone(partition), end, has_rolled: appended.rolled }
    }

    pub fn partition(&self) -> &Partition {
        &self.partition
    }

    pub async fn run(&self) -> std::io::Result<()> {
        self.partition.flush_to(self.end, self.has_rolled).await
    }
}

impl Partition {
    /// Makes all records below `end` durable. The syncs run outside the queue of the log directory, so other appends
    /// continue. Concurrent flushes of one file share one fdatasync. Set `has_finished` if segments were rolled: their
    /// last index entries are written in the queue.
    ///
    /// Cancellation is safe: the disk remembers a failed sync and fails all later syncs of the log directory.
    pub async fn flush_to(self: &Arc<Self>, end: Offset, has_finished: bool) -> std::io::Result<()> {
        // A flush is retried after a transient error, with the next checkpoint at the latest.
        self.try_to_flush(end, has_finished).await.inspect_err(|_| self.state().durability.wants_flush = true)
    }

    async fn try_to_flush(self: &Arc<Self>, end: Offset, has_finished: bool) -> std::io::Result<()> {
        let gone = std::io::Error::other;
        let partition = Arc::clone(self);
        let disk = self.disk();
        let began = self.metrics.now();
        let prepare = move |fs: &Fs| {
            let mut log = partition.log();
            if log.recovery_point() < end {
                log.prepare_flush(fs).map(|f| Some(Arc::new(f)))
            } else {
                Ok(None)
            }
        };
        let prepared = if has_finished { self.run_slow(prepare).await } else { self.run(prepare).await };
        let Some(flush) = prepared.map_err(gone)?? else { return Ok(()) };
        let syncs = join_all(flush.files().map(|file| disk.sync(file.clone()))).await;
        let mut result = Ok(());
        for synced in syncs {
            result = result.and(synced.map_err(gone)?);
        }
        if result.is_ok() && flush.has_names() {
            // The log or some segments are new. This also runs outside the queue, because a directory sync waits for
            // all pending writes of the file system.
            let names = Arc::clone(&flush);
            result = disk.read_slow(move |fs| names.sync_names(fs)).await.map_err(gone)?;
        }
        let partition = Arc::clone(self);
        let finished = self.run(move |fs| {
            let mut log = partition.log();
            log.finish_flush(&flush, result)?;
            partition.state().observe(&mut log);
            log.confirm_flush(fs)
        });
        let finished = finished.await.map_err(gone)?;
        self.metrics.flushed(began);
        finished
    }

    /// Flushes the log if a flush was requested, for example by a segment roll.
    pub async fn flush_finished(self: &Arc<Self>) -> std::io::Result<()> {
        let end = {
            let mut state = self.state();
            if !std::mem::take(&mut state.durability.wants_flush) {
                return Ok(());
            }
            state.offsets.log_end
        };
        self.flush_to(end, true).await
    }

    /// `flush.ms`, or None if there is no limit.
    pub fn flush_interval(&self) -> Option<Duration> {
        self.state().flush_interval()
    }

    /// The deadline for flushing. None if all records are durable or `flush.ms` sets no limit.
    pub fn flush_due(&self) -> Option<Instant> {
        let state = self.state();
        Some(state.durability.unflushed_since? + state.flush_interval()?)
    }

    /// Whether recovery after a crash would have to read at least `LONG_TAIL_BYTES`.
    pub fn has_long_tail(&self) -> bool {
        self.state().durability.unflushed_bytes >= bounds::LONG_TAIL_BYTES
    }
}
