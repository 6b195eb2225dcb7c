//! The list of all groups or of those that read a topic, with the worst verdict and the largest lag first.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use admin::groups::Listing;
use admin::groups::lag::{self, Total};
use protocol::access::Operation;
use protocol::messages::ListGroupsRequest;
use protocol::messages::list_groups_response::ListedGroup;

use super::{VERDICTS, may_change, owner, tone, url, verdict_badge};
use crate::cells::{names, numbers, optional, owner_badge};
use crate::page::Page;
use crate::prelude::*;

const TYPES: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];
/// A longer list does not update itself, because each update measures the lag of all groups.
const REFRESHED_GROUPS_MAX: usize = 1000;
/// The filter offers this many topics. The page of a topic lists its groups in any case.
const OFFERED_TOPICS_MAX: usize = 2000;

struct Row {
    group: ListedGroup,
    total: Total,
    tone: Tone,
}

async fn read(visit: &Visit) -> Result<Vec<ListedGroup>, Problem> {
    visit.check_coordinators("Groups", protocol::InternalTopic::ConsumerOffsets);
    // Lag depends on partition leaders. If they are slow, the page still shows the groups.
    let listing = Listing::read(visit.client(), &ListGroupsRequest::default()).await?;
    let with_lag = visit.part("Lag", Listing::read(visit.client(), &lag::request(&[]))).await;
    let Listing { groups, missing } = with_lag.unwrap_or(listing);
    missing.iter().for_each(|why| visit.missing("Groups", why));
    Ok(groups.into_iter().map(|(_, group)| group).collect())
}

/// With a topic, the lag and the verdict are those of its partitions.
fn rows(visit: &Visit, mut groups: Vec<ListedGroup>, topic: &str) -> Vec<Row> {
    if !topic.is_empty() {
        groups.retain_mut(|group| {
            group.lags.retain(|lag| lag.topic == topic);
            let verdicts = group.lags.iter().map(|lag| &lag.verdict);
            let worst = verdicts.max_by_key(|verdict| VERDICTS.iter().position(|it| *it == verdict.as_str()));
            group.verdict = worst.cloned().unwrap_or_default();
            !group.lags.is_empty()
        });
    }
    groups.iter().filter_map(lag::missing).take(3).for_each(|why| visit.missing("Lag", &why));
    let row = |group: ListedGroup| Row { total: Total::of(&group.lags), tone: tone(&group.verdict), group };
    let mut rows: Vec<Row> = groups.into_iter().map(row).collect();
    rows.sort_by_cached_key(|row| Reverse((row.tone, row.total.records)));
    rows
}

fn refreshed(page: Page<'_>, groups: usize) -> Page<'_> {
    if groups <= REFRESHED_GROUPS_MAX { page.refreshing() } else { page }
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let mut groups = read(&visit).await?;
    let topic = visit.param("topic");
    let wanted = visit.param("type");
    let all = if topic.is_empty() { visit.url("/groups") } else { visit.url("/groups").with("topic", topic) };
    let mut page = refreshed(visit.page("Groups"), groups.len()).tab("All", all.clone());
    for name in TYPES {
        page = page.tab(name, all.clone().with("type", name.to_lowercase()));
    }
    let topics: BTreeSet<&str> =
        groups.iter().flat_map(|group| &group.lags).map(|lag| lag.topic.as_str()).collect();
    let offered = topics.into_iter().take(OFFERED_TOPICS_MAX).chain([topic]).filter(|name| !name.is_empty());
    let offered: BTreeSet<String> = offered.map(str::to_owned).collect();
    groups.retain(|group| wanted.is_empty() || group.group_type.eq_ignore_ascii_case(wanted));
    let rows = rows(&visit, groups, topic);
    let empty = match topic {
        "" => widgets::sentence("No groups. `weir consume TOPIC --group NAME` starts a consumer group."),
        _ => html! { (no_readers(topic)) " " (widgets::link(visit.url("/groups"), "Show all groups")) },
    };
    page.body(html! {
        @if !rows.is_empty() { (totals(&rows)) }
        (table(&visit, rows).choice("topic", "All topics", offered.into_iter().collect()).empty(empty).render())
    })
}

/// The tab "Consumers" of a topic.
pub(crate) async fn of_topic(visit: &Visit, page: Page<'_>, topic: &str) -> Outcome {
    let groups = read(visit).await?;
    let page = refreshed(page, groups.len());
    page.body(table(visit, rows(visit, groups, topic)).empty(no_readers(topic)).render())
}

fn no_readers(topic: &str) -> Markup {
    html! { "No group that you may see has an offset in " (widgets::name(topic)) "." }
}

fn totals(rows: &[Row]) -> Markup {
    let troubled = rows.iter().filter(|row| row.tone > Tone::Good).count();
    let troubled = rows.iter().any(|row| lag::is_reported(&row.group)).then_some(troubled);
    let active = rows.iter().filter(|row| row.group.group_state != *"Empty").count();
    let measured = || rows.iter().filter(|row| !row.group.lags.is_empty()).map(|row| row.total);
    let records = measured().map(|total| total.records).reduce(|a, b| Some(a?.saturating_add(b?))).flatten();
    let age_ms = measured().map(|total| total.age_ms).reduce(|a, b| Some(a?.max(b?))).flatten();
    html! {
        div.stats {
            (widgets::stat("Groups", format::count(rows.len()), format!("{} with members", format::count(active))))
            (widgets::stat("Need attention", optional(troubled.map(format::count)), "listed first"))
            (widgets::stat("Lag", optional(records.map(format::count)), "unread records"))
            (widgets::stat("Oldest unread", optional(age_ms.map(format::duration)), "in any group"))
        }
    }
}

/// The lag comes first, so that a phone shows it.
fn table(visit: &Visit, rows: Vec<Row>) -> Table<'_, Row> {
    let name = |row: &Row| {
        let id = &row.group.group_id;
        html! { (widgets::link(url(visit, "show", id), id)) (owner_badge(owner(visit, id).as_ref())) }
    };
    Table::new(visit, "Groups", rows)
        .filter(|row| row.group.group_id.as_str())
        .tone(|row| row.tone)
        .column(Column::new("Name", name).sorted(|a, b| a.group.group_id.cmp(&b.group.group_id)))
        .column(numbers("Lag", format::count, |r: &Row| r.total.records))
        .column(
            Column::new("Verdict", |r: &Row| verdict_badge(&r.group.verdict))
                .sorted(|a, b| b.tone.cmp(&a.tone)),
        )
        .column(numbers("Oldest unread", format::duration, |r: &Row| r.total.age_ms))
        .column(numbers("Members", format::count, |r: &Row| {
            lag::is_reported(&r.group).then_some(r.group.members.into())
        }))
        .column(names("Type", |r: &Row| r.group.group_type.as_str()))
        .column(names("State", |r: &Row| r.group.group_state.as_str()))
        .column(Column::number("Actions", |r: &Row| shortcuts(visit, &r.group)))
}

fn shortcuts(visit: &Visit, group: &ListedGroup) -> Markup {
    let link = |view, label| widgets::link(url(visit, view, &group.group_id), label);
    html! {
        @match group.protocol_type.as_str() {
            "streams" => { (link("topology", "Topology")) " · " }
            "share" => { (link("in-flight", "In flight")) " · " }
            _ => {}
        }
        (link("members", "Members"))
        @if may_change(visit, Operation::Read, &group.group_id) { " · " (link("reset", "Reset")) }
    }
}
