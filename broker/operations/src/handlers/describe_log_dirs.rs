//! DescribeLogDirs (key 35, KIP-113): the replicas in each log dir, their sizes, and the free space.

mod growth;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metadata::deletions::KeptTopic;
use metadata::pair::objects::to_json;
use mirrors::local_copy;
use protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic, LogDirGrowth,
};
use protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use protocol::{ErrorCode, Str};
use replica::disks::log_dirs::{Dir, DiskFault};
use replica::partition::{Partition, Role};
use settings::cordoned_dirs::absolute;
use wire::{Context, Operation, Reply, Resource};

use crate::maintenance::log_dir_moves::Arrival;
use crate::maintenance::storage_autoscaling::{GrowthDecision, GrowthPolicy, GrowthRecord};
use crate::server::BrokerServer;

pub async fn handle(
    broker: Arc<BrokerServer>,
    cx: Context,
    request: DescribeLogDirsRequest,
) -> Reply<DescribeLogDirsResponse> {
    let operation = match request.include_kept_configs {
        true => Operation::Alter,
        false => metadata::balancer::permission(cx.client_id.as_deref(), Operation::Describe),
    };
    if !cx.allowed(operation, Resource::CLUSTER) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return Reply::Now(DescribeLogDirsResponse { error_code, ..Default::default() });
    }
    let mut response = DescribeLogDirsResponse { lists_strays: request.include_strays, ..Default::default() };
    if request.include_strays {
        // This comes first, so that the response has all stray logs of these topics.
        let mut kept = kept_topics(&broker).await;
        kept.iter_mut().filter(|_| !request.include_kept_configs).for_each(|it| it.configs.clear());
        response.kept_topics = to_json(&kept).into();
    }
    for contents in snapshot(&broker) {
        let dir = contents.dir;
        let mut result = describe(&broker, &request, contents).await;
        if request.include_strays && dir.is_usable() {
            match dir.describe_strays().await {
                Some(strays) => response.strays.extend(strays),
                None => result.error_code = ErrorCode::KafkaStorageError.code(),
            }
        }
        response.results.push(result);
    }
    let unusable = broker.log_dirs.unusable().iter().map(|path| DescribeLogDirsResult {
        log_dir: Str::from(absolute(path).to_string_lossy().into_owned()),
        error_code: ErrorCode::KafkaStorageError.code(),
        ..Default::default()
    });
    response.results.extend(unusable);
    response.mirrors = broker.mirrors.source_statuses(broker.host.clock().now());
    Reply::Now(response)
}

/// The deleted topics whose logs this broker has set aside. Clients see a deletion before that, so it waits.
async fn kept_topics(broker: &BrokerServer) -> Vec<KeptTopic> {
    const WAIT_MAX: Duration = Duration::from_secs(5);
    let (clock, published_end) = (broker.host.clock(), broker.metadata.current().end_offset);
    broker.metadata.wait_for(clock, clock.now() + WAIT_MAX, |image| image.end_offset >= published_end).await;
    KeptTopic::all(&broker.metadata.applied())
}

/// The replicas of one log dir.
struct Contents<'a> {
    dir: &'a Dir,
    current: Vec<Arc<Partition>>,
    arrivals: Vec<Arrival>,
}

/// Reads the place of each replica once, so that a move that ends meanwhile neither hides it nor lists it twice.
fn snapshot(broker: &BrokerServer) -> Vec<Contents<'_>> {
    let dirs = broker.log_dirs.all();
    // The moves come first. Otherwise a replica could appear in its former dir, with no move in progress.
    let mut all: Vec<Contents<'_>> = dirs
        .map(|dir| Contents { dir, current: Vec::new(), arrivals: broker.log_dir_moves.arrivals(dir) })
        .collect();
    for partition in broker.replicas.all() {
        let place = partition.place();
        if let Some(contents) = all.iter_mut().find(|it| it.dir.files.path() == place.log_dir) {
            contents.current.push(partition);
        }
    }
    for Contents { current, arrivals, .. } in &mut all {
        arrivals.retain(|arrival| current.binary_search_by_key(&arrival.id, |it| it.id).is_err());
    }
    all
}

async fn describe(
    broker: &BrokerServer,
    request: &DescribeLogDirsRequest,
    Contents { dir, current, arrivals }: Contents<'_>,
) -> DescribeLogDirsResult {
    let mut result = DescribeLogDirsResult {
        log_dir: Str::from(absolute(dir.files.path()).to_string_lossy().into_owned()),
        is_cordoned: dir.is_cordoned(),
        is_released: dir.is_released(),
        ..Default::default()
    };
    if !dir.is_offline()
        && let Some((total, usable)) = dir.room_bytes().await
    {
        let bytes = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        (result.total_bytes, result.usable_bytes) = (bytes(total), bytes(usable));
    }
    match dir.fault() {
        Some(DiskFault::Failed) => {
            return DescribeLogDirsResult { error_code: ErrorCode::KafkaStorageError.code(), ..result };
        }
        Some(DiskFault::Stalled) => {
            let since = *dir.stalled_since.lock();
            result.stalled_ms =
                since.map_or(0, |since| (broker.host.clock().now() - since).as_millis() as i64);
            result.stalled_directory_id = dir.files.directory_id();
        }
        Some(DiskFault::Full) => result.is_full = true,
        None => {}
    }
    add_growth(broker, dir, &mut result);
    let mut topics: BTreeMap<Str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for partition in current {
        if !is_requested(request, &partition) {
            continue;
        }
        topics.entry(partition.topic.clone()).or_default().push(describe_log(broker, &partition).await);
    }
    for arrival in arrivals {
        let Some(partition) = broker.replicas.find(arrival.id) else { continue };
        if is_requested(request, &partition) {
            topics.entry(partition.topic.clone()).or_default().push(DescribeLogDirsPartition {
                partition_index: partition.id.partition,
                partition_size: i64::try_from(arrival.size_bytes).unwrap_or(i64::MAX),
                // How far the copy is behind the log.
                offset_lag: (partition.offsets().log_end.0 - arrival.end.0).max(0),
                is_future_key: true,
                dirty_bytes: -1,
                ..Default::default()
            });
        }
    }
    let topic = |(name, mut partitions): (Str, Vec<DescribeLogDirsPartition>)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic { name, partitions }
    };
    DescribeLogDirsResult { topics: topics.into_iter().map(topic).collect(), ..result }
}

async fn describe_log(broker: &BrokerServer, partition: &Arc<Partition>) -> DescribeLogDirsPartition {
    let (image, now_ms) = (broker.metadata.current(), broker.host.clock().wall_ms());
    let settings = partition.settings(&image, &broker.config.server, broker.config.node_id);
    let growth_bytes = growth::expected_bytes(partition, &settings, now_ms).await;
    let dirty_bytes = match settings.compacted {
        true => partition.cleanable(settings, now_ms).await.ok().map(|found| found.dirty_bytes),
        false => None,
    };
    let offsets = partition.offsets();
    let copy = broker.mirrors.progress(partition.id);
    DescribeLogDirsPartition {
        partition_index: partition.id.partition,
        partition_size: i64::try_from(partition.measure().log.size_bytes).unwrap_or(i64::MAX),
        // The lag of this log behind the high watermark.
        offset_lag: (offsets.high_watermark.0 - offsets.log_end.0).max(0),
        is_future_key: false,
        dirty_bytes: dirty_bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
        growth_bytes: i64::try_from(growth_bytes).unwrap_or(i64::MAX),
        mirror: local_copy::mirror_of(partition).map(|(mirror, _)| mirror).unwrap_or_default(),
        mirror_state: copy.as_ref().map(|copy| Str::from_static(copy.state.name())).unwrap_or_default(),
        mirror_obstacle: copy.as_ref().map(|copy| Str::from(copy.state.obstacle())).unwrap_or_default(),
        source_end_offset: copy.as_ref().map_or(-1, |copy| copy.source_end.0),
        mirror_behind_ms: copy.map_or(-1, |copy| copy.behind_ms(broker.host.clock().now())),
        ..with_traffic(tier_fields(partition), partition)
    }
}

fn is_requested(request: &DescribeLogDirsRequest, partition: &Partition) -> bool {
    let Some(topics) = &request.topics else { return true };
    topics.iter().any(|t| t.topic == partition.topic && t.partitions.contains(&partition.id.partition))
}

fn with_traffic(fields: DescribeLogDirsPartition, partition: &Partition) -> DescribeLogDirsPartition {
    let traffic = partition.recent_traffic();
    DescribeLogDirsPartition {
        traffic_ms: i64::try_from(traffic.period.as_millis()).unwrap_or(i64::MAX),
        produced_bytes: i64::try_from(traffic.produced_bytes).unwrap_or(i64::MAX),
        consumed_bytes: i64::try_from(traffic.consumed_bytes).unwrap_or(i64::MAX),
        ..fields
    }
}

/// The fields of tiered storage. Those of other topics keep their defaults, which are not sent.
fn tier_fields(partition: &Partition) -> DescribeLogDirsPartition {
    let Some(status) = partition.remote_status() else { return DescribeLogDirsPartition::default() };
    let (bytes, measure) = (|n: u64| i64::try_from(n).unwrap_or(i64::MAX), partition.measure());
    let fetched =
        if status.new_replicas_skip_copied { status.uncopied_bytes } else { measure.log.size_bytes };
    DescribeLogDirsPartition {
        // -1 means that the topic is not tiered.
        remote_bytes: if status.is_known || partition.role() != Role::Leader {
            bytes(status.remote_bytes)
        } else {
            -2
        },
        uncopied_bytes: bytes(status.uncopied_bytes),
        new_replica_bytes: bytes(fetched),
        local_start_offset: status.local_start.0,
        local_end_offset: measure.offsets.log_end.0,
        copied_end_offset: status.copied_end.map_or(-1, |end| end.0),
        tiering_error: Str::from(status.error.unwrap_or_default()),
        ..Default::default()
    }
}

/// Adds the time until the dir is full and its growth status. -1 means never, or that no command is configured.
fn add_growth(broker: &BrokerServer, dir: &Dir, result: &mut DescribeLogDirsResult) {
    let clock = broker.host.clock();
    let (state, now_ms) = (broker.storage_autoscaling.of(dir.files.path()), clock.wall_ms());
    let bytes = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
    let policy = GrowthPolicy::current(&broker.logs);
    result.full_in_ms = state.full_in_ms().unwrap_or(-1);
    if let GrowthDecision::Grow { to_bytes, .. } = state.decide(&policy, clock.now()) {
        result.next_growth_bytes = bytes(to_bytes);
    }
    if broker.config.volume_grower.is_some() {
        result.growth_target_percent = policy.target_percent as i32;
        result.growth_max_bytes = bytes(policy.max_bytes);
    }
    result.growth_obstacle = Str::from(state.obstacle.unwrap_or_default());
    let growth = |record: &GrowthRecord| LogDirGrowth {
        began_ms_ago: now_ms - record.at_ms,
        from_bytes: bytes(record.from_bytes),
        to_bytes: bytes(record.to_bytes),
        reason: Str::from_static(record.reason.name()),
        failure: Str::from(record.failure.clone().unwrap_or_default()),
        ..Default::default()
    };
    result.growths = state.history.iter().map(growth).collect();
}
