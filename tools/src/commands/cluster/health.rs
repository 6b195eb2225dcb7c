//! `weir cluster health`: one row for each check. It fails if a check fails, or if its result is unknown.

use std::collections::{BTreeMap, BTreeSet};

use admin::cluster_state::{self, ClusterState};
use admin::deliveries::{self, State};
use admin::mirrors::pair;
use admin::reassignments::additions::Additions;
use admin::{AdminError, Client, ErrorKind, balancer, each_broker, quorum};
use futures_util::future::join5;
use metadata::pair::Phase;
use protocol::history::ProblemKind;
use protocol::messages::DescribeClusterRequest;

use crate::output::Output;

/// A row names at most this many objects.
const NAMES_MAX: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Ok,
    /// It needs attention, but the cluster stores and serves records.
    Warning,
    Unknown,
    Failing,
}

struct Finding {
    status: Status,
    detail: String,
}

type Check = (&'static str, Finding);

impl Status {
    fn name(self) -> &'static str {
        match self {
            Status::Ok => "ok",
            Status::Warning => "warning",
            Status::Unknown => "unknown",
            Status::Failing => "failing",
        }
    }

    fn because(self, detail: impl Into<String>) -> Finding {
        Finding { status: self, detail: detail.into() }
    }

    /// None without problems. `command` shows more about them.
    fn if_any(self, problems: impl IntoIterator<Item = String>, command: &str) -> Option<Finding> {
        let mut problems = problems.into_iter();
        let mut shown: Vec<String> = problems.by_ref().take(NAMES_MAX).collect();
        if let more @ 1.. = problems.count() {
            shown.push(format!("{more} more"));
        }
        (!shown.is_empty()).then(|| self.because(format!("{}; see `weir {command}`", shown.join(", "))))
    }
}

pub(super) async fn run(client: &Client) -> Result<Output, String> {
    client.metadata(Some(&[])).await?;
    let unknown = |error: AdminError| Status::Unknown.because(error);
    let mut checks = vec![
        ("brokers", brokers(client).await.unwrap_or_else(unknown)),
        ("partitions", partitions(client).await.unwrap_or_else(unknown)),
    ];
    // Each of these may wait for a node that hangs.
    let all =
        join5(controllers(client), reported(client), deliveries(client), balancer(client), role(client));
    let (controllers, reported, deliveries, balancer, role) = Box::pin(all).await;
    checks.insert(0, ("controllers", controllers.unwrap_or_else(unknown)));
    checks.extend(reported.unwrap_or_else(|error| vec![("connections", unknown(error))]));
    for (name, result) in [("deliveries", deliveries), ("balancer", balancer)] {
        match result {
            Err(error) if error.kind() == ErrorKind::Unsupported => {}
            result => checks.push((name, result.unwrap_or_else(|error| Status::Warning.because(error)))),
        }
    }
    checks.extend(role.map(|finding| ("pair", finding)));
    let failed: Vec<&str> =
        checks.iter().filter(|(_, it)| it.status > Status::Warning).map(|it| it.0).collect();
    let facts = vec![("healthy", failed.is_empty().into())];
    let mut output = Output::about("checks", facts, &["check", "status", "detail"]);
    for (name, finding) in checks {
        output.row(vec![name.into(), finding.status.name().into(), finding.detail.into()]);
    }
    if !failed.is_empty() {
        output.failure(format!("these checks did not pass: {}", failed.join(", ")));
    }
    Ok(output)
}

async fn controllers(client: &Client) -> Result<Finding, AdminError> {
    let response = quorum::describe_quorum(client).await?;
    let log = quorum::metadata_log(&response)?;
    let absent = quorum::absent_voters(log).into_iter().map(|(id, _)| format!("{id} is down or behind"));
    let fine =
        Status::Ok.because(format!("{} voting, node {} is active", log.current_voters.len(), log.leader_id));
    Ok(Status::Failing.if_any(absent, "cluster quorum").unwrap_or(fine))
}

async fn brokers(client: &Client) -> Result<Finding, AdminError> {
    let all = cluster_state::brokers(client).await?;
    let down = all.iter().filter(|(_, it)| it.is_fenced).map(|(id, _)| format!("{id} is down or starting"));
    Ok(Status::Failing
        .if_any(down, "broker list")
        .unwrap_or(Status::Ok.because(format!("{} running", all.len()))))
}

async fn partitions(client: &Client) -> Result<Finding, AdminError> {
    let mut state = match ClusterState::read(client, None, None).await {
        Err(error) if error.kind() == ErrorKind::Forbidden => {
            ClusterState::without_configs(client, None).await?
        }
        state => state?,
    };
    if state.partitions.iter().any(|it| it.is_under_replicated()) {
        let additions = Additions::read(client).await;
        for it in &mut state.partitions {
            it.adding = it.replicas.iter().copied().filter(|id| additions.contains(&it.key(), *id)).collect();
        }
    }
    let affected = state.partitions.iter().filter(|it| it.is_under_min_isr() || it.is_under_replicated());
    let by_state = admin::by_key(affected.map(|it| (it.word(), it)));
    let counts = by_state.into_iter().map(|(word, all)| format!("{} {word} (such as {})", all.len(), all[0]));
    let fine = Status::Ok.because(format!("{} in sync", state.partitions.len()));
    Ok(Status::Failing.if_any(counts, "partition list").unwrap_or(fine))
}

/// The problems that Weir's brokers have found themselves, and the brokers that do not respond.
async fn reported(client: &Client) -> Result<Vec<Check>, AdminError> {
    let request = DescribeClusterRequest { include_problems: true, ..Default::default() };
    let responses = each_broker(client, &request).await?;
    let mut by_check: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for (id, response) in responses.received {
        for problem in response.problems {
            let Some(check) = ProblemKind::from_code(problem.kind).and_then(check_of) else { continue };
            by_check.entry(check).or_default().insert(with_broker(id, &problem.name, &problem.detail));
        }
    }
    let silent = responses.silent.iter().map(ToString::to_string).collect();
    by_check.insert(("connections", Status::Failing, "broker list"), silent);
    let checks = by_check.into_iter();
    Ok(checks
        .filter_map(|((name, status, command), all)| Some((name, status.if_any(all, command)?)))
        .collect())
}

/// Some problems name their broker themselves.
fn with_broker(id: i32, name: &str, detail: &str) -> String {
    let place = format!(" on broker {id}");
    let place = if name.ends_with(&place) || detail.contains(&format!("{place}:")) { "" } else { &place };
    format!("{name}{place}: {detail}").trim_end_matches([':', ' ']).to_owned()
}

/// The name of the check, its status, and the command that helps. None if another check covers the problem.
fn check_of(kind: ProblemKind) -> Option<(&'static str, Status, &'static str)> {
    Some(match kind {
        ProblemKind::LogDirOffline => ("offline-disks", Status::Failing, "cluster log-dirs"),
        ProblemKind::LogDirFull => ("full-disks", Status::Failing, "cluster log-dirs"),
        ProblemKind::LogDirFillsUp => ("filling-disks", Status::Warning, "storage autoscaling"),
        ProblemKind::CertificateExpires => ("certificates", Status::Warning, "security certificate --help"),
        ProblemKind::MirrorFails => ("mirrors", Status::Warning, "mirror list"),
        ProblemKind::TransactionBlocks => ("transactions", Status::Warning, "transaction find-hanging --all"),
        ProblemKind::GroupBehind => ("groups", Status::Warning, "group lag --why"),
        ProblemKind::TieringFails => ("tiered-storage", Status::Warning, "topic describe"),
        _ => return None,
    })
}

async fn deliveries(client: &Client) -> Result<Finding, AdminError> {
    // It forgets the metadata after an error, so it has a client of its own.
    let all = deliveries::list(&client.with_timeout(client.timeout)).await?;
    let problems = all.iter().filter_map(|it| match it.state > State::Starting {
        true => Some(format!("{} is {}", it.name, it.state.name())),
        false => Some(format!("{}: {}", it.name, it.problems.first()?)),
    });
    let fine = Status::Ok.because(format!("{} defined", all.len()));
    Ok(Status::Warning.if_any(problems, "delivery list").unwrap_or(fine))
}

async fn balancer(client: &Client) -> Result<Finding, AdminError> {
    let status = balancer::status(&client.with_timeout(client.timeout)).await?;
    let blocked = status.is_blocked().then(|| status.summary());
    Ok(Status::Warning.if_any(blocked, "cluster balancer").unwrap_or(Status::Ok.because(status.summary())))
}

/// None unless the cluster reports that it belongs to a pair.
async fn role(client: &Client) -> Option<Finding> {
    let client = client.with_timeout(client.timeout);
    let report = pair::status(&client).await.ok()?;
    let own = report.pair?;
    let state = format!("in state {}", own.phase.name());
    let advice = |phase| match phase {
        Phase::Deposed | Phase::Rejoining => Some(format!("see `weir mirror rejoin {}`", own.mirror)),
        Phase::Promoting => Some(format!("see `weir mirror failover {}`", own.mirror)),
        Phase::Waiting => Some("see `weir mirror list`".to_owned()),
        Phase::Primary | Phase::Standby | Phase::Draining | Phase::Sealed => None,
    };
    if let Some(advice) = advice(own.phase) {
        return Some(Status::Failing.because(format!("{state}, which accepts no writes; {advice}")));
    }
    if let Some(failure) = report.link_failure {
        return Some(Status::Warning.because(format!("{state}; {failure}")));
    }
    let other = pair::partner_status(&client).await.ok().and_then(|it| it.pair);
    Some(match other.and_then(|it| Some((it.phase.name(), advice(it.phase)?))) {
        Some((name, advice)) => Status::Warning.because(format!("the partner is in state {name}; {advice}")),
        None => Status::Ok.because(state),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_problem_names_its_broker_once() {
        for name in ["/data", "/data on broker 1"] {
            assert_eq!(super::with_broker(1, name, "full"), "/data on broker 1: full");
        }
    }
}
