//! AlterReplicaLogDirs (key 34, KIP-113): selects the log dir of a replica on this broker.
//!
//! A new replica is created in that dir. An existing replica moves while it stays in use. A request for its current dir
//! keeps it there.

mod strays;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use metadata::Image;
use protocol::ids::PartitionId;
use protocol::messages::alter_replica_log_dirs_request::AlterReplicaLogDirTopic;
use protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

use crate::server::BrokerServer;

pub async fn handle(
    broker: Arc<BrokerServer>,
    cx: Context,
    request: AlterReplicaLogDirsRequest,
) -> Reply<AlterReplicaLogDirsResponse> {
    let client_id = cx.client_id.as_deref().filter(|_| request.stray_action == 0);
    if !cx.allowed(metadata::balancer::permission(client_id, Operation::Alter), Resource::CLUSTER) {
        return Reply::Now(refused(&request));
    }
    if request.stray_action != 0 {
        // A task, so that a closed connection does not end the turn of an adoption that has begun.
        let host = broker.host.clone();
        let acted = host.spawn("stray log", async move { strays::handle(&broker, &request).await }).await;
        let stray_error_code = ErrorCode::UnknownServerError.code();
        return Reply::Now(
            acted.unwrap_or(AlterReplicaLogDirsResponse { stray_error_code, ..Default::default() }),
        );
    }
    let image = broker.metadata.current();
    let mut topics: BTreeMap<Str, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for ((topic, partition_index), dir) in by_partition(&request) {
        let result = alter(&broker, &image, (topic, partition_index), Path::new(dir.as_str()));
        let error_code = result.err().unwrap_or(ErrorCode::None).code();
        let result = AlterReplicaLogDirPartitionResult { partition_index, error_code };
        topics.entry(topic.clone()).or_default().push(result);
    }
    let topic = |(topic_name, partitions)| AlterReplicaLogDirTopicResult { topic_name, partitions };
    let results = topics.into_iter().map(topic).collect();
    Reply::Now(AlterReplicaLogDirsResponse { results, ..Default::default() })
}

fn refused(request: &AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    let error_code = ErrorCode::ClusterAuthorizationFailed.code();
    let partition = |index: &i32| AlterReplicaLogDirPartitionResult { partition_index: *index, error_code };
    let topic = |topic: &AlterReplicaLogDirTopic| AlterReplicaLogDirTopicResult {
        topic_name: topic.name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    };
    let results = request.dirs.iter().flat_map(|dir| &dir.topics).map(topic).collect();
    let stray_error_code = if request.stray_action == 0 { -1 } else { error_code };
    AlterReplicaLogDirsResponse { results, stray_error_code, ..Default::default() }
}

/// The requested dir of each replica. If a replica is listed twice, the last dir wins, as in Kafka.
fn by_partition(request: &AlterReplicaLogDirsRequest) -> BTreeMap<(&Str, i32), &Str> {
    let mut dirs = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            dirs.extend(topic.partitions.iter().map(|index| ((&topic.name, *index), &dir.path)));
        }
    }
    dirs
}

fn alter(
    broker: &BrokerServer,
    image: &Image,
    (topic, partition): (&Str, i32),
    path: &Path,
) -> Result<(), ErrorCode> {
    let dir = broker.log_dirs.named(path).ok_or(ErrorCode::LogDirNotFound)?;
    if dir.is_offline() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if dir.is_cordoned() {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    let id = image.topics.id(topic).map(|topic_id| PartitionId { topic_id, partition });
    let Some(replica) = id.and_then(|id| broker.replicas.find(id)) else {
        broker.log_dirs.requested.remember(topic, partition, dir.files.directory_id());
        let exists = id.is_some_and(|id| image.topics.partition(id.topic_id, partition).is_some());
        return Err(if exists { ErrorCode::ReplicaNotAvailable } else { ErrorCode::UnknownTopicOrPartition });
    };
    let place = replica.place();
    if place.log_dir == dir.files.path() {
        broker.log_dir_moves.cancel(replica.id);
        return Ok(());
    }
    if broker.log_dirs.dir(&place.log_dir).is_none_or(|dir| dir.is_offline()) {
        return Err(ErrorCode::KafkaStorageError);
    }
    broker.log_dir_moves.submit(replica.id, dir);
    Ok(())
}
