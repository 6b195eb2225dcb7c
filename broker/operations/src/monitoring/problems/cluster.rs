//! Problems of the quorum, of partitions, and of the groups and transactions of clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordination::group_lag::{GroupLags, Verdict};
use coordination::transactions::hanging::late_age;
use metadata::config_layers::TopicConfigs;
use metadata::ownership::delivery_of_group;
use metadata::{Image, Partition};
use protocol::config::Value;
use protocol::problems::{Finding, ProblemKind};
use replica::cluster::controller_link::ControllerLink;
use replica::replication::follower_checks::is_deserted;
use replica::replication::local_logs::LocalLogs;

use super::node::name_of;
use crate::monitoring::collect::BrokerSources;
use crate::monitoring::open_transactions;

/// The controller is missing after this many heartbeat intervals without a response.
const MISSED_HEARTBEATS: u32 = 5;

pub(super) fn of_quorum(logs: &LocalLogs, link: &ControllerLink) -> Vec<Finding> {
    let age = link.time_without_response();
    if age > logs.config.heartbeat_interval * MISSED_HEARTBEATS {
        return vec![Finding { age, ..ProblemKind::NoController.of(logs.config.node_id.to_string(), "") }];
    }
    link.absent_voters().iter().map(|id| ProblemKind::VoterMissing.of(id.to_string(), "")).collect()
}

pub(super) fn min_isr(logs: &LocalLogs, image: &Image, topic: &str) -> usize {
    let configs = TopicConfigs::new(image, &logs.config.server, logs.config.node_id, topic);
    if let Value::Int(count) = configs.value("min.insync.replicas") { count as usize } else { 1 }
}

pub(super) fn of_metadata(image: &Image, min_isr: impl Fn(&str) -> usize) -> Vec<Finding> {
    let fenced = image.cluster.brokers().filter(|broker| broker.fenced);
    let mut found: Vec<Finding> =
        fenced.map(|broker| ProblemKind::BrokerOffline.of(broker.id.to_string(), "")).collect();
    for topic in image.topics.iter() {
        let min_isr = std::cell::LazyCell::new(|| min_isr(&topic.name));
        let mut counts: BTreeMap<ProblemKind, usize> = BTreeMap::new();
        for kind in topic.partitions.values().filter_map(|partition| of_partition(partition, || *min_isr)) {
            *counts.entry(kind).or_default() += 1;
        }
        for (kind, count) in counts {
            found.push(
                kind.of(topic.name.clone(), format!("{count} of {} partitions", topic.partition_count())),
            );
        }
    }
    found
}

fn of_partition(partition: &Partition, min_isr: impl Fn() -> usize) -> Option<ProblemKind> {
    let settled_replicas = partition.replicas.len().saturating_sub(partition.adding.len());
    match partition.isr.len() {
        _ if !partition.has_leader() => Some(ProblemKind::NoLeader),
        in_sync if in_sync >= settled_replicas => None,
        in_sync if in_sync < min_isr() => Some(ProblemKind::UnderMinIsr),
        _ => Some(ProblemKind::UnderReplicated),
    }
}

/// The leaders that refuse writes although the metadata shows nothing wrong.
pub(super) fn of_leaders(logs: &LocalLogs) -> Vec<Finding> {
    let (image, id) = (logs.metadata.current(), logs.config.node_id);
    let of_replica = |partition: Arc<replica::partition::Partition>| {
        let registered = image.topics.partition(partition.id.topic_id, partition.id.partition)?;
        let detail = if registered.leader == id && registered.isr.len() == 1 && partition.disk().is_stalled()
        {
            format!("the last in-sync replica is on a disk of broker {id} that hangs")
        } else if is_deserted(logs, partition.id) && logs.settings(&partition, &image).min_insync_replicas > 1
        {
            // The followers stay in the ISR, so that one of them can take over.
            format!("no follower fetches from broker {id}")
        } else {
            return None;
        };
        Some(ProblemKind::UnderMinIsr.of(partition.topic.clone(), detail))
    };
    logs.replicas.all().into_iter().filter_map(of_replica).collect()
}

pub(super) fn of_clients(sources: &BrokerSources) -> Vec<Finding> {
    let logs = &sources.logs;
    let lags = sources.group_lag.latest();
    let mut found = Vec::new();
    if lags.omitted > 0 {
        found.push(
            ProblemKind::GroupsOmitted.of(name_of(logs), format!("{} offsets are omitted", lags.omitted)),
        );
    }
    let late = late_age(logs);
    for (partition, age) in open_transactions::blocked_partitions(logs) {
        let detail = format!("partition {}", partition.id.partition);
        let kinds =
            [Some(ProblemKind::TransactionBlocks), (age > late).then_some(ProblemKind::TransactionHangs)];
        found.extend(
            kinds
                .into_iter()
                .flatten()
                .map(|kind| Finding { age, ..kind.of(partition.topic.clone(), &detail) }),
        );
    }
    found
}

/// The cause of an unknown lag, such as an offline partition, has its own finding. So has a delivery that is behind.
pub(super) fn of_group(group: &GroupLags) -> Vec<Finding> {
    let verdict = group.verdict();
    let mut found = Vec::new();
    if verdict == Verdict::LosingData {
        found.push(ProblemKind::GroupLosesData.of(group.id.clone(), ""));
    }
    if group.misses_first_commit {
        found.push(ProblemKind::GroupNeverCommits.of(group.id.clone(), "").labelled(&[&group.id]));
    }
    for of_topic in group.by_topic().filter(|_| delivery_of_group(&group.id).is_none()) {
        if of_topic.iter().any(|lag| lag.verdict > Verdict::Unknown) {
            let finding = ProblemKind::GroupBehind.of(group.id.clone(), verdict.name());
            found.push(finding.labelled(&[&group.id, &of_topic[0].partition.0]));
        }
    }
    found
}
