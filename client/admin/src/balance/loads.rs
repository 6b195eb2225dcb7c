//! Measures the load of partitions and brokers. Sizes come from the log directories, and traffic is estimated from the
//! offsets of ten minutes ago.

use std::collections::BTreeMap;

use protocol::ErrorCode;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use wire::client::{ClusterError, NamedPartition};

use super::plan::{Broker, Part, Partition};
use crate::AdminError;
use crate::client::Client;
use crate::cluster_state::ClusterState;
use crate::log_dirs::log_dirs_of;
use crate::offsets::{EARLIEST, LATEST};
use crate::replica_sizes::ReplicaSize;

type Offsets = BTreeMap<NamedPartition, Result<i64, ClusterError>>;

const TRAFFIC_SECONDS: i64 = 600;

#[derive(Debug, Default)]
pub struct Loads {
    pub brokers: Vec<Broker>,
    /// In the order of `ClusterState::partitions`.
    pub partitions: Vec<Partition>,
    /// The size that the copy for a new replica is based on, in the same order.
    pub sources: Vec<ReplicaSize>,
    /// The number of partitions whose size or traffic no broker reported. The plan treats that load as zero.
    pub unmeasured: usize,
}

pub(super) async fn read(
    client: &Client,
    state: &ClusterState,
    leaving: &[i32],
) -> Result<Loads, AdminError> {
    let mut sizes: BTreeMap<NamedPartition, u64> = BTreeMap::new();
    let mut tiered: BTreeMap<NamedPartition, ReplicaSize> = BTreeMap::new();
    let mut brokers = Vec::new();
    for (id, registered) in &state.brokers {
        let mut broker = Broker { id: *id, rack: registered.rack.clone(), ..Broker::default() };
        let dirs = if registered.is_fenced { Vec::new() } else { log_dirs_of(client, *id).await? };
        let is_open = take_room(&mut broker, &dirs);
        broker.part = match leaving.contains(id) {
            true => Part::Leaves,
            false if is_open => Part::Shares,
            false => Part::Stays,
        };
        for topic in dirs.iter().flat_map(|dir| &dir.topics) {
            for p in topic.partitions.iter().filter(|p| !p.is_future_key) {
                let (key, replica) = ((topic.name.clone(), p.partition_index), ReplicaSize::of(p));
                let size = sizes.entry(key.clone()).or_default();
                *size = (*size).max(replica.local_bytes);
                if replica.tier.is_some()
                    && state.partition(&key.0, key.1).and_then(|p| p.leader) == Some(*id)
                {
                    tiered.insert(key, replica);
                }
            }
        }
        brokers.push(broker);
    }
    let written = written_parts(client, state).await;
    let mut loads = Loads { brokers, ..Loads::default() };
    for p in &state.partitions {
        loads.unmeasured += usize::from(!sizes.contains_key(&p.key()) || !written.contains_key(&p.key()));
        let bytes = sizes.get(&p.key()).copied().unwrap_or(0);
        let source = tiered.remove(&p.key()).unwrap_or(ReplicaSize { local_bytes: bytes, tier: None });
        let part = written.get(&p.key()).copied().unwrap_or(0.0);
        let written_bytes = (source.total_bytes() as f64 * part) as u64 / TRAFFIC_SECONDS as u64;
        loads.partitions.push(Partition { replicas: p.target_replicas(), bytes, written_bytes });
        loads.sources.push(source);
    }
    Ok(loads)
}

/// Sums the capacity of online directories. Returns whether any of them accepts new replicas.
fn take_room(broker: &mut Broker, dirs: &[DescribeLogDirsResult]) -> bool {
    let works = |dir: &&DescribeLogDirsResult| ErrorCode::from_code(dir.error_code) == ErrorCode::None;
    let bytes = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    for dir in dirs.iter().filter(works) {
        broker.total_bytes += bytes(dir.total_bytes);
        broker.usable_bytes += bytes(dir.usable_bytes);
    }
    dirs.iter().filter(works).any(|dir| !dir.is_cordoned && !dir.is_released)
}

/// The fraction of each log written in the last `TRAFFIC_SECONDS`. Omits unreachable partitions.
async fn written_parts(client: &Client, state: &ClusterState) -> BTreeMap<NamedPartition, f64> {
    let keys: Vec<NamedPartition> =
        state.partitions.iter().filter(|p| p.is_available()).map(|p| p.key()).collect();
    let since = client.host.clock().wall_ms() - TRAFFIC_SECONDS * 1000;
    let first = client.cluster.offsets_for(keys.clone(), EARLIEST).await;
    let young = client.cluster.offsets_for(keys.clone(), since).await;
    let ends = client.cluster.offsets_for(keys.clone(), LATEST).await;
    let part = |key: NamedPartition| {
        let offset = |of: &Offsets| of.get(&key)?.as_ref().ok().copied();
        let (first, young, end) = (offset(&first)?, offset(&young)?, offset(&ends)?);
        let part = if young < 0 || end <= first { 0.0 } else { (end - young) as f64 / (end - first) as f64 };
        Some((key, part.clamp(0.0, 1.0)))
    };
    keys.into_iter().filter_map(part).collect()
}
