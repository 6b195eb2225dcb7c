//! One message with its key, value and headers, as a page or inside the list, and its downloads.

use std::sync::Arc;

use bytes::Bytes;
use protocol::access::Operation;
use protocol::batch::Record;

use super::{CONTROLS_SCRIPT, content, search_form};
use crate::messages::HEADERS_MAX;
use crate::messages::dead_letter::Origin;
use crate::messages::decode::{Choice, Decoded, Decoder, Format, Part, big_endian, json};
use crate::messages::export::Layout;
use crate::messages::filter::format_bytes;
use crate::messages::read::{self, Query, Start};
use crate::messages::scan::Limits;
use crate::messages::source::{Selected, Source, Uncommitted};
use crate::pages::topics::sub_page;
use crate::prelude::*;
use crate::topic::{Topic, message_url};
use crate::{page, workers};

const SHOWN_BYTES_MAX: usize = 32_000;
/// On request. The markup can be 35 times as large.
const MORE_BYTES_MAX: usize = 500_000;
/// A longer key does not fit into a link.
const LINKED_KEY_BYTES_MAX: usize = 1000;
/// Indenting multiplies the size of deeply nested JSON, so larger documents are downloaded as they are.
const INDENTED_BYTES_MAX: usize = 100_000;
const VIEWS: [(&str, &str); 3] = [("", "Decoded"), ("text", "Text"), ("hex", "Hex")];

/// The message that the path names.
struct Detail {
    visit: Visit,
    topic: Topic,
    partition: i32,
    record: Record,
    uncommitted: Option<Uncommitted>,
    /// Applies to the key, the value and the headers.
    view: Choice,
}

pub(super) async fn show(visit: Visit) -> Outcome {
    if !visit.param("step").is_empty() {
        return Box::pin(neighbour(&visit)).await;
    }
    let _permit = workers::reserve_reader(&visit).await?;
    let (detail, mut decoder) = Detail::load(&visit).await?;
    workers::run(&visit, move || detail.page(&mut decoder)).await?
}

/// Redirects to the next or the previous message of the partition. Offsets can have gaps.
async fn neighbour(visit: &Visit) -> Outcome {
    let topic = Topic::of_page(visit).await?;
    topic.require(Operation::Read)?;
    let partition = topic.parse_partition(visit.param("partition"))?;
    let offset = visit.parsed::<i64>("offset")?.unwrap_or(0);
    let is_next = visit.param("step") == "next";
    let (start, position) =
        if is_next { (Start::Offset(0), offset.saturating_add(1)) } else { (Start::Newest, offset) };
    let mut query = Query::new(start, vec![partition], Limits { rows: 1, bytes: u64::MAX });
    query.cursor.0.insert(partition, position);
    let scan = read::step(Source::uncommitted(visit, &topic), &query, Arc::new(|_, _| ())).await?.scan;
    let url = |offset| Url {
        path: message_url(visit, &topic.name, partition, offset).path,
        ..visit.here().without("step")
    };
    let side = if is_next { "later" } else { "earlier" };
    match scan.rows.first() {
        Some(row) => visit.redirect(url(row.offset)),
        None if scan.unread() == 0 && visit.missing_parts().is_empty() => {
            visit.done(url(offset), format!("Partition {partition} has no {side} record."))
        }
        None => Err(Problem::unavailable(format!("The {side} records could not be read."))),
    }
}

pub(super) async fn download(visit: Visit) -> Outcome {
    let load = async {
        let (detail, mut decoder) = Detail::load(&visit).await?;
        let bytes = workers::run(&visit, move || detail.file(&mut decoder)).await?;
        bytes.ok_or_else(|| Problem::not_found("This part of the record is null or does not exist."))
    };
    let name = ["topic", "partition", "offset", "part"].map(|name| visit.param(name)).join("-");
    let name = if name.ends_with(".json") { name } else { name + ".bin" };
    page::download(&name, workers::download(&visit, Box::pin(load)).await?)
}

impl Detail {
    async fn load(visit: &Visit) -> Result<(Detail, Decoder), Problem> {
        let topic = Topic::of_page(visit).await?;
        let partition = topic.parse_partition(visit.param("partition"))?;
        let offset = visit.parsed("offset")?.unwrap_or(-1);
        let view = Choice::parse(visit.param("view"))?;
        let choices = if view == Choice::Detect { search_form::choices(visit)? } else { [view; 2] };
        let Selected { mut records, uncommitted } =
            Source::uncommitted(visit, &topic).records(partition, &[offset]).await?;
        let decoder = read::decoder(visit, &topic, choices);
        let record = records.remove(0);
        Ok((Detail { visit: visit.clone(), topic, partition, record, uncommitted, view }, decoder))
    }

    /// The original bytes of a part, or JSON.
    fn file(&self, decoder: &mut Decoder) -> Option<Bytes> {
        let record = &self.record;
        let readable = |json: &str| match json.len() > INDENTED_BYTES_MAX {
            true => Bytes::from(json.to_owned()),
            false => json::indented(json)
                .map(|(space, token)| space + &token.readable())
                .collect::<String>()
                .into(),
        };
        match self.visit.param("part") {
            "key" => record.key.clone(),
            "value" => record.value.clone(),
            "key.json" => decoder.decode(record, Part::Key).json().map(readable),
            "value.json" => decoder.decode(record, Part::Value).json().map(readable),
            "message.json" => {
                let content = Layout::JsonLines.content(record, decoder);
                Some(readable(&Layout::JsonLines.line(
                    self.partition,
                    record.offset.0,
                    self.uncommitted,
                    &content,
                )))
            }
            part => record.headers.get(part.strip_prefix("header-")?.parse::<usize>().ok()?)?.value.clone(),
        }
    }

    fn url(&self, view: &str) -> Url {
        let url = message_url(&self.visit, &self.topic.name, self.partition, self.record.offset.0);
        let url = search_form::with_formats(&self.visit, url);
        if view.is_empty() { url } else { url.with("view", view) }
    }

    fn here(&self) -> Url {
        self.url(self.visit.param("view"))
    }

    fn page(&self, decoder: &mut Decoder) -> Outcome {
        let Detail { visit, topic, record, .. } = self;
        // The values have priority if the number of schemas is limited.
        let value = self.part(Part::Value, decoder);
        let key = self.part(Part::Key, decoder);
        let is_inline = !visit.param("inline").is_empty();
        let body = html! {
            div.message {
                (self.toolbar(is_inline))
                @if let Some(state) = self.uncommitted { p { (content::uncommitted(state)) " " (explanation(state)) } }
                div.parts { (value) div.stack { (key) (self.headers()) (self.facts()) } }
            }
        };
        if is_inline {
            return page::fragment(html! { (page::missing_note(visit)) (body) });
        }
        sub_page(visit, topic, &format!("Record {}", record.offset)).script(CONTROLS_SCRIPT).body(body)
    }

    fn toolbar(&self, is_inline: bool) -> Markup {
        let Detail { visit, topic, partition, record, .. } = self;
        let in_partition = search_form::with_formats(visit, topic.url(visit)).with("partition", partition);
        let with_message =
            |page| topic.url(visit).segment(page).with("message", format!("{partition}-{}", record.offset));
        html! {
            div.row.actions {
                @for (step, label) in [("previous", "Previous"), ("next", "Next")] {
                    @if is_inline { button type="button" data-step=(step) { (label) } }
                    @else { (widgets::button(self.here().with("step", step), label)) }
                }
                div.notations role="group" aria-label="Format" {
                    @for (view, label) in VIEWS {
                        a href=(self.url(view)) data-inline aria-current=[(view == visit.param("view")).then_some("true")] {
                            (label)
                        }
                    }
                }
                button type="button" data-copy=(self.here().segment("message.json")) { "Copy as JSON" }
                @if let Some(key) = record.key.as_ref().filter(|key| key.len() <= LINKED_KEY_BYTES_MAX) {
                    (widgets::button(in_partition.clone().with("key", format_bytes(key)), "Find this key"))
                }
                (widgets::button(in_partition.with("from", record.offset), "Read from here"))
                @if topic.offers_produce() {
                    (widgets::button(with_message("produce"), "Edit and produce again"))
                }
                (widgets::button(with_message("copy"), "Copy to a topic"))
                @if is_inline { (widgets::button(self.here(), "Open as a page")) }
            }
        }
    }

    fn facts(&self) -> Markup {
        let Detail { visit, record, .. } = self;
        let mut facts = vec![
            ("Partition", html! { (self.partition) }),
            ("Offset", html! { (record.offset.0) }),
            ("Time", content::time(visit, record.timestamp)),
            ("Timestamp", html! { (record.timestamp) }),
        ];
        facts.extend(Origin::of(record).map(|origin| ("Dead letter from", origin_link(visit, &origin))));
        widgets::facts(facts)
    }

    fn part(&self, part: Part, decoder: &mut Decoder) -> Markup {
        let bytes_max = if self.visit.param("more").is_empty() { SHOWN_BYTES_MAX } else { MORE_BYTES_MAX };
        let decoded = decoder.decode(&self.record, part).truncated(bytes_max);
        let name = part.name();
        let label = if part == Part::Key { "Key" } else { "Value" };
        let json_url = decoded.json().map(|_| self.here().segment(format!("{name}.json")));
        let is_converted = json_url.is_some() && decoded.format != Format::Json;
        html! {
            section.card.stack id=(name) {
                div.row {
                    h2 { (label) }
                    @if decoded.content.is_empty() { (content::inline(&decoded)) } @else {
                        span.muted { (content::description(&self.visit, part, &decoded, true)) }
                        span.download {
                            @if let Some(url) = &json_url {
                                button.quiet type="button" data-copy=(url) { "Copy " (name) }
                            }
                            a href=(self.url("").segment(name)) { "Download " (name) }
                        }
                    }
                }
                @if decoded.is_truncated {
                    p.note.warning {
                        "Only the first " (format::bytes(bytes_max)) " are shown. Downloads are complete. "
                        @if bytes_max < MORE_BYTES_MAX {
                            a href=(self.here().with("more", "on")) data-inline { "Show up to " (format::bytes(MORE_BYTES_MAX)) } " "
                        }
                        @if let Some(url) = json_url.as_ref().filter(|_| is_converted) {
                            a href=(url) { "Download the decoded " (name) }
                        }
                    }
                }
                @if !decoded.content.is_empty() { (content::block(label, &decoded)) }
                @if let (Format::Binary, Some(number)) = (decoded.format, big_endian(&decoded.content)) {
                    p.muted { "As a big-endian integer: " (number) }
                }
                @if let Some(problem) = &decoded.problem { p.muted { (widgets::sentence(problem)) } }
            }
        }
    }

    fn headers(&self) -> Markup {
        let headers = &self.record.headers;
        if headers.len() > HEADERS_MAX {
            self.visit.missing("Headers", format!("only the first {HEADERS_MAX} are shown"));
        }
        let bytes_max = SHOWN_BYTES_MAX / headers.len().clamp(4, 100);
        let value = |bytes: Option<&[u8]>| {
            let in_view =
                bytes.filter(|bytes| !bytes.is_empty()).and_then(|bytes| self.view.apply(bytes).ok());
            in_view.unwrap_or_else(|| Decoded::plain(bytes)).truncated(bytes_max)
        };
        html! {
            section.card.stack id="headers" {
                div.row { h2 { "Headers" } @if headers.is_empty() { span.muted { "none" } } }
                @if !headers.is_empty() {
                    dl.headers {
                        @for (index, header) in headers.iter().take(HEADERS_MAX).enumerate() {
                            @let decoded = value(header.value.as_deref());
                            dt { (content::inline(&Decoded::plain(Some(&header.key)).truncated(bytes_max))) }
                            dd {
                                (content::inline(&decoded))
                                @if decoded.is_truncated {
                                    " " a href=(self.url("").segment(format!("header-{index}"))) { "Download" }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn explanation(state: Uncommitted) -> Markup {
    widgets::sentence(match state {
        Uncommitted::Aborted => "Consumers with `read_committed` never receive this record.",
        Uncommitted::Open => {
            "Its transaction or an earlier one is open, so it may end as aborted. Consumers with `read_committed` have \
             not received this record."
        }
    })
}

fn origin_link(visit: &Visit, origin: &Origin) -> Markup {
    match origin.partition.zip(origin.offset) {
        Some((partition, offset)) => {
            let label = format!("{}, partition {partition}, offset {offset}", origin.topic);
            widgets::link(message_url(visit, &origin.topic, partition, offset), &label)
        }
        None => widgets::link(visit.url("/topics").segment(&origin.topic), &origin.topic),
    }
}
