//! Weir's own use of AlterReplicaLogDirs: an operator discards or adopts a stray log.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host::Fs;
use metadata::{Image, deletions};
use protocol::ids::PartitionId;
use protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use protocol::{ErrorCode, Str, Uuid};
use replica::disks::log_dirs::Dir;
use replica::partition::{Partition, Role};
use replica::replication::replicas::Adoption;
use replica::replication::{deleted_files, isr_changes};
use storage::{Authority, LogDir, Purge};
use tokio::sync::oneshot;

use crate::server::BrokerServer;

/// Values of `StrayAction`.
const DISCARD: i8 = 1;
const ADOPT: i8 = 2;

/// How long an adoption waits for its leader epoch, and how often it repeats the request.
const EPOCH_TIMEOUT: Duration = Duration::from_secs(20);
const EPOCH_RETRY_WAIT: Duration = Duration::from_secs(1);

type Refusal = (ErrorCode, String);

fn disk_error(error: impl ToString) -> Refusal {
    (ErrorCode::KafkaStorageError, error.to_string())
}

pub(super) async fn handle(
    broker: &BrokerServer,
    request: &AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (code, message) = act(broker, request).await.err().unwrap_or((ErrorCode::None, String::new()));
    AlterReplicaLogDirsResponse {
        stray_error_code: code.code(),
        stray_error_message: Str::from(message),
        ..Default::default()
    }
}

async fn act(broker: &BrokerServer, request: &AlterReplicaLogDirsRequest) -> Result<(), Refusal> {
    let dir = broker.log_dirs.named(Path::new(request.stray_log_dir.as_str()));
    let dir = dir.ok_or((ErrorCode::LogDirNotFound, "the broker has no such log dir".to_owned()))?;
    if !dir.is_usable() || dir.disk.is_stalled() {
        return Err(disk_error("its log dir is offline, stalled or released"));
    }
    // Otherwise a log could be discarded after its adoption has set the present log aside.
    let _turn = dir.strays.turn.lock().await;
    let (job_dir, name) = (Arc::clone(dir), request.stray_name.clone());
    let stray =
        dir.disk.read_slow(move |fs| job_dir.files.find_stray(fs, &name)).await.map_err(disk_error)?;
    let stray = stray.ok_or((ErrorCode::InvalidRequest, "the log dir has no such stray log".to_owned()))?;
    let id = PartitionId { topic_id: request.adopting_topic_id, partition: request.adopting_partition };
    let result = match request.stray_action {
        DISCARD => discard(broker, dir, stray).await,
        ADOPT => adopt(broker, dir, stray, id).await,
        other => Err((ErrorCode::InvalidRequest, format!("unknown action {other}"))),
    };
    dir.count_strays(&broker.metadata.current(), broker.host.clock()).await;
    result
}

async fn discard(broker: &BrokerServer, dir: &Arc<Dir>, stray: PathBuf) -> Result<(), Refusal> {
    let (job_dir, from) = (Arc::clone(dir), stray.clone());
    let unique = Uuid::from_random(|| broker.host.entropy().u128());
    let mark =
        move |fs: &Fs| job_dir.files.mark_deleted(fs, &from, ("stray", 0), unique, Authority::Operator);
    let gone = dir.disk.run_beside(mark).await.map_err(disk_error)?.map_err(disk_error)?;
    logging::warn!( path = %stray.display(), "discarded a stray log");
    deleted_files::remove_log_later(&broker.host, dir, gone, Duration::ZERO, Authority::Operator);
    Ok(())
}

/// The replica, if it is the only one and nothing else determines its records.
fn adopting_replica(broker: &BrokerServer, id: PartitionId) -> Result<Arc<Partition>, Refusal> {
    let image = broker.metadata.applied();
    let registered = image.topics.partition(id.topic_id, id.partition);
    let is_only = registered.is_some_and(|registered| registered.replicas == [broker.config.node_id]);
    let replica = broker.replicas.find(id).filter(|replica| is_only && replica.role() == Role::Leader);
    let not_only = "this broker does not lead the only replica of the partition";
    let replica = replica.ok_or((ErrorCode::NotLeaderOrFollower, not_only.to_owned()))?;
    let settings = broker.logs.settings(&replica, &image);
    let obstacle = if settings.tiering.is_some() || settings.backup.is_some() || replica.has_remote_records()
    {
        "the partition has records in the bucket; adopt the log as a new topic"
    } else if settings.writes.mirror.is_some() {
        "a mirror writes the partition; adopt the log as a new topic"
    } else if broker.log_dir_moves.concerns(id) {
        "the replica is moving to another log dir"
    } else if broker.log_dirs.write_refusal(&replica.place().log_dir).is_some() {
        "the log dir of the replica accepts no writes"
    } else {
        return Ok(replica);
    };
    Err((ErrorCode::InvalidRequest, obstacle.to_owned()))
}

async fn adopt(
    broker: &BrokerServer,
    dir: &Arc<Dir>,
    stray: PathBuf,
    id: PartitionId,
) -> Result<(), Refusal> {
    let path = stray.clone();
    let found = dir.disk.read_slow(move |fs| (LogDir::summarize(fs, &path), Purge::of(fs, &path))).await;
    let (summary, purge) = found.map_err(disk_error)?;
    let summary = summary.map_err(disk_error)?;
    let replica = adopting_replica(broker, id)?;
    let leader_epoch = summary.last_epoch.max(replica.leader_epoch()).saturating_add(1);
    let (done, result) = oneshot::channel();
    let image = broker.metadata.applied();
    let start_of_topic = |former| deletions::start_offset(&image, former, id.partition);
    let deleted_below = purge.map(|it| it.start_offset).or(summary.topic_id.map(start_of_topic)).unwrap_or(0);
    let offsets = deleted_below.min(summary.end_offset).max(summary.start_offset)..summary.end_offset;
    let adoption = Adoption { dir: Arc::clone(dir), stray, offsets, leader_epoch, done };
    if !broker.replicas.adoptions.request(id, adoption) {
        return Err((ErrorCode::InvalidRequest, "the partition is adopting another log".to_owned()));
    }
    let is_applied = |image: &Arc<Image>| {
        image.topics.partition(id.topic_id, id.partition).is_none_or(|p| p.leader_epoch >= leader_epoch)
    };
    let clock = broker.host.clock();
    let deadline = clock.now() + EPOCH_TIMEOUT;
    loop {
        isr_changes::raise_leader_epoch(&broker.link, &replica, leader_epoch).await;
        let has_epoch = broker.metadata.wait_for(clock, clock.now() + EPOCH_RETRY_WAIT, is_applied).await;
        if (has_epoch || clock.now() >= deadline) && broker.replicas.adoptions.cancel(id) {
            let message =
                format!("nothing was changed, because the partition did not get leader epoch {leader_epoch}");
            return Err((ErrorCode::RequestTimedOut, message));
        }
        if has_epoch {
            break;
        }
    }
    result.await.map_err(disk_error)?.map_err(disk_error)?;
    let is_open = broker.replicas.find(id).is_some();
    if is_open { Ok(()) } else { Err(disk_error("the adopted log cannot be opened; see the broker's log")) }
}
