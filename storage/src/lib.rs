//! Stores partition logs on disk in Kafka's file formats.
//!
//! Start with `log.rs`; each durable format has a file of its own. Everything here is synchronous and runs inside a disk
//! job of `host`.
//!
//! **Invariant:** knows nothing of leaders, requests or other replicas; never reads the clock.

mod append_times;
mod batch_file;
mod checker;
mod checkpoint;
mod clean_shutdown;
mod cleaner;
mod damage;
mod deletion;
mod index;
mod index_file;
mod leader_epochs;
mod log;
mod log_dirs;
mod meta_properties;
mod move_mark;
mod offset_checkpoint;
mod offset_index;
mod partition_metadata;
mod producer_snapshot;
mod producer_state;
mod scan;
mod segment;
mod time_index;
mod txn_index;
mod txn_index_check;
mod verification;

pub use append_times::{AppendMark, AppendTime};
pub use batch_file::BatchFile;
pub use clean_shutdown::CleanShutdown;
pub use cleaner::{CleanedEnd, CleanedSegment, Cleaning, CleaningRules, CleaningStats, CleaningStep};
pub use damage::Damage;
pub use deletion::Authority;
pub use log::{
    AppendError, Appended, BatchList, Check, CheckPoint, Checked, Cleanable, CleaningLags, ClosedSegment,
    Depth, Flush, FoundTimestamp, Gap, HeldSegment, Hold, IntactRange, LeaderBatch, ListedBatch, Log,
    LogConfig, LogEnd, LogFiles, OpenError, Origin, Patch, PurgeRule, Read, ReadError, ReadLimits, Remainder,
    RemotePart, Retention, Slice, first_record, has_every_offset,
};
pub use log_dirs::{
    COPY_FROM_KAFKA, CheckpointKind, FoundLogs, LogCheckpoint, LogDir, LogDirError, LogSummary, Purge,
};
pub use meta_properties::MetaProperties;
pub use move_mark::MoveMark;
pub use producer_state::{Marker, OpenTransaction, Producer, ProducerBatch, ProducerError, ProducerState};
pub use txn_index::AbortedTransaction;
pub use verification::{FirstBatch, VerificationGuard};
