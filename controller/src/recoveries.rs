//! Collects the logs that brokers report for partitions without a leader, and starts their unclean recoveries.
//!
//! Brokers repeat their reports in every heartbeat, so nothing here needs to survive a failover, and no timer is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host::Instant;
use metadata::{Image, Partition};
use protocol::ids::PartitionId;
use protocol::messages::broker_heartbeat_request::ReplicaLog;

use crate::decide::{self, Contact, Recoveries, Recovery, RecoveryOutcome};
use crate::node::Node;

/// Shorter waits are normal while brokers start.
const WARN_AFTER: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The reports that the active controller has received.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    pub(crate) recoveries: Recoveries,
    /// Since when a partition lacks only reports.
    waiting_since: BTreeMap<PartitionId, Instant>,
    /// Since when partitions wait for a broker that was in sync.
    blocked_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Reports {
    /// Replaces the reports of a broker.
    fn replace(&mut self, image: &Image, (broker, broker_epoch): (i32, i64), logs: Vec<ReplicaLog>) {
        self.recoveries.retain(|id, recovery| {
            recovery.logs.remove(&broker);
            leaderless(image, *id, recovery.leader_epoch).is_some()
        });
        self.waiting_since.retain(|id, _| self.recoveries.contains_key(id));
        for log in logs {
            let id = PartitionId { topic_id: log.topic_id, partition: log.partition };
            if leaderless(image, id, log.leader_epoch).is_some() {
                let new = Recovery { leader_epoch: log.leader_epoch, ..Recovery::default() };
                self.recoveries.entry(id).or_insert(new).logs.insert(broker, (broker_epoch, log));
            }
        }
    }

    /// Updates the waits after a heartbeat of `broker`. Returns the partitions that a recovery may now give a leader.
    fn due(&mut self, image: &Image, broker: i32, now: Instant) -> Recoveries {
        let mut due = Recoveries::new();
        for (id, recovery) in &mut self.recoveries {
            let partition = leaderless(image, *id, recovery.leader_epoch);
            if partition.and_then(|partition| decide::returned_last_leader(image, partition)).is_none() {
                self.waiting_since.remove(id);
                recovery.seen.clear();
                continue;
            }
            recovery.waited = now - *self.waiting_since.entry(*id).or_insert(now);
            recovery.seen.insert(broker);
            due.insert(*id, recovery.clone());
        }
        due
    }

    /// The partitions whose recovery cannot begin, because the brokers that were in sync are still away.
    fn blocked(&mut self, image: &Image, now: Instant) -> Vec<RecoveryOutcome> {
        let since = self.blocked_since.unwrap_or(now);
        let waiting = |(id, recovery): (&PartitionId, &Recovery)| {
            let partition = leaderless(image, *id, recovery.leader_epoch)?;
            let candidates = partition.isr.iter().chain(&partition.elr).chain(&partition.last_known_elr);
            let brokers: Vec<i32> = candidates.copied().filter(|id| !image.cluster.is_active(*id)).collect();
            (!brokers.is_empty()).then_some(RecoveryOutcome::Waiting { brokers, waited: now - since })
        };
        let blocked: Vec<RecoveryOutcome> = self.recoveries.iter().filter_map(waiting).collect();
        self.blocked_since = (!blocked.is_empty()).then_some(since);
        blocked
    }

    fn may_warn(&mut self, now: Instant) -> bool {
        let may_warn = self.warned_at.is_none_or(|at| now >= at + WARNING_INTERVAL);
        if may_warn {
            self.warned_at = Some(now);
        }
        may_warn
    }
}

fn leaderless(image: &Image, id: PartitionId, leader_epoch: i32) -> Option<&Partition> {
    let partition = image.topics.by_id(id.topic_id)?.partition(id.partition)?;
    (!partition.has_leader() && partition.leader_epoch == leader_epoch).then_some(partition)
}

/// Takes the reports of one heartbeat, and elects the leaders that can now be elected.
pub(crate) async fn report(node: &Node, (broker, broker_epoch): (i32, i64), logs: Vec<ReplicaLog>) {
    let image = node.publisher.committed().image;
    let now = node.host.clock().now();
    let (due, mut outcomes) = {
        let mut reports = node.log_reports.lock();
        reports.replace(&image, (broker, broker_epoch), logs);
        (reports.due(&image, broker, now), reports.blocked(&image, now))
    };
    if due.is_empty() {
        return log_outcomes(node, outcomes);
    }
    let has_session = |id: &i32| node.liveness.lock().last_contact(*id, now) != Contact::Ended;
    let connected: BTreeSet<i32> = image.cluster.brokers().map(|b| b.id).filter(has_session).collect();
    let decided = node.perform(move |context, _| Ok(decide::recover_partitions(context, &due, &connected)));
    // After an error, the next heartbeat tries again.
    outcomes.extend(decided.await.unwrap_or_default());
    log_outcomes(node, outcomes);
}

fn log_outcomes(node: &Node, outcomes: Vec<RecoveryOutcome>) {
    let mut partitions = 0;
    let mut awaited = BTreeSet::new();
    for outcome in outcomes {
        match outcome {
            RecoveryOutcome::Elected { partition, leader, end_offset, missing } if missing.is_empty() => {
                tracing::info!(%partition, leader, end_offset, "elected the replica with the most complete log");
            }
            RecoveryOutcome::Elected { partition, leader, end_offset, missing } => tracing::warn!(
                %partition, leader, end_offset, ?missing,
                "elected a leader without comparing the logs of all replicas; records that only the missing ones have are lost"
            ),
            RecoveryOutcome::Waiting { brokers, waited } if waited >= WARN_AFTER => {
                partitions += 1;
                awaited.extend(brokers);
            }
            RecoveryOutcome::Waiting { .. } => {}
        }
    }
    if partitions > 0 && node.log_reports.lock().may_warn(node.host.clock().now()) {
        tracing::warn!(
            partitions, brokers = ?awaited,
            "partitions have no leader until these brokers report their logs; start or repair them, or stop waiting with `weir partition elect unclean`"
        );
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;
    use protocol::messages::{PartitionRecord, TopicRecord};

    use super::*;

    #[test]
    fn a_partition_names_the_eligible_leader_that_it_waits_for() {
        let topic_id = Uuid(1);
        let topic = TopicRecord { name: "t".into(), topic_id, ..Default::default() };
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1, 2, 3],
            leader: -1,
            leader_epoch: 0,
            eligible_leader_replicas: Some(vec![3]),
            ..Default::default()
        };
        let image = Image::default().with(&[topic.into(), partition.into()]);
        let mut reports = Reports::default();
        reports.replace(&image, (1, 1), vec![ReplicaLog { topic_id, ..Default::default() }]);
        for waited in [Duration::ZERO, WARN_AFTER] {
            assert_eq!(
                reports.blocked(&image, Instant::from_start(waited)),
                [RecoveryOutcome::Waiting { brokers: vec![3], waited }]
            );
        }
    }
}
