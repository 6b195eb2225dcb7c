//! Counts and describes the stray logs of a log dir. Replicas and operators create and remove them at any time, so the
//! directory is the only record.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use host::{Clock, Fs, Mutex};
use metadata::{Image, deletions};
use protocol::Str;
use protocol::messages::describe_log_dirs_response::StrayLog;
use settings::cordoned_dirs::absolute;
use storage::LogDir;

use super::{Dir, LogDirs};

const COUNT_INTERVAL: Duration = Duration::from_secs(30);

/// The result of the last count.
#[derive(Debug, Default)]
pub struct Strays {
    logs: AtomicU64,
    bytes: AtomicU64,
    /// Held while a stray log is adopted or discarded.
    pub turn: tokio::sync::Mutex<()>,
    /// The logs that `obsolete_strays.rs` checks: those that this incarnation has set aside because they were no longer
    /// assigned to it, and those of kept topics that have expired.
    pub(crate) unassigned: Mutex<BTreeSet<UnassignedLog>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnassignedLog {
    pub(crate) path: PathBuf,
    pub(crate) topic: String,
    pub(crate) partition: i32,
}

impl Strays {
    pub fn logs(&self) -> u64 {
        self.logs.load(Ordering::Relaxed)
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl LogDirs {
    /// Runs until the broker stops.
    pub async fn count_strays(&self, clock: &Clock, current_image: impl Fn() -> Arc<Image>) {
        loop {
            let image = current_image();
            join_all(self.all().filter(|dir| dir.is_usable()).map(|dir| dir.count_strays(&image))).await;
            drop(image);
            clock.sleep(COUNT_INTERVAL).await;
        }
    }
}

impl Dir {
    /// Keeps the last count if the dir cannot be read. It leaves out the logs that expire without an operator.
    pub async fn count_strays(self: &Arc<Self>, image: &Image) {
        let dir = self.files.path().to_owned();
        let list = move |fs: &Fs| {
            let strays = LogDir::stored_logs(fs, &dir).ok()?.into_iter().filter(|log| log.is_stray);
            let found = strays.map(|log| {
                let path = dir.join(log.name);
                let (id, bytes) =
                    (LogDir::topic_id(fs, &path), LogDir::segment_bytes(fs, &path).unwrap_or(0));
                (UnassignedLog { path, topic: log.topic, partition: log.partition }, id, bytes)
            });
            Some(found.collect::<Vec<_>>())
        };
        let Some(Ok(Some(found))) = self.unless_stalled(self.disk.read_slow(list)).await else { return };
        let (mut logs, mut total_bytes) = (0, 0);
        for (log, topic_id, bytes) in found {
            match topic_id {
                Some(id) if deletions::has_expired(image, id) => self.strays.unassigned.lock().extend([log]),
                Some(id) if deletions::will_expire(image, id) => {}
                _ => (logs, total_bytes) = (logs + 1, total_bytes + bytes),
            }
        }
        self.strays.logs.store(logs, Ordering::Relaxed);
        self.strays.bytes.store(total_bytes, Ordering::Relaxed);
    }

    /// None if the dir cannot be read.
    pub async fn describe_strays(&self) -> Option<Vec<StrayLog>> {
        let path = self.files.path().to_owned();
        let log_dir = Str::from(absolute(&path).to_string_lossy().into_owned());
        let describe = move |fs: &Fs| {
            let strays = LogDir::stored_logs(fs, &path).ok()?.into_iter().filter(|log| log.is_stray);
            let described = strays.map(|log| {
                let summary = LogDir::summarize(fs, &path.join(&log.name));
                let failure = summary.as_ref().err().map(ToString::to_string).unwrap_or_default();
                let summary = summary.unwrap_or_default();
                StrayLog {
                    log_dir: log_dir.clone(),
                    name: Str::from(log.name),
                    topic: Str::from(log.topic),
                    partition_index: log.partition,
                    topic_id: summary.topic_id.unwrap_or_default(),
                    start_offset: summary.start_offset,
                    end_offset: summary.end_offset,
                    last_epoch: summary.last_epoch,
                    size_bytes: i64::try_from(summary.size_bytes).unwrap_or(i64::MAX),
                    modified_ms: summary.modified_ms,
                    failure: Str::from(failure),
                    ..Default::default()
                }
            });
            Some(described.collect())
        };
        self.unless_stalled(self.disk.read_slow(describe)).await?.ok()?
    }
}
