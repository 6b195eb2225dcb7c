//! Groups of all four types. Their ids can be any text, so they travel in the query.

mod delete;
mod drawing;
mod in_flight;
mod lag;
mod list;
mod members;
mod reset;
mod topology;

use admin::groups::GroupType;
use admin::groups::describe::{self, Described};
use admin::ownership::Owner;
use protocol::access::{Operation, Resource};

use super::deliveries;
use crate::page::Page;
use crate::prelude::*;
pub(super) use list::of_topic;

/// From the best to the worst, as coordinators rank them.
const VERDICTS: [&str; 8] =
    ["fine", "unknown", "slow", "blocked", "stalled", "stopped", "out-of-range", "losing-data"];

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/groups", list::show),
        Route::get("/groups/show", lag::show),
        Route::get("/groups/members", members::show),
        Route::get("/groups/topology", topology::show),
        Route::get("/groups/in-flight", in_flight::show),
        Route::get("/groups/reset", reset::show),
        Route::post("/groups/reset", reset::apply).with_large_form(),
        Route::get("/groups/delete", delete::show),
        Route::post("/groups/delete", delete::apply),
        Route::form("/groups/delete-offsets", delete::offsets),
        Route::style(drawing::STYLE, include_str!("../../assets/topology.css")),
    ]
}

fn url(visit: &Visit, view: &str, id: &str) -> Url {
    visit.url("/groups").segment(view).with("id", id)
}

/// The group that the URL names.
async fn requested(visit: &Visit) -> Result<Described, Problem> {
    Ok(Box::pin(describe::existing(visit.client(), visit.param("id"))).await?)
}

/// The heading and tabs of all pages of a group.
fn page<'a>(visit: &'a Visit, group: &Described) -> Page<'a> {
    let view = |view| url(visit, view, &group.name);
    let page = visit.page(&group.name).crumb("Groups", visit.url("/groups"));
    let page = page.tab("Lag", view("show")).tab("Members", view("members"));
    let mut page = match group.kind {
        GroupType::Streams => page.tab("Topology", view("topology")),
        GroupType::Share => page.tab("In flight", view("in-flight")),
        GroupType::Classic | GroupType::Consumer => page,
    };
    if may_change(visit, Operation::Read, &group.name) {
        page = page.tab("Reset offsets", view("reset"));
    }
    if may_change(visit, Operation::Delete, &group.name) {
        page = page
            .menu_item("Delete offsets of a topic", view("delete-offsets"))
            .menu_item("Delete", view("delete"));
    }
    page.actions(html! {
        (widgets::badge(Tone::Neutral, format!("{} group", group.kind.name())))
        (widgets::badge(Tone::Neutral, &group.state))
    })
}

fn owner(visit: &Visit, group: &str) -> Option<Owner> {
    Owner::of_group(&visit.unfiltered_image(), group)
}

fn may_change(visit: &Visit, operation: Operation, group: &str) -> bool {
    owner(visit, group).is_none() && visit.may(operation, Resource::group(group))
}

/// For the group of a delivery, it replaces the forms.
fn owner_note(visit: &Visit, group: &Described) -> Option<Markup> {
    let Some(Owner::Delivery(name)) = owner(visit, &group.name) else { return None };
    let text = html! {
        "This group belongs to the delivery " (widgets::link(deliveries::url(visit, &name), &name))
        ", and needs no members. Only a reset or deletion of the delivery changes it."
    };
    Some(widgets::note(Tone::Neutral, text))
}

/// Replaces the form for a change that only a group without members allows.
fn active_note(visit: &Visit, group: &Described, change: &str) -> Markup {
    let text = html! {
        p { strong { "This group is active." } " Stop its members before you " (change) "." }
        p { a href=(url(visit, "members", &group.name)) { "Show the members (" (group.members.len()) ")" } }
    };
    widgets::note(Tone::Warning, text)
}

pub(super) fn tone(verdict: &str) -> Tone {
    match verdict {
        "" => Tone::Neutral,
        admin::groups::lag::FINE => Tone::Good,
        "unknown" | "slow" | "blocked" | "stopped" => Tone::Warning,
        _ => Tone::Bad,
    }
}

fn verdict_badge(verdict: &str) -> Markup {
    if verdict.is_empty() {
        widgets::unknown()
    } else {
        widgets::state(tone(verdict), verdict.replace('-', " "))
    }
}
