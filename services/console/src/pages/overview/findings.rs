//! Explains each problem of the cluster: what it affects, since when, and how to fix it.
//!
//! A node that is down is one finding, which contains the problems that it causes.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use admin::Client;
use admin::balancer::{Mode, Status};
use admin::deliveries::{Description, State};
use admin::groups::Listing;
use admin::ownership::Owner;
use metadata::{Image, Partition};
use protocol::access::Operation;
use protocol::history::{ProblemKind, Scope};
use protocol::messages::ListGroupsRequest;
use protocol::messages::describe_cluster_response::Problem as Report;
use protocol::{ErrorCode, Str};

use super::advice::{
    ABSENT_VOTERS, Advice, DELIVERIES_BEHIND, DELIVERIES_FAIL, DELIVERY_PROBLEMS, HEALING_BLOCKED,
    IDLE_GROUPS, advice, filled_in,
};
use crate::history::History;
use crate::pages::{deliveries, groups};
use crate::prelude::*;

/// The number of affected topics, groups or nodes that a finding names.
const SUBJECTS_MAX: usize = 5;
/// The verdict of a group without members that has unread messages.
const STOPPED: &str = "stopped";

/// What the page has read about the cluster.
pub(super) struct Evidence<'a> {
    pub(super) history: &'a History,
    /// The brokers that are down.
    pub(super) down: Vec<i32>,
    pub(super) absent_voters: Vec<(i32, Option<i64>)>,
    pub(super) deliveries: Vec<Description>,
    pub(super) balancer: Option<Status>,
    pub(super) empty_groups: BTreeSet<Str>,
}

pub(super) struct Finding {
    /// Neutral findings do not count for the health. Bad ones already affect clients.
    tone: Tone,
    content: Markup,
}

/// The voters that do not follow the active controller, each with its last contact if there was one.
pub(super) async fn absent_voters(client: &Client) -> Result<Vec<(i32, Option<i64>)>, String> {
    let response = client.call(&admin::quorum::request()).await?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Ok(Vec::new());
    }
    Ok(admin::quorum::absent_voters(admin::quorum::metadata_log(&response)?))
}

/// The groups without members, if the verdicts of the problems leave that open.
pub(super) async fn empty_groups(visit: &Visit, history: &History) -> BTreeSet<Str> {
    let behind = history.problems().remove(&ProblemKind::GroupBehind).unwrap_or_default();
    if behind.iter().all(|report| report.detail == STOPPED) {
        return BTreeSet::new();
    }
    let request = ListGroupsRequest { states_filter: vec![Str::from_static("Empty")], ..Default::default() };
    let listing = visit.part("Groups", Listing::read(visit.client(), &request)).await.unwrap_or_default();
    listing.groups.into_iter().map(|(_, group)| group.group_id).collect()
}

pub(super) fn collect(visit: &Visit, evidence: &Evidence<'_>) -> Vec<Finding> {
    let image = visit.unfiltered_image();
    let mut problems = evidence.history.problems();
    let offline = problems.remove(&ProblemKind::BrokerOffline).unwrap_or_default();
    let mut found = Vec::new();
    let mut effects = Vec::new();
    let mut idle = Vec::new();
    for (kind, mut reports) in problems {
        let caused: Vec<&Report> =
            reports.extract_if(.., |report| is_caused_by(&evidence.down, &image, kind, report)).collect();
        if !caused.is_empty() {
            effects.push((kind, caused));
        }
        if kind == ProblemKind::GroupBehind {
            reports.sort_by_key(|report| Reverse(groups::tone(&report.detail)));
            let has_owner = |it: &mut &Report| Owner::of_group(&image, &it.name).is_some();
            found.extend(deliveries_behind(visit, reports.extract_if(.., has_owner).collect()));
            let is_idle = |it: &mut &Report| it.detail == STOPPED || evidence.empty_groups.contains(&it.name);
            idle = reports.extract_if(.., is_idle).collect();
        }
        if let Some(age_ms) = reports.iter().map(|report| report.age_ms).max() {
            let advice = advice(kind);
            let content = html! { (header(visit, advice.title, Some(age_ms))) (details(visit, &advice, kind, &reports)) };
            found.push(Finding { tone: tone(kind), content });
        }
    }
    if !evidence.down.is_empty() {
        found.insert(0, nodes_down(visit, evidence, offline.first().map(|oldest| oldest.age_ms), &effects));
    }
    found.extend(evidence.balancer.as_ref().and_then(|status| blocked_healing(visit, status)));
    found.extend(other_voters(visit, evidence));
    found.extend(failing_deliveries(visit, &evidence.deliveries));
    found.extend((!idle.is_empty()).then(|| idle_groups(visit, &idle)));
    found
}

fn tone(kind: ProblemKind) -> Tone {
    if kind <= ProblemKind::LogDirFull { Tone::Bad } else { Tone::Warning }
}

/// The partitions with a problem. The broker has reported it, so the user may describe their topic.
fn affected<'a>(image: &'a Image, kind: ProblemKind, topic: &str) -> Vec<(i32, &'a Partition)> {
    let has_problem = |partition: &Partition| match kind {
        ProblemKind::NoLeader => !partition.has_leader(),
        ProblemKind::UnderMinIsr | ProblemKind::UnderReplicated => {
            partition.has_leader() && partition.isr.len() + partition.adding.len() < partition.replicas.len()
        }
        _ => false,
    };
    let all = image.topics.by_name(topic).into_iter().flat_map(|topic| topic.partitions.iter());
    all.filter(|(_, partition)| has_problem(partition))
        .map(|(index, partition)| (*index, &**partition))
        .collect()
}

fn is_caused_by(down: &[i32], image: &Image, kind: ProblemKind, report: &Report) -> bool {
    let partitions = if down.is_empty() { Vec::new() } else { affected(image, kind, &report.name) };
    !partitions.is_empty() && partitions.iter().all(|(_, it)| it.replicas.iter().any(|id| down.contains(id)))
}

fn nodes_down(
    visit: &Visit,
    evidence: &Evidence<'_>,
    age_ms: Option<i64>,
    effects: &[(ProblemKind, Vec<&Report>)],
) -> Finding {
    let ids: Vec<String> = evidence.down.iter().map(i32::to_string).collect();
    let title = match &ids[..] {
        [others @ .., last] if !others.is_empty() => {
            format!("Nodes {} and {last} are down", others.join(", "))
        }
        _ => format!("Node {} is down", ids.concat()),
    };
    let Advice { remedy, command, .. } = advice(ProblemKind::BrokerOffline);
    let voters = evidence.absent_voters.iter().filter(|(id, _)| evidence.down.contains(id)).count();
    let content = html! {
        (header(visit, &title, age_ms))
        @for (kind, reports) in effects {
            @let advice = advice(*kind);
            details {
                summary { (advice.title) ": " (format::counted(reports.len(), "topic")) }
                (subjects(visit, *kind, reports))
                @if *kind == ProblemKind::NoLeader { (unclean_election(visit, reports)) }
            }
        }
        @if voters > 0 { p { "The quorum lacks " (format::counted(voters, "controller")) ", and needs a majority." } }
        p { (remedy) }
        @if evidence.balancer.as_ref().is_some_and(|it| it.mode >= Mode::Heal && !it.is_blocked()) {
            p { "The " a href=(visit.url("/balancer")) { "balancer" } " shows whether and when it will move them." }
        }
        @if visit.may_on_cluster(Operation::Alter) {
            @for id in ids.iter().take(SUBJECTS_MAX) {
                div.row {
                    (widgets::command(filled_in(command, id)))
                    (widgets::button(visit.url("/brokers").segment(id).segment("drain"), format!("Drain broker {id}")))
                }
            }
        }
    };
    Finding { tone: effects.iter().map(|(kind, _)| tone(*kind)).fold(Tone::Warning, Tone::max), content }
}

/// Offers the election only for partitions that have a running replica to elect.
fn unclean_election(visit: &Visit, reports: &[&Report]) -> Markup {
    let image = visit.unfiltered_image();
    let first = reports.iter().find_map(|report| {
        let partitions = affected(&image, ProblemKind::NoLeader, &report.name).into_iter();
        let mut electable =
            partitions.filter(|(_, it)| it.replicas.iter().any(|id| image.cluster.is_active(*id)));
        electable.next().map(|(index, _)| format!("{}:{index}", report.name))
    });
    html! {
        @if let Some(partition) = first {
            p { "If no in-sync replica can be recovered, this command elects another one, which can lose records:" }
            (widgets::command(filled_in("weir partition elect unclean NAME", &partition)))
        } @else {
            p { "No running broker has a replica of these partitions." }
        }
    }
}

/// The absent controllers that `nodes_down` does not cover.
fn other_voters(visit: &Visit, evidence: &Evidence<'_>) -> Option<Finding> {
    let voters: Vec<_> =
        evidence.absent_voters.iter().filter(|(id, _)| !evidence.down.contains(id)).collect();
    let content = html! {
        (header(visit, ABSENT_VOTERS.title, voters.iter().filter_map(|(_, age_ms)| *age_ms).max()))
        ul { @for (id, _) in &voters { li { "Controller " (id) } } }
        (remedy(visit, &ABSENT_VOTERS, ""))
    };
    (!voters.is_empty()).then_some(Finding { tone: Tone::Warning, content })
}

fn blocked_healing(visit: &Visit, status: &Status) -> Option<Finding> {
    let obstacles = status.obstacles.iter().filter(|obstacle| obstacle.blocks_healing);
    let content = html! {
        (header(visit, HEALING_BLOCKED.title, None))
        ul { @for obstacle in obstacles.take(SUBJECTS_MAX) { li { (widgets::sentence(&obstacle.to_string())) } } }
        (remedy(visit, &HEALING_BLOCKED, ""))
    };
    status.is_blocked().then_some(Finding { tone: Tone::Warning, content })
}

/// The group of a paused delivery is stopped, which is no problem.
fn deliveries_behind(visit: &Visit, mut reports: Vec<&Report>) -> Option<Finding> {
    reports.retain(|report| report.detail != STOPPED);
    let age_ms = reports.iter().map(|report| report.age_ms).max()?;
    let content = html! {
        (header(visit, DELIVERIES_BEHIND.title, Some(age_ms)))
        (details(visit, &DELIVERIES_BEHIND, ProblemKind::GroupBehind, &reports))
    };
    Some(Finding { tone: Tone::Warning, content })
}

pub(super) fn needs_attention(delivery: &Description) -> bool {
    (delivery.state > State::Starting || !delivery.problems.is_empty()) && !delivery.is_paused()
}

fn failing_deliveries(visit: &Visit, all: &[Description]) -> Option<Finding> {
    let mut failing: Vec<_> = all.iter().filter(|it| needs_attention(it)).collect();
    failing.sort_by_key(|delivery| Reverse(delivery.state));
    let first = failing.first()?;
    let advice = if first.state > State::Starting { DELIVERIES_FAIL } else { DELIVERY_PROBLEMS };
    let content = html! {
        (header(visit, advice.title, None))
        ul {
            @for delivery in failing.iter().take(SUBJECTS_MAX) {
                li {
                    (deliveries::link(visit, delivery)) " is " (delivery.state.name())
                    @if let Some(why) = delivery.error.as_ref().or(delivery.problems.first()) { ": " (widgets::sentence(why)) }
                }
            }
            @if failing.len() > SUBJECTS_MAX {
                @let url = visit.url("/deliveries").with("sort", "-state");
                li { a href=(url) { (format::count(failing.len() - SUBJECTS_MAX)) " more" } }
            }
        }
        (remedy(visit, &advice, &first.name))
    };
    Some(Finding { tone: Tone::Warning, content })
}

fn idle_groups(visit: &Visit, reports: &[&Report]) -> Finding {
    let losing = reports.iter().filter(|report| report.detail == "losing-data").count();
    let content = html! {
        details {
            summary {
                (IDLE_GROUPS.title) ": " (format::count(reports.len()))
                @if losing > 0 { ", of which " (format::count(losing)) " losing data" }
            }
            (details(visit, &IDLE_GROUPS, ProblemKind::GroupBehind, reports))
        }
    };
    Finding { tone: Tone::Neutral, content }
}

pub(super) fn verdict(found: &[Finding], is_complete: bool) -> Markup {
    match found.iter().map(|finding| finding.tone).max() {
        Some(Tone::Bad) => widgets::badge(Tone::Bad, "Failing"),
        Some(Tone::Warning) => widgets::badge(Tone::Warning, "Needs attention"),
        _ if is_complete => widgets::badge(Tone::Good, "Healthy"),
        _ => widgets::badge(Tone::Warning, "Partly unknown"),
    }
}

fn header(visit: &Visit, title: &str, age_ms: Option<i64>) -> Markup {
    html! { header { h2 { (title) } @if let Some(age_ms) = age_ms { span { "Since " (since(visit, age_ms)) } } } }
}

pub(super) fn since(visit: &Visit, age_ms: i64) -> Markup {
    html! { (visit.time(visit.now_ms() - age_ms)) " (" (format::duration(age_ms)) ")" }
}

fn details(visit: &Visit, advice: &Advice, kind: ProblemKind, reports: &[&Report]) -> Markup {
    html! {
        (subjects(visit, kind, reports))
        (remedy(visit, advice, reports.first().map_or("", |report| report.name.as_str())))
        @if kind == ProblemKind::NoLeader { (unclean_election(visit, reports)) }
    }
}

fn subjects(visit: &Visit, kind: ProblemKind, reports: &[&Report]) -> Markup {
    let all = visit.url("/problems").with("kind", kind as i8);
    html! {
        ul {
            @for report in reports.iter().take(SUBJECTS_MAX) {
                li { (subject(visit, kind, report)) @if !report.detail.is_empty() { ": " (detail(report)) } }
            }
            @if reports.len() > SUBJECTS_MAX {
                li { a href=(all) { (format::count(reports.len() - SUBJECTS_MAX)) " more" } }
            }
        }
    }
}

pub(super) fn subject(visit: &Visit, kind: ProblemKind, report: &Report) -> Markup {
    let name = report.name.as_str();
    html! {
        @if matches!(kind, ProblemKind::BrokerOffline | ProblemKind::NoController) { "Broker " }
        @match kind.scope() {
            Scope::Topic => (widgets::link(visit.url("/topics").segment(name).segment("partitions"), name)),
            Scope::Group => (widgets::link(visit.url("/groups/show").with("id", name), name)),
            Scope::Cluster => (widgets::name(name)),
        }
    }
}

pub(super) fn detail(report: &Report) -> Markup {
    match report.detail.as_str() {
        "" => Markup::default(),
        "1 of 1 partitions" => html! { "its only partition" },
        verdict @ ("losing-data" | "out-of-range") => html! { (verdict.replace('-', " ")) },
        detail => widgets::name(detail),
    }
}

fn remedy(visit: &Visit, advice: &Advice, name: &str) -> Markup {
    html! {
        p { (advice.remedy) }
        @if !advice.command.is_empty() {
            div.row {
                (widgets::command(filled_in(advice.command, name)))
                @if let Some((label, path)) = advice.button { (widgets::button(visit.url(path), label)) }
            }
        }
    }
}

impl Finding {
    pub(super) fn render(&self) -> Markup {
        widgets::note(self.tone, html! { section.finding { (self.content) } })
    }
}
