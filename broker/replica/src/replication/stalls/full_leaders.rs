//! A leader whose disk is full leaves the ISR, if enough other members can write.
//!
//! **Invariant:** the leadership moves only to a disk with much more space, so it stays where it is if all are full.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use metadata::Image;
use protocol::ids::PartitionId;
use protocol::messages::DescribeLogDirsRequest;
use protocol::{CollectMap, InternalTopic, Str};

use crate::cluster::controller_link::ControllerLink;
use crate::disks::log_dirs::Dir;
use crate::partition::{Partition, Role};
use crate::replication::isr_changes::leave_isrs;
use crate::replication::local_logs::LocalLogs;
use crate::replication::peers::Peers;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Runs until the broker stops.
pub(super) async fn watch(logs: &LocalLogs, link: &ControllerLink, peers: &Peers, dir: &Dir) {
    loop {
        logs.host.clock().sleep(CHECK_INTERVAL).await;
        if dir.room.is_short() {
            leave_isrs(logs, link, replaceable_leaders(logs, peers, dir).await).await;
        }
    }
}

async fn replaceable_leaders(logs: &LocalLogs, peers: &Peers, dir: &Dir) -> Vec<PartitionId> {
    let image = logs.metadata.current();
    let mut led = logs.replicas.all();
    // Internal topics may use the reserve.
    led.retain(|it| {
        it.role() == Role::Leader
            && it.place().log_dir == dir.files.path()
            && InternalTopic::of(&it.topic).is_none()
    });
    let followers: BTreeSet<i32> = led.iter().flat_map(|it| logs.other_isr_members(&image, it.id)).collect();
    let needed_bytes = dir.room.free_bytes().max(dir.room.reserve_bytes()).saturating_mul(2);
    let ask = async |id: i32| (id, logs_with_space(logs, peers, id, needed_bytes).await);
    let with_space = join_all(followers.into_iter().map(ask)).await.into_iter().collect_map();
    led.iter().filter(|it| can_others_write(logs, &image, it, &with_space)).map(|it| it.id).collect()
}

fn can_others_write(
    logs: &LocalLogs,
    image: &Image,
    partition: &Partition,
    with_space: &BTreeMap<i32, BTreeSet<(Str, i32)>>,
) -> bool {
    let name = (partition.topic.clone(), partition.id.partition);
    let has_space = |id: &i32| with_space[id].contains(&name);
    let others = logs.other_isr_members(image, partition.id);
    others.first().is_some_and(has_space)
        && others.into_iter().filter(has_space).count() >= logs.settings(partition, image).min_insync_replicas
}

/// The logs of another broker whose disks have more than `needed_bytes` free. Empty if it does not respond.
async fn logs_with_space(
    logs: &LocalLogs,
    peers: &Peers,
    id: i32,
    needed_bytes: u64,
) -> BTreeSet<(Str, i32)> {
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    // Cancellation is safe: the request only reads.
    let Ok(Ok(response)) = logs.host.clock().timeout(CHECK_INTERVAL, peers.call(id, &request)).await else {
        return BTreeSet::new();
    };
    let dirs = response
        .results
        .iter()
        .filter(|dir| u64::try_from(dir.usable_bytes).is_ok_and(|free| free > needed_bytes));
    let topics = dirs.flat_map(|dir| &dir.topics);
    topics
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.partition_index)))
        .collect()
}
