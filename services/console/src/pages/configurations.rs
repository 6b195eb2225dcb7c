//! Configurations: their revisions, the differences between two, and when they were applied.

mod changes;

use admin::configurations::{self, Application, Catalog, Revision, RevisionId, SettingChange};
use protocol::access::Operation;

use crate::html::form::Field;
use crate::page::Page;
use crate::prelude::*;
use crate::{cells, settings};

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/configurations", list),
        Route::get("/configurations/history", history),
        Route::get("/configurations/show", show),
        Route::get("/configurations/compare", compare),
        Route::form("/configurations/store", changes::store),
        Route::form("/configurations/apply", changes::apply),
        Route::form("/configurations/rollback", changes::roll_back),
        Route::form("/configurations/delete", changes::delete),
    ]
}

fn url(visit: &Visit, action: &str, id: &RevisionId) -> Url {
    visit.url("/configurations").segment(action).with("revision", id)
}

/// The revision that a parameter names.
fn find<'a>(visit: &Visit, catalog: &'a Catalog, param: &str) -> Result<&'a Revision, Problem> {
    let text = visit.param(param);
    let found = catalog.find(text).ok().and_then(|id| catalog.revisions.iter().find(|it| it.id == id));
    found.ok_or_else(|| Problem::not_found(format!("There is no revision {text:?}.")))
}

fn label(id: Option<&RevisionId>) -> String {
    id.map_or_else(|| "no configuration".to_owned(), ToString::to_string)
}

async fn text(visit: &Visit, id: &RevisionId) -> Result<String, Problem> {
    let file = configurations::file(visit.client(), id).await?;
    Ok(configurations::text_of(&file).replace("\r\n", "\n"))
}

fn sub_page(visit: &Visit, title: impl std::fmt::Display) -> Page<'_> {
    visit.page(title).crumb("Configurations", visit.url("/configurations"))
}

fn tabbed_page<'a>(visit: &'a Visit, catalog: &Catalog) -> Page<'a> {
    let page = visit.page("Configurations").tab("Revisions", visit.url("/configurations"));
    page.tab("History", visit.url("/configurations/history")).actions(html! {
        @if visit.may_on_cluster(Operation::AlterConfigs) {
            (widgets::button(visit.url("/configurations/store"), "Store a revision"))
            @if catalog.previous().is_ok() { (widgets::button(visit.url("/configurations/rollback"), "Roll back")) }
        }
    })
}

fn state(catalog: &Catalog, id: &RevisionId) -> Markup {
    match catalog.applied() == Some(id) {
        true => widgets::badge(Tone::Good, "applied"),
        false => widgets::state(Tone::Neutral, "stored"),
    }
}

async fn list(visit: Visit) -> Outcome {
    let mut catalog = configurations::catalog(visit.client()).await?;
    let mut revisions = std::mem::take(&mut catalog.revisions);
    revisions.sort_by(|a, b| a.id.name.cmp(&b.id.name).then(b.id.number.cmp(&a.id.number)));
    let link = |it: &Revision| widgets::link(url(&visit, "show", &it.id), &it.id.to_string());
    let created = Column::new("Created", |it: &Revision| visit.time(it.created_ms));
    let table = Table::new(&visit, "Revisions", revisions)
        .filter(|it| &it.id.name)
        .column(Column::new("Revision", link))
        .column(Column::new("State", |it: &Revision| state(&catalog, &it.id)))
        .column(created.sorted(|a, b| a.created_ms.cmp(&b.created_ms)).secondary())
        .column(cells::names("User", |it: &Revision| &it.user).secondary())
        .column(Column::new("Description", |it: &Revision| widgets::text(&it.description)).secondary())
        .empty("No configurations. A configuration is a properties file with defaults for all brokers.")
        .render();
    tabbed_page(&visit, &catalog).body(table)
}

async fn history(visit: Visit) -> Outcome {
    let catalog = configurations::catalog(visit.client()).await?;
    let page = tabbed_page(&visit, &catalog);
    let changes = |it: &Application| {
        html! {
            @if it.changes.is_empty() { span.muted { "none" } }
            @for SettingChange { name, before, after } in &it.changes {
                div { (widgets::name(name)) ": " (value(name, before.as_deref())) " → " (value(name, after.as_deref())) }
            }
        }
    };
    let table = Table::new(&visit, "History", catalog.history.into_iter().rev())
        .column(Column::new("Time", |it: &Application| visit.time(it.time_ms)))
        .column(cells::names("User", |it: &Application| &it.user))
        .column(Column::new("Revision", |it: &Application| widgets::name(&label(it.after.as_ref()))))
        .column(Column::new("Changes", changes))
        .empty("No revision was applied yet.")
        .render();
    page.body(table)
}

async fn show(visit: Visit) -> Outcome {
    let catalog = configurations::catalog(visit.client()).await?;
    let Revision { id, created_ms, user, description } = find(&visit, &catalog, "revision")?;
    let text = text(&visit, id).await?;
    let previous = RevisionId { name: id.name.clone(), number: (id.number - 1).max(1) };
    let other = catalog.applied().filter(|applied| *applied != id).unwrap_or(&previous);
    let may_change = visit.may_on_cluster(Operation::AlterConfigs);
    let mut page = sub_page(&visit, id).actions(html! {
        @if catalog.revisions.len() > 1 { (widgets::button(url(&visit, "compare", id).with("before", other), "Compare")) }
        @if may_change {
            (widgets::button(url(&visit, "store", id), "New revision"))
            (widgets::button(url(&visit, "apply", id), "Apply"))
        }
    });
    if may_change {
        page = page.menu_item("Delete", url(&visit, "delete", id));
    }
    let facts =
        [("State", state(&catalog, id)), ("Created", visit.time(*created_ms)), ("User", widgets::name(user))];
    let description = (!description.is_empty()).then(|| ("Description", widgets::text(description)));
    page.body(html! {
        div.card { (widgets::facts(facts.into_iter().chain(description))) }
        pre.card { (widgets::text(&text)) }
    })
}

async fn compare(visit: Visit) -> Outcome {
    let catalog = configurations::catalog(visit.client()).await?;
    let (before, after) = (find(&visit, &catalog, "before")?, find(&visit, &catalog, "revision")?);
    let changes = configurations::compare(visit.client(), &before.id, &after.id).await?;
    let options = Vec::from_iter(catalog.revisions.iter().map(|it| (it.id.to_string(), it.id.to_string())));
    let fields = html! {
        div.row {
            (Field::new(&visit, "before", "Before").select(&options))
            (Field::new(&visit, "revision", "After").select(&options))
            button { "Compare" }
        }
    };
    sub_page(&visit, "Compare revisions").body(html! {
        (form::get(visit.url("/configurations/compare"), fields))
        (differences(&visit, changes))
    })
}

fn value(name: &str, value: Option<&str>) -> Markup {
    html! { @if value.is_some() { (settings::value(name, value)) } @else { span.muted { "not set" } } }
}

fn differences(visit: &Visit, changes: Vec<SettingChange>) -> Markup {
    Table::new(visit, "Changed settings", changes)
        .column(cells::names("Setting", |it: &SettingChange| &it.name))
        .column(Column::new("Before", |it: &SettingChange| value(&it.name, it.before.as_deref())))
        .column(Column::new("After", |it: &SettingChange| value(&it.name, it.after.as_deref())))
        .empty("No setting differs.")
        .render()
}
