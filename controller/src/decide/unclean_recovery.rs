//! Elects the replica with the most complete log when no replica is known to be complete (KIP-966's unclean recovery).
//!
//! That is the case when the ISR and the ELR are empty, because all their members stopped uncleanly. A crashed process
//! loses no record, but a power failure or a new disk does, and only the logs show which one happened.
//!
//! **Invariant:** the elected log includes the log of the last leader, which Kafka would elect. The latest epoch alone
//! does not decide, because a leader commits records of earlier epochs without writing one of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::features::WEIR_VERSION;
use metadata::{Image, Partition, Record};
use protocol::CollectMap;
use protocol::bounds;
use protocol::ids::PartitionId;
use protocol::messages::broker_heartbeat_request::ReplicaLog;

use super::elections::Rules;
use super::partition_change::Change;
use super::{Context, Decision};

/// The reports about one partition without a leader.
#[derive(Clone, Debug, Default)]
pub struct Recovery {
    pub leader_epoch: i32,
    /// By broker id, with the broker epoch: a report is valid only for that incarnation.
    pub logs: BTreeMap<i32, (i64, ReplicaLog)>,
    /// How long the partition has waited only for reports.
    pub waited: Duration,
    /// The brokers that have sent a heartbeat in that time.
    pub seen: BTreeSet<i32>,
}

pub type Recoveries = BTreeMap<PartitionId, Recovery>;

/// The state of a recovery after a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryOutcome {
    /// `missing`: the replicas whose logs were not compared.
    Elected {
        partition: String,
        leader: i32,
        end_offset: i64,
        missing: Vec<i32>,
    },
    Waiting {
        brokers: Vec<i32>,
        waited: Duration,
    },
}

/// Whether a recovery elects the leader, instead of the last leader returning at once. Brokers of release 0.1 report no
/// logs.
pub(super) fn compares_logs(image: &Image, partition: &Partition) -> bool {
    let reports_logs = |id: &i32| {
        image.cluster.broker(*id).is_none_or(|b| b.features.get(WEIR_VERSION).is_some_and(|f| f.max >= 2))
    };
    partition.replicas.len() > 1 && partition.replicas.iter().all(reports_logs)
}

/// The last leader, if the partition needs a recovery and that broker is back.
pub fn returned_last_leader(image: &Image, partition: &Partition) -> Option<i32> {
    let has_no_candidate = !partition.has_leader() && partition.isr.is_empty() && partition.elr.is_empty();
    match partition.last_known_elr.as_slice() {
        [last] if has_no_candidate && image.cluster.is_active(*last) => Some(*last),
        _ => None,
    }
}

/// Elects leaders for the partitions whose replicas have all reported, or have been awaited long enough. `connected`
/// lists the brokers that have a session.
pub fn recover_partitions(
    context: &Context<'_>,
    recoveries: &Recoveries,
    connected: &BTreeSet<i32>,
) -> Decision<Vec<RecoveryOutcome>> {
    let mut records = Vec::new();
    let recover =
        |(id, recovery): (&PartitionId, _)| recover(context, *id, recovery, connected, &mut records);
    let response = recoveries.iter().filter_map(recover).collect();
    Decision { records, response }
}

fn recover(
    context: &Context<'_>,
    id: PartitionId,
    recovery: &Recovery,
    connected: &BTreeSet<i32>,
    records: &mut Vec<Record>,
) -> Option<RecoveryOutcome> {
    let image = context.image;
    let topic = image.topics.by_id(id.topic_id)?;
    let partition = topic.partition(id.partition).filter(|p| p.leader_epoch == recovery.leader_epoch)?;
    let last_leader = returned_last_leader(image, partition)?;
    let is_live = |id| image.cluster.is_active(id);
    let rules = Rules::of(context, topic);
    let mut change = rules.change(context, (topic.id, id.partition, partition), &is_live);
    let logs = current_logs(image, &change, partition, recovery);
    let missing: Vec<i32> = partition.replicas.iter().copied().filter(|id| !logs.contains_key(id)).collect();
    let best = most_complete(&logs, partition);
    let is_empty = best.is_none_or(|(_, log)| log.end_offset == 0);
    let wait_limit = |id: &i32| match id {
        _ if *id == last_leader => Duration::MAX,
        _ if connected.contains(id) || recovery.seen.contains(id) => bounds::RECOVERY_WAIT_MAX,
        // The topic promises no second copy, and prefers to be available.
        _ if rules.min_isr < 2 => Duration::ZERO,
        _ if is_empty => bounds::RECOVERY_WAIT_MAX,
        _ => bounds::RECOVERY_WAIT,
    };
    let awaited: Vec<i32> = missing.iter().copied().filter(|id| recovery.waited < wait_limit(id)).collect();
    if !awaited.is_empty() {
        return Some(RecoveryOutcome::Waiting { brokers: awaited, waited: recovery.waited });
    }
    let (leader, log) = best?;
    change.most_complete = Some(leader);
    records.push(Record::from(change.record()?));
    let partition = format!("{}-{}", topic.name, id.partition);
    Some(RecoveryOutcome::Elected { partition, leader, end_offset: log.end_offset, missing })
}

/// The best replica for an unclean election that an operator requests. None unless all running replicas have reported.
pub(super) fn most_complete_running(
    image: &Image,
    change: &Change<'_>,
    partition: &Partition,
    recovery: &Recovery,
) -> Option<i32> {
    let logs = current_logs(image, change, partition, recovery);
    let is_unknown = |id: &i32| change.is_acceptable(*id) && !logs.contains_key(id);
    if recovery.leader_epoch != partition.leader_epoch || partition.replicas.iter().any(is_unknown) {
        return None;
    }
    most_complete(&logs, partition).map(|(id, _)| id)
}

/// The reported logs of the replicas that can lead now.
fn current_logs<'a>(
    image: &Image,
    change: &Change<'_>,
    partition: &Partition,
    recovery: &'a Recovery,
) -> BTreeMap<i32, &'a ReplicaLog> {
    let current = |id: &i32| {
        let (broker_epoch, log) = recovery.logs.get(id)?;
        let is_current = image.cluster.broker(*id)?.epoch == *broker_epoch;
        (is_current && change.is_acceptable(*id)).then_some((*id, log))
    };
    partition.replicas.iter().filter_map(current).collect_map()
}

/// Leaves out the logs with an epoch that no leader has had, if another is as long. No checksum covers the epoch of a batch.
fn without_damaged_epochs<'a>(
    logs: &BTreeMap<i32, &'a ReplicaLog>,
    leader_epoch: i32,
) -> BTreeMap<i32, &'a ReplicaLog> {
    let is_possible = |log: &ReplicaLog| log.epochs.iter().all(|entry| entry.epoch <= leader_epoch);
    let possible_end = logs.values().filter(|log| is_possible(log)).map(|log| log.end_offset).max();
    let mut kept = logs.clone();
    kept.retain(|_, log| is_possible(log) || Some(log.end_offset) > possible_end);
    kept
}

fn most_complete<'a>(
    logs: &BTreeMap<i32, &'a ReplicaLog>,
    partition: &Partition,
) -> Option<(i32, &'a ReplicaLog)> {
    let logs = without_damaged_epochs(logs, partition.leader_epoch);
    let last_leader = partition.last_known_elr.first().copied();
    let mut candidates: Vec<(i32, &ReplicaLog)> = logs.iter().map(|(id, log)| (*id, *log)).collect();
    if let Some(base) = last_leader.and_then(|id| logs.get(&id)) {
        candidates.retain(|(_, log)| includes(log, base, base.end_offset));
    }
    let committed = candidates.iter().map(|(_, log)| *log).max_by_key(|log| log.high_watermark)?;
    candidates.retain(|(_, log)| includes(log, committed, committed.high_watermark));
    let latest = |log: &&ReplicaLog| (epoch_before(log, log.end_offset), log.end_offset);
    let best = candidates.iter().map(|(_, log)| *log).max_by_key(latest)?;
    // Of equally complete logs, take one that has also seen the deletions.
    candidates.retain(|(_, log)| includes(log, best, best.end_offset));
    candidates.into_iter().max_by_key(|(id, log)| (log.start_offset, Some(*id) == last_leader, -id))
}

/// Whether `log` has the records of `other` below `end`, or has deleted them. Equal epochs at one offset prove that two
/// logs are equal up to there.
fn includes(log: &ReplicaLog, other: &ReplicaLog, end: i64) -> bool {
    let epochs = epoch_before(log, end).zip(epoch_before(other, end));
    log.end_offset >= end && epochs.is_none_or(|(own, others)| own == others)
}

/// The leader epoch of the record before `offset`. None if it is deleted, or older than the reported epochs.
fn epoch_before(log: &ReplicaLog, offset: i64) -> Option<i32> {
    let entry = log.epochs.iter().rfind(|entry| entry.start_offset < offset)?;
    (log.start_offset < offset).then_some(entry.epoch)
}
