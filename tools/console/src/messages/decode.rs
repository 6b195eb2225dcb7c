//! Detects the format of a key or value and converts it for display and search.
//!
//! **Invariant:** bytes that cannot be decoded are shown as they are, with the reason. No message is hidden.

mod avro;
pub(crate) mod hex;
mod input;
pub(crate) mod json;
mod json_writer;
mod protobuf;
mod protobuf_schema;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;

use avro::AvroSchema;
use protobuf_schema::ProtobufSchema;

/// The number of bytes from which text and binary data are distinguished.
const SAMPLE_BYTES: usize = 1024;
/// Limits the memory of a schema, in which each type repeats the name of its scope.
const TYPE_NAME_BYTES_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum DecodeError {
    #[error("{0}")]
    Mismatch(&'static str),
    #[error("the message is nested too deeply")]
    TooDeep,
    #[error("the decoded message is too large")]
    TooLarge,
}

/// A parsed schema from the registry.
pub(crate) enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    /// The data is plain JSON, so the schema is not needed to read it.
    Json,
}

impl Schema {
    /// `kind` is the registry's `schemaType`.
    pub(crate) fn parse(kind: &str, source: &str, references: &[String]) -> Result<Schema, String> {
        match kind {
            "AVRO" => AvroSchema::parse(source, references).map(Schema::Avro),
            "PROTOBUF" => ProtobufSchema::parse(source, references).map(Schema::Protobuf),
            "JSON" => Ok(Schema::Json),
            _ => Err("its type is not supported".to_owned()),
        }
    }

    fn to_json(&self, bytes: &[u8]) -> Result<(&'static str, String), DecodeError> {
        Ok(match self {
            Schema::Avro(schema) => ("Avro", schema.to_json(bytes)?),
            Schema::Protobuf(schema) => ("Protobuf", protobuf::to_json(schema, bytes)?),
            Schema::Json => {
                // The brackets make a document of a single number or string.
                let text = str::from_utf8(bytes).ok().filter(|text| json::is_document(&format!("[{text}]")));
                ("JSON Schema", text.ok_or(DecodeError::Mismatch("the data is not JSON"))?.to_owned())
            }
        })
    }
}

/// Finds a schema by its id, or explains why it is not available.
pub(crate) type Schemas = dyn FnMut(u32) -> Result<Arc<Schema>, String> + Send;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Null,
    Empty,
    Text,
    /// Text with some bytes that are not UTF-8.
    InvalidText,
    Binary,
    Json,
    /// Converted to JSON with a schema.
    Registered {
        kind: &'static str,
        id: u32,
    },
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
            Format::Registered { kind, id } => return write!(f, "{kind} #{id}"),
        })
    }
}

/// A key, value or header in the form in which it is shown.
#[derive(Debug)]
pub(crate) struct Decoded<'a> {
    pub(crate) format: Format,
    pub(crate) content: Cow<'a, [u8]>,
    /// The size before decoding and truncation.
    pub(crate) size_bytes: usize,
    pub(crate) is_truncated: bool,
    /// Why bytes that seem to start with a schema id were not decoded.
    pub(crate) problem: Option<String>,
}

impl<'a> Decoded<'a> {
    /// Detects the format without a schema.
    pub(crate) fn plain(bytes: Option<&'a [u8]>) -> Decoded<'a> {
        let (format, content) = (bytes.map_or(Format::Null, detect), bytes.unwrap_or_default());
        Decoded {
            format,
            content: content.into(),
            size_bytes: content.len(),
            is_truncated: false,
            problem: None,
        }
    }

    pub(crate) fn new(bytes: Option<&'a [u8]>, schemas: &mut Schemas) -> Decoded<'a> {
        let plain = Decoded::plain(bytes);
        let Some((id, data)) = bytes.and_then(split_schema_id) else { return plain };
        match schemas(id).and_then(|schema| schema.to_json(data).map_err(|error| error.to_string())) {
            Ok((kind, json)) => Decoded {
                format: Format::Registered { kind, id },
                content: json.into_bytes().into(),
                ..plain
            },
            Err(why) => Decoded { problem: Some(format!("Not decoded with schema {id}: {why}.")), ..plain },
        }
    }

    pub(crate) fn json(&self) -> Option<&str> {
        let is_json = matches!(self.format, Format::Json | Format::Registered { .. });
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
            problem: self.problem,
        }
    }
}

/// Splits Confluent's framing: a zero byte, a schema id of four bytes, and the data.
pub(crate) fn split_schema_id(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (id, data) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), data)).filter(|(id, _)| *id > 0)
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
