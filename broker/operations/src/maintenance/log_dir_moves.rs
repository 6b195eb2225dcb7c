//! Moves replicas between log dirs (KIP-113), `num.replica.alter.log.dirs.threads` at a time.
//!
//! ```text
//!   request --> pause compaction --> copy at the configured rate --> replace the original log
//! ```
//!
//! A move ends as soon as the rest of the log would make space low in its destination.
//!
//! After a shutdown or crash, the next start removes the partial copy and restarts the move.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host::Mutex;
use protocol::Uuid;
use protocol::config::Value;
use protocol::ids::{Offset, PartitionId};
use replica::disks::free_space::Writer;
use replica::disks::log_dirs::{Dir, UnfinishedMove};
use replica::partition::{FutureLog, Partition, Relocated, RelocationError};
use replica::replication::deleted_files;
use replica::replication::local_logs::LocalLogs;
use replica::replication::replication_quotas::Throttle;
use storage::{Authority, CheckpointKind};
use tokio::sync::Notify;
use tracing::Instrument;

use crate::maintenance::log_cleaner::LogCleaner;

/// The log is locked for the final copy once at most this many bytes remain.
const NEAR_BYTES: u64 = 1 << 20;
/// The polling interval while waiting for another task.
const RETRY_WAIT: Duration = Duration::from_millis(100);

/// The requested and running moves of replicas between log dirs.
#[derive(Debug, Default)]
pub struct LogDirMoves {
    moves: Mutex<Moves>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Moves {
    /// The destination of each replica.
    wanted: BTreeMap<PartitionId, Arc<Dir>>,
    /// The end offset and size of each running copy. A replica has at most one copy at a time.
    running: BTreeMap<PartitionId, (Offset, u64)>,
}

/// A replica that is moving to a log dir.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub id: PartitionId,
    /// The log end offset of the copy.
    pub end: Offset,
    pub size_bytes: u64,
}

/// The outcome of a move that did not fail.
enum Outcome {
    Moved {
        former: PathBuf,
    },
    /// The move was cancelled, or another log dir was requested.
    Cancelled,
    NoSpace,
}

impl LogDirMoves {
    /// The last request for a replica wins. A running move detects that it was superseded.
    pub fn submit(&self, id: PartitionId, to: &Arc<Dir>) {
        self.moves.lock().wanted.insert(id, Arc::clone(to));
        self.changed.notify_one();
    }

    pub fn cancel(&self, id: PartitionId) {
        self.moves.lock().wanted.remove(&id);
    }

    /// Whether a replica has a requested or running move.
    pub fn concerns(&self, id: PartitionId) -> bool {
        let moves = self.moves.lock();
        moves.wanted.contains_key(&id) || moves.running.contains_key(&id)
    }

    pub fn arrivals(&self, to: &Dir) -> Vec<Arrival> {
        let moves = self.moves.lock();
        let here = moves.wanted.iter().filter(|(_, dir)| dir.files.path() == to.files.path());
        let arrival = |id: &PartitionId| {
            let (end, size_bytes) = moves.running.get(id).copied().unwrap_or((Offset::ZERO, 0));
            Arrival { id: *id, end, size_bytes }
        };
        here.map(|(id, _)| arrival(id)).collect()
    }

    /// The next move that is not in progress.
    fn take(&self) -> Option<(PartitionId, Arc<Dir>)> {
        let mut moves = self.moves.lock();
        let (id, to) = moves.wanted.iter().find(|(id, _)| !moves.running.contains_key(id))?;
        let (id, to) = (*id, Arc::clone(to));
        moves.running.insert(id, (Offset::ZERO, 0));
        Some((id, to))
    }

    fn is_wanted(&self, id: PartitionId, to: &Arc<Dir>) -> bool {
        self.moves.lock().wanted.get(&id).is_some_and(|wanted| Arc::ptr_eq(wanted, to))
    }

    fn note(&self, id: PartitionId, copied: (Offset, u64)) {
        self.moves.lock().running.insert(id, copied);
    }

    fn finish(&self, id: PartitionId, to: &Arc<Dir>) {
        let is_settled = self.is_wanted(id, to);
        let mut moves = self.moves.lock();
        moves.running.remove(&id);
        if is_settled {
            moves.wanted.remove(&id);
        }
    }
}

/// The components that the task for log dir moves uses.
pub(crate) struct MoveContext<'a> {
    pub(crate) logs: &'a LocalLogs,
    pub(crate) moves: &'a LogDirMoves,
    /// A move waits for a running compaction of its log.
    pub(crate) cleaner: &'a LogCleaner,
    pub(crate) throttle: &'a Throttle,
}

/// Runs until the broker stops.
pub(crate) async fn run(context: &MoveContext<'_>) {
    let threads = match context.logs.config.server.value("num.replica.alter.log.dirs.threads") {
        Value::Int(threads) => usize::try_from(threads).unwrap_or(1).max(1),
        _ => context.logs.log_dirs.all().count(),
    };
    let image = context.logs.metadata.current();
    for UnfinishedMove { topic, partition, to } in context.logs.log_dirs.take_unfinished_moves() {
        if let Some(topic_id) = image.topics.id(&topic) {
            context.moves.submit(PartitionId { topic_id, partition }, &to);
        }
    }
    join_all((0..threads).map(|_| work(context))).await;
}

async fn work(context: &MoveContext<'_>) {
    let moves = context.moves;
    loop {
        let Some((id, to)) = moves.take() else {
            moves.changed.notified().await;
            continue;
        };
        // Wake another worker for the remaining moves.
        moves.changed.notify_one();
        if let Some(partition) = context.logs.replicas.find(id) {
            let span =
                logging::debug_span!( "log_dir_move", topic = %partition.topic, partition = id.partition);
            move_replica(context, &partition, &to).instrument(span).await;
        }
        moves.finish(id, &to);
    }
}

async fn move_replica(context: &MoveContext<'_>, partition: &Arc<Partition>, to: &Arc<Dir>) {
    let (topic, index, began) = (&partition.topic, partition.id.partition, context.logs.host.clock().now());
    let place = partition.place();
    let Some(from) = context.logs.log_dirs.dir(&place.log_dir).cloned().filter(|from| !Arc::ptr_eq(from, to))
    else {
        return;
    };
    let (from_dir, to_dir) = (place.log_dir.display(), to.files.path().display());
    logging::info!( %topic, partition = index, from = %from_dir, to = %to_dir, "moving replica to another log dir");
    let mut copy_dir = None;
    let ended = copy_and_switch(context, partition, (&from, to), &mut copy_dir).await;
    partition.announce_arrival(None);
    let has_moved = partition.place().directory_id == to.files.directory_id();
    if has_moved {
        context.logs.replicas.directory_assignments.submit(partition.id, to.files.directory_id());
        context.logs.replicas.write_checkpoints(&CheckpointKind::ALL).await;
    } else if let Some(dir) = copy_dir {
        deleted_files::remove_log_later(&context.logs.host, to, dir, Duration::ZERO, Authority::OtherLogDir);
    }
    match ended {
        Ok(Outcome::Moved { former }) => {
            let seconds = (context.logs.host.clock().now() - began).as_secs();
            logging::info!( %topic, partition = index, to = %to_dir, seconds, "moved replica to another log dir");
            deleted_files::remove_log_later(
                &context.logs.host,
                &from,
                former,
                Duration::ZERO,
                Authority::OtherLogDir,
            );
        }
        Ok(Outcome::NoSpace) => {
            let error = "the destination has too little space; free some, and request the move again (weir.log.dir.reserve.bytes)";
            logging::warn!( %topic, partition = index, to = %to_dir, %error, "replica was not moved to another log dir");
        }
        Ok(Outcome::Cancelled) | Err(RelocationError::Retired | RelocationError::Disk(_)) => {}
        Err(error) if error.is_of_target() => {
            context.logs.log_dirs.set_offline(to.files.path(), &error.to_string())
        }
        Err(RelocationError::Source(error))
            if !host::is_transient(&error) && !partition.report_damage(&error) =>
        {
            context.logs.log_dirs.set_offline(from.files.path(), &error.to_string());
        }
        Err(error) => {
            logging::warn!( %topic, partition = index, to = %to_dir, %error, "replica was not moved to another log dir");
        }
    }
}

async fn copy_and_switch(
    context: &MoveContext<'_>,
    partition: &Arc<Partition>,
    (from, to): (&Arc<Dir>, &Arc<Dir>),
    copy_dir: &mut Option<PathBuf>,
) -> Result<Outcome, RelocationError> {
    let (id, clock) = (partition.id, context.logs.host.clock());
    while context.cleaner.is_cleaning(id) {
        clock.sleep(RETRY_WAIT).await;
    }
    if !fits(partition, to, 0) {
        return Ok(Outcome::NoSpace);
    }
    let unique = || Uuid::from_random(|| context.logs.host.entropy().u128());
    let settings = context.logs.settings(partition, &context.logs.metadata.current());
    let mut copy = partition.begin_copy(to, settings, unique(), clock.latest_ms()).await?;
    *copy_dir = Some(copy.dir().to_owned());
    loop {
        let near = match copy_most(context, partition, to, copy).await? {
            ControlFlow::Continue(near) => near,
            ControlFlow::Break(outcome) => return Ok(outcome),
        };
        // The destination must have the log start offset before the copy replaces the log.
        partition.announce_arrival(Some(to.files.path().to_owned()));
        let checkpointed_start = Offset(partition.checkpoint().log_start_offset);
        if !context.logs.replicas.write_checkpoints(&CheckpointKind::ALL).await {
            clock.sleep(RETRY_WAIT).await;
        }
        let from = Arc::clone(from);
        match partition.relocate(near, from, checkpointed_start, unique(), clock.latest_ms()).await? {
            Relocated::Done(former) => return Ok(Outcome::Moved { former }),
            Relocated::Behind(behind) => copy = *behind,
        }
    }
}

fn fits(partition: &Partition, to: &Dir, copied_bytes: u64) -> bool {
    partition.measure().log.size_bytes.saturating_sub(copied_bytes) < to.room.spare_bytes(Writer::Optional)
}

/// Copies until the copy has nearly caught up, unless the move ends first.
async fn copy_most(
    context: &MoveContext<'_>,
    partition: &Arc<Partition>,
    to: &Arc<Dir>,
    mut copy: FutureLog,
) -> Result<ControlFlow<Outcome, FutureLog>, RelocationError> {
    let (clock, throttle) = (context.logs.host.clock(), context.throttle);
    let mut is_flushed = false;
    loop {
        if partition.is_retired() || !context.moves.is_wanted(partition.id, to) {
            return Ok(ControlFlow::Break(Outcome::Cancelled));
        }
        if !fits(partition, to, copy.progress().1) {
            return Ok(ControlFlow::Break(Outcome::NoSpace));
        }
        if throttle.is_exceeded() {
            clock.sleep(RETRY_WAIT).await;
            continue;
        }
        let (further, bytes) = partition.advance_copy(copy, clock.latest_ms()).await?;
        copy = further;
        throttle.record(bytes);
        to.room.spend(bytes);
        context.moves.note(partition.id, copy.progress());
        if bytes < NEAR_BYTES && is_flushed {
            return Ok(ControlFlow::Continue(copy));
        }
        if bytes < NEAR_BYTES {
            // Flushing gigabytes is slow, and more records arrive in the meantime.
            copy = copy.flush().await?;
            is_flushed = true;
        }
    }
}
