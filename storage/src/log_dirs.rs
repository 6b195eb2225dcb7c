//! The log dirs of a broker: their owner, contents and failure state.
//!
//!     <log dir>/meta.properties                      version, cluster.id, node.id, directory.id
//!              /meta.properties.copy                 its copy with a checksum
//!              /.lock                                held while the broker runs
//!              /.kafka_cleanshutdown                 written by a clean shutdown, removed at the next start
//!              /dynamic-settings                     dynamic configs (the broker's `overridden_settings`)
//!              /recovery-point-offset-checkpoint     up to where each log is durable
//!              /log-start-offset-checkpoint          where each log begins
//!              /replication-offset-checkpoint        the high watermarks
//!              /cleaner-offset-checkpoint            up to where compacted logs are clean
//!              /expected-time                        the last known time (the broker's `expected_time`)
//!              /orders-0/  orders-1/                 the logs
//!              /orders-2.<uuid>-delete/              a log that is being deleted
//!              /orders-3.<uuid>-future/              a log that is being copied from another log dir
//!              /orders-4.<uuid>-stray/               a log that was set aside; only an operator deletes it
//!
//! A node can have several log dirs. A failed one stays offline until the next start, and its partitions move.
//!
//! Invariant: only `close` writes the clean-shutdown file, after all logs in the directory are closed, and never in a
//! failed directory. A checkpoint may be stale, but is never ahead of the durable data.

mod strays;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use host::{Fs, LockGuard, Mutex};
use protocol::Uuid;
use protocol::ids::METADATA_TOPIC;

pub use self::strays::Purge;
pub use self::summary::LogSummary;
use crate::clean_shutdown::CleanShutdown;
use crate::deletion::Authority;
use crate::deletion::directories::{self, Step};
use crate::meta_properties::MetaProperties;
use crate::move_mark::MoveMark;
use crate::offset_checkpoint::OffsetCheckpoint;
use crate::partition_metadata;

const LOCK: &str = ".lock";
const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
const LOG_STARTS: &str = "log-start-offset-checkpoint";
const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
const CLEANED: &str = "cleaner-offset-checkpoint";
const DELETED: &str = "-delete";
const FUTURE: &str = "-future";
/// The name suffix of a log that is not assigned to this broker.
const STRAY: &str = "-stray";

/// Why a log dir cannot be used. The messages are written for operators.
#[derive(Debug, thiserror::Error)]
pub enum LogDirError {
    #[error("the log dir {} is in use by another process: a Weir or Kafka broker has locked it", dir.display())]
    InUse { dir: PathBuf },
    #[error("the log dir {} belongs to node {found}, but node.id is {expected}", dir.display())]
    OtherNode { dir: PathBuf, found: i32, expected: i32 },
    #[error("the log dir {} belongs to cluster {found}, but this is cluster {expected}", dir.display())]
    OtherCluster { dir: PathBuf, found: String, expected: String },
    #[error("the log dir {} cannot be used: {source}", dir.display())]
    Io { dir: PathBuf, source: io::Error },
    #[error(
        "{} has no valid {name}, so the owner of the log dir is unknown: if it belongs to this node, remove \
         the file; the next start recreates it and keeps the logs, if cluster.id is set",
        file.display()
    )]
    Damaged { file: PathBuf, name: &'static str },
    #[error("{} has version {found}, {}", file.display(), advice_for_version(found))]
    Version { file: PathBuf, found: String },
}

/// The advice for a directory with the data of Apache Kafka.
pub const COPY_FROM_KAFKA: &str =
    "start Weir with empty directories, and copy the cluster with `weir mirror`";

fn advice_for_version(version: &str) -> String {
    match version {
        "0" => format!("so Apache Kafka with ZooKeeper has written it; {COPY_FROM_KAFKA}"),
        _ => "but this release supports only versions 1 and 2: start the newer release that wrote it"
            .to_owned(),
    }
}

impl LogDirError {
    /// Whether the node can continue with its other log dirs. False for a configuration error or a lock conflict.
    pub fn is_of_one_dir(&self) -> bool {
        match self {
            // A transient error, such as too many open files, only needs a restart.
            LogDirError::Io { source, .. } => {
                !host::is_transient(source) || source.kind() == io::ErrorKind::StorageFull
            }
            LogDirError::Damaged { .. } | LogDirError::Version { .. } => true,
            _ => false,
        }
    }
}

/// One open log dir.
#[derive(Debug)]
pub struct LogDir {
    path: PathBuf,
    directory_id: Uuid,
    /// Set if the previous incarnation shut down cleanly.
    clean: Option<CleanShutdown>,
    was_changed: bool,
    checkpoints: Checkpoints,
    /// The logs that had records by the checkpoints, and no directory or an emptied one at the start.
    missing: BTreeSet<(String, i32)>,
    failed: OnceLock<String>,
    /// None while the directory is released.
    lock: Mutex<Option<LockGuard>>,
    /// This process has written version 2 of `meta.properties`.
    is_tiered: Mutex<bool>,
}

#[derive(Debug, Default)]
struct Checkpoints {
    recovery_points: OffsetCheckpoint,
    log_starts: OffsetCheckpoint,
    high_watermarks: OffsetCheckpoint,
    cleaned: OffsetCheckpoint,
}

/// The checkpointed offsets of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCheckpoint {
    pub topic_id: Option<Uuid>,
    pub recovery_point: i64,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    /// The offset up to which the log is compacted, or 0.
    pub cleaned_to: i64,
}

/// The checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckpointKind {
    RecoveryPoint,
    LogStart,
    HighWatermark,
    Cleaned,
}

impl CheckpointKind {
    pub const ALL: [CheckpointKind; 4] = [
        CheckpointKind::RecoveryPoint,
        CheckpointKind::LogStart,
        CheckpointKind::HighWatermark,
        CheckpointKind::Cleaned,
    ];

    /// The offset that this file stores for a log.
    pub fn of(self, log: &LogCheckpoint) -> i64 {
        match self {
            CheckpointKind::RecoveryPoint => log.recovery_point,
            CheckpointKind::LogStart => log.log_start_offset,
            CheckpointKind::HighWatermark => log.high_watermark,
            CheckpointKind::Cleaned => log.cleaned_to,
        }
    }

    fn file_name(self) -> &'static str {
        match self {
            CheckpointKind::RecoveryPoint => RECOVERY_POINTS,
            CheckpointKind::LogStart => LOG_STARTS,
            CheckpointKind::HighWatermark => HIGH_WATERMARKS,
            CheckpointKind::Cleaned => CLEANED,
        }
    }
}

/// The logs found when a log dir is opened.
#[derive(Debug, Default)]
pub struct FoundLogs {
    /// Each log, with the time of its move from another log dir, if any.
    pub present: Vec<((String, i32), Option<i64>)>,
    /// Logs whose move to this directory was interrupted, with the directory of the copy.
    pub unfinished: Vec<((String, i32), PathBuf)>,
}

impl Checkpoints {
    /// The logs with records whose directories have disappeared from the log dir at `path`.
    fn missing_logs(&self, fs: &Fs, path: &Path) -> io::Result<BTreeSet<(String, i32)>> {
        let is_missing = |log: &&(String, i32)| {
            let start = self.log_starts.get(log, None);
            let mut witness = path.join(format!("{}-{}", log.0, log.1));
            // A power failure can empty the directory of a log that was never flushed.
            if self.recovery_points.get(log, None) > start {
                witness.push(crate::partition_metadata::NAME);
            }
            self.high_watermarks.get(log, None) > start && !fs.exists(&witness)
        };
        let mut missing: BTreeSet<_> =
            self.high_watermarks.offsets.keys().filter(is_missing).cloned().collect();
        if missing.is_empty() {
            return Ok(missing);
        }
        // The broker may have crashed between renaming a log and the next checkpoint.
        let was_never_flushed = |log: &(String, i32)| self.recovery_points.get(log, None) == 0;
        for name in fs.list(path)? {
            let without_id = parse_marked_dir(&name, STRAY).filter(was_never_flushed);
            if let Some(renamed) = parse_marked_dir(&name, DELETED).or(without_id) {
                missing.remove(&renamed);
            }
        }
        Ok(missing)
    }
}

impl LogDir {
    /// Locks a log dir and reads its metadata. Creates a new one with `new_directory_id` if needed.
    ///
    /// # Errors
    /// See [`LogDirError`].
    pub fn open(
        fs: &Fs,
        path: &Path,
        cluster_id: &str,
        node_id: i32,
        new_directory_id: Uuid,
    ) -> Result<LogDir, LogDirError> {
        let io = |source| LogDirError::Io { dir: path.to_owned(), source };
        if !fs.is_dir(path) {
            fs.create_dir_all(path).map_err(io)?;
            // A new directory and its contents are durable only after its parent is synced.
            fs.sync_dir(path.parent().unwrap_or(Path::new("."))).map_err(io)?;
        }
        let lock = lock(fs, path)?;
        MetaProperties::repair(fs, path, node_id);
        let meta = match MetaProperties::read(fs, path)? {
            Some(meta) => meta,
            None => {
                let meta = MetaProperties {
                    cluster_id: cluster_id.to_owned(),
                    node_id,
                    directory_id: new_directory_id,
                };
                meta.write(fs, path).map_err(io)?;
                meta
            }
        };
        meta.check(path, cluster_id, node_id)?;
        fs.adjust_ballast(path);
        MetaProperties::keep_copy(fs, path);
        let was_closed = CleanShutdown::exists(fs, path);
        let clean = CleanShutdown::take(fs, path).map_err(io)?;
        let checkpoints = Checkpoints {
            recovery_points: OffsetCheckpoint::read(fs, &path.join(RECOVERY_POINTS)).map_err(io)?,
            log_starts: OffsetCheckpoint::read(fs, &path.join(LOG_STARTS)).map_err(io)?,
            high_watermarks: OffsetCheckpoint::read(fs, &path.join(HIGH_WATERMARKS)).map_err(io)?,
            cleaned: OffsetCheckpoint::read(fs, &path.join(CLEANED)).map_err(io)?,
        };
        Ok(LogDir {
            missing: checkpoints.missing_logs(fs, path).map_err(io)?,
            was_changed: was_closed && clean.is_none(),
            path: path.to_owned(),
            directory_id: meta.directory_id,
            clean,
            checkpoints,
            failed: OnceLock::new(),
            lock: Mutex::new(Some(lock)),
            is_tiered: Mutex::new(false),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn directory_id(&self) -> Uuid {
        self.directory_id
    }

    /// The broker epoch of the previous incarnation, if it shut down cleanly.
    pub fn clean_shutdown_epoch(&self) -> Option<i64> {
        self.clean.map(|clean| clean.broker_epoch)
    }

    /// See [`CleanShutdown::unconfirmed`].
    pub fn unconfirmed_incarnation(&self) -> Option<Uuid> {
        self.clean?.unconfirmed
    }

    pub fn was_clean(&self) -> bool {
        self.clean.is_some()
    }

    /// Whether files have changed between a clean shutdown and this start.
    pub fn was_changed(&self) -> bool {
        self.was_changed
    }

    /// Whether the directory of a log with records was gone at the start.
    pub fn has_lost(&self, topic: &str, partition: i32, topic_id: Uuid) -> bool {
        self.missing.contains(&(topic.to_owned(), partition))
            && self.checkpoint(topic, partition, Some(topic_id)).high_watermark > 0
    }

    /// False if Kafka or an earlier release has written a checkpoint.
    pub fn has_checksums(&self) -> bool {
        let Checkpoints { recovery_points, log_starts, high_watermarks, cleaned } = &self.checkpoints;
        [recovery_points, log_starts, high_watermarks, cleaned].iter().all(|file| !file.is_foreign)
    }

    /// With a `topic_id`, it ignores the offsets of an earlier topic with that name.
    pub fn checkpoint(&self, topic: &str, partition: i32, topic_id: Option<Uuid>) -> LogCheckpoint {
        let log = (topic.to_owned(), partition);
        let of = |file: &OffsetCheckpoint| file.get(&log, topic_id);
        LogCheckpoint {
            topic_id,
            recovery_point: of(&self.checkpoints.recovery_points),
            log_start_offset: of(&self.checkpoints.log_starts),
            high_watermark: of(&self.checkpoints.high_watermarks),
            cleaned_to: of(&self.checkpoints.cleaned),
        }
    }

    /// Whether the loaded checkpoints name a missing log or are ahead of an existing one.
    pub fn says_more_than(&self, logs: &BTreeMap<(String, i32), LogCheckpoint>) -> bool {
        let Checkpoints { recovery_points, log_starts, high_watermarks, cleaned } = &self.checkpoints;
        let kinds = CheckpointKind::ALL.iter().zip([recovery_points, log_starts, high_watermarks, cleaned]);
        let more = |kind: &CheckpointKind, log: &(String, i32), stored: i64| {
            logs.get(log).is_none_or(|truth| stored > kind.of(truth))
        };
        kinds
            .into_iter()
            .any(|(kind, stored)| stored.offsets.iter().any(|(log, stored)| more(kind, log, *stored)))
    }

    /// Lists the logs by topic and partition, and the unfinished copies left by Weir or Kafka. Ignores other directories.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn find_logs(&self, fs: &Fs) -> io::Result<FoundLogs> {
        let mut found = FoundLogs::default();
        for name in fs.list(&self.path)? {
            let dir = self.path.join(&name);
            if let Some(log) = parse_partition_dir(&name) {
                match MoveMark::read(fs, &dir)? {
                    None => found.present.push((log, None)),
                    Some(MoveMark::Moved { at_ms }) => found.present.push((log, Some(at_ms))),
                    Some(MoveMark::Copying) => found.unfinished.push((log, dir)),
                }
            } else if let Some(log) = parse_marked_dir(&name, FUTURE) {
                found.unfinished.push((log, dir));
            }
        }
        Ok(found)
    }

    /// Takes the directory offline until the next start. Only the first reason is kept.
    pub fn fail(&self, reason: &str) {
        if self.failed.set(reason.to_owned()).is_ok() {
            tracing::error!(log_dir = %self.path.display(), reason, "the log dir is offline");
        }
    }

    /// The reason why the directory is offline, if it is.
    pub fn failure(&self) -> Option<&str> {
        self.failed.get().map(String::as_str)
    }

    fn usable(&self) -> io::Result<()> {
        match self.failure() {
            None => Ok(()),
            Some(reason) => Err(io::Error::other(format!("{} is offline: {reason}", self.path.display()))),
        }
    }

    /// Whether `mark_tiered` has succeeded. Never waits.
    pub fn is_marked_tiered(&self) -> bool {
        self.is_tiered.try_lock().is_ok_and(|is_tiered| *is_tiered)
    }

    /// Makes releases without tiered storage refuse this directory. They would hide the records in the bucket.
    ///
    /// # Errors
    /// When reading or writing fails.
    pub fn mark_tiered(&self, fs: &Fs) -> io::Result<()> {
        let mut is_tiered = self.is_tiered.lock();
        if !*is_tiered {
            let meta = MetaProperties::read(fs, &self.path).map_err(io::Error::other)?;
            meta.ok_or(io::ErrorKind::NotFound)?.write_version(fs, &self.path, 2)?;
            *is_tiered = true;
        }
        Ok(())
    }

    pub fn partition_dir(&self, topic: &str, partition: i32) -> PathBuf {
        self.path.join(format!("{topic}-{partition}"))
    }

    /// Renames the log in `dir` for deletion and returns the directory to remove. The next start removes any that remain.
    ///
    /// # Errors
    /// When there is no such log, or renaming fails.
    pub fn mark_deleted(
        &self,
        fs: &Fs,
        dir: &Path,
        (topic, partition): (&str, i32),
        unique: Uuid,
        authority: Authority,
    ) -> io::Result<PathBuf> {
        let to = self.marked_dir(topic, partition, unique, DELETED);
        directories::delete(fs, dir, Step::Rename(&to), authority)?;
        fs.sync_dir(&self.path)?;
        Ok(to)
    }

    /// Removes the directory of a log with all its files.
    ///
    /// # Errors
    /// When removing fails.
    pub fn remove_log(fs: &Fs, dir: &Path, authority: Authority) -> io::Result<()> {
        directories::delete(fs, dir, Step::Remove, authority)
    }

    /// Renames a log that is not assigned to this broker, like Kafka's `LogManager`, and returns its new path. It is
    /// never deleted automatically, because it may be the last copy of the data.
    ///
    /// # Errors
    /// When there is no such log, or renaming fails.
    pub fn mark_stray(&self, fs: &Fs, topic: &str, partition: i32, unique: Uuid) -> io::Result<PathBuf> {
        self.set_aside(fs, &self.partition_dir(topic, partition), (topic, partition), unique)
    }

    /// Like `mark_stray`, for the log in `dir`.
    ///
    /// # Errors
    /// When renaming fails.
    pub fn set_aside(&self, fs: &Fs, dir: &Path, log: (&str, i32), unique: Uuid) -> io::Result<PathBuf> {
        let to = self.marked_dir(log.0, log.1, unique, STRAY);
        fs.rename(dir, &to)?;
        fs.sync_dir(&self.path)?;
        Ok(to)
    }

    /// Rewrites a `partition.metadata` in which damage has changed a few bits of this id. Returns whether it did.
    ///
    /// # Errors
    /// When reading or writing fails.
    pub fn repair_topic_id(&self, fs: &Fs, topic: &str, partition: i32, topic_id: Uuid) -> io::Result<bool> {
        partition_metadata::repair(fs, &self.partition_dir(topic, partition), topic_id)
    }

    /// The destination of a log that is being moved from another log dir.
    pub fn future_dir(&self, topic: &str, partition: i32, unique: Uuid) -> PathBuf {
        self.marked_dir(topic, partition, unique, FUTURE)
    }

    fn marked_dir(&self, topic: &str, partition: i32, unique: Uuid, mark: &str) -> PathBuf {
        self.path.join(marked_name(topic, partition, unique, mark))
    }

    /// Removes the logs that are marked for deletion.
    ///
    /// # Errors
    /// When removing fails.
    pub fn remove_deleted(&self, fs: &Fs) -> io::Result<()> {
        // Only `mark_deleted` gives such a name, and it has demanded the authority.
        for name in fs.list(&self.path)?.iter().filter(|n| n.ends_with(DELETED)) {
            LogDir::remove_log(fs, &self.path.join(name), Authority::Metadata)?;
        }
        Ok(())
    }

    /// Replaces checkpoint files, one entry for each log of the directory.
    ///
    /// # Errors
    /// When writing fails, or the directory has failed.
    pub fn write_checkpoints(
        &self,
        fs: &Fs,
        logs: &BTreeMap<(String, i32), LogCheckpoint>,
        kinds: &[CheckpointKind],
    ) -> io::Result<()> {
        self.usable()?;
        kinds.iter().try_for_each(|kind| {
            let line =
                |((topic, p), log): (&(String, i32), &LogCheckpoint)| format!("{topic} {p} {}", kind.of(log));
            // Most logs are never cleaned.
            let is_listed = |log: &LogCheckpoint| *kind != CheckpointKind::Cleaned || log.cleaned_to > 0;
            let lines: Vec<String> = logs.iter().filter(|(_, log)| is_listed(log)).map(line).collect();
            let topic_ids =
                logs.values().filter(|log| is_listed(log)).filter_map(|log| log.topic_id).collect();
            OffsetCheckpoint::write(fs, &self.path.join(kind.file_name()), lines, &topic_ids)
        })
    }

    /// Writes the clean-shutdown file. Call it after all logs in the directory are closed.
    ///
    /// # Errors
    /// When writing fails, or the directory has failed.
    pub fn close(&self, fs: &Fs, shutdown: CleanShutdown) -> io::Result<()> {
        self.usable()?;
        shutdown.write(fs, &self.path)
    }

    /// Shuts down an empty log dir cleanly and closes its files, so that the disk can be removed. Returns false if it
    /// contains a log, even one that is being deleted.
    ///
    /// # Errors
    /// When writing fails, or the directory has failed.
    pub fn release(&self, fs: &Fs, broker_epoch: i64) -> io::Result<bool> {
        let is_log = |name: &String| {
            let is_replica = parse_partition_dir(name).is_some();
            is_replica
                || name.starts_with(METADATA_TOPIC)
                || name.ends_with(DELETED)
                || name.ends_with(FUTURE)
        };
        if fs.list(&self.path)?.iter().any(is_log) {
            return Ok(false);
        }
        self.write_checkpoints(fs, &BTreeMap::new(), &CheckpointKind::ALL)?;
        self.close(fs, CleanShutdown { broker_epoch, unconfirmed: None })?;
        self.lock.lock().take();
        Ok(true)
    }

    /// Reopens a released directory. A replacement disk gets the same directory id, so the cluster sees no change. Logs
    /// found on it are marked as stray and returned.
    ///
    /// # Errors
    /// When the directory is missing, belongs to another node, or cannot be read or written. It stays released.
    pub fn take_back(
        &self,
        fs: &Fs,
        (cluster_id, node_id): (&str, i32),
        unique: impl Fn() -> Uuid,
    ) -> Result<Vec<PathBuf>, LogDirError> {
        let io = |source| LogDirError::Io { dir: self.path.clone(), source };
        let lock = lock(fs, &self.path)?;
        let found = MetaProperties::read(fs, &self.path)?;
        if let Some(found) = &found {
            found.check(&self.path, cluster_id, node_id)?;
        }
        if found.is_none_or(|found| found.directory_id != self.directory_id) {
            let cluster_id = cluster_id.to_owned();
            let meta = MetaProperties { cluster_id, node_id, directory_id: self.directory_id };
            meta.write(fs, &self.path).map_err(io)?;
        }
        CleanShutdown::take(fs, &self.path).map_err(io)?;
        let FoundLogs { present, mut unfinished } = self.find_logs(fs).map_err(io)?;
        unfinished.extend(present.into_iter().map(|(log, _)| {
            let dir = self.partition_dir(&log.0, log.1);
            (log, dir)
        }));
        let strays = unfinished.iter().map(|(log, dir)| self.set_aside(fs, dir, (&log.0, log.1), unique()));
        let strays = strays.collect::<io::Result<_>>().map_err(io)?;
        *self.lock.lock() = Some(lock);
        *self.is_tiered.lock() = false;
        Ok(strays)
    }
}

fn marked_name(topic: &str, partition: i32, unique: Uuid, mark: &str) -> String {
    // A file name has at most 255 bytes. Like Kafka, truncate the topic name to fit the suffix.
    let suffix = format!("-{partition}.{:032x}{mark}", unique.0);
    let topic: String = topic.chars().take(255 - suffix.len()).collect();
    format!("{topic}{suffix}")
}

/// The path for records that are set aside from the log in `dir`.
pub(crate) fn stray_dir_beside(dir: &Path, unique: Uuid) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let (topic, partition) = parse_partition_dir(&name).unwrap_or_else(|| (name.to_string(), 0));
    dir.with_file_name(marked_name(&topic, partition, unique, STRAY))
}

fn lock(fs: &Fs, dir: &Path) -> Result<LockGuard, LogDirError> {
    fs.lock(&dir.join(LOCK)).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => LogDirError::InUse { dir: dir.to_owned() },
        _ => LogDirError::Io { dir: dir.to_owned(), source },
    })
}

/// `orders-3.<uuid>-stray` is partition 3 of `orders`, with the mark `-stray`.
fn parse_marked_dir(name: &str, mark: &str) -> Option<(String, i32)> {
    parse_partition_dir(name.strip_suffix(mark)?.rsplit_once('.')?.0)
}

/// `orders-eu-3` is partition 3 of `orders-eu`.
pub(crate) fn parse_partition_dir(name: &str) -> Option<(String, i32)> {
    // Kafka's suffixes for logs that are deleted, being moved here, or stray.
    if [DELETED, FUTURE, STRAY].iter().any(|s| name.ends_with(s)) {
        return None;
    }
    let (topic, partition) = name.rsplit_once('-')?;
    // The metadata log of a controller that shares the directory is not a broker replica.
    let is_replica = !topic.is_empty() && topic != METADATA_TOPIC;
    let partition = partition.parse().ok().filter(|p| is_replica && *p >= 0)?;
    Some((topic.to_owned(), partition))
}
