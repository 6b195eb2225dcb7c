//! Finds what is wrong in the cluster and on this broker, and remembers when it first saw each problem.

use std::collections::BTreeMap;
use std::time::Duration;

use coordination::group_lag::{Lags, Verdict};
use host::Instant;
use metadata::config_layers::TopicConfigs;
use metadata::{Image, Partition};
use protocol::Str;
use protocol::config::Value;
use protocol::history::{ProblemKind, Scope};
use protocol::messages::describe_cluster_response::Problem;
use replica::cluster::controller_link::ControllerLink;
use replica::replication::follower_checks::is_deserted;
use replica::replication::local_logs::LocalLogs;
use security::NodeCertificates;

use crate::monitoring::collect::BrokerSources;
use crate::monitoring::open_transactions;

const DAY_MS: i64 = 24 * 3600 * 1000;
const CERTIFICATE_NOTICE_MS: i64 = 14 * DAY_MS;
/// The controller is missing after this many heartbeat intervals without a response.
const MISSED_HEARTBEATS: u32 = 5;

/// The checks, which run at different times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Metadata,
    Node,
    Groups,
}

#[derive(Debug)]
pub(super) struct Finding {
    kind: ProblemKind,
    name: Str,
    detail: String,
    /// How long the problem had lasted when the check found it, if that is known.
    age: Duration,
}

fn finding(kind: ProblemKind, name: impl Into<Str>, detail: impl Into<String>) -> Finding {
    Finding { kind, name: name.into(), detail: detail.into(), age: Duration::ZERO }
}

/// The findings of one check by kind and name, each with the time at which it was first seen.
type Findings = BTreeMap<(ProblemKind, Str), (Finding, Instant)>;

#[derive(Debug, Default)]
pub(super) struct Problems {
    by_source: BTreeMap<Source, Findings>,
    /// The end offset of the image that was checked last.
    metadata_offset: i64,
}

impl Problems {
    /// Replaces the findings of one check. A problem that continues keeps its start.
    pub(super) fn replace(&mut self, source: Source, findings: Vec<Finding>, now: Instant) {
        let before = self.by_source.remove(&source).unwrap_or_default();
        let after = self.by_source.entry(source).or_default();
        for finding in findings {
            let key = (finding.kind, finding.name.clone());
            let (age, seen) = before.get(&key).map_or((finding.age, now), |(first, seen)| (first.age, *seen));
            after.entry(key).or_insert((Finding { age, ..finding }, seen));
        }
    }

    pub(super) fn follow_metadata(&mut self, logs: &LocalLogs) {
        let image = logs.metadata.current();
        if std::mem::replace(&mut self.metadata_offset, image.end_offset) != image.end_offset {
            self.replace(Source::Metadata, of_metadata(logs, &image), logs.host.clock().now());
        }
    }

    pub(super) fn list(&self, now: Instant, may_see: impl Fn(Scope, &str) -> bool) -> Vec<Problem> {
        let all = self.by_source.values().flat_map(BTreeMap::values);
        let problem = |(finding, seen): &(Finding, Instant)| Problem {
            kind: finding.kind as i8,
            name: finding.name.clone(),
            detail: Str::from(finding.detail.as_str()),
            age_ms: (finding.age + (now - *seen)).as_millis() as i64,
            ..Default::default()
        };
        all.filter(|(finding, _)| may_see(finding.kind.scope(), &finding.name)).map(problem).collect()
    }
}

fn of_metadata(logs: &LocalLogs, image: &Image) -> Vec<Finding> {
    let fenced = image.cluster.brokers().filter(|broker| broker.fenced);
    let mut found: Vec<Finding> =
        fenced.map(|broker| finding(ProblemKind::BrokerOffline, broker.id.to_string(), "")).collect();
    for topic in image.topics.iter() {
        let min_isr = std::cell::LazyCell::new(|| {
            let configs = TopicConfigs::new(image, &logs.config.server, logs.config.node_id, &topic.name);
            if let Value::Int(count) = configs.value("min.insync.replicas") { count as usize } else { 1 }
        });
        let mut counts: BTreeMap<ProblemKind, usize> = BTreeMap::new();
        for kind in topic.partitions.values().filter_map(|partition| of_partition(partition, || *min_isr)) {
            *counts.entry(kind).or_default() += 1;
        }
        for (kind, count) in counts {
            found.push(finding(
                kind,
                topic.name.clone(),
                format!("{count} of {} partitions", topic.partition_count()),
            ));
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

/// The metadata does not show these: the followers stay in the ISR, so that one of them can take over.
fn of_deserted_leaders(logs: &LocalLogs) -> impl Iterator<Item = Finding> {
    let detail = format!("no follower fetches from broker {}", logs.config.node_id);
    let deserted = logs.replicas.all().into_iter().filter(|partition| is_deserted(logs, partition.id));
    deserted
        .filter(|partition| logs.settings(partition, &logs.metadata.current()).min_insync_replicas > 1)
        .map(move |partition| finding(ProblemKind::UnderMinIsr, partition.topic.clone(), &detail))
}

pub(super) fn of_groups(lags: &Lags) -> Vec<Finding> {
    // The cause of an unknown lag, such as an offline partition, has its own finding.
    let behind = lags.groups.iter().filter(|group| group.verdict() > Verdict::Unknown);
    behind.map(|group| finding(ProblemKind::GroupBehind, group.id.clone(), group.verdict().name())).collect()
}

pub(super) fn of_node(
    sources: &BrokerSources,
    link: &ControllerLink,
    certificates: &NodeCertificates,
) -> Vec<Finding> {
    let (config, clock) = (&sources.logs.config, sources.logs.host.clock());
    let mut found = of_log_dirs(sources);
    found.extend(of_tiering(&sources.logs));
    found.extend(of_deserted_leaders(&sources.logs));
    let age = link.time_without_response();
    if age > config.heartbeat_interval * MISSED_HEARTBEATS {
        found.push(Finding { age, ..finding(ProblemKind::NoController, config.node_id.to_string(), "") });
    }
    for certificate in certificates.now() {
        let left_ms = certificate.end.not_after_ms.saturating_sub(clock.wall_ms());
        if left_ms < CERTIFICATE_NOTICE_MS {
            let detail =
                if left_ms < 0 { "expired".to_owned() } else { format!("days left: {}", left_ms / DAY_MS) };
            found.push(finding(ProblemKind::CertificateExpires, certificate.end.subject, detail));
        }
    }
    for mirror in
        sources.mirrors.source_statuses(clock.now()).into_iter().filter(|mirror| !mirror.failure.is_empty())
    {
        found.push(finding(ProblemKind::MirrorFails, mirror.name, &*mirror.failure));
    }
    for (partition, age) in open_transactions::blocked_partitions(&sources.logs) {
        let detail = format!("partition {}", partition.id.partition);
        found.push(Finding {
            age,
            ..finding(ProblemKind::TransactionBlocks, partition.topic.clone(), detail)
        });
    }
    found
}

/// One finding for each failing replica. `Problems` keeps the first of each topic.
fn of_tiering(logs: &LocalLogs) -> impl Iterator<Item = Finding> {
    logs.replicas.all().into_iter().filter_map(|partition| {
        let (error, index) = (partition.remote_status()?.error?, partition.id.partition);
        let detail = format!("partition {index} on broker {}: {error}", logs.config.node_id);
        Some(finding(ProblemKind::TieringFails, partition.topic.clone(), detail))
    })
}

fn of_log_dirs(sources: &BrokerSources) -> Vec<Finding> {
    let log_dirs = &sources.logs.log_dirs;
    let name =
        |path: &std::path::Path| format!("{} on broker {}", path.display(), sources.logs.config.node_id);
    let unusable = log_dirs.unusable().iter().map(|path| finding(ProblemKind::LogDirOffline, name(path), ""));
    let opened = log_dirs.all().filter_map(|dir| {
        let path = dir.files.path();
        if dir.is_offline() {
            return Some(finding(ProblemKind::LogDirOffline, name(path), ""));
        }
        if dir.disk.is_stalled() {
            return Some(finding(ProblemKind::LogDirOffline, name(path), "its disk does not respond"));
        }
        if dir.room.is_short() {
            let detail = dir.room.too_few_inodes().map(|free| format!("only {free} inodes are free"));
            return Some(finding(ProblemKind::LogDirFull, name(path), detail.unwrap_or_default()));
        }
        let minutes = sources.storage_autoscaling.of(path).full_in_ms().filter(|ms| *ms < DAY_MS)? / 60_000;
        let detail = format!("full in {} h {} min", minutes / 60, minutes % 60);
        Some(finding(ProblemKind::LogDirFillsUp, name(path), detail))
    });
    unusable.chain(opened).collect()
}
