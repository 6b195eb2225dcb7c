//! Explains each problem of the cluster: what it affects, since when, and how to fix it.

use admin::Client;
use protocol::ErrorCode;
use protocol::history::{ProblemKind, Scope};
use protocol::messages::describe_cluster_response::Problem as Report;

use super::advice::{ABSENT_VOTERS, Advice, advice};
use crate::history::History;
use crate::prelude::*;

/// The number of affected topics, groups or nodes that a finding names.
const SUBJECTS_MAX: usize = 5;
/// A voter that has not caught up for this time is absent.
const VOTER_LATE_MS: i64 = 10_000;

pub(super) struct Finding {
    advice: Advice,
    /// Clients are already affected.
    is_urgent: bool,
    age_ms: Option<i64>,
    subjects: Vec<Markup>,
    omitted: usize,
}

/// The voters that do not follow the active controller, each with its last contact if there was one.
pub(super) async fn absent_voters(client: &Client) -> Result<Vec<(i32, Option<i64>)>, String> {
    let response = client.call(&admin::quorum::request()).await?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Ok(Vec::new());
    }
    let voters = &admin::quorum::metadata_log(&response)?.current_voters;
    // The leader reports its own clock for itself.
    let now_ms = voters.iter().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or_default();
    let all = voters.iter().map(|voter| (voter.replica_id, voter.last_caught_up_timestamp));
    let late = all.filter(|(_, at_ms)| now_ms - at_ms > VOTER_LATE_MS);
    Ok(late.map(|(id, at_ms)| (id, (at_ms >= 0).then_some(now_ms - at_ms))).collect())
}

pub(super) fn collect(
    visit: &Visit,
    history: &History,
    absent_voters: &[(i32, Option<i64>)],
) -> Vec<Finding> {
    let finding = |(kind, reports): (ProblemKind, Vec<&Report>)| Finding {
        advice: advice(kind),
        is_urgent: kind <= ProblemKind::LogDirFull,
        age_ms: reports.first().map(|oldest| oldest.age_ms),
        subjects: reports.iter().take(SUBJECTS_MAX).map(|report| subject(visit, kind, report)).collect(),
        omitted: reports.len().saturating_sub(SUBJECTS_MAX),
    };
    let mut found: Vec<Finding> = history.problems().into_iter().map(finding).collect();
    if !absent_voters.is_empty() {
        found.push(Finding {
            advice: ABSENT_VOTERS,
            is_urgent: false,
            age_ms: absent_voters.iter().filter_map(|(_, age_ms)| *age_ms).max(),
            subjects: absent_voters.iter().map(|(id, _)| html! { "Controller " (id) }).collect(),
            omitted: 0,
        });
    }
    found
}

pub(super) fn verdict(found: &[Finding], is_complete: bool) -> Markup {
    match found {
        [] if is_complete => widgets::badge(Tone::Good, "Healthy"),
        [] => widgets::badge(Tone::Warning, "Partly unknown"),
        _ if found.iter().any(|finding| finding.is_urgent) => widgets::badge(Tone::Bad, "Failing"),
        _ => widgets::badge(Tone::Warning, "Needs attention"),
    }
}

fn subject(visit: &Visit, kind: ProblemKind, report: &Report) -> Markup {
    let name = report.name.as_str();
    html! {
        @if matches!(kind, ProblemKind::BrokerOffline | ProblemKind::NoController) { "Broker " }
        @match kind.scope() {
            Scope::Topic => (widgets::link(visit.url("/topics").segment(name), name)),
            Scope::Group => (widgets::link(visit.url("/groups/show").with("id", name), name)),
            Scope::Cluster => (widgets::name(name)),
        }
        @if !report.detail.is_empty() { ": " (widgets::name(&report.detail)) }
    }
}

impl Finding {
    pub(super) fn render(&self, visit: &Visit) -> Markup {
        let Advice { title, remedy, command, button } = self.advice;
        let body = html! {
            section.finding {
                h2 { (title) }
                @if let Some(age_ms) = self.age_ms {
                    p { "Since " (visit.time(visit.now_ms() - age_ms)) " (" (format::duration(age_ms)) ")" }
                }
                ul {
                    @for subject in &self.subjects { li { (subject) } }
                    @if self.omitted > 0 { li { (format::count(self.omitted)) " more" } }
                }
                p { (remedy) }
                div.row {
                    (widgets::command(command))
                    @if let Some((label, path)) = button { (widgets::button(visit.url(path), label)) }
                }
            }
        };
        widgets::note(if self.is_urgent { Tone::Bad } else { Tone::Warning }, body)
    }
}
