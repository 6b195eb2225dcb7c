//! The last change of each key, also of deleted ones, so that a writer can skip older changes from other partitions.
//!
//! A table property lists the files, oldest first, and changes in the same commit as the rows. A file is a series of
//! entries of a fixed size. Readers of the table need none of this.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};
use rows::Column;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::commit::set_property;
use crate::metadata::Metadata;
use crate::table::Table;
use crate::{Error, Key};

const PROPERTY_PREFIX: &str = "weir.positions.";
const ENTRY_BYTES: u64 = 41;
const READ_ENTRIES_MAX: usize = 200_000;
const FILES_MAX: usize = 8;
const DAY_MS: i64 = 86_400_000;
const DELETE_RETENTION_DAYS: u32 = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct LastChange {
    pub partition: i32,
    pub order: Option<i64>,
    pub timestamp_ms: i64,
    pub is_delete: bool,
}

/// What a commit adds to the log that `Table::load_log` has loaded.
pub struct LogUpdate<'a> {
    pub changes: &'a BTreeMap<Key, LastChange>,
    pub truncate: Option<LastChange>,
    /// The offsets after those of the changes.
    pub ends: &'a BTreeMap<i32, i64>,
}

/// With the day on which each was stored.
type Entries = BTreeMap<Key, (LastChange, u32)>;

#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
struct LogFile {
    path: String,
    entries: u32,
    time_ms: i64,
}

/// The value of the property.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Head {
    topic_id: String,
    /// The names of the key's columns. Release 0.3 does not store them.
    #[serde(default)]
    key: Vec<String>,
    ends: BTreeMap<i32, i64>,
    truncate: Option<LastChange>,
    files: Vec<LogFile>,
}

#[derive(Default)]
pub(crate) struct ChangeLog {
    property: String,
    /// `entries` reflect exactly its files.
    head: Head,
    entries: Entries,
}

/// The files of all logs of a table.
pub(crate) fn paths(metadata: &Metadata) -> impl Iterator<Item = String> {
    let names = metadata.properties.keys().filter(|name| name.starts_with(PROPERTY_PREFIX));
    names
        .filter_map(move |name| metadata.parse_property::<Head>(name).ok())
        .flat_map(|it| it.files)
        .map(|it| it.path)
}

fn encode(key: &Key, change: &LastChange, day: u32, bytes: &mut Vec<u8>) {
    bytes.put_slice(&key.0);
    bytes.put_u8(u8::from(change.is_delete) | u8::from(change.order.is_some()) << 1);
    bytes.put_i32(change.partition);
    bytes.put_i64(change.order.unwrap_or(0));
    bytes.put_i64(change.timestamp_ms);
    bytes.put_u32(day);
}

fn decode(mut bytes: &[u8]) -> (Key, (LastChange, u32)) {
    let key = Key(bytes.get_u128().to_be_bytes());
    let flags = bytes.get_u8();
    let partition = bytes.get_i32();
    let order = (flags & 2 != 0).then_some(bytes.get_i64());
    let change = LastChange { partition, order, timestamp_ms: bytes.get_i64(), is_delete: flags & 1 != 0 };
    (key, (change, bytes.get_u32()))
}

/// How many files stay when one with `entries` is added. The others become a part of it.
fn kept_files(files: &[LogFile], entries: usize, now_ms: i64) -> usize {
    // Other programs take the files for orphans, which they usually delete after three days.
    if files.first().is_some_and(|it| now_ms.saturating_sub(it.time_ms) > DAY_MS) {
        return 0;
    }
    let mut kept = files.len();
    let mut merged = entries;
    while files.len() >= FILES_MAX
        && kept > 0
        && (kept >= FILES_MAX || files[kept - 1].entries as usize <= 4 * merged)
    {
        kept -= 1;
        merged += files[kept].entries as usize;
    }
    kept
}

impl Table {
    /// `starts` has the first offsets of the next changes. The log starts afresh for another topic id or key, and after a
    /// reset to earlier offsets.
    pub async fn load_log(
        &mut self,
        base: &Metadata,
        name: &str,
        topic_id: &str,
        key: &[Column],
        starts: &BTreeMap<i32, i64>,
    ) -> Result<(), Error> {
        let property = format!("{PROPERTY_PREFIX}{name}");
        let mut head: Head = base.parse_property(&property)?;
        let key: Vec<_> = key.iter().map(|it| it.name.clone()).collect();
        if head.topic_id != topic_id
            || !head.key.is_empty() && head.key != key
            || starts.iter().any(|(partition, start)| head.ends.get(partition) > Some(start))
        {
            head = Head { topic_id: topic_id.to_owned(), ..Head::default() };
        }
        head.key = key;
        // A cancelled call leaves an empty cache.
        let ChangeLog { head: known, mut entries, .. } = std::mem::take(&mut self.change_log);
        let common = known.files.iter().zip(&head.files).take_while(|(known, file)| known == file).count();
        if common == 0 {
            entries.clear();
        }
        self.read_log_files(&head.files[common..], &mut entries).await?;
        self.change_log = ChangeLog { property, head, entries };
        Ok(())
    }

    /// A file is also missing if another task has merged it since, but then no commit on this base succeeds.
    async fn read_log_files(&self, files: &[LogFile], entries: &mut Entries) -> Result<(), Error> {
        for file in files {
            let count = u64::from(file.entries);
            for start in (0..count).step_by(READ_ENTRIES_MAX) {
                let range = start * ENTRY_BYTES..count.min(start + READ_ENTRIES_MAX as u64) * ENTRY_BYTES;
                let Some(bytes) = self.storage.read_range(&file.path, range).await? else {
                    tracing::warn!(path = ?file.path, "a file with the positions of an Iceberg table's keys is missing");
                    break;
                };
                entries.extend(bytes.chunks(ENTRY_BYTES as usize).map(decode));
            }
        }
        Ok(())
    }

    pub fn last_change(&self, key: Key) -> Option<LastChange> {
        self.change_log.entries.get(&key).map(|(change, _)| *change)
    }

    pub fn last_truncate(&self) -> Option<LastChange> {
        self.change_log.head.truncate
    }

    /// Adds the property to `updates`, and returns the keys of the files that it no longer lists.
    pub(crate) async fn write_log(
        &self,
        base: &Metadata,
        update: &LogUpdate<'_>,
        updates: &mut Vec<Json>,
    ) -> Result<Vec<String>, Error> {
        let log = &self.change_log;
        assert!(!log.property.is_empty(), "the log was loaded");
        let time_ms = self.storage.now_ms();
        let today = (time_ms / DAY_MS) as u32;
        let mut head = Head { truncate: update.truncate, ..log.head.clone() };
        head.ends.extend(update.ends);
        let merged = head.files.split_off(kept_files(&head.files, update.changes.len(), time_ms));
        let is_whole = head.files.is_empty();
        let mut recent = Entries::new();
        if !is_whole {
            self.read_log_files(&merged, &mut recent).await?;
        }
        let mut bytes = Vec::new();
        for (key, (change, day)) in if is_whole { &log.entries } else { &recent } {
            let has_expired = is_whole
                && today.saturating_sub(*day) > DELETE_RETENTION_DAYS
                && self.place_of(*key).is_none();
            if !has_expired && !update.changes.contains_key(key) {
                encode(key, change, *day, &mut bytes);
            }
        }
        update.changes.iter().for_each(|(key, change)| encode(key, change, today, &mut bytes));
        if !bytes.is_empty() {
            let path = self.storage.new_location(base, "metadata", "positions");
            let entries = (bytes.len() as u64 / ENTRY_BYTES) as u32;
            self.storage.write(&path, bytes.into()).await?;
            head.files.push(LogFile { path, entries, time_ms });
        }
        updates.push(set_property(&log.property, &json!(head).to_string()));
        Ok(merged.iter().filter_map(|it| self.storage.key(&it.path)).collect())
    }
}
