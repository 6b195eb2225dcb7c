//! The messages of a topic: the list with its search form, and the routes of the pages for single messages.

pub(super) mod content;
mod copy;
mod detail;
pub(super) mod listing;
mod produce;
mod progress;
pub(super) mod search_form;
mod start;

use protocol::batch::Record;

use super::topics::tabbed_page;
use crate::messages::HEADERS_MAX;
use crate::messages::decode::{Decoded, Schemas};
use crate::prelude::*;
use crate::topic::Topic;
use listing::Listing;
pub(super) use start::parse_time;

const SCRIPT: &str = "/assets/messages.js";
const STYLE: &str = "/assets/messages.css";

const KEY_PREVIEW_BYTES: usize = 60;
const VALUE_PREVIEW_BYTES: usize = 240;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::script(SCRIPT, include_str!("../../assets/messages.js")),
        Route::style(STYLE, include_str!("../../assets/messages.css")),
        Route::get("/topics/{topic}", list),
        Route::post("/topics/{topic}", list),
        Route::get("/topics/{topic}/messages/{partition}/{offset}", detail::show),
        Route::get("/topics/{topic}/messages/{partition}/{offset}/{part}", detail::download),
        Route::get("/topics/{topic}/produce", produce::page),
        Route::post("/topics/{topic}/produce", produce::page).with_large_form(),
        Route::get("/topics/{topic}/copy", copy::page),
        Route::post("/topics/{topic}/copy", copy::page),
    ]
}

async fn list(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let listing = Listing {
        visit: &visit,
        topic: &topic,
        url: topic.url(&visit),
        columns: &["Key", "Value", "Format"],
        cells,
        shows_positions: true,
    };
    listing.respond(tabbed_page(&visit, &topic), search_form::fields(&visit)).await
}

fn cells(record: &Record, schemas: &mut Schemas) -> Markup {
    let key = Decoded::new(record.key.as_deref(), schemas).truncated(KEY_PREVIEW_BYTES);
    let value = Decoded::new(record.value.as_deref(), schemas).truncated(VALUE_PREVIEW_BYTES);
    html! {
        td.key { (content::inline(&key)) }
        td.value { div { (content::inline(&value)) } }
        td.format.muted {
            @if value.size_bytes > 0 { (content::description(&value)) }
            @if let Some(problem) = &value.problem { div title=(problem) { "not decoded" } }
            @if record.headers.len() > HEADERS_MAX { div { "over " (format::counted(HEADERS_MAX, "header")) } }
            @else if !record.headers.is_empty() { div { (format::counted(record.headers.len(), "header")) } }
        }
    }
}
