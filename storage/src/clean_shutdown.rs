//! The file `.kafka_cleanshutdown`: a broker has closed all logs of a log dir.
//!
//!     {"version":0,"brokerEpoch":17,"inventory":2871033906}
//!
//! The controller elects a broker that stopped cleanly without looking at its logs. So the file counts only if the logs
//! still match its inventory. Kafka and earlier releases ignore that field, and do not write it.

use std::io;
use std::path::Path;

use crc32c::crc32c_append;
use host::{Fs, OpenMode};
use protocol::Uuid;

use crate::log_dirs::parse_partition_dir;
use crate::partition_metadata;

const NAME: &str = ".kafka_cleanshutdown";

/// The content of the clean-shutdown file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The broker epoch of the last incarnation that had one.
    pub broker_epoch: i64,
    /// The incarnation that stopped without a response to its registration. The controller may still have registered
    /// it.
    pub unconfirmed: Option<Uuid>,
}

impl CleanShutdown {
    /// Also returns the inventory, if the text has one.
    fn parse(text: &str) -> Option<(CleanShutdown, Option<u32>)> {
        let fields = text.trim().strip_prefix('{')?.strip_suffix('}')?;
        let field = |name: &str| fields.split(',').find_map(|field| field.trim().strip_prefix(name));
        let broker_epoch = field("\"brokerEpoch\":")?.trim().parse().ok()?;
        let unconfirmed = field("\"unanswered\":").and_then(|id| id.trim().trim_matches('"').parse().ok());
        let inventory = field("\"inventory\":").map(|crc| crc.trim().parse()).transpose().ok()?;
        Some((CleanShutdown { broker_epoch, unconfirmed }, inventory))
    }

    pub(crate) fn write(self, fs: &Fs, dir: &Path) -> io::Result<()> {
        let (epoch, inventory) = (self.broker_epoch, inventory(fs, dir)?);
        let unconfirmed = self.unconfirmed.map(|id| format!(",\"unanswered\":\"{id}\"")).unwrap_or_default();
        let text =
            format!("{{\"version\":0,\"brokerEpoch\":{epoch}{unconfirmed},\"inventory\":{inventory}}}");
        fs.atomic_write(&dir.join(NAME), text.as_bytes())
    }

    pub(crate) fn exists(fs: &Fs, dir: &Path) -> bool {
        fs.exists(&dir.join(NAME))
    }

    /// Reads and removes the file, so that a later crash is detected. An empty or damaged file (after a power failure,
    /// or from Kafka before 3.8) does not prove a clean shutdown, so the logs are recovered from their recovery points.
    pub(crate) fn take(fs: &Fs, dir: &Path) -> io::Result<Option<CleanShutdown>> {
        let path = dir.join(NAME);
        if !fs.exists(&path) {
            // The previous incarnation may have removed the file without a sync. A power failure would bring it back.
            fs.sync_dir(dir)?;
            return Ok(None);
        }
        let clean = match CleanShutdown::parse(&String::from_utf8_lossy(&fs.read_to_end(&path)?)) {
            None => {
                tracing::warn!(target: "storage::log_dirs", file = %path.display(), "ignoring a damaged clean-shutdown file; the logs are recovered as after a crash");
                None
            }
            Some((_, Some(stored))) if !matches_inventory(fs, dir, stored)? => {
                tracing::error!(log_dir = %dir.display(), "files of logs are missing or have changed since the shutdown; the logs are recovered as after a crash");
                None
            }
            Some((clean, _)) => Some(clean),
        };
        fs.remove_file(&path)?;
        fs.sync_dir(dir)?;
        Ok(clean)
    }
}

/// A file that cannot be read counts as changed. Opening its log reports the error.
fn matches_inventory(fs: &Fs, dir: &Path, stored: u32) -> io::Result<bool> {
    match inventory(fs, dir) {
        Err(error) if host::is_transient(&error) => Err(error),
        found => Ok(found.is_ok_and(|found| found == stored)),
    }
}

/// A checksum of the names of the logs, their topic ids, and the names and sizes of their segments.
fn inventory(fs: &Fs, log_dir: &Path) -> io::Result<u32> {
    let mut crc = 0;
    for log in sorted_names(fs, log_dir)?.iter().filter(|name| parse_partition_dir(name).is_some()) {
        let dir = log_dir.join(log);
        crc = crc32c_append(crc, log.as_bytes());
        for name in if fs.is_dir(&dir) { sorted_names(fs, &dir)? } else { Vec::new() } {
            let is_topic_id = name == partition_metadata::NAME;
            if is_topic_id || name.ends_with(".log") {
                let file = fs.open(&dir.join(&name), OpenMode::Read)?;
                let content =
                    if is_topic_id { file.read_to_end()? } else { file.len()?.to_be_bytes().to_vec() };
                crc = crc32c_append(crc32c_append(crc, name.as_bytes()), &content);
            }
        }
    }
    Ok(crc)
}

fn sorted_names(fs: &Fs, dir: &Path) -> io::Result<Vec<String>> {
    let mut names = fs.list(dir)?;
    names.sort();
    Ok(names)
}
