//! The list of subjects. Only the rows of the current page load their latest version.

use std::cell::RefCell;
use std::collections::BTreeMap;

use admin::registry::{Deleted, RegistryClient, RegistryError, Version};
use futures_util::future::join_all;
use schemas::Format;

use super::{describe, id_url, is_external, subject_url};
use crate::config::REGISTRY_URL;
use crate::prelude::*;

const CONCURRENT_REQUESTS: usize = 10;

struct Latest {
    version: i32,
    id: i32,
    format: Format,
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let Some(registry) = crate::messages::registry::of(&visit) else { return without_registry(&visit) };
    let deleted = Deleted::included_if(visit.param("deleted") == "true");
    let mut subjects = registry.subjects(None, Deleted::Hidden).await?;
    if deleted == Deleted::Included {
        let live = std::mem::replace(&mut subjects, registry.subjects(None, deleted).await?);
        subjects.retain(|subject| live.binary_search(subject).is_err());
    }
    let shown = shown_subjects(&visit, &subjects);
    let latest =
        visit.part("Latest versions", load_latest(&registry, &shown, deleted)).await.unwrap_or_default();
    let cell = |subject: &str, show: &dyn Fn(&Latest) -> Markup| {
        latest.get(subject).map_or_else(widgets::unknown, show)
    };
    let name = |subject: &&str| widgets::link(subject_url(&visit, subject), subject);
    let id =
        |subject: &&str| cell(subject, &|it| html! { a href=(id_url(&visit, it.id, subject)) { (it.id) } });
    let empty = match deleted {
        Deleted::Hidden => "No subjects. Serializers register their schemas when they first produce.",
        Deleted::Included => "No subject is soft-deleted.",
    };
    let table = table(&visit, &subjects, name)
        .empty(empty)
        .column(Column::new("Format", |subject: &&str| {
            cell(subject, &|it| html! { span.nowrap { (it.format.to_string()) } })
        }))
        .column(Column::number("Version", |subject: &&str| cell(subject, &|it| html! { (it.version) })))
        .column(Column::number("Id", id));
    let lookup = html! {
        div.row {
            input.schema-id name="id" required aria-label="Schema id or GUID" placeholder="Id or GUID" autocomplete="off";
            button { "Find" }
        }
    };
    let actions = html! {
        (form::get(visit.url("/schemas/ids"), lookup))
        @if !is_external(&visit) { a.button.primary href=(visit.url("/schemas/register")) { "Register schema" } }
    };
    let mut page = visit.page("Schemas").actions(actions).tab("Subjects", visit.url("/schemas"));
    page = page.tab("Soft-deleted", visit.url("/schemas").with("deleted", true));
    if !is_external(&visit) {
        page = page.tab("Compatibility", visit.url("/schemas/compatibility"));
    }
    page.body(table.render())
}

fn table<'a>(
    visit: &'a Visit,
    subjects: &'a [String],
    name: impl Fn(&&'a str) -> Markup + 'a,
) -> Table<'a, &'a str> {
    Table::new(visit, "Subjects", subjects.iter().map(String::as_str))
        .filter(|subject| subject)
        .column(Column::new("Subject", name).sorted(|a, b| a.cmp(b)))
}

/// The subjects that remain after the table has filtered, sorted and paged them.
fn shown_subjects(visit: &Visit, subjects: &[String]) -> Vec<String> {
    let shown = RefCell::new(Vec::new());
    let collect = |subject: &&str| {
        shown.borrow_mut().push((*subject).to_owned());
        Markup::default()
    };
    table(visit, subjects, collect).render();
    shown.into_inner()
}

async fn load_latest(
    registry: &RegistryClient,
    subjects: &[String],
    deleted: Deleted,
) -> Result<BTreeMap<String, Latest>, String> {
    let mut latest = BTreeMap::new();
    for chunk in subjects.chunks(CONCURRENT_REQUESTS) {
        let requests: Vec<_> =
            chunk.iter().map(|subject| registry.version(subject, Version::Latest, deleted)).collect();
        for (found, subject) in join_all(requests).await.into_iter().zip(chunk) {
            match found {
                Ok(it) => {
                    latest.insert(
                        subject.clone(),
                        Latest { version: it.version, id: it.id, format: it.definition.format },
                    );
                }
                Err(RegistryError::InvalidRequest(_) | RegistryError::Rejected { status: 404, .. }) => {}
                Err(error) => return Err(describe(error)),
            }
        }
    }
    Ok(latest)
}

fn without_registry(visit: &Visit) -> Outcome {
    visit.page("Schemas").body(html! {
        div.card.narrow.stack {
            h2 { "This cluster has no schema registry" }
            p { "To try the built-in registry, start the server with:" }
            (widgets::command("weir server --dev"))
            p { "In a cluster, give each broker an address for it:" }
            (widgets::command("weir.registry.address=HOST:8081"))
            p { "To read a registry that you already run, set:" }
            (widgets::command(format!("{REGISTRY_URL}=URL")))
        }
    })
}
