//! The messages of a topic: the list with its search form, and the routes of the pages for single messages.

pub(super) mod content;
mod copy;
mod detail;
mod export;
pub(super) mod listing;
mod produce;
mod progress;
pub(super) mod search_form;
mod start;

use std::sync::Arc;

use protocol::batch::Record;

use super::topics::tabbed_page;
use crate::messages::HEADERS_MAX;
use crate::messages::decode::{Decoded, Decoder, Format, Part};
use crate::messages::json_path::PreviewField;
use crate::prelude::*;
use crate::topic::Topic;
use listing::Listing;
pub(super) use start::parse_time;

const LIST_SCRIPT: &str = "/assets/messages.js";
pub(super) const CONTROLS_SCRIPT: &str = "/assets/messages.controls.js";

const KEY_PREVIEW_BYTES: usize = 60;
const VALUE_PREVIEW_BYTES: usize = 240;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::script(LIST_SCRIPT, include_str!("../../assets/messages.js")),
        Route::script(CONTROLS_SCRIPT, include_str!("../../assets/messages.controls.js")),
        Route::form("/topics/{topic}", list),
        Route::get("/topics/{topic}/messages/{partition}/{offset}", detail::show),
        Route::get("/topics/{topic}/messages/{partition}/{offset}/{part}", detail::download),
        Route::form("/topics/{topic}/export", export::download),
        Route::get("/topics/{topic}/produce", produce::page),
        Route::post("/topics/{topic}/produce", produce::page).with_large_form(),
        Route::form("/topics/{topic}/copy", copy::page),
    ]
}

async fn list(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    // The listing reports invalid fields.
    let fields = search_form::preview_fields(&visit).unwrap_or_default();
    let labels: Vec<String> = fields.iter().map(|field| field.label.clone()).collect();
    let mut columns = vec!["Key"];
    columns.extend(labels.iter().map(String::as_str));
    columns.extend(fields.is_empty().then_some("Value").into_iter().chain(["Format"]));
    let owned = visit.clone();
    let listing = Listing {
        visit: &visit,
        topic: &topic,
        url: topic.url(&visit),
        columns: &columns,
        cells: Arc::new(move |record, decoder| cells(&owned, &fields, record, decoder)),
        shows_positions: true,
    };
    listing.respond(tabbed_page(&visit, &topic), search_form::fields(&visit, &topic)).await
}

fn cells(visit: &Visit, fields: &[PreviewField], record: &Record, decoder: &mut Decoder) -> Markup {
    let value = decoder.decode(record, Part::Value);
    let key = decoder.decode(record, Part::Key).truncated(KEY_PREVIEW_BYTES);
    let field_cell = |found: Option<&str>| {
        let found =
            found.map(|json| Decoded { format: Format::Json, ..Decoded::plain(Some(json.as_bytes())) });
        found.map_or_else(widgets::unknown, |found| content::inline(&found.truncated(KEY_PREVIEW_BYTES)))
    };
    let preview = value.json().filter(|_| !fields.is_empty()).map(|json| {
        html! { @for field in fields { td.preview data-label=(field.label) { (field_cell(field.value(json))) } } }
    });
    let value = value.truncated(VALUE_PREVIEW_BYTES);
    html! {
        td.key { (content::inline(&key)) }
        @if let Some(preview) = preview { (preview) } @else {
            td.value colspan=[(fields.len() > 1).then_some(fields.len())] { div { (content::inline(&value)) } }
        }
        td.format.muted {
            @if !value.content.is_empty() { (content::description(visit, Part::Value, &value, false)) }
            @if let Some(problem) = &value.problem { div title=(problem) { "not decoded" } }
            @if record.headers.len() > HEADERS_MAX { div { "over " (format::counted(HEADERS_MAX, "header")) } }
            @else if !record.headers.is_empty() { div { (format::counted(record.headers.len(), "header")) } }
        }
    }
}
