//! The subjects and schemas of the registry. The registry applies the user's permissions to each request.

mod changes;
mod list;
mod subject;
mod text;

use admin::registry::{RegistryClient, RegistryError};
use axum::http::StatusCode;

use crate::messages::registry::is_external;
use crate::page::Page;
use crate::prelude::*;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/schemas", list::show),
        Route::get("/schemas/ids", subject::by_id),
        Route::get("/schemas/ids/{id}", subject::by_id),
        Route::get("/schemas/subjects/{subject}", subject::show),
        Route::get("/schemas/subjects/{subject}/differences", subject::differences),
        Route::get("/schemas/subjects/{subject}/sample", subject::sample),
        Route::get("/schemas/register", changes::register),
        Route::post("/schemas/register", changes::register).with_large_form(),
        Route::get("/schemas/subjects/{subject}/register", changes::register),
        Route::post("/schemas/subjects/{subject}/register", changes::register).with_large_form(),
        Route::form("/schemas/compatibility", changes::global_level),
        Route::form("/schemas/subjects/{subject}/compatibility", changes::subject_level),
        Route::form("/schemas/subjects/{subject}/delete", changes::delete),
    ]
}

fn registry(visit: &Visit) -> Result<RegistryClient, Problem> {
    crate::messages::registry::of(visit).ok_or_else(|| {
        Problem::not_found("This cluster has no schema registry. Set `weir.registry.address` to start one.")
    })
}

fn page(visit: &Visit, title: impl std::fmt::Display) -> Page<'_> {
    visit.page(title).crumb("Schemas", visit.url("/schemas"))
}

fn subject_url(visit: &Visit, subject: &str) -> Url {
    visit.url("/schemas/subjects").segment(subject)
}

/// A numeric id is unique only within the context of its subject.
fn id_url(visit: &Visit, id: i32, subject: &str) -> Url {
    match admin::registry::context_prefix(subject) {
        "" => visit.url("/schemas/ids").segment(id),
        context => visit.url("/schemas/ids").segment(id).with("context", context),
    }
}

fn version_link(visit: &Visit, subject: &str, version: i32) -> Markup {
    let url = subject_url(visit, subject).with("version", version);
    html! { (widgets::link(url, subject)) " " span.muted.nowrap { "version " (version) } }
}

fn describe(error: RegistryError) -> String {
    Problem::from(error).text
}

impl From<RegistryError> for Problem {
    fn from(error: RegistryError) -> Problem {
        let status = match error.status() {
            Some(401 | 403) => StatusCode::FORBIDDEN,
            Some(404) => StatusCode::NOT_FOUND,
            _ if error.is_transient() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        let text =
            if let RegistryError::Rejected { message, .. } = error { message } else { error.to_string() };
        Problem { status, text: missing_permission(&text).unwrap_or(text) }
    }
}

/// Rewrites a refusal of the built-in registry in the words of the other pages.
fn missing_permission(refusal: &str) -> Option<String> {
    let (operation, rest) = refusal.strip_prefix("User is denied operation ")?.split_once(' ')?;
    let resource = match rest.split_once(" needs an ACL for ").and_then(|(_, acl)| acl.split_once(':')) {
        Some(("TOPIC", topic)) => format!("the topic {topic}"),
        Some(("CLUSTER", _)) => "the cluster".to_owned(),
        None if rest.starts_with("on every subject of the schema ") => {
            "a topic that uses this schema".to_owned()
        }
        _ => return None,
    };
    Some(format!("You need the {} permission on {resource}.", operation.to_uppercase()))
}
