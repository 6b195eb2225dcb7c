//! All partitions of this broker by topic id and index, updated from the metadata.
//!
//! ```text
//!   added or changed: one job per log dir opens or creates logs and applies roles --> visible to handlers
//!   removed:          drop from the map, notify waiters, rename the directory, delete it in the background
//! ```
//!
//! **Invariant:** every partition in the map is open and exists in the metadata. A recreated topic has a new id, so it
//! never exposes data of the deleted topic.

mod adoption;
mod removal;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use host::{FileAccess, Fs, Host, Map};
use metadata::configs::ResourceType;
use metadata::{Changes, Image, Topic};
use metrics::Metrics;
use protocol::config::Configs;
use protocol::ids::{Offset, PartitionId};
use protocol::{CollectMap, Str, Uuid, bounds};
use settings::broken::Broken;
use settings::config::BrokerConfig;
use settings::cordoned_dirs;
use settings::topic_settings::TopicSettings;
use storage::{CheckpointKind, Log, LogCheckpoint, LogFiles, OpenError};
use tiered::RemoteStore;
use tokio::sync::Notify;

pub use self::adoption::Adoption;
use self::adoption::Adoptions;
use crate::cluster::directory_assignments::DirectoryAssignments;
use crate::cluster::past_removals::{PastRemovals, Removal};
use crate::disks::log_dirs::{Dir, LogDirs};
use crate::partition::{CachedSettings, Partition, PartitionContext, Place, Registration};
use crate::replication::deleted_files;
use crate::replication::holds::Holds;
use crate::replication::replica_fetchers::{Leader, ReplicaFetchers};
use crate::replication::stalls::{Postponed, full_disks};

/// Closing a log mostly waits for syncs, which the file system can combine.
const CLOSING_THREADS: usize = 64;

/// The replicas on this broker.
pub struct Replicas {
    host: Host,
    node_id: i32,
    server: Arc<Configs>,
    log_dirs: Arc<LogDirs>,
    pub(super) fetchers: ReplicaFetchers,
    pub postponed: Postponed,
    pub holds: Holds,
    pub adoptions: Adoptions,
    /// A checkpoint file may still name a removed log.
    has_stale_checkpoints: AtomicBool,
    pub directory_assignments: Arc<DirectoryAssignments>,
    /// None if the broker has no bucket.
    pub remote: Option<Arc<RemoteStore>>,
    broken: Broken,
    /// Notified when a log start offset differs from its checkpoint.
    pub log_start_due: Arc<Notify>,
    /// Notified when a topic sets `flush.ms`.
    pub timed_flush_due: Arc<Notify>,
    pub damage: Arc<crate::partition::DamageByDir>,
    metrics: Arc<Metrics>,
    partitions: RwLock<Map<PartitionId, Arc<Partition>>>,
}

/// A partition that the metadata assigns to this broker.
struct Assignment {
    id: PartitionId,
    topic: Str,
    registration: Registration,
}

/// A log to be opened in a job.
struct LogToOpen {
    assigned: Assignment,
    settings: CachedSettings,
    /// The offsets of a log that was a stray log.
    adopted: Option<std::ops::Range<i64>>,
}

/// Partitions, each with the leader that it follows, if any.
type Following = Vec<(Arc<Partition>, Option<Leader>)>;

impl Replicas {
    pub fn new(
        host: &Host,
        config: &BrokerConfig,
        log_dirs: Arc<LogDirs>,
        fetchers: ReplicaFetchers,
        metrics: Arc<Metrics>,
    ) -> Replicas {
        let partitions = RwLock::new(host.map());
        let count = |name| usize::try_from(config.server.int(name)).unwrap_or(1);
        let transfers =
            (count("remote.log.manager.copier.thread.pool.size"), count("remote.log.reader.threads"));
        let store = |bucket| Arc::new(RemoteStore::new(host, bucket, &log_dirs.cluster_id, transfers));
        let remote = config.bucket.clone().map(store);
        let host = host.clone();
        let server = Arc::clone(&config.server);
        let node_id = config.node_id;
        let broken = config.broken;
        let directory_assignments = Arc::default();
        Replicas {
            host,
            node_id,
            server,
            log_dirs,
            fetchers,
            postponed: Postponed::default(),
            holds: Holds::default(),
            adoptions: Adoptions::default(),
            has_stale_checkpoints: AtomicBool::new(false),
            directory_assignments,
            remote,
            broken,
            log_start_due: Arc::default(),
            timed_flush_due: Arc::default(),
            damage: Arc::default(),
            metrics,
            partitions,
        }
    }

    /// `replica.lag.time.max.ms`
    pub fn lag_max(&self) -> Duration {
        Duration::from_millis(self.server.long("replica.lag.time.max.ms").max(1).unsigned_abs())
    }

    /// `num.recovery.threads.per.data.dir`: the number of logs per directory that are opened in parallel.
    fn recovery_threads(&self) -> usize {
        usize::try_from(self.server.int("num.recovery.threads.per.data.dir")).unwrap_or(1)
    }

    pub fn find(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.partitions.read().expect("no code that holds this lock panics").get(&id).cloned()
    }

    pub fn count(&self) -> usize {
        self.partitions.read().expect("no code that holds this lock panics").len()
    }

    /// All partitions, in the order of their ids.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        let partitions = self.partitions.read().expect("no code that holds this lock panics");
        let mut all: Vec<_> = partitions.values().cloned().collect();
        all.sort_by_key(|partition| partition.id);
        all
    }

    /// Applies the changes between two images. Calls must not overlap.
    pub async fn apply(
        self: &Arc<Self>,
        before: &Image,
        image: &Image,
        changes: &Changes,
        removals: &PastRemovals,
    ) {
        let is_first = before.end_offset == 0;
        if is_first {
            self.delete_removed_logs(image, removals).await;
        }
        self.follow_settings(before, image, changes);
        let count = self.count();
        self.remove_deleted_topics(before, image, changes).await;
        let mut known: BTreeMap<PathBuf, Vec<(Arc<Partition>, Registration)>> = BTreeMap::new();
        let mut new: BTreeMap<PathBuf, (Arc<Dir>, Vec<LogToOpen>)> = BTreeMap::new();
        for (topic_id, indexes) in &changes.topics {
            let Some(topic) = image.topics.by_id(*topic_id) else { continue };
            let mut unassigned = Vec::new();
            for index in indexes {
                let Some(registered) = topic.partition(*index) else { continue };
                if !registered.replicas.contains(&self.node_id) {
                    unassigned.push(*index);
                    continue;
                }
                let id = PartitionId { topic_id: *topic_id, partition: *index };
                let registration = Registration { registered: Arc::clone(registered), node_id: self.node_id };
                self.remove_if_returned(before, image, id, removals).await;
                self.adopt_if_due(image, id, registered).await;
                self.recreate_if_due(image, &topic.name, id, registered).await;
                match self.find(id) {
                    Some(partition) => {
                        let place = partition.place();
                        self.report_directory(id, &registration, place.directory_id);
                        known.entry(place.log_dir.clone()).or_default().push((partition, registration));
                    }
                    None => {
                        let assigned = Assignment { id, topic: topic.name.clone(), registration };
                        self.place(image, assigned, &mut new);
                    }
                }
            }
            self.remove(image, topic.id, &unassigned, Removal::of(changes)).await;
        }
        let mut following = Following::new();
        for (path, partitions) in known {
            following.extend(partitions.iter().map(|(partition, r)| (Arc::clone(partition), self.leader(r))));
            self.update(&path, partitions).await;
        }
        if self.count() < count || self.has_stale_checkpoints.load(Ordering::SeqCst) {
            // Do this before the name is reused. Otherwise, after a crash, the new log would inherit the old log's
            // start offset and recovery point.
            let are_written = self.write_checkpoints(&CheckpointKind::ALL).await;
            self.has_stale_checkpoints.store(!are_written, Ordering::SeqCst);
        }
        for (_, (dir, openings)) in new {
            let name_of = |it: &LogToOpen| (it.assigned.id, it.assigned.topic.clone());
            let openings = full_disks::logs_that_fit(&self.postponed, &dir, openings, name_of).await;
            self.open(dir, openings, &mut following).await;
        }
        if is_first {
            self.report_lost_logs(removals);
            // After a crash, a renamed log would count as lost if the checkpoints still named it.
            self.correct_checkpoints().await;
            self.log_dirs.set_strays_aside(&self.host).await;
        }
        self.fetchers.follow(image, following);
        self.follow_brokers(image, changes).await;
    }

    fn follow_settings(&self, before: &Image, image: &Image, changes: &Changes) {
        // This precedes the roles: a new leader needs its write policy before it begins its epoch or accepts a batch.
        for kind in TopicSettings::RESOURCE_TYPES {
            self.follow_configs(image, changes, kind);
        }
        if TopicSettings::are_all_outdated(before, image) {
            for partition in self.all() {
                partition.settings(image, &self.server, self.node_id);
            }
        }
        if before.end_offset == 0 || !Arc::ptr_eq(&before.configs, &image.configs) {
            // Apply cordons before new replicas are placed.
            self.log_dirs.cordon(&cordoned_dirs::entries(image, &self.server, self.node_id));
        }
    }

    /// Reports a replica's directory to the controller if it differs from the metadata.
    fn report_directory(&self, id: PartitionId, registration: &Registration, directory_id: Uuid) {
        if registration.registered.directory(self.node_id) != Some(directory_id) {
            self.directory_assignments.submit(id, directory_id);
        }
    }

    /// The leader that a replica follows; None if it is the leader or there is none.
    fn leader(&self, registration: &Registration) -> Option<Leader> {
        let registered = &registration.registered;
        let follows = registered.has_leader() && registered.leader != self.node_id;
        follows.then_some(Leader { id: registered.leader, epoch: registered.leader_epoch })
    }

    /// Applies settings that affect commits immediately instead of on the next request.
    fn follow_configs(&self, image: &Image, changes: &Changes, kind: ResourceType) {
        let topics: Vec<&Arc<Topic>> = changes
            .configs
            .iter()
            .filter(|resource| resource.kind == kind)
            .filter_map(|resource| image.topics.by_name(&resource.name))
            .collect();
        for topic in topics {
            for index in topic.partitions.keys() {
                if let Some(partition) = self.find(PartitionId { topic_id: topic.id, partition: *index }) {
                    partition.settings(image, &self.server, self.node_id);
                }
            }
        }
    }

    /// Stops commits from waiting for a broker to join an ISR if it is fenced or shutting down.
    async fn follow_brokers(&self, image: &Image, changes: &Changes) {
        for id in changes.brokers.iter().filter(|id| !image.cluster.is_active(**id)) {
            for partition in self.all() {
                // This fails only when the node is stopping.
                let _ = partition.broker_is_gone(*id).await;
            }
        }
    }

    fn place(
        &self,
        image: &Image,
        assigned: Assignment,
        new: &mut BTreeMap<PathBuf, (Arc<Dir>, Vec<LogToOpen>)>,
    ) {
        let planned = |path: &Path| new.get(path).map_or(0, |(_, openings)| openings.len());
        let open = |path: &Path| {
            let partitions = self.partitions.read().expect("no code that holds this lock panics");
            partitions.values().filter(|partition| partition.place().log_dir == path).count()
        };
        let wanted = assigned.registration.registered.directory(self.node_id);
        let placed =
            self.log_dirs.place(&assigned.topic, assigned.id, wanted, |path| planned(path) + open(path));
        let Some(dir) = placed else { return };
        self.report_directory(assigned.id, &assigned.registration, dir.files.directory_id());
        let settings = CachedSettings::of(image, &self.server, self.node_id, &assigned.topic);
        let entry = new.entry(dir.files.path().to_owned()).or_insert_with(|| (dir, Vec::new()));
        entry.1.push(LogToOpen { adopted: self.adoptions.unopened(assigned.id), assigned, settings });
    }

    async fn update(&self, path: &Path, partitions: Vec<(Arc<Partition>, Registration)>) {
        let Some(dir) = self.log_dirs.dir(path) else { return };
        let partitions = Arc::new(partitions);
        let of_job = Arc::clone(&partitions);
        // Not on this thread, where a disk that hangs would block all later metadata.
        let job =
            dir.disk.run_slow(move |fs| of_job.iter().for_each(|(partition, r)| partition.apply(fs, r)));
        // The job fails only when the node is stopping.
        if dir.unless_stalled(job).await.is_none() {
            partitions.iter().for_each(|(partition, registration)| partition.suspend(registration));
            self.postponed.add(dir, partitions.iter().map(|(partition, _)| partition.id));
        }
    }

    /// Retries while file descriptors, memory or space are lacking, because nothing else would open these logs later.
    async fn open(&self, dir: Arc<Dir>, mut openings: Vec<LogToOpen>, following: &mut Following) {
        loop {
            let errors: Vec<std::io::Error>;
            (openings, errors) = self.try_to_open(&dir, openings, following).await.into_iter().unzip();
            if openings.is_empty() {
                return;
            }
            let log_dir = dir.files.path().display().to_string();
            let logs = openings.len();
            if errors[0].kind() == std::io::ErrorKind::StorageFull {
                logging::warn!(log_dir, logs, "cannot open logs: the disk is full; waiting for free space");
            } else {
                logging::warn!(log_dir, logs, "cannot open logs: too many open files, or out of memory");
            }
            self.host.clock().sleep(bounds::LOG_OPEN_RETRY_WAIT).await;
        }
    }

    fn partition_context(&self) -> PartitionContext {
        PartitionContext {
            clock: self.host.clock().clone(),
            lag_max: self.lag_max(),
            log_start_due: Arc::clone(&self.log_start_due),
            timed_flush_due: Arc::clone(&self.timed_flush_due),
            damage: Arc::clone(&self.damage),
            remote: self.remote.clone(),
            broken: self.broken,
        }
    }

    /// Returns the logs that failed with a transient error.
    async fn try_to_open(
        &self,
        dir: &Arc<Dir>,
        openings: Vec<LogToOpen>,
        following: &mut Following,
    ) -> Vec<(LogToOpen, std::io::Error)> {
        let replicas = openings
            .iter()
            .map(|LogToOpen { assigned, .. }| (assigned.id, self.leader(&assigned.registration)));
        let replicas: Vec<_> = replicas.collect();
        let now_ms = self.host.clock().wall_ms();
        let context = self.partition_context();
        let unique: Vec<Uuid> =
            openings.iter().map(|_| Uuid::from_random(|| self.host.entropy().u128())).collect();
        let job_dir = Arc::clone(dir);
        let metrics = Arc::clone(&self.metrics);
        let openings = openings.into_iter().zip(unique).collect();
        // Waiting for space would also stop the partitions of the other dirs.
        let is_only_dir = self.log_dirs.all().filter(|dir| dir.is_usable()).count() == 1;
        let job = dir.disk.run_each(self.recovery_threads(), openings, move |fs, (opening, unique)| {
            let log = match open_log(fs, &job_dir, &opening, unique, now_ms) {
                Err(OpenError::Io { source, .. })
                    if host::is_transient(&source)
                        && (is_only_dir || source.kind() != std::io::ErrorKind::StorageFull) =>
                {
                    return Ok(Err((opening, source)));
                }
                opened => opened?,
            };
            let Assignment { id, topic, registration } = opening.assigned;
            let of_topic = metrics.topic(&topic);
            let place = Place::new(&job_dir, FileAccess::default());
            let partition = Partition::new(id, topic, place, context.clone(), of_topic, log);
            partition.update_settings(opening.settings);
            partition.apply(fs, &registration);
            Ok::<_, OpenError>(Ok(Arc::new(partition)))
        });
        let mut later = Vec::new();
        let Some(opened) = dir.unless_stalled(job).await else {
            self.postponed.add(dir, replicas.iter().map(|(id, _)| *id));
            return later;
        };
        let Ok(opened) = opened else { return later };
        for (partition, (id, leader)) in opened.into_iter().zip(replicas) {
            match partition {
                Ok(Err(opening)) => later.push(opening),
                Ok(Ok(partition)) => {
                    self.adoptions.forget(id);
                    deleted_files::remove_later(&self.host, &self.log_dirs, &partition, Duration::ZERO);
                    following.push((Arc::clone(&partition), leader));
                    let is_flushed_by_time = partition.flush_interval().is_some();
                    self.partitions
                        .write()
                        .expect("no code that holds this lock panics")
                        .insert(partition.id, Arc::clone(&partition));
                    // The repairs see only listed replicas.
                    partition.request_due_repair();
                    if is_flushed_by_time {
                        self.timed_flush_due.notify_one();
                    }
                }
                Err(error) => self.log_dirs.opening_failed(id, dir.files.path(), &error.to_string()),
            }
        }
        later
    }

    /// Rewrites the checkpoint files of all dirs, concurrently with appends because this is slow on a busy disk. Logs
    /// removed before the call are omitted. Returns false if a write failed temporarily.
    pub async fn write_checkpoints(self: &Arc<Self>, kinds: &[CheckpointKind]) -> bool {
        let mut are_written = true;
        for dir in self.log_dirs.all().filter(|dir| dir.is_usable()) {
            let replicas = Arc::clone(self);
            let job_dir = Arc::clone(dir);
            let kinds = kinds.to_vec();
            let write = move |fs: &Fs| {
                let _writing = job_dir.checkpoints.lock();
                if job_dir.is_released() {
                    return Ok(());
                }
                let logs = replicas.checkpoints(job_dir.files.path());
                job_dir.files.write_checkpoints(fs, &logs, &kinds)?;
                if kinds.contains(&CheckpointKind::LogStart) {
                    replicas.keep_log_starts(job_dir.files.path(), &logs);
                }
                Ok::<_, std::io::Error>(())
            };
            match dir.unless_stalled(dir.disk.run_beside(write)).await {
                None => are_written = false,
                Some(Ok(Err(error))) if host::is_transient(&error) => are_written = false,
                Some(Ok(Err(error))) => self.log_dirs.set_offline(dir.files.path(), &error.to_string()),
                Some(Ok(Ok(())) | Err(_)) => {}
            }
        }
        are_written
    }

    fn keep_log_starts(&self, log_dir: &Path, logs: &BTreeMap<(String, i32), LogCheckpoint>) {
        let partitions = self.partitions.read().expect("no code that holds this lock panics");
        for partition in partitions.values().filter(|partition| partition.place().log_dir == log_dir) {
            if let Some(log) = logs.get(&(partition.topic.to_string(), partition.id.partition)) {
                partition.keeps_log_start(Offset(log.log_start_offset));
            }
        }
    }

    fn report_lost_logs(&self, removals: &PastRemovals) {
        for partition in
            self.all().into_iter().filter(|partition| partition.offsets().log_end == Offset::ZERO)
        {
            let has_lost = self.log_dirs.has_lost(&partition.topic, partition.id, &partition.place().log_dir);
            // After a full or failed disk, the checkpoints may still describe a replica that has left and now returns.
            if removals.of_replica(partition.id).is_none() && has_lost {
                partition.note_lost_log();
            }
        }
    }

    /// The broker may have stopped after removing a log but before updating the checkpoints.
    async fn correct_checkpoints(self: &Arc<Self>) {
        let says_more = |dir: &Arc<Dir>| dir.files.says_more_than(&self.checkpoints(dir.files.path()));
        if self.log_dirs.all().filter(|dir| !dir.is_offline()).any(says_more) {
            self.write_checkpoints(&CheckpointKind::ALL).await;
        }
    }

    fn checkpoints(&self, log_dir: &Path) -> BTreeMap<(String, i32), LogCheckpoint> {
        let partitions = self.partitions.read().expect("no code that holds this lock panics");
        let of_dir = partitions.values().filter(|partition| partition.is_checkpointed_in(log_dir));
        of_dir.map(|p| ((p.topic.to_string(), p.id.partition), p.checkpoint())).collect_map()
    }

    /// Closes all logs, so later appends fail. Checkpoints written afterwards mark all records as durable.
    pub async fn close(&self) {
        self.fetchers.stop();
        let mut dirs: BTreeMap<PathBuf, Vec<Arc<Partition>>> = BTreeMap::new();
        for partition in self.all() {
            partition.retire();
            dirs.entry(partition.place().log_dir.clone()).or_default().push(partition);
        }
        for (path, partitions) in dirs {
            let Some(dir) = self.log_dirs.dir(&path).filter(|dir| !dir.is_offline()) else { continue };
            let closed = dir.disk.run_each(CLOSING_THREADS, partitions, |fs, p| p.close(fs));
            let Some(closed) = dir.unless_stalled(closed).await else {
                self.log_dirs
                    .set_offline(&path, "it is stalled at shutdown; the next start will recover its logs");
                continue;
            };
            if let Some(error) = closed.into_iter().flatten().find_map(Result::err) {
                self.log_dirs.set_offline(&path, &error.to_string());
            }
        }
    }
}

/// Opens or creates a partition's log. First sets aside any log of another topic with the same name.
fn open_log(fs: &Fs, dir: &Dir, opening: &LogToOpen, unique: Uuid, now_ms: i64) -> Result<Log, OpenError> {
    let topic = &opening.assigned.topic;
    let index = opening.assigned.id.partition;
    let checkpoint = dir.files.checkpoint(topic, index, Some(opening.assigned.id.topic_id));
    let mut files = LogFiles {
        dir: dir.files.partition_dir(topic, index),
        topic_id: Some(opening.assigned.id.topic_id),
        recovery_point: checkpoint.recovery_point,
        log_start_offset: checkpoint.log_start_offset,
        cleaned_to: checkpoint.cleaned_to,
        high_watermark: if dir.files.has_checksums() { checkpoint.high_watermark } else { 0 },
        is_foreign: !dir.files.has_checksums(),
        clean: dir.files.was_clean(),
    };
    if let Some(offsets) = &opening.adopted {
        return adoption::open(fs, files, offsets, &opening.settings.values.log, now_ms);
    }
    let io = |source| OpenError::Io { dir: dir.files.path().to_owned(), source };
    let repair_topic_id =
        || dir.files.repair_topic_id(fs, topic, index, opening.assigned.id.topic_id).map_err(io);
    if files.have_lost_topic_id(fs).map_err(io)? && !repair_topic_id()? {
        let path = dir.files.mark_stray(fs, topic, index, unique).map_err(io)?;
        logging::warn!(path = %path.display(), "renamed a log that lost its topic id before its first flush");
    }
    if !fs.exists(&files.dir) {
        files.forget_checkpoints();
    }
    let mut opened = Log::open(fs, &files, &opening.settings.values.log, now_ms);
    if matches!(opened, Err(OpenError::OtherTopic { .. })) && repair_topic_id()? {
        opened = Log::open(fs, &files, &opening.settings.values.log, now_ms);
    }
    match opened {
        Err(OpenError::OtherTopic { found, expected, .. }) => {
            // The id proves no deletion: the file may be damaged, or the metadata may have been lost.
            if let Some(to) = removal::free_name(fs, &dir.files, (topic, index), unique).map_err(io)? {
                logging::warn!(
                    %topic, partition = index, %found, %expected, to = %to.display(),
                    "renamed a stray log that has another topic id; see `weir storage stray list`"
                );
            }
            files.forget_checkpoints();
            Log::open(fs, &files, &opening.settings.values.log, now_ms)
        }
        Ok(mut log) => {
            log.set_high_watermark(Offset(checkpoint.high_watermark));
            Ok(log)
        }
        Err(error) => Err(error),
    }
}
