//! Moves the log of a replica to another log directory of this broker while clients write and read it.
//!
//! ```text
//!   /old/orders-0            /new/orders-0.<uuid>-future     the copy catches up; it is truncated if it diverges
//!   /old/orders-0, locked    /new/orders-0, "copying"        the copy gets the rest and is flushed
//!   /old/...-delete          /new/orders-0, "moved"          the replica uses the new log
//! ```
//! The role, the followers and the waiters do not change. Only the log is replaced, by one with the same records.
//!
//! **Invariant:** exactly one of the two logs is current at any time, also after a crash. See `storage::MoveMark`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::{DiskGone, FileRegion, Fs};
use protocol::Uuid;
use protocol::ids::Offset;
use settings::topic_settings::TopicSettings;
use storage::{
    AppendError, Authority, Check, Depth, Log, LogDir, LogFiles, MoveMark, OpenError, Read, ReadError,
    ReadLimits, RemotePart,
};

use super::follower::begin_within_batch;
use super::{Partition, Place};
use crate::disks::log_dirs::Dir;

/// The number of bytes that one step copies.
const STEP_BYTES: u64 = 4 << 20;
/// The last step locks the log. It runs when at most this many bytes are missing.
const LAST_BYTES_MAX: u64 = 1 << 20;

/// Why a log was not moved. It stays in its directory.
#[derive(Debug, thiserror::Error)]
pub enum RelocationError {
    #[error("the log cannot be read: {0}")]
    Source(io::Error),
    #[error("the copy cannot be written: {0}")]
    Target(io::Error),
    #[error("the copy cannot be written: {0}")]
    Append(#[from] AppendError),
    #[error("the partition was removed from this broker")]
    Retired,
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

/// An incomplete copy in another log directory. Only the task that moves the log uses it.
#[derive(Debug)]
pub struct FutureLog {
    log: Log,
    to: Arc<Dir>,
    settings: Arc<TopicSettings>,
}

/// The difference between a copy and the original log.
#[derive(Debug)]
enum Missing {
    Nothing,
    /// The logs diverge. Holds the last common epoch and its end offset in the original log.
    Parted(i32, Offset),
    /// The original log no longer has any record of the copy.
    All(Offset),
    /// The next records of the copy are only in tiered storage.
    Remote(Box<RemotePart>),
    /// With the check that they must pass.
    Records(FileRegion, Option<Box<Check>>),
}

/// How the last step ended.
#[derive(Debug)]
pub enum Relocated {
    /// The log has moved. The caller must remove this old directory.
    Done(PathBuf),
    /// More is missing than may be copied while the log is locked.
    Behind(Box<FutureLog>),
}

impl FutureLog {
    pub fn dir(&self) -> &Path {
        self.log.dir()
    }

    /// Flushes the copy, so that little remains to be synced while the log is locked.
    pub async fn flush(mut self) -> Result<FutureLog, RelocationError> {
        let disk = self.to.disk.clone();
        let flushed = disk.run_in_background(move |fs| {
            self.log.flush(fs).map_err(RelocationError::Target)?;
            Ok(self)
        });
        flushed.await?
    }

    /// The log end offset and the size of the copy.
    pub fn progress(&self) -> (Offset, u64) {
        (self.log.log_end_offset(), self.log.size_bytes())
    }

    /// Compares the copy with the log in the same way as a follower's fetch does.
    fn missing(&self, fs: &Fs, log: &mut Log, bytes_max: u64) -> Result<Missing, RelocationError> {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let own_end = self.log.log_end_offset();
        if let Some(epoch) = self.log.last_record_epoch() {
            let latest = log.latest_leader_epoch();
            let common = log.end_of_leader_epoch(epoch.min(latest.unwrap_or(-1)));
            match common {
                None => return Ok(Missing::All(start)),
                Some((common, ended)) if common < epoch || ended < own_end => {
                    return Ok(Missing::Parted(common, ended));
                }
                Some(_) => {}
            }
        }
        if own_end < start || own_end > end {
            return Ok(Missing::All(start));
        }
        let limits = ReadLimits { upper: end, bytes_max, at_least_one: true };
        match log.read(fs, own_end, limits) {
            Ok(Read::Local(slice)) => {
                let check = log
                    .begin_slice_check(fs, &slice, Some(Depth::Records))
                    .map_err(RelocationError::Source)?;
                Ok(slice
                    .region
                    .map_or(Missing::Nothing, |region| Missing::Records(region, check.map(Box::new))))
            }
            Ok(Read::Remote) => {
                Ok(Missing::Remote(Box::new(log.remote_part(fs).map_err(RelocationError::Source)?)))
            }
            Err(ReadError::Io(error)) => Err(RelocationError::Source(error)),
            Err(error) => Err(RelocationError::Source(io::Error::other(error))),
        }
    }

    /// Truncates or extends the copy. Returns the number of bytes copied.
    fn take(&mut self, fs: &Fs, missing: Missing, now_ms: i64) -> Result<u64, RelocationError> {
        let io = RelocationError::Target;
        match missing {
            Missing::Nothing => Ok(0),
            Missing::All(start) => {
                self.log.truncate_fully_and_start_at(fs, start, Authority::OtherLogDir).map_err(io)?;
                Ok(0)
            }
            Missing::Remote(part) => {
                self.to.files.mark_tiered(fs).map_err(io)?;
                self.log.continue_after(fs, *part).map_err(io)?;
                Ok(0)
            }
            Missing::Parted(epoch, end) => {
                let own = self.log.end_of_leader_epoch(epoch).map_or(end, |(_, own_end)| own_end);
                self.log.truncate_to(fs, own.min(end), Authority::OtherLogDir).map_err(io)?;
                Ok(0)
            }
            Missing::Records(region, _) => {
                let mut bytes = vec![0; region.length as usize];
                region.file.read_exact_at(&mut bytes, region.position).map_err(RelocationError::Source)?;
                let records = Bytes::from(bytes);
                let log_start = self.log.log_start_offset();
                begin_within_batch(fs, &mut self.log, log_start, &records).map_err(io)?;
                self.log.append_copied(fs, records, now_ms, &self.settings.log)?;
                Ok(region.length)
            }
        }
    }
}

impl Partition {
    /// Begins a copy in another log dir.
    pub async fn begin_copy(
        self: &Arc<Self>,
        to: &Arc<Dir>,
        settings: Arc<TopicSettings>,
        unique: Uuid,
        now_ms: i64,
    ) -> Result<FutureLog, RelocationError> {
        let files = LogFiles {
            dir: to.files.future_dir(&self.topic, self.id.partition, unique),
            topic_id: Some(self.id.topic_id),
            recovery_point: 0,
            log_start_offset: self.offsets().log_start.0,
            cleaned_to: 0,
            high_watermark: 0,
            is_foreign: false,
            clean: false,
        };
        let disk = to.disk.clone();
        let to = Arc::clone(to);
        let begun = disk.run_slow(move |fs| {
            let log = Log::open(fs, &files, &settings.log, now_ms).map_err(target)?;
            MoveMark::Copying.write(fs, &files.dir).map_err(RelocationError::Target)?;
            Ok(FutureLog { log, to, settings })
        });
        begun.await?
    }

    /// Copies the next part of the log. Returns the number of bytes, which is 0 if the copy has caught up.
    ///
    /// The records are located by a short disk job. They are read and written outside the queues of both directories.
    pub async fn advance_copy(
        self: &Arc<Self>,
        copy: FutureLog,
        now_ms: i64,
    ) -> Result<(FutureLog, u64), RelocationError> {
        let to = copy.to.disk.clone();
        let (mut copy, missing) = self.find_missing(copy).await?;
        let taken = to.run_in_background(move |fs| {
            let has_parted = matches!(missing, Missing::All(_) | Missing::Remote(_) | Missing::Parted(..));
            let bytes = match copy.take(fs, missing, now_ms) {
                // The log was truncated meanwhile. The last step reads under its lock, and finds a real fault.
                Err(RelocationError::Source(error)) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
                taken => taken?,
            };
            // After a truncation there may be more to copy.
            Ok((copy, bytes.max(u64::from(has_parted))))
        });
        taken.await?
    }

    /// The next difference between the log and its copy. Fails at damage that is not repaired soon.
    async fn find_missing(
        self: &Arc<Self>,
        mut copy: FutureLog,
    ) -> Result<(FutureLog, Missing), RelocationError> {
        loop {
            let partition = Arc::clone(self);
            let find = move |fs: &Fs| {
                let mut log = partition.log();
                let missing =
                    copy.missing(fs, &mut log, STEP_BYTES).inspect_err(|_| partition.note_damage(&log));
                (copy, missing)
            };
            let missing;
            (copy, missing) = self.disk().read(find).await?;
            match missing {
                Err(RelocationError::Source(error)) if self.is_repaired(&error).await => {}
                Ok(Missing::Records(region, Some(check))) => {
                    if self.passes(*check).await.map_err(RelocationError::Source)? {
                        return Ok((copy, Missing::Records(region, None)));
                    }
                }
                missing => return Ok((copy, missing?)),
            }
        }
    }

    /// Copies the rest and replaces the log with the copy. This blocks the queue of the log directory.
    ///
    /// `checkpointed_start` is the log start offset in the checkpoint of the target directory.
    pub async fn relocate(
        self: &Arc<Self>,
        copy: FutureLog,
        from: Arc<Dir>,
        checkpointed_start: Offset,
        unique: Uuid,
        now_ms: i64,
    ) -> Result<Relocated, RelocationError> {
        let partition = Arc::clone(self);
        let disk = self.disk();
        let relocated = disk
            .run_slow(move |fs| partition.replace_log(fs, copy, &from, checkpointed_start, unique, now_ms));
        relocated.await?
    }

    fn replace_log(
        &self,
        fs: &Fs,
        mut copy: FutureLog,
        from: &Dir,
        checkpointed_start: Offset,
        unique: Uuid,
        now_ms: i64,
    ) -> Result<Relocated, RelocationError> {
        let mut log = self.log();
        if self.is_retired() {
            return Err(RelocationError::Retired);
        }
        if log.log_start_offset() != checkpointed_start {
            return Ok(Relocated::Behind(Box::new(copy)));
        }
        let mut copied = 0;
        loop {
            match copy.missing(fs, &mut log, LAST_BYTES_MAX)? {
                Missing::Nothing => break,
                Missing::Records(region, check) if copied < LAST_BYTES_MAX => {
                    if check.is_some_and(|check| check.run().has_found_damage()) {
                        return Ok(Relocated::Behind(Box::new(copy)));
                    }
                    copied += copy.take(fs, Missing::Records(region, None), now_ms)?;
                }
                _ => return Ok(Relocated::Behind(Box::new(copy))),
            }
        }
        let to = Arc::clone(&copy.to);
        let mut new = self.settle(fs, copy, &log, unique, now_ms)?;
        new.succeed(&log);
        *log = new;
        let place = Place::new(&to, self.place().access.clone());
        *self.place.write().expect("no code that holds this lock panics") = Arc::new(place);
        let mut state = self.state();
        state.checkpoint.future_log_dir = None;
        // These files are removed with the old directory.
        state.cleanup.deleted.clear();
        state.observe(&mut log);
        drop(state);
        if let Some(reason) = log.failure() {
            return Err(RelocationError::Target(io::Error::other(reason.to_owned())));
        }
        // From here on, errors concern the old log directory.
        let former = from.files.partition_dir(&self.topic, self.id.partition);
        let gone = from.files.mark_deleted(
            fs,
            &former,
            (&self.topic, self.id.partition),
            unique,
            Authority::OtherLogDir,
        );
        let gone = gone.map_err(RelocationError::Source)?;
        // A leftover mark is harmless.
        let _ = MoveMark::remove(fs, log.dir());
        Ok(Relocated::Done(gone))
    }

    /// Renames a complete copy and marks it as the current log. Returns a failed log if it is unknown whether the mark
    /// was written.
    fn settle(
        &self,
        fs: &Fs,
        mut copy: FutureLog,
        log: &Log,
        unique: Uuid,
        now_ms: i64,
    ) -> Result<Log, RelocationError> {
        let topic = &self.topic;
        let index = self.id.partition;
        let io = RelocationError::Target;
        if self.state().tiering().is_some() {
            copy.to.files.mark_tiered(fs).map_err(io)?;
        }
        copy.log.advance_log_start(fs, log.log_start_offset(), Authority::LogStart).map_err(io)?;
        copy.log.note_compaction(fs, log.replacements_end()).map_err(io)?;
        let left = copy.log.take_deleted();
        left.iter().try_for_each(|path| fs.remove_file(path)).map_err(io)?;
        copy.log.close(fs).map_err(io)?;
        let files = LogFiles {
            dir: copy.to.files.partition_dir(topic, index),
            topic_id: Some(self.id.topic_id),
            recovery_point: log.log_end_offset().0,
            log_start_offset: log.log_start_offset().0,
            cleaned_to: log.cleaned_to().0,
            high_watermark: 0,
            is_foreign: false,
            clean: true,
        };
        if fs.is_dir(&files.dir) {
            // The directory belongs to no replica of this broker. Otherwise start-up would have found it.
            copy.to.files.mark_stray(fs, topic, index, unique).map_err(io)?;
        }
        fs.rename(copy.log.dir(), &files.dir).map_err(io)?;
        fs.sync_dir(copy.to.files.path()).map_err(io)?;
        let opened = Log::open(fs, &files, &copy.settings.log, now_ms).map_err(target);
        let mut new = opened.inspect_err(|_| {
            // It is marked "copying", so the next start removes it if this fails.
            let _ = LogDir::remove_log(fs, &files.dir, Authority::OtherLogDir);
        })?;
        if let Err(error) = (MoveMark::Moved { at_ms: now_ms }).write(fs, &files.dir) {
            // It is unknown which log a restart would use. They stay identical as long as neither is written.
            new.fail(&error.to_string());
        }
        Ok(new)
    }
}

fn target(error: OpenError) -> RelocationError {
    match error {
        OpenError::Io { source, .. } => RelocationError::Target(source),
        other => RelocationError::Target(io::Error::other(other)),
    }
}

impl RelocationError {
    /// Whether the error is a failure of the target disk.
    pub fn is_of_target(&self) -> bool {
        match self {
            RelocationError::Target(error) => !host::is_transient(error),
            RelocationError::Append(error) => error.is_failure(),
            _ => false,
        }
    }
}
