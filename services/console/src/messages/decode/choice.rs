//! The formats that a user can select for keys and values whose bytes do not reveal them.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemas::{Guid, JsonWriter, Origin, Schema};

use super::{Decoded, Format, to_json};

/// A message without fields, so that the decoder shows all fields by their number.
static ANY_MESSAGE: LazyLock<Schema> = LazyLock::new(|| {
    let text = "syntax = \"proto3\"; message Any {}";
    Schema::parse(schemas::Format::Protobuf, text, &[], Origin::Stored).expect("the text is valid")
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Detect,
    Text,
    Hex,
    Base64,
    Integer,
    Unsigned,
    Float,
    Uuid,
    Protobuf,
}

impl Choice {
    /// Each choice with its name in URLs and its label.
    pub(crate) const ALL: [(Choice, &str, &str); 9] = [
        (Choice::Detect, "", "Detect"),
        (Choice::Text, "text", "Text"),
        (Choice::Hex, "hex", "Hex"),
        (Choice::Base64, "base64", "Base64"),
        (Choice::Integer, "integer", "Integer"),
        (Choice::Unsigned, "unsigned", "Unsigned integer"),
        (Choice::Float, "float", "Floating-point number"),
        (Choice::Uuid, "uuid", "UUID of 16 bytes"),
        (Choice::Protobuf, "protobuf", "Protobuf without a schema"),
    ];

    pub(crate) fn parse(text: &str) -> Result<Choice, String> {
        let found = Choice::ALL.into_iter().find(|(_, name, _)| *name == text);
        found.map(|(choice, ..)| choice).ok_or_else(|| format!("{text:?} is not a format."))
    }

    /// Numbers are big-endian, as Kafka's serializers write them. `bytes` is not empty.
    pub(crate) fn apply(self, bytes: &[u8]) -> Result<Decoded<'_>, String> {
        let wrong_size = |sizes| format!("Not converted: the selected format has {sizes} bytes.");
        let (name, json) = match self {
            Choice::Detect => return Ok(Decoded::plain(Some(bytes))),
            Choice::Text => return Ok(Decoded::stored(bytes, Format::Text)),
            Choice::Hex => return Ok(Decoded::stored(bytes, Format::Binary)),
            Choice::Base64 => ("Base64", format!("\"{}\"", STANDARD.encode(bytes))),
            Choice::Integer | Choice::Unsigned => {
                let name = match bytes.len() {
                    1 => "8-bit integer",
                    2 => "16-bit integer",
                    4 => "32-bit integer",
                    8 => "64-bit integer",
                    _ => return Err(wrong_size("1, 2, 4 or 8")),
                };
                let sign = if self == Choice::Integer && bytes[0] >= 0x80 { -1 } else { 0 };
                (name, bytes.iter().fold(sign, |number, byte| number << 8 | i128::from(*byte)).to_string())
            }
            Choice::Float => {
                let mut out = JsonWriter::for_input(bytes);
                let written = match (bytes.try_into(), bytes.try_into()) {
                    (Ok(bytes), _) => out.float(f32::from_be_bytes(bytes)),
                    (_, Ok(bytes)) => out.float(f64::from_be_bytes(bytes)),
                    _ => return Err(wrong_size("4 or 8")),
                };
                written.map_err(|error| error.to_string())?;
                ("floating-point number", out.finish())
            }
            Choice::Uuid => {
                ("UUID", format!("\"{}\"", Guid(bytes.try_into().map_err(|_| wrong_size("16"))?)))
            }
            Choice::Protobuf => {
                let json = to_json(&ANY_MESSAGE, &[&[0], bytes].concat());
                ("Protobuf", json.map_err(|why| format!("Not decoded as Protobuf: {why}."))?)
            }
        };
        Ok(Decoded::converted(bytes, Format::Converted(name), json))
    }
}
