//! Converts the text of a form to the bytes of a key or value, and back.

use std::fmt;
use std::sync::Arc;

use protocol::batch::RecordHeader;
use schemas::framing::SchemaId;
use schemas::{Guid, Schema, Style};

use super::decode::{Decoded, Format, Part, hex, json};
use super::filter::{format_bytes, parse_bytes};

/// How a text becomes bytes. `Display` prints the value of a form's option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// A key may also be `hex:00ff`, and is null if it is blank.
    Text,
    Json,
    Hex,
    Int32,
    Int64,
    Null,
    /// With the name of a Protobuf message.
    Schema(SchemaId, Option<String>),
}

const NAMED: [(Encoding, &str); 6] = [
    (Encoding::Text, "text"),
    (Encoding::Json, "json"),
    (Encoding::Hex, "hex"),
    (Encoding::Int32, "int32"),
    (Encoding::Int64, "int64"),
    (Encoding::Null, "null"),
];

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Encoding::Schema(id, None) => write!(f, "schema:{id}"),
            Encoding::Schema(id, Some(name)) => write!(f, "schema:{id}:{name}"),
            _ => f.write_str(NAMED.iter().find(|(other, _)| other == self).map_or("", |(_, name)| name)),
        }
    }
}

impl Encoding {
    pub(crate) fn parse(text: &str) -> Result<Encoding, String> {
        let of_schema = || {
            let rest = text.strip_prefix("schema:")?;
            let (id, name) =
                rest.split_once(':').map_or((rest, None), |(id, name)| (id, Some(name.to_owned())));
            let id = id.parse().ok().map(SchemaId::Number).or_else(|| Guid::parse(id).map(SchemaId::Guid))?;
            Some(Encoding::Schema(id, name))
        };
        let named = NAMED.into_iter().find(|(_, name)| *name == text || text.is_empty());
        named
            .map(|(encoding, _)| encoding)
            .or_else(of_schema)
            .ok_or_else(|| format!("{text:?} is not a format."))
    }

    /// The encoding and the text that give these bytes again. `decoded` is their detected form.
    pub(crate) fn of_stored(part: Part, bytes: &[u8], decoded: &Decoded<'_>) -> (Encoding, String) {
        let content = String::from_utf8_lossy(&decoded.content);
        // Browsers change these characters in a form.
        let survives = !content.contains(['\r', '\0']);
        match (decoded.format, part) {
            // Without its white space, it would be another key.
            (Format::Registered(schemas::Format::Json, _), Part::Key)
                if !bytes.ends_with(&decoded.content) =>
            {
                (Encoding::Text, format_bytes(bytes))
            }
            (Format::Registered(format, id), _) => {
                let name = decoded.type_name.clone().filter(|_| format == schemas::Format::Protobuf);
                let text = if part == Part::Key { content.to_string() } else { json::pretty(&content) };
                (Encoding::Schema(id, name), text)
            }
            (Format::Converted(_), _) if bytes.len() == size_of::<i32>() => (Encoding::Int32, content.into()),
            (Format::Converted(_), _) if bytes.len() == size_of::<i64>() => (Encoding::Int64, content.into()),
            (Format::Null, Part::Key) => (Encoding::Text, String::new()),
            (_, Part::Key) => (Encoding::Text, format_bytes(bytes)),
            (Format::Null, _) => (Encoding::Null, String::new()),
            (Format::Json, _) if survives => (Encoding::Json, content.into()),
            (Format::Text | Format::Empty, _) if survives => (Encoding::Text, content.into()),
            _ => (Encoding::Hex, format!("{:#}", hex::Digits(bytes))),
        }
    }

    /// The schema id goes in front of the data, or into the header for it if `headers` has one.
    pub(crate) fn encode(
        &self,
        part: Part,
        text: &str,
        headers: &mut [RecordHeader],
        schema: impl FnOnce(SchemaId) -> Result<Arc<Schema>, String>,
    ) -> Result<Option<Vec<u8>>, String> {
        let name = part.name();
        let no_integer = |bits| format!("The {name} is not a {bits}-bit integer.");
        Ok(Some(match self {
            _ if part == Part::Key && text.is_empty() => return Ok(None),
            Encoding::Null if text.is_empty() => return Ok(None),
            Encoding::Null => {
                return Err("A tombstone has no value. Clear the value or select another format.".to_owned());
            }
            Encoding::Text if part == Part::Key => parse_bytes(text)?,
            Encoding::Text => text.into(),
            Encoding::Json => {
                json::check_document(text)
                    .map_err(|why| format!("The {name} is not a JSON object or array: {why}."))?;
                text.into()
            }
            Encoding::Hex => hex::parse(text)?,
            Encoding::Int32 => text.trim().parse::<i32>().map_err(|_| no_integer(32))?.to_be_bytes().into(),
            Encoding::Int64 => text.trim().parse::<i64>().map_err(|_| no_integer(64))?.to_be_bytes().into(),
            Encoding::Schema(id, message) => {
                let schema = schema(*id).map_err(|why| format!("Cannot use schema {id}: {why}."))?;
                let payload = schema.encode(text, Style::Readable, message.as_deref());
                let payload =
                    payload.map_err(|why| format!("The {name} does not match its schema: {why}."))?;
                let Some(header) = headers.iter_mut().rfind(|header| header.key == part.schema_header())
                else {
                    return Ok(Some(id.frame(&payload)));
                };
                let (indexes, body) = admin::registry::split_indexes(schema.format(), &payload);
                header.value = Some(id.frame(indexes).into());
                body.into()
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::decode::Evidence;
    use crate::messages::decode::tests::{decoder, record};

    #[test]
    fn a_key_with_json_schema_keeps_its_white_space() {
        let mut decoder = decoder(schemas::Format::Json, "{}");
        let stored = record(Part::Key, "0000000001 7b2261223a20317d", None);
        let bytes = Part::Key.of(&stored).unwrap();
        let (encoding, text) = Encoding::of_stored(Part::Key, bytes, &decoder.decode(&stored, Part::Key));
        let schema = |id| (decoder.schemas)(Part::Key, id, Evidence::Strong);
        assert_eq!(encoding.encode(Part::Key, &text, &mut [], schema), Ok(Some(bytes.to_vec())));
    }

    #[test]
    fn an_unchanged_message_gets_its_bytes_again() {
        let text = "syntax = 'proto3'; message A {} message B { message C { string c = 1; } }";
        let mut decoder = decoder(schemas::Format::Protobuf, text);
        let header = format!("01{}040200", "ab".repeat(16));
        for (digits, header) in [
            ("0000000001 040200 0a0161", None),
            ("0a0161", Some(header.as_str())),
            ("", Some("0000000001 00")),
            ("00000000000003e9", None),
            ("000003e9", None),
            ("610d0a62", None),
            ("7b2261223a20317d", None),
            ("6865783a", None),
            ("ff00fe", None),
            ("", None),
        ] {
            for part in Part::BOTH {
                let stored = record(part, digits, header);
                let bytes = part.of(&stored).unwrap();
                let mut headers = stored.headers.clone();
                let (encoding, text) = Encoding::of_stored(part, bytes, &decoder.decode(&stored, part));
                assert_eq!(Encoding::parse(&encoding.to_string()).as_ref(), Ok(&encoding));
                let again = encoding
                    .encode(part, &text, &mut headers, |id| (decoder.schemas)(part, id, Evidence::Strong));
                assert_eq!(
                    (again, &headers),
                    (Ok(Some(bytes.to_vec())), &stored.headers),
                    "{digits} {part:?}"
                );
            }
        }
    }
}
