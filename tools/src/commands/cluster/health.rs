//! `weir cluster health`: one row for each check, and the list of problems. It fails if a check fails, or if its result is unknown.

mod problems;

use admin::cluster_state::{self, ClusterState};
use admin::deliveries;
use admin::mirrors::pair;
use admin::reassignments::additions::Additions;
use admin::{AdminError, Client, ErrorKind, balancer, each_broker, quorum};
use futures_util::future::{join, join5};
use metadata::pair::Phase;
use protocol::messages::DescribeClusterRequest;
use protocol::messages::describe_cluster_response::Problem;
use protocol::problems::Finding;

use self::problems::Problems;
use crate::commands::restore::PENDING;
use crate::output::{Output, tables};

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

struct CheckResult {
    status: Status,
    detail: String,
}

type Check = (&'static str, CheckResult);

impl Status {
    fn name(self) -> &'static str {
        match self {
            Status::Ok => "ok",
            Status::Warning => "warning",
            Status::Unknown => "unknown",
            Status::Failing => "failing",
        }
    }

    fn because(self, detail: impl Into<String>) -> CheckResult {
        CheckResult { status: self, detail: detail.into() }
    }

    /// None without problems. `command` shows more about them.
    fn if_any(self, problems: impl IntoIterator<Item = String>, command: &str) -> Option<CheckResult> {
        let mut problems = problems.into_iter();
        let mut shown: Vec<String> = problems.by_ref().take(NAMES_MAX).collect();
        if let more @ 1.. = problems.count() {
            shown.push(format!("{more} more"));
        }
        let advice = if command.is_empty() { String::new() } else { format!("; see `{command}`") };
        (!shown.is_empty()).then(|| self.because(shown.join(", ") + &advice))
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
    let ((controllers, reported, deliveries, balancer, role), restore) =
        Box::pin(join(all, restore(client))).await;
    checks.insert(0, ("controllers", controllers.unwrap_or_else(unknown)));
    let (mut reports, silent) = reported.unwrap_or_else(|error| (Vec::new(), Some(unknown(error))));
    checks.extend(silent.map(|result| ("connections", result)));
    for (name, result) in [("deliveries", deliveries), ("balancer", balancer)] {
        match result {
            Err(error) if error.kind() == ErrorKind::Unsupported => {}
            Err(error) => checks.push((name, Status::Warning.because(error))),
            Ok((summary, findings)) => {
                checks.push((name, Status::Ok.because(summary)));
                // Brokers of release 0.3 do not list these themselves.
                let at_once = findings.into_iter().filter(|it| it.kind.row().list_delay().is_zero());
                reports.extend(at_once.map(Problem::from));
            }
        }
    }
    checks.extend(role.map(|result| ("pair", result)));
    checks.extend(restore.map(|result| ("restore", result)));
    let problems = Problems::new(&reports);
    for (name, result) in problems.checks() {
        match checks.iter_mut().find(|(other, _)| *other == name) {
            Some((_, known)) if known.status < result.status => *known = result,
            Some(_) => {}
            None => checks.push((name, result)),
        }
    }
    Ok(output(&checks, &problems))
}

fn output(checks: &[Check], problems: &Problems<'_>) -> Output {
    let failed: Vec<&str> =
        checks.iter().filter(|(_, it)| it.status > Status::Warning).map(|it| it.0).collect();
    let with_facts = |more: Option<(&'static str, serde_json::Value)>| {
        let facts = [("healthy", failed.is_empty().into())].into_iter().chain(more).collect();
        let mut output = Output::about("checks", facts, &["check", "status", "detail"]);
        for (name, result) in checks {
            output.row(vec![(*name).into(), result.status.name().into(), result.detail.as_str().into()]);
        }
        output
    };
    let text = tables(&with_facts(None), &[problems.table()]) + &problems.advice();
    let mut output = with_facts(Some(("problems", problems.json()))).with_text(text);
    if !failed.is_empty() {
        output.failure(format!("these checks did not pass: {}", failed.join(", ")));
    }
    output
}

async fn controllers(client: &Client) -> Result<CheckResult, AdminError> {
    let response = quorum::describe_quorum(client).await?;
    let log = quorum::metadata_log(&response)?;
    let absent = quorum::absent_voters(log).into_iter().map(|(id, _)| format!("{id} is down or behind"));
    let fine =
        Status::Ok.because(format!("{} voting, node {} is active", log.current_voters.len(), log.leader_id));
    Ok(Status::Failing.if_any(absent, "weir cluster quorum").unwrap_or(fine))
}

async fn brokers(client: &Client) -> Result<CheckResult, AdminError> {
    let all = cluster_state::brokers(client).await?;
    let down = all.iter().filter(|(_, it)| it.is_fenced).map(|(id, _)| format!("{id} is down or starting"));
    Ok(Status::Failing
        .if_any(down, "weir broker list")
        .unwrap_or(Status::Ok.because(format!("{} running", all.len()))))
}

async fn partitions(client: &Client) -> Result<CheckResult, AdminError> {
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
    Ok(Status::Failing.if_any(counts, "weir partition list").unwrap_or(fine))
}

/// The problems that Weir's brokers have found, and a result if some brokers do not respond.
async fn reported(client: &Client) -> Result<(Vec<Problem>, Option<CheckResult>), AdminError> {
    let request = DescribeClusterRequest { include_problems: true, ..Default::default() };
    let responses = each_broker(client, &request).await?;
    let silent = Status::Failing.if_any(responses.silent.iter().map(ToString::to_string), "weir broker list");
    Ok((responses.received.into_iter().flat_map(|(_, response)| response.problems).collect(), silent))
}

/// Like `balancer`, it returns a summary and the problems.
async fn deliveries(client: &Client) -> Result<(String, Vec<Finding>), AdminError> {
    // It forgets the metadata after an error, so it has a client of its own.
    let all = deliveries::list(&client.with_timeout(client.timeout)).await?;
    Ok((format!("{} defined", all.len()), all.iter().flat_map(|it| it.findings()).collect()))
}

async fn balancer(client: &Client) -> Result<(String, Vec<Finding>), AdminError> {
    let status = balancer::status(&client.with_timeout(client.timeout)).await?;
    Ok((status.summary(), status.findings()))
}

/// None unless the cluster waits for a restore.
async fn restore(client: &Client) -> Option<CheckResult> {
    let is_pending =
        admin::configs::is_on_at_some_broker(&client.with_timeout(client.timeout), PENDING).await;
    let why = format!(
        "the cluster is closed to applications, until `weir cluster restore` or {PENDING}=false opens it"
    );
    is_pending.then(|| Status::Warning.because(why))
}

/// None unless the cluster reports that it belongs to a pair.
async fn role(client: &Client) -> Option<CheckResult> {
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
