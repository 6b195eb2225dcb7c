//! Problems of this process: its certificates, its open files, its clock and its speed.

use std::time::Duration;

use host::Host;
use metadata::QuorumStatus;
use protocol::problems::{Finding, ProblemKind};
use replica::cluster::controller_link::retention_pause::PauseReason;
use replica::replication::local_logs::LocalLogs;
use security::{NodeCertificate, NodeCertificates};

use crate::monitoring::collect::BrokerSources;

const DAY_MS: i64 = 24 * 3600 * 1000;
const CERTIFICATE_NOTICE_MS: i64 = 30 * DAY_MS;
const CERTIFICATE_URGENT_MS: i64 = 3 * DAY_MS;
/// A disk hangs if a write to the metadata log takes longer.
const METADATA_WRITE_MAX: Duration = Duration::from_secs(10);
const OPEN_FILES_RATIO_MAX: f64 = 0.8;
const PRODUCE_P99_MS_MAX: f64 = 500.0;

/// The subject of the problems of a whole broker.
pub(super) fn name_of(logs: &LocalLogs) -> String {
    format!("broker {}", logs.config.node_id)
}

pub(super) fn of_broker(sources: &BrokerSources, certificates: &NodeCertificates) -> Vec<Finding> {
    let logs = &sources.logs;
    let name = name_of(logs);
    let mut found = of_process(&logs.host, &name, certificates);
    if let Some(reason) = PauseReason::of(logs.host.clock(), &logs.metadata.applied()) {
        found.push(ProblemKind::RetentionPaused.of(&*name, reason.label()).labelled(&[reason.label()]));
    }
    if let Some((_, p99_ms)) = sources.metrics.produce_latency_ms().filter(|(_, ms)| *ms > PRODUCE_P99_MS_MAX)
    {
        found.push(ProblemKind::SlowProduce.of(&*name, format!("{p99_ms:.0} ms")));
    }
    found
}

/// For a node without a broker. Only its metrics show these.
pub(in crate::monitoring) fn of_controller(
    host: &Host,
    quorum: &QuorumStatus,
    certificates: &NodeCertificates,
) -> Vec<Finding> {
    let mut found = of_process(host, "", certificates);
    found.extend(quorum.leader.is_none().then(|| ProblemKind::NoController.of("", "")));
    let fault = quorum.running_write.and_then(|write| match write.waits_for_space {
        true => Some(ProblemKind::LogDirFull),
        false => (write.age > METADATA_WRITE_MAX).then_some(ProblemKind::LogDirStalled),
    });
    found.extend(fault.map(|kind| kind.of("", "").labelled(&[&quorum.metadata_dir])));
    if quorum.is_active {
        // No broker may be left to report these. Only brokers know their default of `min.insync.replicas`.
        let of_cluster = super::cluster::of_metadata(&quorum.image, |_| 1).into_iter();
        found.extend(of_cluster.filter(|it| it.kind != ProblemKind::UnderReplicated));
    }
    found
}

fn of_process(host: &Host, name: &str, certificates: &NodeCertificates) -> Vec<Finding> {
    let now_ms = host.clock().wall_ms();
    let mut found: Vec<Finding> =
        certificates.now().iter().flat_map(|it| of_certificate(it, now_ms)).collect();
    if let Some(usage) =
        host.usage().filter(|it| it.open_files as f64 > it.files_max as f64 * OPEN_FILES_RATIO_MAX)
    {
        found.push(
            ProblemKind::ManyOpenFiles.of(name, format!("{} of {}", usage.open_files, usage.files_max)),
        );
    }
    found
}

fn of_certificate(NodeCertificate { listener, end }: &NodeCertificate, now_ms: i64) -> Vec<Finding> {
    let left_ms = end.not_after_ms.saturating_sub(now_ms);
    let detail = if left_ms < 0 { "expired".to_owned() } else { format!("days left: {}", left_ms / DAY_MS) };
    let store = if end.is_own { "keystore" } else { "truststore" };
    let kinds = [
        (left_ms < CERTIFICATE_NOTICE_MS).then_some(ProblemKind::CertificateExpires),
        (left_ms < CERTIFICATE_URGENT_MS && end.is_own).then_some(ProblemKind::CertificateExpiresSoon),
    ];
    let finding =
        |kind: ProblemKind| kind.of(end.subject.as_str(), &detail).labelled(&[&end.subject, listener, store]);
    kinds.into_iter().flatten().map(finding).collect()
}
