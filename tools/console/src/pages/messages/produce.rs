//! The form that produces one message.

use axum::response::Response;
use protocol::access::Operation;

use crate::html::form::Field;
use crate::messages::decode::{hex, json};
use crate::messages::filter::{parse_bytes, parse_header};
use crate::messages::write::{Message, Writer};
use crate::messages::{HEADERS_MAX, fit};
use crate::pages::topics::sub_page;
use crate::prelude::*;
use crate::topic::{Topic, message_url};
use crate::workers;

const FORMATS: [(&str, &str); 4] =
    [("text", "Text"), ("json", "JSON (validated)"), ("hex", "Hex"), ("null", "Null (tombstone)")];

pub(super) async fn page(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let field = |name, label| Field::new(&visit, name, label);
    let fields = html! {
        (field("key", "Key").hint("Text, or bytes as `hex:00ff`. Leave it blank for a null key.").text())
        (field("value", "Value").area())
        (field("format", "Format of the value").select(&FORMATS))
        (field("headers", "Headers").hint("One `name=value` per line. A name alone has a null value.").area())
        (field("partition", "Partition").hint("Leave it blank to select the partition by the key.").number())
    };
    let (page, mut warnings) = (sub_page(&visit, &topic, "Produce a message"), Vec::new());
    let problem = match visit.is_post() {
        true => match Box::pin(produce(&visit, &topic, &mut warnings)).await {
            Ok(Some(done)) => return Ok(done),
            result => result.err(),
        },
        false => None,
    };
    let fields = html! {
        (form::warnings("Nothing has been produced yet.", &warnings))
        (fields)
        div.row { (form::submit("Produce")) @if !warnings.is_empty() { (form::anyway("Produce anyway")) } }
    };
    page.problem(problem)
        .body(html! { div.card.narrow { (form::post(topic.url(&visit).segment("produce"), fields)) } })
}

/// None if the user must first confirm `warnings`.
async fn produce(
    visit: &Visit,
    topic: &Topic,
    warnings: &mut Vec<String>,
) -> Result<Option<Response>, Problem> {
    topic.require(Operation::Write)?;
    let partition = Some(visit.param("partition").trim()).filter(|text| !text.is_empty());
    let partition = partition.map(|text| topic.parse_partition(text)).transpose()?;
    let owned = visit.clone();
    let message = workers::run(visit, move || message(&owned)).await??;
    if !visit.is_confirmed() {
        *warnings = fit::warnings(visit, topic, &message, partition).await;
        if !warnings.is_empty() {
            return Ok(None);
        }
    }
    let (partition, offset) =
        Writer::open(visit, &topic.name).await?.write(visit, partition, message).await?;
    let next = if topic.allows(Operation::Read) {
        message_url(visit, &topic.name, partition, offset)
    } else {
        visit.here()
    };
    visit.done(next, format!("Produced the message to partition {partition} at offset {offset}.")).map(Some)
}

fn message(visit: &Visit) -> Result<Message, String> {
    // Browsers submit each line break as CR LF.
    let text = visit.param("value").replace("\r\n", "\n");
    let value = match visit.param("format") {
        "null" if text.is_empty() => None,
        "null" => {
            return Err("A tombstone has no value. Clear the value or select another format.".to_owned());
        }
        "hex" => Some(hex::parse(&text)?.into()),
        "json" => {
            json::check_document(&text)
                .map_err(|why| format!("The value is not a JSON object or array: {why}."))?;
            Some(text.into())
        }
        _ => Some(text.into()),
    };
    let key = Some(visit.param("key")).filter(|key| !key.is_empty()).map(parse_bytes).transpose()?;
    let headers = visit.param("headers").lines().filter(|line| !line.is_empty());
    if headers.clone().count() > HEADERS_MAX {
        return Err(format!("The console produces at most {HEADERS_MAX} headers."));
    }
    Ok(Message {
        key: key.map(Into::into),
        value,
        headers: headers.map(parse_header).collect::<Result<_, _>>()?,
    })
}
