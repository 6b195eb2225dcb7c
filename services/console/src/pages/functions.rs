//! The functions of both kinds, with their calls and errors. A link names a function by its group, which is unique.

use admin::Remarks;
use admin::functions::{self, Function, Kind};
use protocol::access::Operation;
use protocol::history::Measure;

use super::deliveries::{self, last_error, state_badge};
use crate::cells::{group_link, names, numbers, optional, some_of, topic_link};
use crate::chart::{self, Unit};
use crate::history::{History, Query};
use crate::page::Page;
use crate::prelude::*;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/functions", list), Route::get("/functions/show", show)]
}

async fn read(visit: &Visit) -> Result<Vec<Function>, Problem> {
    visit.check_coordinators("Functions", protocol::InternalTopic::ConsumerOffsets);
    let mut remarks = Remarks::default();
    let all = Box::pin(functions::list(visit.client(), &mut remarks)).await?;
    remarks.failures.iter().for_each(|why| visit.missing("Functions", why));
    Ok(all)
}

/// Each update needs a request for each group, so a page that was slow does not update itself.
fn page<'a>(visit: &'a Visit, title: &str) -> Page<'a> {
    if visit.time_left().is_zero() { visit.page(title) } else { visit.page(title).refreshing() }
}

async fn list(visit: Visit) -> Outcome {
    let rows = read(&visit).await?;
    let name = |row: &Function| widgets::link(visit.url("/functions/show").with("id", &row.group), &row.name);
    let table = Table::new(&visit, "Functions", rows)
        .filter(|row| &row.name)
        .column(Column::new("Name", name).sorted(|a, b| a.name.cmp(&b.name)))
        .column(Column::new("State", |row: &Function| state_badge(row.state)).sorted(|a, b| a.state.cmp(&b.state)))
        .column(names("Kind", |row: &Function| row.kind.name()).secondary())
        .column(Column::new("Topics", |row: &Function| some_of(&row.topics)).secondary())
        .column(numbers("Lag", format::count, |row: &Function| row.lag))
        .column(numbers("Calls", format::count, |row: &Function| row.calls.try_into().ok()).secondary())
        .column(numbers("Errors", format::count, |row: &Function| row.failed_calls.try_into().ok()))
        .column(numbers("Given up", format::count, |row: &Function| row.given_up.try_into().ok()).secondary())
        .empty(widgets::sentence(
            "No functions. `weir function run` starts a handler on your machine, and a mapping calls one behind a URL.",
        ));
    let create = html! {
        @if deliveries::may_create(&visit) { a.button.primary href=(visit.url("/delivery/new/function")) { "Create mapping" } }
    };
    page(&visit, "Functions").actions(create).body(table.render())
}

async fn show(visit: Visit) -> Outcome {
    let group = visit.param("id");
    let function = read(&visit).await?.into_iter().find(|function| function.group == group);
    let function =
        function.ok_or_else(|| Problem::not_found(format!("No function was found in group {group}.")))?;
    let history = History::read(visit.client(), &[Query::whole(Measure::GroupLag, group)]).await;
    history.missing.iter().for_each(|why| visit.missing("Chart", why));
    let line = history.line("Unread records", Measure::GroupLag, group);
    let mut page = page(&visit, &function.name).crumb("Functions", visit.url("/functions"));
    if function.kind == Kind::Mapping && deliveries::may(&visit, Operation::AlterConfigs, &function.name) {
        page = page.actions(widgets::button(deliveries::url(&visit, &function.name).segment("edit"), "Edit"));
    }
    page.body(html! {
        @if let Some(why) = &function.error {
            @let text = html! { strong { "This function is " (function.state.name()) ": " } (widgets::sentence(why)) };
            (widgets::note(deliveries::tone(function.state), text))
        }
        (totals(&function))
        (facts(&visit, &function))
        (chart::ranges(&visit))
        (chart::render(&visit, "Lag", Unit::Records, &[line]))
    })
}

fn totals(function: &Function) -> Markup {
    let noun = if function.kind == Kind::Mapping { "task" } else { "running command" };
    html! {
        div.stats {
            (widgets::stat("State", state_badge(function.state), format::counted(function.copies, noun)))
            (widgets::stat("Lag", optional(function.lag.map(format::count)), "unread records"))
            (widgets::stat("Calls", format::count(function.calls), "since its start"))
            (widgets::stat("Errors", format::count(function.failed_calls), "failed calls"))
            (widgets::stat("Records", format::count(function.records), "finished"))
            (widgets::stat("Given up", format::count(function.given_up), "records"))
        }
    }
}

fn facts(visit: &Visit, function: &Function) -> Markup {
    let mut facts = match &function.url {
        Some(url) => vec![
            ("Topics", some_of(&function.topics)),
            ("Handler", widgets::name(url)),
            ("Delivery", widgets::link(deliveries::url(visit, &function.name), &function.name)),
        ],
        None => vec![
            ("Topics", html! { div.row { @for topic in &function.topics { (topic_link(visit, topic)) } } }),
            ("Handler", widgets::sentence("A process of `weir function run`, which prints its log")),
        ],
    };
    facts.push(("Group", group_link(visit, &function.group)));
    facts.push(("Last error", last_error(function.last_error.as_ref())));
    widgets::facts(facts)
}
