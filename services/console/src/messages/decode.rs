//! Detects the format of a key or value and converts it for display and search.
//!
//! **Invariant:** bytes that cannot be decoded are shown as they are, with the reason. No message is hidden.

mod aggregate;
mod choice;
pub(crate) mod hex;
mod internal;
pub(crate) mod json;
#[cfg(test)]
pub(super) mod tests;

use std::borrow::Cow;
use std::sync::Arc;

pub(crate) use choice::Choice;
use protocol::InternalTopic;
use protocol::batch::{Record, RecordHeader};
use schemas::framing::{Framed, FramingError, KEY_HEADER, SchemaId, VALUE_HEADER};
use schemas::{JsonWriter, Schema, Style};

/// The number of bytes from which text and binary data are distinguished.
const SAMPLE_BYTES: usize = 1024;
/// The title of a JSON Schema can have any length.
const TYPE_NAME_BYTES_MAX: usize = 200;

/// Whether the bytes that look like a schema id are often something else, such as the start of a 64-bit integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    Strong,
    Weak,
}

/// Finds a schema by its id, or explains why it is not available.
pub(crate) type Schemas = dyn FnMut(Part, SchemaId, Evidence) -> Result<Arc<Schema>, String> + Send;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Key,
    Value,
}

impl Part {
    pub(crate) const BOTH: [Part; 2] = [Part::Key, Part::Value];

    pub(crate) fn name(self) -> &'static str {
        if self == Part::Key { "key" } else { "value" }
    }

    /// The subject that has the schemas of this part in a topic.
    pub(crate) fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    pub(crate) fn of(self, record: &Record) -> Option<&[u8]> {
        if self == Part::Key { record.key.as_deref() } else { record.value.as_deref() }
    }

    /// The name of the header that can hold the schema id.
    pub(crate) fn schema_header(self) -> &'static str {
        if self == Part::Key { KEY_HEADER } else { VALUE_HEADER }
    }

    /// None if neither a header nor the first bytes can be a schema id.
    pub(crate) fn framed<'a>(
        self,
        bytes: &'a [u8],
        headers: &'a [RecordHeader],
    ) -> Option<Result<(Framed<'a>, Evidence), FramingError>> {
        let header = headers.iter().rfind(|header| header.key == self.schema_header());
        if let Some(header) = header.and_then(|header| header.value.as_deref()) {
            return Some(Framed::split(bytes, Some(header)).map(|framed| (framed, Evidence::Strong)));
        }
        let framed = Framed::split(bytes, None).ok()?;
        match framed.id {
            SchemaId::Number(..=0) => None,
            SchemaId::Number(_) if self == Part::Value || bytes.len() != size_of::<i64>() => {
                Some(Ok((framed, Evidence::Strong)))
            }
            _ => Some(Ok((framed, Evidence::Weak))),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Null,
    Empty,
    Text,
    /// Text with some bytes that are not UTF-8.
    InvalidText,
    Binary,
    Json,
    /// Converted to JSON without the registry. The text names the format.
    Converted(&'static str),
    /// Converted to JSON with a schema.
    Registered(schemas::Format, SchemaId),
}

impl std::fmt::Display for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Format::Null => "null",
            Format::Empty => "empty",
            Format::Text => "text",
            Format::InvalidText => "invalid UTF-8",
            Format::Binary => "binary",
            Format::Json => "JSON",
            Format::Converted(name) => name,
            Format::Registered(format, _) => return write!(f, "{format}"),
        })
    }
}

/// Decodes the messages of one topic for one request.
pub(crate) struct Decoder {
    pub(crate) schemas: Box<Schemas>,
    /// For the key and the value.
    pub(crate) choices: [Choice; 2],
    pub(crate) internal: Option<InternalTopic>,
}

impl Decoder {
    /// Detects the formats.
    pub(crate) fn new(schemas: Box<Schemas>) -> Decoder {
        Decoder { schemas, choices: [Choice::Detect; 2], internal: None }
    }

    pub(crate) fn decode<'a>(&mut self, record: &'a Record, part: Part) -> Decoded<'a> {
        self.convert(record, part).unwrap_or_else(|| Decoded::plain(part.of(record)))
    }

    /// None if the bytes are shown as they are. A text search then need not detect their format.
    pub(crate) fn convert<'a>(&mut self, record: &'a Record, part: Part) -> Option<Decoded<'a>> {
        let bytes = part.of(record)?;
        let unconverted = |problem| Decoded { problem, ..Decoded::plain(Some(bytes)) };
        let choice = self.choices[part as usize];
        if choice != Choice::Detect {
            return (!bytes.is_empty())
                .then(|| choice.apply(bytes).unwrap_or_else(|why| unconverted(Some(why))));
        }
        if let Some(topic) = self.internal {
            return Some(internal::decode(topic, record, part).unwrap_or_else(|why| unconverted(Some(why))));
        }
        if part == Part::Value
            && let Some(unpacked) = record.value.as_ref().and_then(aggregate::decode)
        {
            return Some(unpacked.unwrap_or_else(|why| unconverted(Some(why))));
        }
        let problem = match part.framed(bytes, &record.headers) {
            None => None,
            Some(Err(error)) => Some(format!("Not decoded: {error}.")),
            Some(Ok((framed, evidence))) => match self.with_schema(part, bytes, framed, evidence) {
                Ok(decoded) => return Some(decoded),
                Err(_) if evidence == Evidence::Weak && matches!(framed.id, SchemaId::Guid(_)) => None,
                Err(why) => Some(format!("Not decoded with schema {}: {why}.", framed.id)),
            },
        };
        // Keys are often integers. For a value, only a small number is evidence.
        let may_be_integer = part == Part::Key || problem.is_none() && bytes.starts_with(&[0, 0]);
        if may_be_integer && big_endian(bytes).is_some() && detect(bytes) == Format::Binary {
            return Choice::Integer.apply(bytes).ok().map(|integer| Decoded { problem, ..integer });
        }
        problem.is_some().then(|| unconverted(problem))
    }

    fn with_schema(
        &mut self,
        part: Part,
        bytes: &[u8],
        framed: Framed<'_>,
        evidence: Evidence,
    ) -> Result<Decoded<'static>, String> {
        let schema = (self.schemas)(part, framed.id, evidence)?;
        let payload = framed.payload(schema.format());
        let name =
            schema.record_name(&payload).map(|name| &name[..name.floor_char_boundary(TYPE_NAME_BYTES_MAX)]);
        let format = Format::Registered(schema.format(), framed.id);
        let decoded = Decoded::converted(bytes, format, to_json(&schema, &payload)?);
        Ok(Decoded { type_name: name.map(str::to_owned), ..decoded })
    }
}

fn to_json(schema: &Schema, payload: &[u8]) -> Result<String, String> {
    let mut out = JsonWriter::for_input(payload);
    schema.decode(payload, Style::Readable, &mut out).map_err(|error| error.to_string())?;
    Ok(out.finish())
}

/// A key, value or header in the form in which it is shown.
#[derive(Debug)]
pub(crate) struct Decoded<'a> {
    pub(crate) format: Format,
    pub(crate) content: Cow<'a, [u8]>,
    /// The size before decoding and truncation.
    pub(crate) size_bytes: usize,
    pub(crate) is_truncated: bool,
    /// The full name of the record or message type.
    pub(crate) type_name: Option<String>,
    /// Why bytes that seem to have a schema, or for which the user selected a format, were not converted.
    pub(crate) problem: Option<String>,
}

impl<'a> Decoded<'a> {
    /// Detects the format without a schema.
    pub(crate) fn plain(bytes: Option<&'a [u8]>) -> Decoded<'a> {
        Decoded::stored(bytes.unwrap_or_default(), bytes.map_or(Format::Null, detect))
    }

    fn stored(bytes: &'a [u8], format: Format) -> Decoded<'a> {
        let (content, size_bytes) = (bytes.into(), bytes.len());
        Decoded { format, content, size_bytes, is_truncated: false, type_name: None, problem: None }
    }

    fn converted(bytes: &[u8], format: Format, json: String) -> Decoded<'a> {
        Decoded { content: json.into_bytes().into(), size_bytes: bytes.len(), ..Decoded::stored(&[], format) }
    }

    pub(crate) fn json(&self) -> Option<&str> {
        let is_json = matches!(self.format, Format::Json | Format::Converted(_) | Format::Registered(..));
        is_json.then(|| str::from_utf8(&self.content).ok())?
    }

    /// Copies the first bytes, without splitting a character.
    pub(crate) fn truncated(self, bytes_max: usize) -> Decoded<'static> {
        let end = self.content.len().min(bytes_max);
        let starts_character = |at: &usize| self.content.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
        let end = (end.saturating_sub(3)..=end).rfind(starts_character).unwrap_or(end);
        Decoded {
            format: self.format,
            content: self.content[..end].to_vec().into(),
            size_bytes: self.size_bytes,
            is_truncated: end < self.content.len(),
            type_name: self.type_name,
            problem: self.problem,
        }
    }
}

/// Reads four or eight bytes as Kafka's integer serializers write them.
pub(crate) fn big_endian(bytes: &[u8]) -> Option<i64> {
    let int = bytes.try_into().map(|bytes| i32::from_be_bytes(bytes).into());
    int.or_else(|_| bytes.try_into().map(i64::from_be_bytes)).ok()
}

fn detect(bytes: &[u8]) -> Format {
    let sample = &bytes[..bytes.len().min(SAMPLE_BYTES)];
    // Tabs, line breaks and the escape character of coloured logs occur in text.
    if sample.iter().any(|byte| *byte < b' ' && !matches!(byte, b'\t' | b'\n' | b'\r' | 0x1b)) {
        return Format::Binary;
    }
    let invalid_bytes = || sample.utf8_chunks().map(|chunk| chunk.invalid().len()).sum::<usize>();
    match str::from_utf8(bytes) {
        Ok("") => Format::Empty,
        Ok(text) if json::is_document(text) => Format::Json,
        Ok(_) => Format::Text,
        Err(_) if invalid_bytes() * 4 <= sample.len() => Format::InvalidText,
        Err(_) => Format::Binary,
    }
}
