//! The audit log, read from its topic with the user's rights.

mod changes;

use std::sync::Arc;

use axum::http::StatusCode;
use protocol::batch::Record;

use super::messages::listing::Listing;
use super::messages::{content, search_form};
use crate::html::form::Field;
use crate::messages::decode::json::{self, Kind};
use crate::messages::decode::{Decoded, Decoder};
use crate::prelude::*;
use crate::topic::Topic;

const TITLE: &str = "Audit log";
const DETAIL_BYTES_MAX: usize = 240;
/// The names of the events in the log, with their labels.
const EVENTS: [(&str, &str, Tone); 5] = [
    ("change", "Change", Tone::Neutral),
    ("refusal", "Denied", Tone::Bad),
    ("log-in", "Failed authentication", Tone::Warning),
    ("session", "Console log-in", Tone::Neutral),
    ("access", "Record access", Tone::Neutral),
];

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::form("/audit", show)]
}

async fn show(visit: Visit) -> Outcome {
    let name = visit.settings().string("weir.audit.topic");
    if name.is_empty() {
        let text = "To see the audit log here, set `weir.audit.file` and `weir.audit.topic` on all nodes.";
        return visit.page(TITLE).body(widgets::empty(widgets::sentence(text)));
    }
    let topic = match Topic::load(&visit, &name).await {
        Ok(topic) => topic,
        // The usual message would reveal the name of the topic.
        Err(problem) if problem.status == StatusCode::FORBIDDEN => {
            return Err(Problem::denied("You need the READ permission on the topic of the audit log."));
        }
        Err(problem) if problem.status == StatusCode::NOT_FOUND => {
            return visit.page(TITLE).body(widgets::empty("No event has been recorded yet."));
        }
        Err(problem) => return Err(problem),
    };
    let mut events = vec![(String::new(), "All")];
    events.extend(EVENTS.map(|(event, label, _)| (format!("event={event}"), label)));
    let fields = html! {
        div.row {
            (Field::new(&visit, "text", "Text").hint("A user, address, request or resource").text())
            (Field::new(&visit, "path", "Event").select(&events))
            (search_form::from_field(&visit))
            (search_form::buttons())
        }
    };
    let command = widgets::command(format!("weir audit verify --topic {name}"));
    let verify = html! { span.muted { "Detect modifications:" } (command) };
    let columns = &["Event", "Principal", "Address", "Request", "Details"];
    let listing = Listing {
        visit: &visit,
        topic: &topic,
        url: visit.url("/audit"),
        columns,
        cells: Arc::new(cells),
        shows_positions: false,
    };
    listing.respond(visit.page(TITLE).actions(verify), fields).await
}

fn cells(record: &Record, _: &mut Decoder) -> Markup {
    let line = Decoded::plain(record.value.as_deref());
    let names =
        ["event", "principal", "address", "request", "operation", "resource", "why", "errors", "asked"];
    let [event, principal, address, request, operation, resource, why, errors, requested] =
        json::members(line.json().unwrap_or_default(), names);
    let text = |text: &str| widgets::text(&text[..text.floor_char_boundary(DETAIL_BYTES_MAX)]);
    let details = |decoded: Decoded<'_>| content::inline(&decoded.truncated(DETAIL_BYTES_MAX));
    let known = EVENTS.into_iter().find(|(name, ..)| *name == event);
    let error = json::tokens(&errors).find(|token| token.kind == Kind::Name);
    html! {
        td {
            @if error.is_some() { (widgets::badge(Tone::Bad, "Failed change")) }
            @else if let Some((_, label, tone)) = known { (widgets::badge(tone, label)) }
            @else { (text(&event)) }
        }
        td { bdi { (text(&principal)) } }
        td.nowrap { (text(&address)) }
        td { (text(&request)) }
        td.value { div {
            @if let Some(error) = error { strong { (text(&error.unquoted().to_lowercase().replace('_', " "))) ": " } }
            (text(&operation)) " " (text(&resource)) (text(&why))
            @if let Some(change) = changes::describe(&request, &requested) {
                (text(&change)) @if change.len() > DETAIL_BYTES_MAX { "…" }
            } @else if !requested.is_empty() { (details(Decoded::plain(Some(requested.as_bytes())))) }
            @if event.is_empty() { (details(Decoded::plain(record.value.as_deref()))) }
        } }
    }
}
