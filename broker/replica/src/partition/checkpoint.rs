//! The entries of this replica in the checkpoint files of the log directories.

use std::path::{Path, PathBuf};

use protocol::ids::Offset;
use storage::Log;

use super::{Partition, State};

/// The part of [`State`] that concerns checkpoint files.
#[derive(Debug)]
pub(super) struct Checkpoint {
    /// The log start offset that the broker would find after a restart.
    log_start: Offset,
    /// The log directory that the log is about to move to. Its checkpoints list the log too.
    pub(super) future_log_dir: Option<PathBuf>,
}

impl Checkpoint {
    pub(super) fn new(log: &Log) -> Checkpoint {
        Checkpoint { log_start: log.log_start_offset(), future_log_dir: None }
    }
}

impl State {
    /// The log start offset that survives a restart. Only this one is reported as final.
    pub(super) fn durable_log_start(&self) -> Offset {
        self.offsets.log_start.min(self.checkpoint.log_start)
    }
}

impl Partition {
    /// The values to write to the checkpoint files for this log.
    pub fn checkpoint(&self) -> storage::LogCheckpoint {
        // Uses the cached state. This runs for all logs every few seconds, so it must not wait for a disk job.
        let state = self.state();
        storage::LogCheckpoint {
            topic_id: Some(self.id.topic_id),
            recovery_point: state.durability.flushed_end.0,
            log_start_offset: state.offsets.log_start.0,
            high_watermark: state.offsets.high_watermark.0,
            cleaned_to: state.cleanup.cleaned_to.0,
        }
    }

    /// Records that `start` is checkpointed. The records below it may now be reported as permanently deleted.
    pub fn keeps_log_start(&self, start: Offset) {
        self.state().checkpoint.log_start = start;
        self.log_start_moved.notify_waiters();
    }

    /// Includes this log in the checkpoints of the log directory that it is about to move to.
    pub fn announce_arrival(&self, at: Option<PathBuf>) {
        self.state().checkpoint.future_log_dir = at;
    }

    /// Whether the checkpoints of a log directory include this log.
    pub fn is_checkpointed_in(&self, log_dir: &Path) -> bool {
        self.place().log_dir == log_dir || self.state().checkpoint.future_log_dir.as_deref() == Some(log_dir)
    }
}
