//! The form that produces one message. It can start with a copy of an existing message.

use axum::response::Response;
use client::producer::partition_for_key;
use protocol::access::Operation;
use protocol::batch::RecordHeader;
use schemas::Schema;
use schemas::framing::SchemaId;

use super::copy::selection;
use crate::html::form::Field;
use crate::messages::copy::first_records;
use crate::messages::decode::{Choice, Evidence, Part, Schemas, json};
use crate::messages::encode::Encoding;
use crate::messages::filter::{format_bytes, parse_header};
use crate::messages::source::Source;
use crate::messages::write::{Message, Writer};
use crate::messages::{HEADERS_MAX, fit, read, registry};
use crate::pages::topics::sub_page;
use crate::prelude::*;
use crate::topic::{Topic, message_url};
use crate::workers;

const KEY_FORMATS: [(&str, &str); 3] =
    [("text", "Text"), ("int32", "32-bit integer"), ("int64", "64-bit integer")];
const VALUE_FORMATS: [(&str, &str); 6] = [
    ("text", "Text"),
    ("json", "JSON (validated)"),
    ("hex", "Hex"),
    ("int32", "32-bit integer"),
    ("int64", "64-bit integer"),
    ("null", "Null (tombstone)"),
];
/// The names of the fields for the formats of key and value.
const FORMAT_FIELDS: [&str; 2] = ["keyformat", "format"];
/// The largest message that the form starts with, after decoding.
const EDITED_BYTES_MAX: usize = 2_000_000;
/// The most Protobuf messages of one schema that the form offers.
const MESSAGE_TYPES_MAX: usize = 100;

/// The initial content of the form.
#[derive(Default)]
struct Draft {
    /// For the key and the value.
    texts: [String; 2],
    encodings: [Option<Encoding>; 2],
    headers: String,
    partition: String,
    notes: Vec<String>,
}

/// The list of formats for the key or the value.
struct FormatField {
    list: Markup,
    selected: String,
    has_schema: bool,
}

pub(super) async fn page(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let draft = match visit.param("message") {
        "" => Draft::default(),
        _ => Box::pin(Draft::of_message(&visit, &topic)).await?,
    };
    let page = sub_page(&visit, &topic, "Produce a record");
    let mut warnings = Vec::new();
    let mut problem = None;
    let wants_sample = !visit.param("sample").is_empty();
    if visit.is_post() && !wants_sample {
        match Box::pin(produce(&visit, &topic, &mut warnings)).await {
            Ok(Some(done)) => return Ok(done),
            result => problem = result.err(),
        }
    }
    let formats = [
        Box::pin(format_field(&visit, &topic, Part::Key, &draft)).await,
        Box::pin(format_field(&visit, &topic, Part::Value, &draft)).await,
    ];
    let mut samples = [None, None];
    if wants_sample {
        match Box::pin(samples_for(&visit, &topic, &formats)).await {
            Ok(found) => samples = found,
            Err(why) => problem = Some(why),
        }
    }
    let field = |name, label| Field::new(&visit, name, label);
    let content = |part: Part, label| match &samples[part as usize] {
        Some(sample) => field(part.name(), label).replaced(sample),
        None => field(part.name(), label).value(&draft.texts[part as usize]),
    };
    let key_hint = "Text may also be bytes, as `hex:00ff`. Leave it blank for a null key.";
    let headers_hint = "One `name=value` per line. A name alone has a null value.";
    let partition_hint = "Leave it blank to select the partition by the key.";
    let fields = html! {
        (form::warnings("Nothing has been produced yet.", &warnings))
        @for note in &draft.notes { p.note.warning { (widgets::sentence(note)) } }
        (content(Part::Key, "Key").hint(key_hint).text())
        (formats[0].list)
        (content(Part::Value, "Value").area())
        (formats[1].list)
        (field("headers", "Headers").value(&draft.headers).hint(headers_hint).area())
        (field("partition", "Partition").value(&draft.partition).hint(partition_hint).number())
        div.row {
            (form::submit("Produce"))
            @if !warnings.is_empty() { (form::anyway("Produce anyway")) }
            @if formats.iter().any(|it| it.has_schema) { button name="sample" value="on" { "Fill in a sample" } }
        }
    };
    page.problem(problem).body(
        html! { div.card.narrow.produce { (form::post(topic.url(&visit).segment("produce"), fields)) } },
    )
}

/// A sample of the key and of the value, where the selected format is a schema.
async fn samples_for(
    visit: &Visit,
    topic: &Topic,
    formats: &[FormatField; 2],
) -> Result<[Option<String>; 2], Problem> {
    let mut samples = [None, None];
    for part in Part::BOTH {
        if let Encoding::Schema(id, message) = Encoding::parse(&formats[part as usize].selected)? {
            let sample = registry::sample(visit, id, &part.subject(&topic.name), message).await?;
            samples[part as usize] = Some(if part == Part::Key { sample } else { json::pretty(&sample) });
        }
    }
    match samples {
        [None, None] => Err(Problem::invalid("For a sample, select a schema as the format.")),
        _ => Ok(samples),
    }
}

impl Draft {
    async fn of_message(visit: &Visit, topic: &Topic) -> Result<Draft, Problem> {
        let selection = selection(visit, 1)?;
        let (partition, _) = *selection.first().expect("a selection is never empty");
        let _permit = workers::reserve_reader(visit).await?;
        let mut selected = first_records(Source::uncommitted(visit, topic), partition, &selection).await?;
        let record = selected.records.remove(0);
        let mut draft = Draft::default();
        if selected.uncommitted.is_some() {
            draft.notes.push(
                "The original belongs to an aborted or open transaction. The new record is committed.".into(),
            );
        }
        // Otherwise a changed key must select its own partition.
        if record.key.as_ref().is_none_or(|key| partition_for_key(key, topic.partitions.len()) != partition) {
            draft.partition = partition.to_string();
        }
        let mut decoder = read::decoder(visit, topic, [Choice::Detect; 2]);
        let fill = move || {
            let mut size_bytes: usize =
                record.headers.iter().flat_map(|it| &it.value).map(|it| it.len()).sum();
            for part in Part::BOTH {
                let decoded = decoder.decode(&record, part);
                size_bytes += decoded.content.len();
                if size_bytes > EDITED_BYTES_MAX || record.headers.len() > HEADERS_MAX {
                    return Err(Problem::invalid(
                        "This record is too large to edit. You can copy it to a topic.",
                    ));
                }
                let (encoding, text) =
                    Encoding::of_stored(part, part.of(&record).unwrap_or_default(), &decoded);
                (draft.encodings[part as usize], draft.texts[part as usize]) = (Some(encoding), text);
                draft.notes.extend(decoded.problem.filter(|_| part == Part::Value));
            }
            let lines: Vec<String> = record.headers.iter().filter_map(header_line).collect();
            if lines.len() < record.headers.len() {
                draft
                    .notes
                    .push("Headers are left out whose names are empty, are not text, or contain `=`.".into());
            }
            Ok(Draft { headers: lines.join("\n"), ..draft })
        };
        workers::run(visit, fill).await?
    }
}

/// The inverse of `parse_header`.
fn header_line(header: &RecordHeader) -> Option<String> {
    let name = str::from_utf8(&header.key).ok();
    let name =
        name.filter(|name| !name.is_empty() && !name.contains(|c: char| c == '=' || c.is_control()))?;
    Some(
        header
            .value
            .as_ref()
            .map_or_else(|| name.to_owned(), |value| format!("{name}={}", format_bytes(value))),
    )
}

/// Offers the newest schema of the topic's subject, and the schema of the original message. The latter is the default.
async fn format_field(visit: &Visit, topic: &Topic, part: Part, draft: &Draft) -> FormatField {
    let name = FORMAT_FIELDS[part as usize];
    let subject = part.subject(&topic.name);
    let submitted =
        Some(visit.param(name)).filter(|text| !text.is_empty()).and_then(|it| Encoding::parse(it).ok());
    let current = submitted.or_else(|| draft.encodings[part as usize].clone());
    let mut options = Vec::new();
    let latest = visit.part("The schema of the topic", registry::latest(visit, &subject)).await.flatten();
    if let Some((id, version, schema)) = &latest {
        options = schema_options(*id, schema, &format!("{subject}, version {version}"));
    }
    if let Some(encoding @ Encoding::Schema(id, _)) = &current
        && !options.iter().any(|(value, _)| *value == encoding.to_string())
    {
        let schema = visit.part("The selected schema", registry::load(visit, *id, &subject)).await;
        let mut more =
            schema.map(|schema| schema_options(*id, &schema, &format!("schema {id}"))).unwrap_or_default();
        // The form must not change to another format without the user.
        more.push((encoding.to_string(), format!("Schema {id}")));
        options.extend(more.into_iter().find(|(value, _)| *value == encoding.to_string()));
    }
    let has_schema = !options.is_empty();
    let plain: &[_] = if part == Part::Key { &KEY_FORMATS } else { &VALUE_FORMATS };
    options.extend(plain.iter().map(|(value, label)| ((*value).to_owned(), (*label).to_owned())));
    let label = format!("Format of the {}", part.name());
    let selected = current.map_or(options[0].0.clone(), |it| it.to_string());
    let field = Field::new(visit, name, &label).value(&selected);
    let field =
        if has_schema { field.hint("With a schema, enter JSON as the list shows it.") } else { field };
    FormatField { list: field.select(&options), selected, has_schema }
}

/// The values and labels for a schema: one for each Protobuf message.
fn schema_options(id: SchemaId, schema: &Schema, origin: &str) -> Vec<(String, String)> {
    let option = |message: Option<&str>| {
        let name =
            message.or_else(|| schema.record_name(&[])).map(|name| format!(" {name}")).unwrap_or_default();
        let encoding = Encoding::Schema(id, message.map(str::to_owned));
        (encoding.to_string(), format!("{}{name} ({origin})", schema.format()))
    };
    match schema.format() {
        schemas::Format::Protobuf => {
            schema.message_names().into_iter().take(MESSAGE_TYPES_MAX).map(Some).map(option).collect()
        }
        _ => vec![option(None)],
    }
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
    let mut schemas = registry::schemas(visit, &topic.name);
    let message = workers::run(visit, move || message(&owned, &mut *schemas)).await??;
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
    visit.done(next, format!("Produced the record to partition {partition} at offset {offset}.")).map(Some)
}

fn message(visit: &Visit, schemas: &mut Schemas) -> Result<Message, String> {
    let headers = visit.param("headers").lines().filter(|line| !line.is_empty());
    if headers.clone().count() > HEADERS_MAX {
        return Err(format!("The console produces at most {HEADERS_MAX} headers."));
    }
    let mut headers: Vec<RecordHeader> = headers.map(parse_header).collect::<Result<_, _>>()?;
    let [key, value] = Part::BOTH.map(|part| {
        // Browsers submit each line break as CR LF.
        let text = visit.param(part.name()).replace("\r\n", "\n");
        let encoding = Encoding::parse(visit.param(FORMAT_FIELDS[part as usize]))?;
        encoding.encode(part, &text, &mut headers, |id| schemas(part, id, Evidence::Strong))
    });
    Ok(Message { key: key?.map(Into::into), value: value?.map(Into::into), headers })
}
