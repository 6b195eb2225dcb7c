//! What a leader does about followers that fall behind. It checks them twice in `replica.lag.time.max.ms`.
//!
//! | followers | a controller responds | the leader |
//! |---|---|---|
//! | some lag | | removes them from the ISR |
//! | none fetches, although their brokers are active | yes | leaves the ISR, if it could not commit alone |
//! | none fetches | no | is cut off, and sends its clients to other brokers |
//!
//! **Invariant:** a leader whose followers fetch keeps serving, also while all controllers are down.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::ids::PartitionId;

use super::isr_changes::{IsrChanges, leave_isrs};
use super::local_logs::LocalLogs;
use crate::cluster::controller_link::ControllerLink;
use crate::lifecycle::Lifecycle;
use crate::partition::Partition;

/// A fetch session reads its idle partitions only once a second.
const IDLE_SILENCE_MAX: Duration = Duration::from_secs(2);

/// Runs until the broker stops.
pub async fn run(logs: &LocalLogs, link: &ControllerLink, changes: &IsrChanges, lifecycle: &Lifecycle) {
    let interval = logs.replicas.lag_max() / 2;
    let silence_max = silence_max(logs);
    let mut suspects = BTreeSet::<PartitionId>::new();
    loop {
        logs.host.clock().sleep(interval).await;
        // One check proves nothing, because this process may have been paused.
        let earlier_suspects = std::mem::take(&mut suspects);
        let mut leaving = Vec::new();
        for partition in logs.replicas.all() {
            let silence = partition.follower_silence();
            if silence > interval && can_only_others_commit(logs, &partition) {
                suspects.insert(partition.id);
                if silence > silence_max + interval && earlier_suspects.contains(&partition.id) {
                    leaving.push(partition.id);
                }
            } else if let Some(change) = partition.shrink_isr() {
                changes.submit(&partition, change);
            }
        }
        if has_controller(logs, link) && !leaving.is_empty() {
            logging::warn!(
                partitions = leaving.len(),
                "no follower fetches from this broker; other replicas take over. Check that its listeners are reachable"
            );
            leave_isrs(logs, link, leaving).await;
        }
        if is_cut_off(logs, link) && !lifecycle.is_cut_off() {
            // After a pause of this process, fetches are waiting unread.
            logs.host.clock().sleep(IDLE_SILENCE_MAX).await;
        }
        lifecycle.set_cut_off(is_cut_off(logs, link));
    }
}

pub fn has_controller(logs: &LocalLogs, link: &ControllerLink) -> bool {
    link.time_without_response() < silence_max(logs) + logs.config.heartbeat_interval
}

fn is_cut_off(logs: &LocalLogs, link: &ControllerLink) -> bool {
    !has_controller(logs, link) && logs.replicas.all().iter().any(|partition| is_deserted(logs, partition.id))
}

/// Whether this broker leads a partition that no follower fetches. The partition may have another leader by now.
pub fn is_deserted(logs: &LocalLogs, id: PartitionId) -> bool {
    logs.replicas.find(id).is_some_and(|partition| partition.follower_silence() > silence_max(logs))
}

fn silence_max(logs: &LocalLogs) -> Duration {
    let fetch_wait_ms = logs.config.server.int("replica.fetch.wait.max.ms").unsigned_abs();
    (logs.replicas.lag_max() / 2).max(Duration::from_millis(fetch_wait_ms.into()) + IDLE_SILENCE_MAX)
}

/// Whether the leader alone is less than `min.insync.replicas`, and the other active replicas are enough.
fn can_only_others_commit(logs: &LocalLogs, partition: &Partition) -> bool {
    let image = logs.metadata.current();
    let min_isr = logs.settings(partition, &image).min_insync_replicas;
    let is_other = |id: &&i32| **id != logs.config.node_id && image.cluster.is_active(**id);
    let registered = image.topics.partition(partition.id.topic_id, partition.id.partition);
    min_isr > 1 && registered.is_some_and(|it| it.replicas.iter().filter(is_other).count() >= min_isr)
}
