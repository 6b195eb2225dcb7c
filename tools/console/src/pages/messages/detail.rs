//! One message with its key, value and headers, and the download of their original bytes.

use protocol::batch::Record;

use super::{STYLE, content};
use crate::messages::dead_letter::Origin;
use crate::messages::decode::{Decoded, Format, Schemas, big_endian};
use crate::messages::filter::format_bytes;
use crate::messages::source::{Selected, Source, Uncommitted};
use crate::messages::{HEADERS_MAX, registry};
use crate::pages::topics::sub_page;
use crate::prelude::*;
use crate::topic::{Topic, message_url};
use crate::{page, workers};

const SHOWN_BYTES_MAX: usize = 32_000;
/// A longer key does not fit into a link.
const LINKED_KEY_BYTES_MAX: usize = 1000;
const VIEWS: [(&str, &str, Format); 2] = [("text", "Text", Format::Text), ("hex", "Hex", Format::Binary)];

/// The message that the path names.
struct Detail {
    visit: Visit,
    topic: Topic,
    partition: i32,
    record: Record,
    uncommitted: Option<Uncommitted>,
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let _permit = workers::reserve_reader(&visit).await?;
    let (detail, mut schemas) = (Detail::load(&visit).await?, registry::schemas(&visit));
    workers::run(&visit, move || detail.page(&mut *schemas)).await?
}

pub(super) async fn download(visit: Visit) -> Outcome {
    let load = async {
        let record = Detail::load(&visit).await?.record;
        let header = |index: &str| record.headers.get(index.parse::<usize>().ok()?)?.value.clone();
        let bytes = match visit.param("part") {
            "key" => record.key.clone(),
            "value" => record.value.clone(),
            part => part.strip_prefix("header-").and_then(header),
        };
        bytes.ok_or_else(|| Problem::not_found("This part of the message is null or does not exist."))
    };
    let name = ["topic", "partition", "offset", "part"].map(|name| visit.param(name)).join("-");
    page::download(&(name + ".bin"), workers::download(&visit, Box::pin(load)).await?)
}

impl Detail {
    async fn load(visit: &Visit) -> Result<Detail, Problem> {
        let topic = Topic::of_page(visit).await?;
        let partition = topic.parse_partition(visit.param("partition"))?;
        let offset = visit.parsed("offset")?.unwrap_or(-1);
        let Selected { mut records, uncommitted } =
            Source::uncommitted(visit, &topic).records(partition, &[offset]).await?;
        Ok(Detail { visit: visit.clone(), topic, partition, record: records.remove(0), uncommitted })
    }

    fn url(&self) -> Url {
        message_url(&self.visit, &self.topic.name, self.partition, self.record.offset.0)
    }

    fn page(&self, schemas: &mut Schemas) -> Outcome {
        let Detail { visit, topic, partition, record, uncommitted } = self;
        let (offset, in_partition) = (record.offset.0, topic.url(visit).with("partition", partition));
        let actions = html! {
            @if let Some(key) = record.key.as_ref().filter(|key| key.len() <= LINKED_KEY_BYTES_MAX) {
                (widgets::button(in_partition.clone().with("key", format_bytes(key)), "Find this key"))
            }
            (widgets::button(in_partition.with("from", offset), "Read from here"))
            a.button.primary href=(topic.url(visit).segment("copy").with("message", format!("{partition}-{offset}"))) {
                "Copy to a topic"
            }
        };
        let mut facts = vec![
            ("Partition", html! { (partition) }),
            ("Offset", html! { (offset) }),
            ("Time", content::time(visit, record.timestamp)),
            ("Timestamp", html! { (record.timestamp) }),
        ];
        facts.extend(Origin::of(record).map(|origin| ("Dead letter from", origin_link(visit, &origin))));
        let page =
            sub_page(visit, topic, &format!("Message {offset}")).style(STYLE).tab("Decoded", self.url());
        let page =
            VIEWS.iter().fold(page, |page, (view, label, _)| page.tab(label, self.url().with("view", view)));
        page.actions(actions).body(html! {
            @if let Some(state) = *uncommitted {
                p { (content::uncommitted(state)) " " (explanation(state)) }
            }
            (widgets::facts(facts))
            (self.part("Key", record.key.as_deref(), schemas))
            (self.part("Value", record.value.as_deref(), schemas))
            (widgets::section("Headers", self.headers()))
        })
    }

    /// The bytes in the format of the selected tab. None if the format is to be detected.
    fn in_view<'a>(&self, bytes: Option<&'a [u8]>) -> Option<Decoded<'a>> {
        let (.., format) = VIEWS.into_iter().find(|(view, ..)| *view == self.visit.param("view"))?;
        (!bytes?.is_empty()).then(|| Decoded { format, ..Decoded::plain(bytes) })
    }

    fn part(&self, label: &str, bytes: Option<&[u8]>, schemas: &mut Schemas) -> Markup {
        let decoded =
            self.in_view(bytes).unwrap_or_else(|| Decoded::new(bytes, schemas)).truncated(SHOWN_BYTES_MAX);
        let (name, number) = (label.to_lowercase(), big_endian(&decoded.content));
        html! {
            section.card.stack id=(name) {
                div.row {
                    h2 { (label) }
                    @if decoded.size_bytes == 0 { (content::inline(&decoded)) } @else {
                        span.muted { (content::description(&decoded)) }
                        a.download href=(self.url().segment(&name)) { "Download " (name) }
                    }
                }
                @if decoded.is_truncated {
                    p.note.warning {
                        "Only the first " (format::bytes(SHOWN_BYTES_MAX)) " are shown. The download is complete."
                    }
                }
                @if decoded.size_bytes > 0 { (content::block(label, &decoded)) }
                @if let (Format::Binary, Some(number)) = (decoded.format, number) {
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
        let name =
            |index: &usize| content::inline(&Decoded::plain(Some(&headers[*index].key)).truncated(bytes_max));
        let value = |index: &usize| {
            let bytes = headers[*index].value.as_deref();
            let decoded = self.in_view(bytes).unwrap_or_else(|| Decoded::plain(bytes)).truncated(bytes_max);
            html! {
                (content::inline(&decoded))
                @if decoded.is_truncated {
                    " " (widgets::button(self.url().segment(format!("header-{index}")), "Download"))
                }
            }
        };
        Table::new(&self.visit, "Headers", 0..headers.len().min(HEADERS_MAX))
            .column(Column::new("Name", name))
            .column(Column::new("Value", value))
            .empty("This message has no headers.")
            .render()
    }
}

fn explanation(state: Uncommitted) -> Markup {
    widgets::sentence(match state {
        Uncommitted::Aborted => "Consumers with `read_committed` never receive this message.",
        Uncommitted::Open => {
            "Its transaction or an earlier one is open, so it may end as aborted. Consumers with `read_committed` have \
             not received this message."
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
