//! Compacts logs, like Kafka's `LogCleaner`.
//!
//! Every `log.cleaner.backoff.ms`, the cleaner selects the logs that are due and compacts them, the dirtiest first and
//! `log.cleaner.threads` at a time. If a log cannot be compacted, the cleaner logs the reason once and skips that log
//! until a setting changes. Only a disk failure takes the log dir offline. A compaction that runs out of space ends, and
//! is tried again when there is more.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use futures_util::{StreamExt, future, stream};
use host::{Instant, Mutex};
use metadata::Image;
use mirrors::Mirrors;
use protocol::InternalTopic;
use protocol::config::Value;
use protocol::ids::PartitionId;
use replica::disks::free_space::{FreeSpace, Writer};
use replica::partition::{Cleaned, CleaningPace, Partition};
use replica::replication::deleted_files;
use replica::replication::local_logs::LocalLogs;
use settings::topic_settings::TopicSettings;
use storage::{CheckpointKind, Cleanable, CleaningStats};
use tracing::Instrument;

use crate::maintenance::log_dir_moves::LogDirMoves;

/// After this time, a log may have fewer live records, and fit into the same space.
const NO_SPACE_RETRY_WAIT: Duration = Duration::from_secs(300);

/// The cleaner's statistics and its uncleanable logs.
#[derive(Debug, Default)]
pub struct LogCleaner {
    running: Mutex<BTreeSet<PartitionId>>,
    uncleanable: Mutex<BTreeMap<PartitionId, Uncleanable>>,
    /// The logs whose compaction did not fit: the space that it had, and the time.
    too_large: Mutex<BTreeMap<PartitionId, (u64, Instant)>>,
    pub last: LastCleanings,
}

/// A log that could not be cleaned.
#[derive(Clone, Debug)]
pub struct Uncleanable {
    pub log_dir: PathBuf,
    pub bytes: u64,
    pub reason: String,
    /// Compaction is retried when these change.
    settings: Arc<TopicSettings>,
}

/// Metric values from the latest compaction or the latest scan for dirty logs.
#[derive(Debug, Default)]
pub struct LastCleanings {
    pub recopy_percent: AtomicU64,
    pub buffer_percent: AtomicU64,
    pub seconds: AtomicU64,
    pub dirty_percent: AtomicU64,
    pub overdue_seconds: AtomicU64,
    /// The time of the last scan, on the monotonic clock; 0 before the first.
    pub looked_ms: AtomicU64,
}

/// A log that is due for compaction.
struct DirtyLog {
    partition: Arc<Partition>,
    found: Cleanable,
}

struct CleanerSettings {
    threads: usize,
    backoff: Duration,
    pace: CleaningPace,
}

impl CleanerSettings {
    fn of(logs: &LocalLogs, secret: (u64, u64)) -> CleanerSettings {
        let image = logs.metadata.current();
        let layers = logs.configs(&image);
        let number = |name: &str| match layers.value(name) {
            Value::Int(value) => f64::from(value),
            Value::Long(value) => value as f64,
            Value::Double(value) => value,
            other => panic!("{name} is not a number: {other:?}"),
        };
        let threads = number("log.cleaner.threads");
        let pace = CleaningPace {
            buffer_bytes: (number("log.cleaner.dedupe.buffer.size") / threads.max(1.0)) as usize,
            bytes_per_second: number("log.cleaner.io.max.bytes.per.second") / threads.max(1.0),
            secret,
        };
        let backoff = Duration::from_millis(number("log.cleaner.backoff.ms") as u64);
        CleanerSettings { threads: threads as usize, backoff, pace }
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(logs: &LocalLogs, cleaner: &LogCleaner, moves: &LogDirMoves, mirrors: &Mirrors) {
    if !logs.config.server.bool("log.cleaner.enable") {
        return;
    }
    let secret = (logs.host.entropy().u64(), logs.host.entropy().u64());
    loop {
        let settings = rest(logs, secret).await;
        while clean_due(logs, cleaner, moves, mirrors, &settings).await {}
    }
}

/// Waits for `log.cleaner.backoff.ms`. A change of the setting applies during the wait.
async fn rest(logs: &LocalLogs, secret: (u64, u64)) -> CleanerSettings {
    let clock = logs.host.clock();
    let began = clock.now();
    loop {
        let configs = Arc::clone(&logs.metadata.applied().configs);
        let settings = CleanerSettings::of(logs, secret);
        let end = began + settings.backoff.max(Duration::from_millis(1));
        let is_other = |image: &Arc<Image>| !Arc::ptr_eq(&image.configs, &configs);
        if !logs.metadata.wait_for(clock, end, is_other).await {
            return settings;
        }
    }
}

/// Compacts the logs that are due, the dirtiest first. False means no progress, so an immediate retry is useless.
async fn clean_due(
    logs: &LocalLogs,
    cleaner: &LogCleaner,
    moves: &LogDirMoves,
    mirrors: &Mirrors,
    settings: &CleanerSettings,
) -> bool {
    let due = cleaner.due(logs).await;
    if settings.threads == 0 {
        return false;
    }
    let cleanings = stream::iter(due).map(|due| clean(logs, cleaner, moves, mirrors, due, settings.pace));
    let cleaned =
        cleanings.buffer_unordered(settings.threads).filter(|is_cleaner| future::ready(*is_cleaner));
    let has_cleaned = cleaned.count().await > 0;
    if has_cleaned {
        logs.replicas.write_checkpoints(&[CheckpointKind::Cleaned]).await;
    }
    has_cleaned
}

/// Compacts a log unless it is moving to another log dir. Returns false if there was no progress.
async fn clean(
    logs: &LocalLogs,
    cleaner: &LogCleaner,
    moves: &LogDirMoves,
    mirrors: &Mirrors,
    due: DirtyLog,
    pace: CleaningPace,
) -> bool {
    let DirtyLog { partition, found } = due;
    let image = logs.metadata.current();
    // Compaction may have been disabled for the topic while other logs were being compacted.
    let settings = logs.settings(&partition, &image);
    cleaner.running.lock().insert(partition.id);
    // Check for a move after registering the compaction. A move uses the opposite order.
    let is_free = settings.compacted && !moves.concerns(partition.id);
    let span =
        logging::debug_span!( "compaction", topic = %partition.topic, partition = partition.id.partition);
    let is_cleaner = is_free
        && clean_log(logs, cleaner, mirrors, &partition, &settings, found, pace).instrument(span).await;
    cleaner.running.lock().remove(&partition.id);
    is_cleaner
}

async fn clean_log(
    logs: &LocalLogs,
    cleaner: &LogCleaner,
    mirrors: &Mirrors,
    partition: &Arc<Partition>,
    settings: &Arc<TopicSettings>,
    found: Cleanable,
    pace: CleaningPace,
) -> bool {
    let (clock, began) = (logs.host.clock(), logs.host.clock().now());
    let Some(dir) = logs.log_dirs.dir(&partition.place().log_dir) else { return false };
    let writer = writer_of(partition, &dir.room);
    let spare_bytes = dir.room.spare_bytes(writer);
    if cleaner.lacks_space(partition.id, spare_bytes, began) {
        return false;
    }
    let keeps_tombstones = mirrors.needs_tombstones(logs, partition).await;
    let mut time = clock.bounds();
    if keeps_tombstones {
        // Without a lower bound of the time, no delete horizon has passed.
        time.earliest_ms = 0;
    }
    let cleaned = partition.clean(found, settings, pace, time, (&dir.room, writer)).await;
    deleted_files::remove_later(&logs.host, &logs.log_dirs, partition, settings.file_delete_delay);
    let (topic, index) = (&partition.topic, partition.id.partition);
    match cleaned {
        Ok(Cleaned::To(to, stats)) => {
            cleaner.last.note(stats, clock.now() - began);
            let CleaningStats { read_bytes, written_bytes, unkeyed_records, .. } = stats;
            logging::info!( %topic, partition = index, %to, read_bytes, written_bytes, "log cleaned");
            if unkeyed_records > 0 {
                logging::warn!(
                    %topic,
                    partition = index,
                    unkeyed_records,
                    "kept records without a key, which were written before the topic was compacted; \
                     cleanup.policy=compact,delete removes them after retention.ms"
                );
            }
            return to > found.first_dirty;
        }
        Ok(Cleaned::Overtaken) => {
            logging::debug!( %topic, partition = index, "the log changed while it was cleaned")
        }
        Ok(Cleaned::NoSpace) => {
            logging::warn!( %topic, partition = index, spare_bytes, "cannot compact the log until more disk space is available");
            cleaner.too_large.lock().insert(partition.id, (spare_bytes, clock.now()));
        }
        Err(error) if host::is_transient(&error) => {}
        Err(error) if partition.is_retired() => {
            logging::debug!( %topic, partition = index, %error, "cleaning ended")
        }
        Err(error) if says_nothing_of_disk(&error) => give_up(cleaner, partition, settings, found, &error),
        Err(error) => partition.operation_failed(&logs.log_dirs, &error),
    }
    false
}

/// Compaction must not make space low. Once it is low, compaction may be the only way to free some.
fn writer_of(partition: &Partition, room: &FreeSpace) -> Writer {
    match (room.is_short(), InternalTopic::of(&partition.topic)) {
        (false, _) => Writer::Optional,
        (true, None) => Writer::Compaction,
        (true, Some(_)) => Writer::InternalCompaction,
    }
}

/// Marks a log as uncleanable.
fn give_up(
    cleaner: &LogCleaner,
    partition: &Partition,
    settings: &Arc<TopicSettings>,
    found: Cleanable,
    error: &io::Error,
) {
    let reason = error.to_string();
    logging::warn!(
        topic = %partition.topic,
        partition = partition.id.partition,
        reason,
        "cannot compact the log, so it keeps growing; retrying after a configuration change or a \
         restart"
    );
    let (log_dir, bytes) = (partition.place().log_dir.clone(), found.clean_bytes + found.dirty_bytes);
    let uncleanable = Uncleanable { log_dir, bytes, reason, settings: Arc::clone(settings) };
    cleaner.uncleanable().insert(partition.id, uncleanable);
}

/// A corrupt segment, too many keys or lack of space: the log can still be read and written.
fn says_nothing_of_disk(error: &io::Error) -> bool {
    error.raw_os_error().is_none() || error.kind() == io::ErrorKind::StorageFull
}

impl LogCleaner {
    /// Whether a compaction of the log has recently failed with almost as much space.
    fn lacks_space(&self, id: PartitionId, spare_bytes: u64, now: Instant) -> bool {
        let mut too_large = self.too_large.lock();
        too_large.retain(|_, (_, failed)| now - *failed < NO_SPACE_RETRY_WAIT);
        too_large.get(&id).is_some_and(|(before, _)| spare_bytes <= before.saturating_add(before / 4))
    }

    pub fn is_cleaning(&self, id: PartitionId) -> bool {
        self.running.lock().contains(&id)
    }

    /// The logs that cannot be cleaned, and why.
    pub fn uncleanable(&self) -> MutexGuard<'_, BTreeMap<PartitionId, Uncleanable>> {
        self.uncleanable.lock()
    }

    /// The logs that are due, the one with the largest dirty part first.
    async fn due(&self, logs: &LocalLogs) -> Vec<DirtyLog> {
        let (image, now_ms) = (logs.metadata.current(), logs.host.clock().earliest_ms());
        let (mut due, mut dirty_percent, mut overdue_ms) = (Vec::new(), 0.0_f64, 0);
        let partitions = logs.replicas.all();
        self.uncleanable().retain(|id, _| partitions.iter().any(|partition| partition.id == *id));
        for partition in partitions {
            let settings = logs.settings(&partition, &image);
            let is_offline = logs.log_dirs.is_offline(&partition.place().log_dir);
            if !settings.compacted || is_offline || self.is_given_up(&partition, &settings) {
                continue;
            }
            // Reads hit the same error and report it.
            let Ok(found) = partition.cleanable(Arc::clone(&settings), now_ms).await else { continue };
            dirty_percent = dirty_percent.max(found.dirty_ratio() * 100.0);
            overdue_ms = overdue_ms.max(found.overdue_ms);
            if found.is_due(settings.cleanable_ratio_min) {
                due.push(DirtyLog { partition, found });
            }
        }
        self.last.dirty_percent.store(dirty_percent as u64, Ordering::Relaxed);
        self.last.overdue_seconds.store(overdue_ms.unsigned_abs() / 1000, Ordering::Relaxed);
        let now = logs.host.clock().now().since_start().as_millis() as u64;
        self.last.looked_ms.store(now.max(1), Ordering::Relaxed);
        due.sort_by(|a: &DirtyLog, b: &DirtyLog| b.found.dirty_ratio().total_cmp(&a.found.dirty_ratio()));
        due
    }

    fn is_given_up(&self, partition: &Partition, settings: &Arc<TopicSettings>) -> bool {
        self.uncleanable().get(&partition.id).is_some_and(|known| Arc::ptr_eq(&known.settings, settings))
    }
}

impl LastCleanings {
    fn note(&self, stats: CleaningStats, took: Duration) {
        // Kafka counts each byte read only once, which is half the total if the keys are read in an earlier pass.
        let recopied = stats.written_bytes * 100 / stats.read_bytes.max(1);
        self.recopy_percent.store(recopied, Ordering::Relaxed);
        self.buffer_percent.store(stats.buffer_percent, Ordering::Relaxed);
        self.seconds.store(took.as_secs(), Ordering::Relaxed);
    }

    /// Milliseconds since the last scan for dirty logs.
    pub fn idle_ms(&self, now: Instant) -> u64 {
        let now = now.since_start().as_millis() as u64;
        now.saturating_sub(self.looked_ms.load(Ordering::Relaxed))
    }
}
