//! Takes replicas out of service, and deletes their logs or sets them aside.
//!
//! A replica that returns starts empty, even if this broker has not seen it leave. Meanwhile, compaction on the other
//! replicas may have removed tombstones and transaction markers that its former log lacks. Only a partition without a
//! leader keeps that log, which may be its best copy.
//!
//! **Invariant:** a log with records is deleted only if this broker has applied the record that removes its replica.
//! `obsolete_strays.rs` may find another proof later.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host::{Fs, Host};
use metadata::config_layers::ConfigLayers;
use metadata::{Changes, Image};
use protocol::Uuid;
use protocol::config::Value;
use protocol::ids::{Offset, PartitionId};
use storage::{Authority, LogDir};

use super::Replicas;
use crate::cluster::past_removals::{PastRemovals, Removal};
use crate::disks::log_dirs::{Dir, LogDirs, UnassignedLog};
use crate::partition::Partition;
use crate::replication::deleted_files;

impl Removal {
    /// A snapshot also lacks a replica if the controllers have lost the records that created it.
    pub(super) fn of(changes: &Changes) -> Removal {
        if changes.has_snapshot { Removal::SetAside } else { Removal::Delete }
    }
}

impl Replicas {
    pub(super) async fn remove_deleted_topics(&self, before: &Image, image: &Image, changes: &Changes) {
        for id in &changes.removed_topics {
            if let Some(topic) = before.topics.by_id(*id) {
                let indexes: Vec<i32> = topic.partitions.iter().map(|(index, _)| *index).collect();
                let removal =
                    if changes.has_snapshot { Removal::SetAside } else { Removal::of_topic(image, topic.id) };
                self.remove(image, topic.id, &indexes, removal).await;
            }
        }
    }

    /// Removes partitions from the map, and their logs from their places.
    pub(super) async fn remove(&self, image: &Image, topic_id: Uuid, indexes: &[i32], removal: Removal) {
        for index in indexes {
            let id = PartitionId { topic_id, partition: *index };
            self.log_dirs.forget(id);
            self.adoptions.forget(id);
            let removed = self.partitions.write().expect("no code that holds this lock panics").remove(&id);
            let Some(partition) = removed else { continue };
            partition.retire();
            self.fetchers.follow(image, vec![(Arc::clone(&partition), None)]);
            let disk = partition.disk();
            // The space of a replica that has moved is needed at once, and other replicas have its records.
            let has_moved = image.topics.by_id(topic_id).is_some();
            let delay = if has_moved { Duration::ZERO } else { self.delete_delay(image) };
            let host = self.host.clone();
            let log_dirs = Arc::clone(&self.log_dirs);
            let mut deletion = Box::pin(remove_log(host, log_dirs, partition, removal, delay));
            if disk.unless_stalled(&mut deletion).await.is_none() {
                // Its job is queued, so it precedes that of a new log with the same name.
                self.host.spawn("delete log", deletion);
            }
        }
    }

    /// Removes an open log whose replica has left and returned between two images.
    pub(super) async fn remove_if_returned(
        &self,
        before: &Image,
        image: &Image,
        id: PartitionId,
        removals: &PastRemovals,
    ) {
        let Some(former) = before.topics.partition(id.topic_id, id.partition) else { return };
        let Some(current) = image.topics.partition(id.topic_id, id.partition) else { return };
        let is_added = |it: &metadata::Partition| it.adding.contains(&self.node_id);
        // A snapshot has no record of the removal.
        let inferred = (is_added(current) && !is_added(former)).then_some(Removal::SetAside);
        if let Some(removal) = removals.of_replica(id).or(inferred)
            && self.is_served_by_others(current)
            && self.find(id).is_some()
        {
            self.remove(image, id.topic_id, &[id.partition], removal).await;
        }
    }

    fn is_served_by_others(&self, registered: &metadata::Partition) -> bool {
        registered.has_leader()
            && !registered.isr.contains(&self.node_id)
            && !registered.elr.contains(&self.node_id)
    }

    /// Deletes the logs of replicas that were removed while this broker was down.
    pub(super) async fn delete_removed_logs(&self, image: &Image, removals: &PastRemovals) {
        let mut found = self.log_dirs.found();
        found.retain(|(name, _)| removals.may_have(name));
        let places: BTreeSet<_> =
            found.iter().map(|(name, dir)| (name.clone(), dir.files.directory_id())).collect();
        for (name, dir) in found {
            let path = dir.files.partition_dir(&name.0, name.1);
            let Ok(Ok(log)) = dir.disk.read_slow(move |fs| LogDir::summarize(fs, &path)).await else {
                continue;
            };
            let registered = log.topic_id.and_then(|id| image.topics.partition(id, name.1));
            let is_unneeded = registered.is_none_or(|it| self.is_served_by_others(it));
            let assigned = registered.and_then(|it| it.directory(self.node_id));
            let is_surplus = assigned
                .is_some_and(|id| id != dir.files.directory_id() && places.contains(&(name.clone(), id)));
            let Some(removal) = removals.of_log(name.1, &log, is_surplus).filter(|_| is_unneeded) else {
                continue;
            };
            if removal == Removal::SetAside
                && registered.is_none_or(|it| !it.replicas.contains(&self.node_id))
            {
                // No new log needs its name, so it is renamed with the other strays, when no checkpoint names it.
                continue;
            }
            self.log_dirs.take_found(&name.0, name.1, Some(dir.files.directory_id()));
            match removal {
                Removal::Delete => self.delete_unopened(image, &dir, name).await,
                Removal::SetAside => self.log_dirs.set_stray_aside(&self.host, &dir, name).await,
            }
        }
    }

    async fn delete_unopened(&self, image: &Image, dir: &Arc<Dir>, (topic, partition): (String, i32)) {
        logging::info!(
            topic,
            partition,
            "deleting the log of a replica that was removed while this broker was down"
        );
        let unique = Uuid::from_random(|| self.host.entropy().u128());
        let job_dir = Arc::clone(dir);
        let mark = move |fs: &Fs| {
            let path = job_dir.files.partition_dir(&topic, partition);
            job_dir.files.mark_deleted(fs, &path, (&topic, partition), unique, Authority::Metadata)
        };
        let delay = self.delete_delay(image);
        match dir.disk.run_slow(mark).await {
            Ok(Ok(log)) => deleted_files::remove_log_later(&self.host, dir, log, delay, Authority::Metadata),
            Ok(Err(error)) => self.log_dirs.set_offline(dir.files.path(), &error.to_string()),
            Err(_) => {}
        }
    }

    /// Gives up the log in a failed dir if the balancer has selected another dir for it. The controller keeps the
    /// replica out of the ISR until this broker reports that dir.
    pub(super) async fn recreate_if_due(
        &self,
        image: &Image,
        topic: &str,
        id: PartitionId,
        registered: &metadata::Partition,
    ) {
        if registered.directory(self.node_id) != Some(Uuid::DIRECTORY_LOST)
            || self.find(id).is_some_and(|present| !self.log_dirs.is_offline(&present.place().log_dir))
        {
            return;
        }
        let Some(note) = metadata::balancer::move_of(&image.configs, topic, id.partition) else { return };
        let own = note.recreated().filter(|(broker, _)| *broker == self.node_id);
        let dir = own.and_then(|(_, path)| self.log_dirs.named(Path::new(path)));
        if let Some(dir) = dir.filter(|dir| dir.is_usable()) {
            self.remove(image, id.topic_id, &[id.partition], Removal::SetAside).await;
            self.log_dirs.select(topic, id.partition, dir);
        }
    }

    fn delete_delay(&self, image: &Image) -> Duration {
        let configs = ConfigLayers::new(image, &self.server, self.node_id);
        match configs.value("log.segment.delete.delay.ms") {
            Value::Long(millis) => Duration::from_millis(u64::try_from(millis).unwrap_or(0)),
            _ => Duration::ZERO,
        }
    }
}

/// Sets an unopened log aside and returns its new path, or deletes it if it has never had a record. A stalled disk can
/// create such a log after its topic was deleted.
pub(super) fn free_name(
    fs: &Fs,
    files: &LogDir,
    (topic, index): (&str, i32),
    unique: Uuid,
) -> io::Result<Option<PathBuf>> {
    let path = files.partition_dir(topic, index);
    if !LogDir::summarize(fs, &path).is_ok_and(|log| log.size_bytes == 0 && log.end_offset == 0) {
        return files.mark_stray(fs, topic, index, unique).map(Some);
    }
    let deleted = files.mark_deleted(fs, &path, (topic, index), unique, Authority::Empty)?;
    LogDir::remove_log(fs, &deleted, Authority::Empty).map(|()| None)
}

/// The result of one attempt.
enum Renamed {
    Deleted(PathBuf, Authority),
    SetAside(PathBuf),
    /// A running move has changed the log dir, which happens at most once.
    Elsewhere,
}

async fn remove_log(
    host: Host,
    log_dirs: Arc<LogDirs>,
    partition: Arc<Partition>,
    removal: Removal,
    delay: Duration,
) {
    let topic = &partition.topic;
    let index = partition.id.partition;
    loop {
        let Some(dir) = log_dirs.dir(&partition.place().log_dir).cloned() else { return };
        let unique = Uuid::from_random(|| host.entropy().u128());
        let job_dir = Arc::clone(&dir);
        let retired = Arc::clone(&partition);
        match dir.disk.run_slow(move |fs| rename(fs, &job_dir, &retired, removal, unique)).await {
            Ok(Ok(Renamed::Elsewhere)) => continue,
            Ok(Ok(Renamed::Deleted(log, authority))) => {
                deleted_files::remove_log_later(&host, &dir, log, delay, authority);
            }
            Ok(Ok(Renamed::SetAside(path))) => {
                let to = path.display().to_string();
                dir.strays.unassigned.lock().insert(UnassignedLog {
                    path,
                    topic: topic.to_string(),
                    partition: index,
                });
                logging::warn!(%topic, partition = index, to, "renamed a stray log that no replica of this broker uses");
            }
            Ok(Err(error)) => logging::warn!(%topic, partition = index, %error, "cannot delete log"),
            Err(_) => {}
        }
        return;
    }
}

fn rename(fs: &Fs, dir: &Dir, retired: &Partition, removal: Removal, unique: Uuid) -> io::Result<Renamed> {
    // Appends that were queued before have run; later ones find a partition without a role.
    let mut log = retired.log();
    if retired.place().log_dir != dir.files.path() {
        return Ok(Renamed::Elsewhere);
    }
    // Background tasks may still hold the partition. Its open files would keep their disk space.
    retired.place().access.revoke();
    log.rest();
    let topic = retired.topic.as_str();
    let index = retired.id.partition;
    if removal == Removal::SetAside && log.log_end_offset() > Offset::ZERO {
        // A log that cannot be closed still has records.
        let _ = log.close(fs);
        return dir.files.mark_stray(fs, topic, index, unique).map(Renamed::SetAside);
    }
    let path = dir.files.partition_dir(topic, index);
    let authority = if removal == Removal::Delete { Authority::Metadata } else { Authority::Empty };
    Ok(Renamed::Deleted(dir.files.mark_deleted(fs, &path, (topic, index), unique, authority)?, authority))
}
