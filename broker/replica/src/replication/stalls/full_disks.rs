//! Keeps followers and new logs from filling a disk. `disks/free_space.rs` has the limits.
//!
//! ```text
//!   records that do not fit --> discarded; the follower pauses --> it leaves the ISR, so that commits need not wait
//!   space is available      --> it catches up and rejoins
//! ```
//! **Invariant:** a follower never reports records that it has discarded. Followers of idle partitions stay in sync.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use host::WarningLimiter;
use protocol::ids::PartitionId;
use protocol::{InternalTopic, Str};

use super::{Postponed, leave_isrs, unopened_in};
use crate::cluster::controller_link::ControllerLink;
use crate::disks::free_space::{Room, Writer};
use crate::disks::log_dirs::Dir;
use crate::partition::{FollowError, Partition, Replicated, Role};
use crate::replication::local_logs::LocalLogs;
use crate::replication::replica_fetchers::FetcherContext;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Whether a follower must not fetch now.
pub(crate) fn is_paused(context: &FetcherContext, partition: &Partition) -> bool {
    let dir = context.log_dirs.dir(&partition.place().log_dir);
    dir.is_some_and(|dir| dir.room.paused.contains(partition.id, context.host.clock().now()))
}

/// Applies a response. If its records do not fit, it applies only the offsets, pauses the follower and returns `Stale`.
pub(crate) async fn append(
    context: &FetcherContext,
    partition: &Arc<Partition>,
    mut replicated: Replicated,
) -> Result<(), FollowError> {
    let bytes = replicated.records.len() as u64;
    let dir = context.log_dirs.dir(&partition.place().log_dir).filter(|_| bytes > 0);
    let full_dir = dir.filter(|dir| bytes > dir.room.spare_bytes(writer_of(&partition.topic)));
    if let Some(dir) = full_dir {
        dir.room.paused.pause(partition.id, bytes, context.host.clock().now());
        replicated.records = Bytes::new();
        replicated.append_marks = Vec::new();
    }
    let _write = dir.map(|dir| dir.room.spend(replicated.records.len() as u64));
    partition.append_as_follower(replicated).await?;
    if full_dir.is_none() { Ok(()) } else { Err(FollowError::Stale) }
}

/// Returns the logs that exist or fit into a dir. The others are postponed, so each fetch of the metadata tries again.
pub(crate) async fn logs_that_fit<T>(
    postponed: &Postponed,
    dir: &Arc<Dir>,
    logs: Vec<T>,
    name_of: impl Fn(&T) -> (PartitionId, Str),
) -> Vec<T> {
    let of_job = Arc::clone(dir);
    let names: Vec<_> = logs.iter().map(&name_of).collect();
    let job = dir.disk.read_slow(move |fs| {
        let room = Room::measure(fs, of_job.files.path())?;
        let mut created = 0;
        let lacks_space = |(id, topic): &(PartitionId, Str)| {
            let spare = of_job.room.spare_logs(room, writer_of(topic));
            let is_new = || !fs.exists(&of_job.files.partition_dir(topic, id.partition));
            if spare >= names.len() as u64 || !is_new() {
                return None;
            }
            let fits = created < spare;
            created += u64::from(fits);
            (!fits).then_some(*id)
        };
        Some(names.iter().filter_map(lacks_space).collect::<BTreeSet<_>>())
    });
    // Opening the logs handles a disk that fails or is stalled.
    let refused = dir.unless_stalled(job).await.and_then(|done| done.ok()?).unwrap_or_default();
    dir.room.lacks_room_for_logs.store(!refused.is_empty(), Ordering::Relaxed);
    postponed.add(dir, refused.iter().copied());
    logs.into_iter().filter(|log| !refused.contains(&name_of(log).0)).collect()
}

fn writer_of(topic: &str) -> Writer {
    if InternalTopic::of(topic).is_some() { Writer::InternalTopic } else { Writer::Follower }
}

/// Removes replicas from their ISRs: paused followers, those without a log, and coordinators that cannot write.
pub(super) async fn watch(logs: &LocalLogs, link: &ControllerLink, dir: &Arc<Dir>) {
    let clock = logs.host.clock();
    let room = &dir.room;
    let warnings = WarningLimiter::new(clock, 1, WARNING_INTERVAL);
    loop {
        let now = clock.now();
        let is_exhausted = room.is_exhausted();
        // After a stall, logs are also postponed for a moment.
        let lacks_logs = room.lacks_room_for_logs.load(Ordering::Relaxed);
        let unopened = if lacks_logs { unopened_in(logs, dir) } else { Vec::new() };
        if !room.paused.expire(now) && !is_exhausted && unopened.is_empty() {
            // A follower can pause before space is low, if one response exceeds what is left.
            let wait = if room.is_short() { CHECK_INTERVAL } else { 4 * CHECK_INTERVAL };
            // Cancellation is safe: waiting changes nothing.
            let _ = clock.timeout(wait, room.until_short()).await;
            continue;
        }
        if warnings.admit().is_some() {
            let dir = dir.files.path().display();
            let free_bytes = room.free_bytes();
            logging::warn!(%dir, free_bytes, "replicas pause and leave their ISRs until disk space is available (weir.log.dir.reserve.bytes)");
        }
        let must_leave = |partition: &Arc<Partition>| match partition.role() {
            Role::Leader => is_exhausted && writer_of(&partition.topic) == Writer::InternalTopic,
            _ => room.paused.contains(partition.id, now),
        };
        let here = logs.replicas.all().into_iter().filter(|it| it.place().log_dir == dir.files.path());
        let ids = here.filter(must_leave).map(|partition| partition.id).chain(unopened).collect();
        leave_isrs(logs, link, ids).await;
        clock.sleep(CHECK_INTERVAL).await;
    }
}
