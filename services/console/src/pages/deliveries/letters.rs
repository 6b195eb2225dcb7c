//! The dead letters of a delivery with their reasons, read from their topic with the user's rights.

use std::sync::Arc;

use admin::deliveries::operations;
use axum::http::StatusCode;
use protocol::batch::Record;

use super::{tabbed_page, url};
use crate::cells::topic_link;
use crate::html::form::Field;
use crate::messages::decode::{Decoder, Part};
use crate::pages::messages::listing::Listing;
use crate::pages::messages::{content, search_form};
use crate::prelude::*;
use crate::topic::Topic;

const SHOWN_BYTES_MAX: usize = 300;

pub(super) async fn show(visit: Visit) -> Outcome {
    let delivery = operations::describe(visit.client(), visit.param("name")).await?;
    let page = tabbed_page(&visit, &delivery);
    let topic = match Topic::load(&visit, &delivery.dead_letter_topic()).await {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => {
            return page.body(widgets::empty("No dead letters."));
        }
        topic => topic?,
    };
    let fields = html! {
        p {
            strong { (format::count(delivery.waiting_dead_letters)) " waiting." } " The topic "
            (topic_link(&visit, &topic.name)) " also keeps those that were sent again or dismissed."
        }
        div.row { (Field::new(&visit, "text", "Text").text()) (search_form::from_field(&visit)) (search_form::buttons()) }
    };
    let listing = Listing {
        visit: &visit,
        topic: &topic,
        url: url(&visit, &delivery.name).segment("dead-letters"),
        columns: &["Origin", "Reason", "Value"],
        cells: Arc::new(move |record: &Record, decoder: &mut Decoder| cells(&delivery.name, record, decoder)),
        shows_positions: false,
    };
    listing.respond(page, fields).await
}

/// Several deliveries can share the topic.
fn cells(delivery: &str, record: &Record, decoder: &mut Decoder) -> Markup {
    // The headers of the delivery follow the record's own.
    let header = |name: &str| {
        let found = record.headers.iter().rfind(|header| header.key == name);
        let bytes = found.and_then(|header| header.value.as_deref()).unwrap_or_default();
        String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)]).into_owned()
    };
    html! {
        td {
            (widgets::name(&["weir.topic", "weir.partition", "weir.offset"].map(header).join(":")))
            @if header("weir.delivery") != delivery { " " (widgets::badge(Tone::Neutral, "not of this delivery")) }
        }
        td.reason { (widgets::text(&header("weir.reason"))) }
        td.value { div { (content::inline(&decoder.decode(record, Part::Value).truncated(SHOWN_BYTES_MAX))) } }
    }
}
