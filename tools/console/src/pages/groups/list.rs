//! The list of groups, with the worst verdict and the largest lag first.

use std::cmp::Reverse;

use admin::groups::Listing;
use admin::groups::lag::{self, Total};
use protocol::messages::ListGroupsRequest;
use protocol::messages::list_groups_response::ListedGroup;

use super::{tone, url, verdict_badge};
use crate::cells::{names, numbers, optional};
use crate::prelude::*;

const TYPES: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];
/// A longer list does not update itself, because each update measures the lag of all groups.
const REFRESHED_GROUPS_MAX: usize = 1000;

struct Row {
    group: ListedGroup,
    total: Total,
    tone: Tone,
}

pub(super) async fn show(visit: Visit) -> Outcome {
    visit.check_coordinators("Groups", protocol::InternalTopic::ConsumerOffsets);
    // Lag depends on partition leaders. If they are slow, the page still shows the groups.
    let listing = Listing::read(visit.client(), &ListGroupsRequest::default()).await?;
    let with_lag = visit.part("Lag", Listing::read(visit.client(), &lag::request(&[]))).await;
    let Listing { groups, missing } = with_lag.unwrap_or(listing);
    missing.iter().for_each(|why| visit.missing("Groups", why));
    groups
        .iter()
        .filter_map(|(_, group)| lag::missing(group))
        .take(3)
        .for_each(|why| visit.missing("Lag", &why));
    let mut page = visit.page("Groups").tab("All", visit.url("/groups"));
    for name in TYPES {
        page = page.tab(name, visit.url("/groups").with("type", name.to_lowercase()));
    }
    if groups.len() <= REFRESHED_GROUPS_MAX {
        page = page.refreshing();
    }
    let wanted = visit.param("type");
    let mut rows: Vec<Row> = groups
        .into_iter()
        .filter(|(_, group)| wanted.is_empty() || group.group_type.eq_ignore_ascii_case(wanted))
        .map(|(_, group)| Row { total: Total::of(&group.lags), tone: tone(&group.verdict), group })
        .collect();
    rows.sort_by_cached_key(|row| Reverse((row.tone, row.total.records)));
    page.body(html! { @if !rows.is_empty() { (totals(&rows)) } (table(&visit, rows)) })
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
            (widgets::stat("Lag", optional(records.map(format::count)), "unread messages"))
            (widgets::stat("Oldest unread", optional(age_ms.map(format::duration)), "in any group"))
        }
    }
}

fn table(visit: &Visit, rows: Vec<Row>) -> Markup {
    let name = |row: &Row| widgets::link(url(visit, "show", &row.group.group_id), &row.group.group_id);
    Table::new(visit, "Groups", rows)
        .filter(|row| row.group.group_id.as_str())
        .column(Column::new("Name", name).sorted(|a, b| a.group.group_id.cmp(&b.group.group_id)))
        .column(
            Column::new("Verdict", |r: &Row| verdict_badge(&r.group.verdict))
                .sorted(|a, b| b.tone.cmp(&a.tone)),
        )
        .column(names("Type", |r: &Row| r.group.group_type.as_str()))
        .column(names("State", |r: &Row| r.group.group_state.as_str()))
        .column(numbers("Members", format::count, |r: &Row| {
            lag::is_reported(&r.group).then_some(r.group.members.into())
        }))
        .column(numbers("Lag", format::count, |r: &Row| r.total.records))
        .column(numbers("Oldest unread", format::duration, |r: &Row| r.total.age_ms))
        .column(Column::number("Actions", |r: &Row| shortcuts(visit, &r.group)))
        .empty(widgets::sentence("No groups. `weir consume TOPIC --group NAME` starts a consumer group."))
        .render()
}

fn shortcuts(visit: &Visit, group: &ListedGroup) -> Markup {
    let link = |view, label| widgets::link(url(visit, view, &group.group_id), label);
    html! {
        @match group.protocol_type.as_str() {
            "streams" => { (link("topology", "Topology")) " · " }
            "share" => { (link("in-flight", "In flight")) " · " }
            _ => {}
        }
        (link("members", "Members")) " · " (link("reset", "Reset"))
    }
}
