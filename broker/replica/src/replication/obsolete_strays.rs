//! Deletes the logs of replicas that were moved or deleted while this broker was down, if a snapshot has replaced that record.
//!
//! The start sets such a log aside, because restored metadata would lack the replica too.
//!
//! **Invariant:** a log is deleted only if its records were purged, if the metadata lists its topic as deleted, or if all replicas of its partition are in
//! sync and their history contains its last batch.

use std::sync::Arc;
use std::time::Duration;

use host::Fs;
use metadata::ConfigResource;
use protocol::messages::OffsetForLeaderEpochRequest;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::{ErrorCode, Str, Uuid};
use storage::{Authority, LogDir, LogSummary};

use crate::disks::log_dirs::{Dir, UnassignedLog};
use crate::replication::deleted_files;
use crate::replication::local_logs::LocalLogs;
use crate::replication::peers::Peers;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the broker stops.
pub async fn run(logs: &LocalLogs, peers: &Peers) {
    loop {
        for dir in logs.log_dirs.all().filter(|dir| dir.is_usable()) {
            let unassigned = dir.strays.unassigned.lock().clone();
            for log in unassigned {
                if settle(logs, peers, dir, &log).await.is_some() {
                    dir.strays.unassigned.lock().remove(&log);
                }
            }
        }
        logs.host.clock().sleep(CHECK_INTERVAL).await;
    }
}

/// Deletes a log, or leaves it to the operator. None if it must be checked again.
async fn settle(logs: &LocalLogs, peers: &Peers, dir: &Arc<Dir>, log: &UnassignedLog) -> Option<()> {
    let path = log.path.clone();
    let read = dir.disk.read_slow(move |fs| LogDir::summarize(fs, &path));
    let Ok(summary) = dir.unless_stalled(read).await?.ok()? else { return Some(()) };
    if summary.is_purged {
        return delete(logs, dir, log, "its records were purged").await;
    }
    let image = logs.metadata.current();
    let Some(topic_id) = summary.topic_id else { return Some(()) };
    if image.configs.value(&ConfigResource::deleted_topics(), &topic_id.to_string()).is_some() {
        return delete(logs, dir, log, "its topic was deleted").await;
    }
    let Some(topic) = image.topics.by_id(topic_id) else { return Some(()) };
    let elsewhere = topic.partition(log.partition).filter(|it| !it.replicas.contains(&logs.config.node_id));
    let Some(partition) = elsewhere else { return Some(()) };
    if !partition.has_leader() || partition.isr.len() < partition.replicas.len() {
        return None;
    }
    let request = epoch_request(&topic.name, (log.partition, partition.leader_epoch), &summary);
    let response = peers.call(partition.leader, &request).await.ok()?;
    let end =
        response.topics.first()?.partitions.first().filter(|it| it.error_code == ErrorCode::None.code())?;
    // The request names the topic, which may have been created again meanwhile.
    logs.metadata.current().topics.by_id(topic.id)?;
    if summary.size_bytes == 0 || is_covered(&summary, (end.leader_epoch, end.end_offset)) {
        return delete(logs, dir, log, "its partition has moved away and is complete elsewhere").await;
    }
    Some(())
}

fn epoch_request(
    topic: &Str,
    (partition, current_leader_epoch): (i32, i32),
    log: &LogSummary,
) -> OffsetForLeaderEpochRequest {
    let leader_epoch = log.last_batch_epoch;
    let partition =
        OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch, ..Default::default() };
    let topic =
        OffsetForLeaderTopic { topic: topic.clone(), partitions: vec![partition], ..Default::default() };
    OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() }
}

/// The leader has responded with its latest epoch up to that of the log's last batch, and with the end of that epoch.
fn is_covered(log: &LogSummary, (epoch, end_offset): (i32, i64)) -> bool {
    epoch >= 0 && epoch == log.last_batch_epoch && end_offset >= log.end_offset
}

/// None if the disk does not respond.
async fn delete(logs: &LocalLogs, dir: &Arc<Dir>, log: &UnassignedLog, reason: &str) -> Option<()> {
    let _turn = dir.strays.turn.lock().await;
    let unique = Uuid::from_random(|| logs.host.entropy().u128());
    let (job_dir, stray) = (Arc::clone(dir), log.clone());
    let mark = move |fs: &Fs| {
        let name = (stray.topic.as_str(), stray.partition);
        job_dir.files.mark_deleted(fs, &stray.path, name, unique, Authority::Metadata)
    };
    match dir.unless_stalled(dir.disk.run_beside(mark)).await?.ok()? {
        Ok(gone) => {
            deleted_files::remove_log_later(&logs.host, dir, gone, Duration::ZERO, Authority::Metadata);
            logging::info!(topic = log.topic, partition = log.partition, reason, "deleted a stray log");
        }
        Err(error) => logging::debug!(%error, "cannot delete a stray log"),
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_stays_unless_the_leader_has_its_last_batch() {
        let log = LogSummary { last_batch_epoch: 4, last_epoch: 5, end_offset: 100, ..Default::default() };
        assert!(is_covered(&log, (4, 100)) && is_covered(&log, (4, 900)));
        assert!(!is_covered(&log, (4, 99)), "the leader lacks a record");
        assert!(!is_covered(&log, (3, 900)), "the leader has never had that epoch");
        assert!(!is_covered(&log, (-1, -1)), "the leader is older than the log");
    }
}
