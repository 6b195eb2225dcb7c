//! Finds the logs that were set aside as `<topic>-<partition>.<uuid>-stray`, and gives one its place back.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use host::{Fs, OpenMode};
use protocol::Uuid;

use super::summary::{self, LogSummary, TIERED_MARK};
use super::{CLEANED, LogDir, STRAY, parse_marked_dir, parse_partition_dir};
use crate::move_mark::MoveMark;
use crate::offset_checkpoint::OffsetCheckpoint;
use crate::partition_metadata;

/// The directory of a log, in use or stray.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredLog {
    pub name: String,
    /// The name of a stray log has room for about 200 characters of it.
    pub topic: String,
    pub partition: i32,
    pub is_stray: bool,
}

/// The file in a stray log that has purged records. It contains the grace period in milliseconds and the first offset.
const PURGE_MARK: &str = "purged";

/// When the records of a stray log were purged, and how long they stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purge {
    pub time_ms: i64,
    pub grace_ms: i64,
    /// The first segment can have earlier records, which were deleted before.
    pub start_offset: i64,
}

impl Purge {
    pub(crate) fn mark(fs: &Fs, stray: &Path, grace: Duration, start_offset: i64) -> io::Result<()> {
        fs.atomic_write(&stray.join(PURGE_MARK), format!("{} {start_offset}", grace.as_millis()).as_bytes())
    }

    /// None for every other stray log.
    pub fn of(fs: &Fs, stray: &Path) -> Option<Purge> {
        let mark = fs.open(&stray.join(PURGE_MARK), OpenMode::Read).ok()?;
        let text = String::from_utf8(mark.read_to_end().ok()?).ok()?;
        let mut numbers = text.split(' ').map_while(|number| number.parse().ok());
        let (grace_ms, start_offset) = (numbers.next()?, numbers.next().unwrap_or(0));
        Some(Purge { time_ms: mark.modified_ms().ok()?, grace_ms, start_offset })
    }
}

fn stored(name: String) -> Option<StoredLog> {
    let stray = parse_marked_dir(&name, STRAY);
    let is_stray = stray.is_some();
    let (topic, partition) = stray.or_else(|| parse_partition_dir(&name))?;
    Some(StoredLog { name, topic, partition, is_stray })
}

impl LogDir {
    /// Lists the logs in a log dir, which need not be open.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn stored_logs(fs: &Fs, path: &Path) -> io::Result<Vec<StoredLog>> {
        let mut logs: Vec<StoredLog> = fs.list(path)?.into_iter().filter_map(stored).collect();
        logs.retain(|log| !log.is_stray || fs.is_dir(&path.join(&log.name)));
        logs.sort_by(|a, b| (&a.topic, a.partition, &a.name).cmp(&(&b.topic, b.partition, &b.name)));
        Ok(logs)
    }

    /// The logs in a log dir that were compacted. The dir need not be open.
    ///
    /// # Errors
    /// When the checkpoint cannot be read.
    pub fn compacted_logs(fs: &Fs, path: &Path) -> io::Result<Vec<(String, i32)>> {
        Ok(OffsetCheckpoint::read(fs, &path.join(CLEANED))?.offsets.into_keys().collect())
    }

    /// Describes the log in `dir`. Reads the end of its last segment.
    ///
    /// # Errors
    /// When reading fails.
    pub fn summarize(fs: &Fs, dir: &Path) -> io::Result<LogSummary> {
        LogSummary::read(fs, dir)
    }

    /// The topic id of the log in `dir`. None if it cannot be read.
    pub fn topic_id(fs: &Fs, dir: &Path) -> Option<Uuid> {
        partition_metadata::read(fs, dir).ok()?
    }

    /// The size of the segments in `dir`.
    ///
    /// # Errors
    /// When reading fails.
    pub fn segment_bytes(fs: &Fs, dir: &Path) -> io::Result<u64> {
        Ok(summary::segments(fs, dir)?.iter().map(|(_, size)| size).sum())
    }

    /// The path of the stray log with this name. None for every other text, so a request cannot name another directory.
    pub fn find_stray(&self, fs: &Fs, name: &str) -> Option<PathBuf> {
        let is_name = !name.contains(['/', '\0']) && parse_marked_dir(name, STRAY).is_some();
        Some(self.path.join(name)).filter(|dir| is_name && fs.is_dir(dir))
    }

    /// Makes a stray log the log of a partition that has none here. No checkpoint file may describe an earlier log of
    /// that partition.
    ///
    /// # Errors
    /// When the partition has a log, or writing fails.
    pub fn reinstate(
        &self,
        fs: &Fs,
        stray: &Path,
        (topic, partition): (&str, i32),
        topic_id: Uuid,
    ) -> io::Result<()> {
        let to = self.partition_dir(topic, partition);
        if fs.exists(&to) {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("{} exists", to.display())));
        }
        if MoveMark::read(fs, stray)?.is_some() {
            MoveMark::remove(fs, stray)?;
        }
        let found = partition_metadata::read(fs, stray)?;
        let is_same = found.is_none_or(|found| found == topic_id || found_is_damaged(found, topic_id));
        // The objects in the bucket belong to the former topic id.
        let marks = [PURGE_MARK].into_iter().chain((!is_same).then_some(TIERED_MARK));
        for mark in marks.map(|name| stray.join(name)).filter(|mark| fs.exists(mark)) {
            fs.remove_file(&mark)?;
        }
        partition_metadata::replace(fs, stray, topic_id)?;
        fs.rename(stray, &to)?;
        fs.sync_dir(&self.path)
    }

    /// Whether two different topic ids are so similar that one is a damaged form of the other.
    pub fn is_damaged_topic_id(found: Uuid, topic_id: Uuid) -> bool {
        found_is_damaged(found, topic_id)
    }
}

fn found_is_damaged(found: Uuid, topic_id: Uuid) -> bool {
    partition_metadata::is_damaged_form(partition_metadata::text(found).as_bytes(), topic_id)
}
