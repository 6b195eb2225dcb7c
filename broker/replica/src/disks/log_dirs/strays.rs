//! Counts and describes the stray logs of a log dir. Replicas and operators create and remove them at any time, so the
//! directory is the only record.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use host::{Clock, Fs, Mutex};
use metadata::{Image, deletions};
use protocol::messages::describe_log_dirs_response::StrayLog;
use protocol::{Str, Uuid};
use settings::cordoned_dirs::absolute;
use storage::{LogDir, Purge};

use super::{Dir, LogDirs};

const COUNT_INTERVAL: Duration = Duration::from_secs(30);
/// The segments of a purge move into their stray log within this time.
const PURGE_MS_MAX: i64 = 20_000;
/// Each purge of a partition is a directory, and some applications purge all the time.
const PURGES_MAX: usize = 100;

/// The result of the last count.
#[derive(Debug, Default)]
pub struct Strays {
    logs: AtomicU64,
    bytes: AtomicU64,
    /// Held while a stray log is adopted or discarded.
    pub turn: tokio::sync::Mutex<()>,
    /// The logs that `obsolete_strays.rs` checks: those that this incarnation has set aside because they were no longer
    /// assigned to it, and those of kept topics and purges that have expired.
    pub(crate) unassigned: Mutex<BTreeSet<UnassignedLog>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnassignedLog {
    pub(crate) path: PathBuf,
    pub(crate) topic: String,
    pub(crate) partition: i32,
}

/// A stray log, as a count finds it.
struct Counted {
    log: UnassignedLog,
    topic_id: Option<Uuid>,
    bytes: u64,
    purge: Option<Purge>,
}

/// A partition with too many purges loses the smallest ones. Without a present grace period, each has that of its time.
fn expired_purges(
    strays: &[Counted],
    grace: Option<Duration>,
    now_ms: i64,
    needs_space: bool,
) -> Vec<UnassignedLog> {
    let mut by_partition: BTreeMap<_, Vec<(&Counted, Purge)>> = BTreeMap::new();
    for (stray, purge) in strays.iter().filter_map(|it| Some((it, it.purge?))) {
        by_partition.entry((stray.topic_id, stray.log.partition)).or_default().push((stray, purge));
    }
    let mut expired = Vec::new();
    for mut purges in by_partition.into_values() {
        purges.sort_by_key(|(stray, purge)| Reverse((stray.bytes, purge.time_ms)));
        for (rank, (stray, Purge { time_ms, grace_ms, .. })) in purges.into_iter().enumerate() {
            let grace_ms = grace.map_or(grace_ms, |it| i64::try_from(it.as_millis()).unwrap_or(i64::MAX));
            let kept_ms =
                if rank < PURGES_MAX && !needs_space { grace_ms.max(PURGE_MS_MAX) } else { PURGE_MS_MAX };
            expired.extend((now_ms.saturating_sub(time_ms) >= kept_ms).then(|| stray.log.clone()));
        }
    }
    expired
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
            join_all(self.all().filter(|dir| dir.is_usable()).map(|dir| dir.count_strays(&image, clock)))
                .await;
            drop(image);
            clock.sleep(COUNT_INTERVAL).await;
        }
    }
}

impl Dir {
    /// Keeps the last count if the dir cannot be read. It leaves out the logs that expire without an operator.
    pub async fn count_strays(self: &Arc<Self>, image: &Image, clock: &Clock) {
        let dir = self.files.path().to_owned();
        let list = move |fs: &Fs| {
            let strays = LogDir::stored_logs(fs, &dir).ok()?.into_iter().filter(|log| log.is_stray);
            let found = strays.map(|log| {
                let path = dir.join(log.name);
                Counted {
                    topic_id: LogDir::topic_id(fs, &path),
                    bytes: LogDir::segment_bytes(fs, &path).unwrap_or(0),
                    purge: Purge::of(fs, &path),
                    log: UnassignedLog { path, topic: log.topic, partition: log.partition },
                }
            });
            Some(found.collect::<Vec<_>>())
        };
        let Some(Ok(Some(found))) = self.unless_stalled(self.disk.read_slow(list)).await else { return };
        let (mut logs, mut total_bytes) = (0, 0);
        let expired = expired_purges(
            &found,
            deletions::grace(image),
            clock.bounds().earliest_ms,
            self.room.is_nearly_full(),
        );
        self.strays.unassigned.lock().extend(expired);
        for Counted { log, topic_id, bytes, purge } in found {
            match topic_id {
                _ if purge.is_some() => {}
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
                    is_purged: summary.is_purged,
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

#[cfg(test)]
mod tests {
    use super::*;

    fn stray((name, bytes, time_ms): (&str, u64, Option<i64>)) -> Counted {
        Counted {
            log: UnassignedLog { path: name.into(), topic: "t".to_owned(), partition: 0 },
            topic_id: Some(Uuid(1)),
            bytes,
            purge: time_ms.map(|time_ms| Purge { time_ms, grace_ms: 100_000, start_offset: 0 }),
        }
    }

    #[test]
    fn a_partition_with_too_many_purges_loses_the_smallest() {
        let mut strays = vec![stray(("small", 1, Some(5)))];
        strays.extend((0..PURGES_MAX).map(|_| stray(("large", 9, Some(0)))));
        assert_eq!(expired_purges(&strays, None, 40_000, false), [strays[0].log.clone()]);
        assert_eq!(expired_purges(&strays[..PURGES_MAX], None, 40_000, false), []);
    }

    #[test]
    fn each_purge_stays_for_the_grace_period_unless_space_is_needed() {
        let strays =
            [("large", 9, Some(0)), ("small", 5, Some(1)), ("new", 1, Some(30_000)), ("other", 1, None)];
        let expired = |now_ms, needs_space| {
            let logs = expired_purges(&strays.map(stray), None, now_ms, needs_space);
            Vec::from_iter(logs.iter().map(|it| it.path.display().to_string())).join(" ")
        };
        assert_eq!(expired(40_000, false), "");
        assert_eq!(expired(40_000, true), "large small");
        assert_eq!(expired(100_001, false), "large small");
        assert_eq!(expired(130_000, false), "large small new");
        let raised = Some(Duration::from_secs(200));
        assert_eq!(expired_purges(&strays.map(stray), raised, 130_000, false).len(), 0);
    }
}
