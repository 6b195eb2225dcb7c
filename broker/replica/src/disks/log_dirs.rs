//! The log dirs of this broker, opened together at startup and closed together at shutdown.
//!
//! **Invariant:** all dirs belong to this node and cluster, and this process locks them. A failed dir stays offline
//! until the next restart, and the broker reports it so that the controller moves its partitions. As in Kafka, a dir
//! that is unusable at startup is skipped. A dir that belongs to another node or is in use is a configuration error and
//! aborts the start.
//!
//! **Invariant:** a log in an unavailable dir is not recreated in another dir, because the controller relies on its
//! records.

mod moved_logs;
mod strays;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use host::{Disk, DiskGone, Host, Instant, Mutex};
use protocol::ids::PartitionId;
use protocol::{ClusterId, Str, Uuid};
use settings::cordoned_dirs;
use storage::{CleanShutdown, FoundLogs, LogDir, LogDirError, MetaProperties};
use tokio::sync::Notify;

pub(crate) use self::strays::UnassignedLog;
use crate::disks::free_space::{FreeSpace, PendingWrite};
use crate::disks::requested_dirs::RequestedDirs;

/// Why the log dirs cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Dir(#[from] LogDirError),
    #[error("the log dir {} is not formatted: set cluster.id or run `weir storage format`", .0.display())]
    NotFormatted(PathBuf),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

/// One log dir, and the queue of its disk.
#[derive(Debug)]
pub struct Dir {
    pub files: LogDir,
    pub disk: Disk,
    pub room: Arc<FreeSpace>,
    pub strays: strays::Strays,
    /// A checkpoint writer takes this lock before it collects the offsets.
    pub checkpoints: Mutex<()>,
    /// When the present stall began.
    pub stalled_since: Mutex<Option<Instant>>,
    offline: AtomicBool,
    /// The dir accepts no new replicas.
    cordoned: AtomicBool,
    /// Its disk may be removed; see `maintenance/released_dirs.rs`.
    released: AtomicBool,
}

/// Why a log dir cannot write. In each case its leaders give way, and it gets no new replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// It stays offline until the next restart.
    Failed,
    Stalled,
    Full,
}

/// The dirs that contain each log. There are several if it was recreated while the original was unavailable.
type FoundIn = BTreeMap<(String, i32), Vec<usize>>;

/// An interrupted move of a log to another log dir.
#[derive(Clone, Debug)]
pub struct UnfinishedMove {
    pub topic: String,
    pub partition: i32,
    pub to: Arc<Dir>,
}

#[derive(Debug)]
pub struct LogDirs {
    dirs: Vec<Arc<Dir>>,
    /// The dirs that could not be opened at startup.
    unusable: Vec<PathBuf>,
    pub cluster_id: String,
    /// The locations of the logs that were found at startup and have not been placed yet.
    found: Mutex<FoundIn>,
    /// The replicas whose logs are unavailable until the next restart.
    lost_from_sight: Mutex<BTreeSet<PartitionId>>,
    /// Moves between log dirs that the previous incarnation did not finish.
    unfinished_moves: Mutex<Vec<UnfinishedMove>>,
    pub requested: RequestedDirs,
    /// A dir went offline, or was cordoned or uncordoned. The controller must be notified.
    pub changed: Notify,
    /// Signals a change of `cordoned.log.dirs`.
    pub cordons_changed: Notify,
    /// A dir ran low on space.
    pub became_short: Notify,
}

/// The dir with the most free space per log, counting the new log. Dirs on one disk get equal numbers of logs.
fn roomiest(dirs: &[&Arc<Dir>], count: impl Fn(&Path) -> usize) -> Option<Arc<Dir>> {
    if let [only] = dirs {
        return Some(Arc::clone(only));
    }
    let room = |dir: &Arc<Dir>| dir.room.free_bytes().max(1) / (count(dir.files.path()) as u64 + 1);
    dirs.iter().rev().max_by_key(|dir| (!dir.room.is_short(), room(dir))).map(|dir| Arc::clone(dir))
}

impl LogDirs {
    pub async fn open(
        host: &Host,
        paths: &[PathBuf],
        cluster_id: Option<ClusterId>,
        node_id: i32,
    ) -> Result<LogDirs, Error> {
        let cluster_id = match cluster_id {
            Some(id) => id.to_string(),
            None => match expected_cluster_id(host, paths, node_id, MetaProperties::repair).await {
                Err(Error::NotFormatted(_)) => {
                    expected_cluster_id(host, paths, node_id, MetaProperties::restore).await?
                }
                found => found?,
            },
        };
        let mut dirs = Vec::new();
        let mut unusable = Vec::new();
        let mut logs = Vec::new();
        let mut copies = Vec::new();
        let mut first_error = None;
        for path in paths {
            let (files, disk, found) = match open(host, path, &cluster_id, node_id).await {
                Ok(opened) => opened,
                Err(Error::Dir(error)) if error.is_of_one_dir() => {
                    logging::error!(%error, "cannot use log dir; its replicas are offline until the next restart");
                    unusable.push(path.clone());
                    first_error.get_or_insert(error);
                    continue;
                }
                Err(error) => return Err(error),
            };
            let dir = Arc::new(Dir::new(files, disk));
            logs.extend(found.present.into_iter().map(|(log, moved_ms)| (log, dirs.len(), moved_ms)));
            copies.extend(found.unfinished.into_iter().map(|(log, path)| (log, dirs.len(), path)));
            dirs.push(dir);
        }
        if let (Some(error), true) = (first_error, dirs.is_empty()) {
            return Err(error.into());
        }
        let found = moved_logs::settle_moved(host, &dirs, logs).await;
        let unfinished_moves = moved_logs::settle_unfinished(host, &dirs, &found, copies).await;
        Ok(LogDirs {
            dirs,
            unusable,
            cluster_id,
            found: Mutex::new(found),
            lost_from_sight: Mutex::default(),
            unfinished_moves: Mutex::new(unfinished_moves),
            requested: RequestedDirs::default(),
            changed: Notify::new(),
            cordons_changed: Notify::new(),
            became_short: Notify::new(),
        })
    }

    pub fn ids(&self) -> Vec<Uuid> {
        self.dirs.iter().map(|dir| dir.files.directory_id()).collect()
    }

    /// The previous broker epoch if all dirs were closed cleanly with the same one; otherwise -1.
    pub fn previous_broker_epoch(&self) -> i64 {
        let mut epochs = self.dirs.iter().map(|dir| dir.files.clean_shutdown_epoch().unwrap_or(-1));
        let first = epochs.next().unwrap_or(-1);
        if epochs.all(|epoch| epoch == first) { first } else { -1 }
    }

    /// The incarnation id of the previous run, if its registration got no response.
    pub fn unconfirmed_incarnation(&self) -> Option<Uuid> {
        self.dirs.iter().find_map(|dir| dir.files.unconfirmed_incarnation())
    }

    /// Takes the moves that were in progress when the previous incarnation stopped.
    pub fn take_unfinished_moves(&self) -> Vec<UnfinishedMove> {
        std::mem::take(&mut *self.unfinished_moves.lock())
    }

    /// Renames stray logs: those found at startup that no replica uses. Otherwise, a replica that is assigned to this
    /// broker again would resume from stale data.
    pub async fn set_strays_aside(&self, host: &Host) {
        let strays = std::mem::take(&mut *self.found.lock());
        let strays =
            strays.into_iter().flat_map(|(log, dirs)| dirs.into_iter().map(move |at| (log.clone(), at)));
        for (name, at) in strays {
            self.set_stray_aside(host, &self.dirs[at], name).await;
        }
    }

    /// Renames a log that is not open.
    pub(crate) async fn set_stray_aside(
        &self,
        host: &Host,
        dir: &Arc<Dir>,
        (topic, partition): (String, i32),
    ) {
        if dir.is_offline() {
            return;
        }
        let unique = Uuid::from_random(|| host.entropy().u128());
        let job_dir = Arc::clone(dir);
        let name = topic.clone();
        match dir.disk.run(move |fs| job_dir.files.mark_stray(fs, &name, partition, unique)).await {
            Ok(Ok(path)) => {
                let to = path.display().to_string();
                dir.strays.unassigned.lock().insert(UnassignedLog { path, topic: topic.clone(), partition });
                logging::warn!(
                    topic,
                    partition,
                    to,
                    "renamed a stray log that no replica of this broker uses"
                );
            }
            Ok(Err(error)) => self.set_offline(dir.files.path(), &error.to_string()),
            Err(_) => {}
        }
    }

    /// Selects a log's dir. In order of preference: its current dir, the operator's choice, the dir in the metadata,
    /// the dir with the most space per log. None if no dir is online or the log may be in an unavailable one.
    pub fn place(
        &self,
        topic: &str,
        id: PartitionId,
        wanted: Option<Uuid>,
        count: impl Fn(&Path) -> usize,
    ) -> Option<Arc<Dir>> {
        if let Some(found) = self.take_found(topic, id.partition, wanted) {
            return Some(found);
        }
        if self.lost_from_sight.lock().contains(&id) {
            return None;
        }
        if wanted.is_some_and(|wanted| self.is_out_of_reach(wanted)) {
            logging::error!(%topic, partition = id.partition, "replica is offline until the next restart because its log dir is offline");
            self.lost_from_sight.lock().insert(id);
            return None;
        }
        let online = || self.dirs.iter().filter(|dir| dir.is_usable());
        let requested = self.requested.take(topic, id.partition);
        let free: Vec<&Arc<Dir>> = online().filter(|dir| !dir.is_cordoned()).collect();
        let responsive: Vec<&Arc<Dir>> = free.iter().copied().filter(|dir| !dir.disk.is_stalled()).collect();
        let free = if responsive.is_empty() { free } else { responsive };
        // If all dirs are cordoned, the controller made the assignment before it knew.
        let free = if free.is_empty() { online().collect() } else { free };
        let named = online().find(|dir| Some(dir.files.directory_id()) == requested);
        let named =
            named.or_else(|| free.iter().copied().find(|dir| Some(dir.files.directory_id()) == wanted));
        named.cloned().or_else(|| roomiest(&free, count))
    }

    /// Makes `place` select this dir, in which the partition has got a log.
    pub fn add_found(&self, topic: &str, partition: i32, dir: &Arc<Dir>) {
        let at = self.dirs.iter().position(|other| Arc::ptr_eq(other, dir));
        self.found.lock().insert((topic.to_owned(), partition), at.into_iter().collect());
    }

    /// Makes `place` select this dir, unless the start has found a log of the partition.
    pub fn select(&self, topic: &str, partition: i32, dir: &Arc<Dir>) {
        let is_new = self.found.lock().get(&(topic.to_owned(), partition)).is_none_or(|dirs| dirs.is_empty());
        if is_new {
            self.add_found(topic, partition, dir);
        }
    }

    /// The logs that were found at startup and have not been placed yet.
    pub fn found(&self) -> Vec<((String, i32), Arc<Dir>)> {
        let found = self.found.lock();
        found
            .iter()
            .flat_map(|(log, dirs)| dirs.iter().map(|at| (log.clone(), Arc::clone(&self.dirs[*at]))))
            .collect()
    }

    /// The dir in which a log was found at startup. If there are several, the metadata decides.
    pub(crate) fn take_found(&self, topic: &str, partition: i32, wanted: Option<Uuid>) -> Option<Arc<Dir>> {
        let mut found = self.found.lock();
        let dirs = found.get_mut(&(topic.to_owned(), partition))?;
        let is_wanted = |at: &usize| Some(self.dirs[*at].files.directory_id()) == wanted;
        let counts = dirs.iter().position(is_wanted).unwrap_or(0);
        (!dirs.is_empty()).then(|| Arc::clone(&self.dirs[dirs.remove(counts)]))
    }

    /// Whether the directory of a log with records was gone at startup. Its replica is now in `log_dir`.
    pub(crate) fn has_lost(&self, topic: &str, id: PartitionId, log_dir: &Path) -> bool {
        // The checkpoints of another dir also name a log that was about to move there.
        let was_found = self.found.lock().contains_key(&(topic.to_owned(), id.partition));
        let mut dirs = self.all().filter(|dir| !was_found || dir.files.path() == log_dir);
        dirs.any(|dir| dir.files.has_lost(topic, id.partition, id.topic_id))
    }

    /// Whether the id belongs to a failed dir, or may belong to a dir that could not be opened.
    fn is_out_of_reach(&self, id: Uuid) -> bool {
        match self.dirs.iter().find(|dir| dir.files.directory_id() == id) {
            Some(dir) => dir.is_offline(),
            None => id != Uuid::DIRECTORY_UNASSIGNED && !self.unusable.is_empty(),
        }
    }

    /// Records that a replica's log could not be opened, and takes its dir offline.
    pub fn opening_failed(&self, id: PartitionId, path: &Path, reason: &str) {
        self.lost_from_sight.lock().insert(id);
        self.set_offline(path, reason);
    }

    /// Removes a replica that this broker no longer has. If it is assigned again, it starts empty.
    pub fn forget(&self, id: PartitionId) {
        self.lost_from_sight.lock().remove(&id);
    }

    pub fn dir(&self, path: &Path) -> Option<&Arc<Dir>> {
        self.dirs.iter().find(|dir| dir.files.path() == path)
    }

    /// The dir that a client names, by its path in `log.dirs` or its absolute path.
    pub fn named(&self, path: &Path) -> Option<&Arc<Dir>> {
        self.dirs.iter().find(|dir| cordoned_dirs::is_same_dir(dir.files.path(), path))
    }

    /// Takes a failed dir offline. No operation on it is retried.
    pub fn set_offline(&self, path: &Path, reason: &str) {
        if let Some(dir) = self.dir(path)
            && !dir.offline.swap(true, Ordering::SeqCst)
        {
            logging::error!(dir = %path.display(), reason, "log dir failed; taking it offline");
            self.changed.notify_one();
        }
    }

    pub fn is_offline(&self, path: &Path) -> bool {
        self.dirs.iter().any(|dir| dir.is_offline() && dir.files.path() == path)
    }

    /// Why writes to a dir are rejected; None if it is online, responds and has space.
    pub fn write_refusal(&self, path: &Path) -> Option<String> {
        let mut faulty = self.dirs.iter().filter_map(|dir| Some((dir, dir.fault()?)));
        let (dir, fault) = faulty.find(|(dir, _)| dir.files.path() == path)?;
        let why = match (fault, dir.room.too_few_inodes()) {
            (DiskFault::Failed, _) => "has failed: another broker will lead".to_owned(),
            (DiskFault::Stalled, _) => "is stalled: its disk does not respond".to_owned(),
            (DiskFault::Full, Some(free)) => {
                format!("has only {free} inodes left: delete records or add disk space")
            }
            (DiskFault::Full, None) => {
                format!("has only {} bytes left: delete records or add disk space", dir.room.free_bytes())
            }
        };
        Some(format!("the log dir {} {why}", path.display()))
    }

    /// Like `write_refusal`, and counts the bytes. Producers could use up a small reserve between two measurements.
    pub fn take_space(&self, path: &Path, bytes: u64) -> Result<Option<PendingWrite<'_>>, Str> {
        if let Some(refusal) = self.write_refusal(path) {
            return Err(Str::from(refusal));
        }
        let refusal = || {
            Str::from(format!(
                "the log dir {} has no space left: delete records or add disk space",
                path.display()
            ))
        };
        let tight = self.dirs.iter().find(|dir| dir.room.is_tight() && dir.files.path() == path);
        tight.map(|dir| dir.room.admit_producer(bytes).ok_or_else(refusal)).transpose()
    }

    /// Applies `cordoned.log.dirs`.
    pub fn cordon(&self, entries: &[String]) {
        let mut is_other = false;
        for dir in &self.dirs {
            let is_cordoned = cordoned_dirs::is_cordoned(entries, dir.files.path());
            is_other |= dir.cordoned.swap(is_cordoned, Ordering::SeqCst) != is_cordoned;
        }
        if is_other {
            logging::info!(?entries, "cordoned log dirs changed");
            self.changed.notify_one();
            self.cordons_changed.notify_one();
        }
    }

    pub fn cordoned_ids(&self) -> Vec<Uuid> {
        let is_closed = |dir: &&Arc<Dir>| dir.is_cordoned() || dir.is_released();
        self.dirs.iter().filter(is_closed).map(|dir| dir.files.directory_id()).collect()
    }

    pub fn offline_ids(&self) -> Vec<Uuid> {
        self.dirs.iter().filter(|dir| dir.is_offline()).map(|dir| dir.files.directory_id()).collect()
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Dir>> {
        self.dirs.iter()
    }

    /// The dirs that could not be opened at the start.
    pub fn unusable(&self) -> &[PathBuf] {
        &self.unusable
    }

    pub fn all_offline(&self) -> bool {
        !self.dirs.iter().any(|dir| dir.is_usable())
    }

    /// The last step of a clean shutdown, after all logs are closed. Logs that this incarnation never opened keep their
    /// previous state: after an unclean shutdown, the next start must still recover them.
    pub async fn close(&self, shutdown: CleanShutdown, were_opened: bool) {
        let in_order = |dir: &&Arc<Dir>| dir.is_usable() && (were_opened || dir.files.was_clean());
        for dir in self.dirs.iter().filter(in_order) {
            let job_dir = Arc::clone(dir);
            let closed = dir.disk.run_slow(move |fs| job_dir.files.close(fs, shutdown));
            if let Some(Ok(Err(error))) = dir.unless_stalled(closed).await {
                logging::warn!(dir = %dir.files.path().display(), %error, "log dir was not closed cleanly");
            }
        }
    }
}

impl Dir {
    fn new(files: LogDir, disk: Disk) -> Dir {
        Dir {
            files,
            disk,
            room: Arc::default(),
            strays: Default::default(),
            checkpoints: Mutex::default(),
            stalled_since: Mutex::default(),
            offline: AtomicBool::new(false),
            cordoned: AtomicBool::new(false),
            released: AtomicBool::new(false),
        }
    }

    /// None if the dir can write.
    pub fn fault(&self) -> Option<DiskFault> {
        if self.is_offline() {
            Some(DiskFault::Failed)
        } else if self.disk.is_stalled() {
            Some(DiskFault::Stalled)
        } else {
            self.room.is_short().then_some(DiskFault::Full)
        }
    }

    /// The disk's size and free space. None if the file system reports neither, for example after it was removed.
    pub async fn room_bytes(&self) -> Option<(u64, u64)> {
        let path = self.files.path().to_owned();
        self.disk.read(move |fs| fs.room_bytes(&path)).await.ok()?.ok()
    }

    /// Runs `work`, or drops it if the disk is stalled. A job that it has submitted by then runs later.
    pub async fn unless_stalled<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        if self.disk.is_stalled() { None } else { self.disk.unless_stalled(work).await }
    }

    /// Neither offline nor released.
    pub fn is_usable(&self) -> bool {
        !self.is_offline() && !self.is_released()
    }

    pub fn is_released(&self) -> bool {
        self.released.load(Ordering::SeqCst)
    }

    pub fn set_released(&self, is_released: bool) {
        self.released.store(is_released, Ordering::SeqCst);
    }

    pub fn is_cordoned(&self) -> bool {
        self.cordoned.load(Ordering::SeqCst)
    }

    pub fn is_offline(&self) -> bool {
        self.offline.load(Ordering::SeqCst)
    }
}

/// Opens one dir, and lists the logs in it.
async fn open(
    host: &Host,
    path: &Path,
    cluster_id: &str,
    node_id: i32,
) -> Result<(LogDir, Disk, FoundLogs), Error> {
    let disk = host.disk(path);
    let new_id = Uuid::from_random(|| host.entropy().u128());
    let path = path.to_owned();
    let cluster = cluster_id.to_owned();
    let opened = disk.run_slow(move |fs| -> Result<_, LogDirError> {
        let files = LogDir::open(fs, &path, &cluster, node_id, new_id)?;
        let io = |source| LogDirError::Io { dir: path.clone(), source };
        files.remove_deleted(fs).map_err(io)?;
        let logs = files.find_logs(fs).map_err(io)?;
        Ok((files, logs))
    });
    let (files, logs) = opened.await??;
    Ok((files, disk, logs))
}

/// The cluster id in the first formatted dir. An unreadable dir is skipped. Its error is reported when it is opened, or
/// here if no other dir has an id.
async fn expected_cluster_id(
    host: &Host,
    paths: &[PathBuf],
    node_id: i32,
    prepare: fn(&host::Fs, &Path, i32),
) -> Result<String, Error> {
    let mut first_error = None;
    for path in paths {
        let dir = path.clone();
        let read = move |fs: &host::Fs| {
            prepare(fs, &dir, node_id);
            MetaProperties::read(fs, &dir)
        };
        match host.disk(path).run_slow(read).await? {
            Ok(Some(meta)) => return Ok(meta.cluster_id),
            Ok(None) => {}
            Err(error) => {
                first_error.get_or_insert(error);
            }
        }
    }
    let not_formatted = || Error::NotFormatted(paths.first().cloned().unwrap_or_default());
    Err(first_error.map_or_else(not_formatted, Error::Dir))
}
